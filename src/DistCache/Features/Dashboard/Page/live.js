// After an answer such as 502 the browser would not connect again by itself.
let live;
function connect() {
  live = new EventSource(`${base}live`);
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
