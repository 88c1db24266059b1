// Prints the time of each BullMQ job from `add` to its end, in milliseconds.
// Its arguments are CA_FILE PASSWORD PRODUCER_PORT WORKER_PORT JOBS. The file `-` means no TLS.
const { once } = require('node:events');
const { readFileSync } = require('node:fs');
const timers = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');

const [caFile, password, producerPort, workerPort, jobs] = process.argv.slice(-5);
const WARM_UP_JOBS = 20;

/** @param {string} port */
function optionsFor(port) {
  const tls = caFile === '-' ? undefined : { ca: readFileSync(caFile) };
  return { connection: { host: '127.0.0.1', port: Number(port), username: 'app', password, tls } };
}

async function main() {
  const queue = new Queue('jobs', optionsFor(producerPort));
  const worker = new Worker('jobs', async () => {}, optionsFor(workerPort));

  for (let number = -WARM_UP_JOBS; number < Number(jobs); number++) {
    // The worker goes back to waiting meanwhile.
    await timers.setTimeout(10);
    const began = performance.now();
    await Promise.all([once(worker, 'completed'), queue.add('job', { number }, { removeOnComplete: true })]);
    if (number >= 0) console.log(`took ${performance.now() - began}`);
  }

  await worker.close();
  await queue.close();
}

main();
