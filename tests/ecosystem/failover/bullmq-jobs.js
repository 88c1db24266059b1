// BullMQ with its default settings: node bullmq-jobs.js worker|producer
const { Queue, Worker } = require('bullmq');
const { connect, produce, report } = require('./common.js');

if (process.argv[2] === 'worker') {
  const note = async (job) => console.log(`done ${job.data.number}`);
  // BullMQ demands this option of a worker's connection.
  new Worker('notes', note, { connection: connect({ maxRetriesPerRequest: null }), concurrency: 5 }).on('error', report);
} else {
  const queue = new Queue('notes', { connection: connect() }).on('error', report);
  // addBulk sends its scripts in a pipeline, where ioredis does not load a missing one again.
  produce((number) => (number % 2 ? queue.add('note', { number }) : queue.addBulk([{ name: 'note', data: { number } }])));
}
