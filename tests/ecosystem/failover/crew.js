// What once.js and messages.js share. tests/faults/whole_product/once/crew.rs explains the lines.
const { readFileSync } = require('node:fs');
const { setTimeout } = require('node:timers/promises');
const { isDeepStrictEqual, inspect } = require('node:util');
const Redis = require('ioredis');

const { REDIS_URL, REDIS_CA } = process.env;

let isStopping = false;
process.stdin.on('end', () => (isStopping = true)).resume();

function say(event, workload, number, detail) {
  console.log(`${event} ${workload} ${number}`);
  if (detail !== undefined) {
    console.error(new Date().toISOString(), event, workload, detail);
  }
}

function expect(workload, got, wanted) {
  if (!isDeepStrictEqual(got, wanted)) {
    say('wrong', workload, 1, `${inspect(got).slice(0, 200)} instead of ${inspect(wanted).slice(0, 200)}`);
  }
}

// Returns the function that the workload calls after each success.
function heartbeat(workload) {
  let lastMs;
  let saidMs = 0;
  return () => {
    const nowMs = Date.now();
    if (nowMs - saidMs >= 100) {
      say('pause', workload, nowMs - (lastMs ?? nowMs));
      saidMs = nowMs;
    }
    lastMs = nowMs;
  };
}

function connect(workload, options = {}) {
  const tls = REDIS_CA ? { ca: readFileSync(REDIS_CA) } : undefined;
  const client = new Redis(REDIS_URL, { tls, ...options });
  client.on('close', () => say('closed', workload, 1, ''));
  client.on('error', (error) => console.error(new Date().toISOString(), workload, error.message));
  // BullMQ waits for jobs on a duplicate, whose closes count too.
  client.duplicate = (changes) => connect(workload, { ...options, ...changes });
  return client;
}

// Returns the number of steps.
async function repeat(workload, pauseMs, step) {
  const beat = heartbeat(workload);
  let number = 0;
  for (; !isStopping; number++) {
    await step(number).then(beat, (error) => say('error', workload, 1, error.message));
    await setTimeout(pauseMs);
  }
  return number;
}

// A counter has had at least `acknowledged` increments, and at most `sent`.
function checkCounter(workload, value, acknowledged, sent = acknowledged) {
  say('writes', workload, acknowledged);
  say('doubled', workload, Math.max(0, Number(value) - sent));
  say('lost', workload, Math.max(0, acknowledged - Number(value)));
}

// Each of the numbers below `count` is there once.
function checkNumbers(workload, numbers, count) {
  const distinct = new Set(numbers).size;
  say('writes', workload, count);
  say('doubled', workload, numbers.length - distinct);
  say('lost', workload, count - distinct);
}

const finish = (workloads) => Promise.all(workloads).then(() => process.stdout.write('', () => process.exit()));

module.exports = { say, expect, heartbeat, connect, repeat, checkCounter, checkNumbers, finish };
