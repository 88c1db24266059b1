"""redis-py and BRPOP workers, each checking that its writes run once.

tests/faults/whole_product/once/crew.rs explains the lines.
"""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis
from crew import (
    PREFIX,
    Heartbeat,
    check_counter,
    check_numbers,
    connect,
    expect,
    repeat,
    say,
    stopping,
)


def commands(workload):
    client = connect(workload)
    counter = f"{PREFIX}:{workload}"

    steps = repeat(workload, 0.005, lambda number: expect(workload, client.incr(counter), number + 1))
    check_counter(workload, client.get(counter), steps)


def transactions(workload):
    client = connect(workload)
    counter = f"{PREFIX}:{workload}:counter"
    numbers = f"{PREFIX}:{workload}:list"

    def step(number):
        expect(workload, client.pipeline().incr(counter).rpush(numbers, number).execute(), [number + 1] * 2)

    steps = repeat(workload, 0.01, step)
    check_counter(workload, client.get(counter), steps)
    check_numbers(workload, client.lrange(numbers, 0, -1), steps)


def pop(workload, queue, timeout_seconds):
    client = connect(workload)
    heartbeat = Heartbeat(workload)
    popped = []
    while True:
        try:
            reply = client.brpop(queue, timeout_seconds)
        except redis.RedisError as error:
            say("error", workload, 1, repr(error))
            time.sleep(0.1)
            continue

        if reply is None:
            continue
        if reply[1] == "end":
            return popped
        if popped and int(reply[1]) <= popped[-1]:
            say("wrong", workload, 1, f"{reply[1]} after {popped[-1]}")
        popped.append(int(reply[1]))
        heartbeat.beat()


def jobs(pool):
    client = connect("brpop-producer")
    queue = f"{PREFIX}:queue"
    # One timeout ends during a failover, and the other never.
    workers = [pool.submit(pop, f"brpop-worker-{seconds}", queue, seconds) for seconds in (0, 1)]

    steps = repeat("brpop-producer", 0.01, lambda number: client.lpush(queue, number))
    client.lpush(queue, *["end" for _ in workers])
    check_numbers("brpop-producer", [number for worker in workers for number in worker.result()], steps)


def listen(workload):
    """once.js publishes the numbers."""
    subscriber = connect(workload).pubsub(ignore_subscribe_messages=True)
    subscriber.subscribe(f"{PREFIX}:news")
    heartbeat = Heartbeat(workload)
    last = None
    while not stopping.is_set():
        message = subscriber.get_message(timeout=0.2)
        if message is None:
            continue

        number = int(message["data"])
        skipped = 0 if last is None else number - last - 1
        if skipped:
            say("missed" if skipped > 0 else "wrong", workload, abs(skipped), f"{number} after {last}")
        last = number
        heartbeat.beat()


with ThreadPoolExecutor(max_workers=6) as pool:
    workloads = [
        pool.submit(commands, "redis-py-commands"),
        pool.submit(transactions, "redis-py-transactions"),
        pool.submit(jobs, pool),
    ]
    if "SUBSCRIBERS" in os.environ:
        workloads.append(pool.submit(listen, "subscriber-redis-py"))

    sys.stdin.read()
    stopping.set()
    for workload in workloads:
        workload.result()
