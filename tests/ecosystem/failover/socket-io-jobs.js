// Two socket.io servers, joined by the Pub/Sub adapter: node socket-io-jobs.js worker|producer [ioredis-5]
// The producer broadcasts, and a browser of the worker receives.
const { createServer } = require('node:http');
const { createAdapter } = require('@socket.io/redis-adapter');
const { Server } = require('socket.io');
const { io } = require('socket.io-client');
const { connect, produce } = require('./common.js');

const http = createServer();
const server = new Server(http, { adapter: createAdapter(connect(), connect(), { key: process.argv[3] }) });
if (process.argv[2] === 'worker') {
  http.listen(0, '127.0.0.1', () => {
    const browser = io(`http://127.0.0.1:${http.address().port}`, { transports: ['websocket'] });
    browser.on('note', (number) => console.log(`done ${number}`));
  });
} else {
  produce(async (number) => server.emit('note', number));
}
