"""Celery and redis-py's `transaction`, both with their default settings.

tests/faults/whole_product/once/crew.rs explains the lines.
"""

import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis
from celery_jobs import note
from crew import (
    PREFIX,
    Heartbeat,
    check_counter,
    check_numbers,
    expect,
    repeat,
    say,
    stopping,
)

# How long the last jobs may take.
DRAIN_SECONDS = 20
LOST_CONNECTION = re.compile(r"Connection to \w+ lost|ConnectionError|Traceback")


def watches(workload):
    client = redis.from_url(os.environ["REDIS_URL"])
    counter = f"{PREFIX}:{workload}"

    def increment(pipe):
        value = int(pipe.get(counter) or 0)
        pipe.multi()
        pipe.set(counter, value + 1)
        return value

    def step(number):
        expect(workload, client.transaction(increment, counter, value_from_callable=True), number)

    steps = repeat(workload, 0.005, step)
    check_counter(workload, client.get(counter), steps)


def read_worker(workload, worker, done):
    heartbeat = Heartbeat(workload)
    for line in worker.stdout:
        if line.startswith("done "):
            done.append(int(line.split()[1]))
            heartbeat.beat()
        elif LOST_CONNECTION.search(line):
            say("closed", workload, 1, line.strip())

    if not stopping.is_set():
        say("error", workload, 1, "the worker has exited")


def celery(workload, pool):
    # The worker must not outlive this program, however that ends.
    words = ["setpriv", "--pdeathsig", "KILL", "python3", "-B", "-m", "celery", "-A", "celery_jobs", "worker", "-c", "2"]
    worker = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    done = []
    pool.submit(read_worker, workload, worker, done)

    steps = repeat(f"{workload}-producer", 0.05, lambda number: note.delay(number))
    deadline = time.monotonic() + DRAIN_SECONDS
    while len(done) < steps and time.monotonic() < deadline:
        time.sleep(0.05)

    check_numbers(workload, done, steps)
    worker.terminate()
    worker.wait()


with ThreadPoolExecutor(max_workers=3) as pool:
    workloads = [pool.submit(watches, "redis-py-watch"), pool.submit(celery, "celery", pool)]

    sys.stdin.read()
    stopping.set()
    for workload in workloads:
        workload.result()
