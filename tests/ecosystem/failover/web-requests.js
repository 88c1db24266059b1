// Nine writers on three connections of ioredis, which sends an unanswered request again. The lines are those of web_requests.py.
const { setTimeout } = require('node:timers/promises');
const { connect, report } = require('./common.js');

async function write(client, writer) {
  for (let number = 0; ; number++) {
    try {
      const count = await client.incr(`node:${writer}:${number}`);
      console.log(`${count === 1 ? 'done' : 'wrong'} ${writer}`);
    } catch (error) {
      report(error);
      console.log(`failed ${writer}`);
    }
    await setTimeout(5);
  }
}

const clients = [connect(), connect(), connect()];
for (let writer = 0; writer < 9; writer++) {
  write(clients[writer % 3], writer);
}
