// Bull 4, which brings ioredis 5, with its default settings: node bull-jobs.js worker|producer
const Queue = require('bull');
const { produce, report } = require('./common.js');

const queue = new Queue('bull-notes', process.env.REDIS_URL).on('error', report);
if (process.argv[2] === 'worker') {
  queue.process(async (job) => console.log(`done ${job.data.number}`));
} else {
  produce((number) => queue.add({ number }));
}
