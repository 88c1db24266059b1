// ioredis, with only a host and a port, counts each number once until the input ends. primary_port.rs reads the lines.
const { setTimeout } = require('node:timers/promises');
const Redis = require('ioredis');

module.exports = async ({ port }) => {
  const client = new Redis(port, '127.0.0.1');
  const report = (error) => console.log(`error: ${error.message}`);
  client.on('error', report);
  process.stdin.resume();
  for (let number = 0; !process.stdin.readableEnded; number++) {
    await client.hincrby(process.env.KEY, `<${number}>`, 1).then(() => console.log(`${number}`), report);
    await setTimeout(1);
  }
};
