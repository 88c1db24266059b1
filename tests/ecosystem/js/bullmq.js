// BullMQ: priorities, delays, retries and a flow, as reported by the queue's events, which are a stream.
const { FlowProducer, Queue, QueueEvents, Worker } = require('bullmq');

module.exports = async ({ port, print }) => {
  const connection = { host: '127.0.0.1', port };
  const queue = new Queue('work', { connection });
  const events = new QueueEvents('work', { connection, lastEventId: '0' });
  const seen = {};
  const all = new Promise((resolve) => {
    let open = 7;
    for (const name of ['added', 'active', 'progress', 'completed', 'failed']) {
      events.on(name, ({ jobId, data, returnvalue, failedReason }) => {
        (seen[jobId] ??= []).push([name, data ?? returnvalue ?? failedReason].join(' ').trim());
        if ((name === 'completed' || name === 'failed') && --open === 0) resolve();
      });
    }
  });
  const options = { plain: {}, urgent: { priority: 1 }, late: { delay: 30 }, flaky: { attempts: 2 }, broken: {} };
  for (const [jobId, rest] of Object.entries(options)) await queue.add(jobId, {}, { jobId, ...rest });
  const step = (name, children) => ({ name, queueName: 'work', opts: { jobId: name }, children });
  await new FlowProducer({ connection }).add(step('parent', [step('child')]));
  const work = async (job) => {
    if (job.name === 'broken' || (job.name === 'flaky' && job.attemptsMade === 0)) throw new Error('no');
    await job.updateProgress(50);
    return [job.name, ...Object.values(await job.getChildrenValues())].join('+');
  };
  new Worker('work', work, { connection, concurrency: 2 });
  await all;
  for (const id of Object.keys(seen).sort()) print(id, seen[id]);
  print(await queue.getJobCounts('completed', 'failed', 'waiting'));
  print((await queue.getWorkers()).length);
  print((await queue.trimEvents(0)) > 0);
};
