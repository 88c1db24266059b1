// ioredis and BullMQ, each checking that its writes run once. tests/faults/whole_product/once/crew.rs explains the lines.
const { setTimeout } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');
const { say, expect, heartbeat, connect, repeat, checkCounter, checkNumbers, finish } = require('./crew.js');

const { PREFIX, SUBSCRIBERS } = process.env;
// How long the last jobs may take.
const DRAIN_MS = 20_000;

// For a workload whose connection may be closed: it sends nothing again, and takes a new connection.
const connectOnce = (workload) => connect(workload, { retryStrategy: null });

async function pipelines(workload) {
  const client = connect(workload);
  const counter = `${PREFIX}:${workload}:counter`;
  const list = `${PREFIX}:${workload}:list`;

  const steps = await repeat(workload, 5, async (number) => {
    const results = await client.pipeline().get(counter).incr(counter).rpush(list, number).lindex(list, -1).exec();
    const wanted = [number ? `${number}` : null, number + 1, number + 1, `${number}`];
    expect(workload, results.map(([error, reply]) => error ?? reply), wanted);
  });

  checkCounter(workload, await client.get(counter), steps);
  checkNumbers(workload, await client.lrange(list, 0, -1), steps);
}

// Independent writers on one connection, so that requests leave while earlier ones are unanswered.
async function writers(workload) {
  const client = connect(workload, { enableAutoPipelining: true });
  client.defineCommand('count', { numberOfKeys: 1, lua: "return redis.call('INCR', KEYS[1])" });
  const ways = [(key) => client.incr(key), (key) => client.count(key), (key) => client.incrby(key, 1)];

  const write = async (increment, writer) => {
    const key = `${PREFIX}:${workload}:${writer}`;
    const steps = await repeat(workload, 7 + 2 * writer, async (number) => {
      expect(workload, await increment(key), number + 1);
    });
    checkCounter(workload, await client.get(key), steps);
  };
  await Promise.all(ways.map(write));
}

async function jobs() {
  const done = [];
  const beat = heartbeat('bullmq-worker');
  const note = async (job) => {
    done.push(job.data.number);
    beat();
  };
  // BullMQ demands this option of a worker's connection.
  const connection = connect('bullmq-worker', { maxRetriesPerRequest: null });
  // BullMQ closes a connection whose pop is unanswered a second after drainDelay, and TCP can resume later after a cut.
  const options = { connection, concurrency: 2, drainDelay: 15, removeOnComplete: { count: 0 } };
  const worker = new Worker(PREFIX, note, options);
  worker.on('error', (error) => say('error', 'bullmq-worker', 1, error.message));
  const queue = new Queue(PREFIX, { connection: connect('bullmq-producer') });
  queue.on('error', (error) => say('error', 'bullmq-producer', 1, error.message));

  // addBulk sends its scripts in a pipeline, where ioredis does not load a missing one again.
  const steps = await repeat('bullmq-producer', 40, async (number) => {
    const data = { number };
    const [job] = number % 2 ? [await queue.add('note', data)] : await queue.addBulk([{ name: 'note', data }]);
    expect('bullmq-producer', job.id, `${number + 1}`);
  });

  const deadlineMs = Date.now() + DRAIN_MS;
  while ((await queue.getJobCountByTypes('waiting', 'active')) > 0 && Date.now() < deadlineMs) {
    await setTimeout(50);
  }
  checkNumbers('bullmq-worker', done, steps);
}

// Each step sends a large read, and a write right behind it.
async function shared(workload, fill, read, wanted) {
  const large = `${PREFIX}:${workload}:large`;
  const open = (number) => ({ client: connectOnce(workload), key: `${large}:${number}`, acknowledged: 0 });
  const sessions = [open(0)];
  await fill(sessions[0].client, large);

  await repeat(workload, 50, async () => {
    const session = sessions.at(-1);
    try {
      const [value, count] = await Promise.all([read(session.client, large), session.client.incr(session.key)]);
      expect(workload, value, wanted);
      expect(workload, count, ++session.acknowledged);
    } catch (error) {
      if (session.client.status !== 'end') {
        throw error;
      }
      sessions.push(open(sessions.length));
    }
  });

  for (const { client, key, acknowledged } of sessions) {
    const inDoubt = client.status === 'end' ? 1 : 0;
    checkCounter(workload, await sessions.at(-1).client.get(key), acknowledged, acknowledged + inDoubt);
  }
}

function largeReads() {
  const text = 'large'.repeat(20_000);
  const items = Array.from({ length: 2000 }, (_, number) => `item-${number}`);
  const fields = Object.fromEntries(items.map((item) => [item, item]));
  return [
    shared('shared-get', (client, key) => client.set(key, text), (client, key) => client.get(key), text),
    shared('shared-lrange', (client, key) => client.rpush(key, items), (client, key) => client.lrange(key, 0, -1), items),
    shared('shared-hgetall', (client, key) => client.hset(key, fields), (client, key) => client.hgetall(key), fields),
  ];
}

// once.py subscribes to the same channel.
async function news() {
  const channel = `${PREFIX}:news`;
  const beat = heartbeat('subscriber-ioredis');
  let last;
  const subscriber = connect('subscriber-ioredis').on('message', (_, message) => {
    const skipped = last === undefined ? 0 : Number(message) - last - 1;
    if (skipped !== 0) {
      say(skipped > 0 ? 'missed' : 'wrong', 'subscriber-ioredis', Math.abs(skipped), `${message} after ${last}`);
    }
    last = Number(message);
    beat();
  });
  await subscriber.subscribe(channel);

  let publisher = connectOnce('publisher');
  await repeat('publisher', 50, async (number) => {
    try {
      await publisher.publish(channel, number);
    } catch (error) {
      if (publisher.status !== 'end') {
        throw error;
      }
      publisher = connectOnce('publisher');
    }
  });
}

const workloads = [pipelines('ioredis-pipelines'), writers('ioredis-writers'), jobs(), ...largeReads()];
if (SUBSCRIBERS) {
  workloads.push(news());
}
finish(workloads);
