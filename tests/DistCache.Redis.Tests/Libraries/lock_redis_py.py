"""Sixteen threads count under redis-py's lock. The argument is the port of a load balancer in front of three nodes."""

import sys
from concurrent.futures import ThreadPoolExecutor

import redis

THREADS = 16
ROUNDS = 5


class ChangingPool(redis.ConnectionPool):
    """Connects anew for each command, so that SCRIPT LOAD and the EVALSHA behind it reach different nodes."""

    def release(self, connection: redis.Connection) -> None:
        connection.disconnect()
        super().release(connection)


client = redis.Redis(connection_pool=ChangingPool(host="127.0.0.1", port=int(sys.argv[1])))


def count(_: int) -> None:
    for _ in range(ROUNDS):
        with client.lock("balanced:lock", timeout=600, blocking_timeout=100) as lock:
            value = int(client.get("balanced:count") or 0)
            lock.extend(1)
            lock.reacquire()
            client.set("balanced:count", value + 1)


assert len({client.info("server")["run_id"] for _ in range(9)}) == 3
client.script_flush()
with ThreadPoolExecutor(THREADS) as pool:
    list(pool.map(count, range(THREADS)))
assert int(client.get("balanced:count")) == THREADS * ROUNDS
assert not client.exists("balanced:lock")
