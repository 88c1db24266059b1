// What the programs of Node share. tests/faults/whole_product/applications.rs reads the lines.
const { readFileSync } = require('node:fs');
const { setTimeout } = require('node:timers/promises');
// A last argument `ioredis-5` chooses the version that Bull brings.
const Redis = require(process.argv.at(-1) === 'ioredis-5' ? 'bull/node_modules/ioredis' : 'ioredis');

const report = (error) => console.error(new Date().toISOString(), error.message);

const url = process.env.REDIS_URL;
const trust = url.startsWith('rediss:') ? { tls: { ca: readFileSync(process.env.REDIS_CA) } } : {};
const connect = (options = {}) => new Redis(url, { ...trust, ...options }).on('error', report);

async function produce(push) {
  for (let number = 0; ; number++) {
    const beganMs = Date.now();
    await push(number).then(() => console.log(`pushed ${number} ${beganMs}`), report);
    await setTimeout(100);
  }
}

module.exports = { connect, produce, report };
