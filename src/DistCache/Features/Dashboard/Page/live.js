// After an answer such as 502 the browser would not connect again by itself.
let live;
function connect() {
  // An output cache that runs before routing would let a second request for the same address wait for the end of the first.
  live = new EventSource(`${base}live?viewer=${Math.random()}`);
  live.onmessage = event => draw(JSON.parse(event.data));
  live.onerror = reconnect;
  expectPicture();
}

function reconnect() {
  clearTimeout(silence);
  live.close();
  drawStale();
  setTimeout(connect, 2000);
}
connect();
