// Two socket.io servers joined by the streams adapter: broadcasts cross over, and a client that reconnects gets what it missed.
const { once } = require('node:events');
const { createServer } = require('node:http');
const { createAdapter } = require('@socket.io/redis-streams-adapter');
const Redis = require('ioredis');
const { Server } = require('socket.io');
const { io } = require('socket.io-client');

const next = (socket, event) => new Promise((resolve) => socket.once(event, resolve));

module.exports = async ({ port, print }) => {
  const start = async () => {
    const http = createServer().listen(0, '127.0.0.1');
    await once(http, 'listening');
    const server = new Server(http, { adapter: createAdapter(new Redis(port)), connectionStateRecovery: {} });
    server.on('connection', (socket) => socket.join('room'));
    return [server, `http://127.0.0.1:${http.address().port}`];
  };
  const [[far], [, url]] = [await start(), await start()];
  const redis = new Redis(port);
  const client = io(url, { transports: ['websocket'], reconnection: false });
  await next(client, 'connect');
  // An adapter starts at the end of the stream, and does not say when it has.
  const probe = setInterval(() => far.emit('probe'), 10);
  await next(client, 'probe');
  clearInterval(probe);

  far.to('elsewhere').emit('news', 'for others');
  for (const message of ['text', { n: 1 }, Buffer.from([0, 255])]) {
    far.to('room').emit('news', message);
    print(await next(client, 'news'));
  }

  client.io.engine.close();
  while ((await redis.keys('sio:session:*')).length === 0);
  far.to('room').emit('news', 'missed');
  while (!JSON.stringify(await redis.xrevrange('socket.io', '+', '-', 'COUNT', 5)).includes('missed'));
  client.connect();
  const [missed] = await Promise.all([next(client, 'news'), next(client, 'connect')]);
  print(missed, client.recovered);
};
