// The cluster client of ioredis counts in keys of all slots, and in slot 0, until the input ends.
const assert = require('node:assert');
const { setTimeout } = require('node:timers/promises');
const { Cluster } = require('ioredis');

module.exports = async ({ port }) => {
  const client = new Cluster([{ host: '127.0.0.1', port }]);
  const counts = new Map();
  process.stdin.resume();
  for (let written = 0; !process.stdin.readableEnded; ) {
    const key = written % 2 ? `{06S}${written % 200}` : `key:${written % 1000}`;
    counts.set(key, (counts.get(key) ?? 0) + 1);
    assert.equal(await client.incr(key), counts.get(key), key);
    if (++written % 50 === 0) console.log('written');
    await setTimeout(1);
  }
  let wrong = 0;
  for (const [key, count] of counts) wrong += Number(await client.get(key)) !== count;
  console.log(`wrong: ${wrong}`);
};
