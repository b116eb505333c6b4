"""Everyday use of redis-py. The arguments are the Redis ports of three nodes."""

import sys
from concurrent.futures import ThreadPoolExecutor

import redis

first, second, third = (redis.Redis("127.0.0.1", int(port), decode_responses=True) for port in sys.argv[1:])

with first.lock("py:lock", timeout=600) as lock:
    assert not second.lock("py:lock").acquire(blocking=False)
    lock.extend(600)
    assert third.ttl("py:lock") > 600
assert not second.exists("py:lock")

# The first node answers NOSCRIPT, and redis-py then loads the script for all nodes.
add = first.register_script("return redis.call('incrby', KEYS[1], ARGV[1])")
assert [add(["py:count"], [2], client) for client in (first, second, third)] == [2, 4, 6]

assert first.pipeline().hset("py:user", "name", "Ada").rename("py:count", "py:total").execute() == [1, True]
assert sorted(second.keys("py:*")) == ["py:total", "py:user"]

with ThreadPoolExecutor() as pool:
    job = pool.submit(second.blpop, "py:jobs", 50)
    third.rpush("py:jobs", "work")
    assert job.result() == ("py:jobs", "work")

news = first.pubsub()
news.psubscribe("py.*")
assert news.get_message(timeout=50)["type"] == "psubscribe"
assert third.publish("py.news", "hello") == 1
assert news.get_message(timeout=50)["data"] == "hello"
