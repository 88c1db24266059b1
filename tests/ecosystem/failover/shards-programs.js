// Programs with the client of docs/shards.md, or a plain one: node shards-programs.js cluster|plain writer|producer|worker
// tests/it/shards/load.rs reads the lines.
const { setTimeout } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');
const common = require('./common.js');

const [mode, role] = process.argv.slice(2);
const open = mode === 'plain' ? common.connect : require(`${process.cwd()}/connect.js`);
const connect = (options) => open(options).on('error', common.report);
// Of three new shards, each has one of these.
const queues = ['a', 'b', 'c'].map((tag) => `${mode}{${tag}}`);

async function repeat(word, name, pauseMs, write) {
  for (let number = 0; ; await setTimeout(pauseMs)) {
    // Skipping a number would hide a shard that never works again.
    await write(number).then(() => console.log(word, name, number++, Date.now()), common.report);
  }
}

if (role === 'writer') {
  const client = connect();
  repeat('acknowledged', mode, 20, (number) => client.set(`${mode}:${number}`, number));
} else if (role === 'producer') {
  const connection = connect();
  for (const name of queues) {
    const queue = new Queue(name, { connection }).on('error', common.report);
    repeat('pushed', name, 200, (number) => queue.add('note', { number }, { removeOnComplete: true }));
  }
} else {
  const connection = connect({ maxRetriesPerRequest: null });
  for (const name of queues) {
    const note = async (job) => console.log('done', name, job.data.number, Date.now());
    new Worker(name, note, { connection }).on('error', common.report);
  }
}
