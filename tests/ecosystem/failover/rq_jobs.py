"""RQ with its default settings: python3 rq_jobs.py worker|producer

tests/faults/whole_product/applications.rs reads the lines.
"""

import itertools
import os
import sys
import time

from redis import Redis
from rq import Queue, Worker


def say(line):
    os.write(1, f"{line}\n".encode())


def note(number):
    say(f"done {number}")


def produce(queue):
    for number in itertools.count():
        began_ms = int(time.time() * 1000)
        try:
            queue.enqueue("rq_jobs.note", number)
            say(f"pushed {number} {began_ms}")
        except Exception as error:  # noqa: BLE001
            # A web server would fail this one request too.
            print(f"{number}: {error!r}", file=sys.stderr)
        # A worker forks for each job.
        time.sleep(0.5)


if __name__ == "__main__":
    jobs = Queue(connection=Redis.from_url(os.environ["REDIS_URL"]))
    if sys.argv[1] == "worker":
        Worker([jobs], connection=jobs.connection).work()
    else:
        produce(jobs)
