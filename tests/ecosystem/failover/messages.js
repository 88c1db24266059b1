// Socket.IO with both libraries, a publisher that also writes, and BullMQ's events. All have their default settings.
const { once } = require('node:events');
const { createServer } = require('node:http');
const { setTimeout } = require('node:timers/promises');
const { createAdapter } = require('@socket.io/redis-adapter');
const { Queue, QueueEvents } = require('bullmq');
const { createClient } = require('redis');
const { Server } = require('socket.io');
const { io } = require('socket.io-client');
const { say, expect, heartbeat, connect, repeat, checkCounter, checkNumbers, finish } = require('./crew.js');

const { REDIS_URL, PREFIX } = process.env;
// How long the last message may take.
const DRAIN_MS = 10_000;
// A request that takes this long has probably waited for a new primary.
const PAUSE_MS = 100;

async function connectIoredis(workload) {
  const client = connect(workload);
  await once(client, 'ready');
  return client;
}

function connectNodeRedis(workload) {
  return createClient({ url: REDIS_URL })
    .on('error', (error) => say('closed', workload, 1, error.message))
    .connect();
}

// Returns the list of the numbers that have come, and the function that notes one.
function inbox(workload) {
  const numbers = [];
  const beat = heartbeat(workload);
  const note = (number) => {
    expect(workload, number, (numbers.at(-1) ?? -1) + 1);
    numbers.push(number);
    beat();
  };
  return { numbers, note };
}

async function checkMessages(workload, numbers, count) {
  const deadlineMs = Date.now() + DRAIN_MS;
  while (numbers.length < count && Date.now() < deadlineMs) {
    await setTimeout(50);
  }
  checkNumbers(workload, numbers, count);
}

// One server broadcasts, and a browser of the other receives.
async function socketIo(workload, open) {
  const startServer = async () => {
    const [publisher, subscriber] = [await open(workload), await open(workload)];
    const http = createServer().listen(0, '127.0.0.1');
    await once(http, 'listening');
    const server = new Server(http, { adapter: createAdapter(publisher, subscriber, { key: `${PREFIX}:${workload}` }) });
    await subscriber.ping();
    return { server, port: http.address().port };
  };
  const [sender, receiver] = [await startServer(), await startServer()];

  const { numbers, note } = inbox(workload);
  const browser = io(`http://127.0.0.1:${receiver.port}`, { transports: ['websocket'] }).on('note', note);
  await new Promise((resolve) => browser.once('connect', resolve));

  const count = await repeat(`${workload}-sender`, 20, async (number) => sender.server.emit('note', number));
  await checkMessages(workload, numbers, count);
}

async function incrAndPublish(workload) {
  const name = `${PREFIX}:${workload}`;
  const { numbers, note } = inbox(workload);
  await connect(workload)
    .on('message', (_, message) => note(Number(message)))
    .subscribe(name);

  const client = connect(workload);
  const count = await repeat(`${workload}-sender`, 5, async (number) => {
    const [value] = await Promise.all([client.incr(name), client.publish(name, number)]);
    expect(workload, value, number + 1);
  });
  checkCounter(workload, await client.get(name), count);
  await checkMessages(workload, numbers, count);
}

// A queue without events, whose `QueueEvents` waits in `XREAD … $`.
async function idleQueue(workload, number) {
  const name = `${PREFIX}-${workload}-${number}`;
  const connection = connect(workload, { maxRetriesPerRequest: null });
  // A crash closes a reader at the moment at which it renews its wait, so this one never does.
  const events = new QueueEvents(name, { connection, blockingTimeout: 0 });
  await events.waitUntilReady();
  await setTimeout(PAUSE_MS);
  return { queue: new Queue(name, { connection }), events };
}

// A job is added right after each pause, when the reader may not have reached the next primary yet.
async function queueEvents(workload) {
  const client = connect(workload);
  let idle = await idleQueue(workload, 'first');

  await repeat(workload, 20, async (number) => {
    const beganMs = Date.now();
    await client.ping();
    if (Date.now() - beganMs < PAUSE_MS) {
      return;
    }

    const added = once(idle.events, 'added').then(() => true);
    await idle.queue.add('note', {});
    say((await Promise.race([added, setTimeout(DRAIN_MS, false)])) ? 'writes' : 'missed', workload, 1);
    idle = await idleQueue(workload, number);
  });
}

finish([
  queueEvents('bullmq-events'),
  socketIo('socket.io-ioredis', connectIoredis),
  socketIo('socket.io-node-redis', connectNodeRedis),
  incrAndPublish('ioredis-incr-publish'),
]);
