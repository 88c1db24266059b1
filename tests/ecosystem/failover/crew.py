"""What once.py, messages.py and async_workers.py share.

tests/faults/whole_product/once/crew.rs explains the lines.
"""

import os
import threading
import time

import redis

PREFIX = os.environ["PREFIX"]
# Longer than `primary-port-timeout`. A library that gives up earlier closes the connection itself.
TIMEOUT_SECONDS = 15
stopping = threading.Event()


def say(event, workload, number, detail=None):
    os.write(1, f"{event} {workload} {number}\n".encode())
    if detail is not None:
        os.write(2, f"{time.strftime('%X')} {event} {workload} {detail}\n".encode())


def expect(workload, got, wanted):
    if got != wanted:
        say("wrong", workload, 1, f"{got!r} instead of {wanted!r}")


class Heartbeat:
    def __init__(self, workload):
        self.workload = workload
        self.last = None
        self.said = 0

    def beat(self):
        now = time.monotonic()
        if now - self.said >= 0.1:
            say("pause", self.workload, round(1000 * (now - (self.last or now))))
            self.said = now
        self.last = now


def connect(workload):
    """A client for one thread. It needs one connection, so each further one replaces a closed one."""
    has_connected = False

    def count(connection):
        nonlocal has_connected
        if has_connected:
            say("closed", workload, 1, "")
        has_connected = True
        connection.on_connect()

    options = {"ssl_ca_certs": os.environ["REDIS_CA"]} if "REDIS_CA" in os.environ else {}
    # Unlike a client from a URL, one from `redis.Redis()` sends an unanswered request again.
    options["retry"] = redis.Redis().get_retry()
    return redis.from_url(
        os.environ["REDIS_URL"],
        socket_timeout=TIMEOUT_SECONDS,
        decode_responses=True,
        redis_connect_func=count,
        **options,
    )


def repeat(workload, pause_seconds, step):
    """Returns the number of steps."""
    heartbeat = Heartbeat(workload)
    number = 0
    while not stopping.wait(pause_seconds):
        try:
            step(number)
            heartbeat.beat()
        except redis.RedisError as error:
            say("error", workload, 1, repr(error))
        number += 1
    return number


def check_counter(workload, value, count):
    say("writes", workload, count)
    say("doubled", workload, max(0, int(value) - count))
    say("lost", workload, max(0, count - int(value)))


def check_numbers(workload, numbers, count):
    """Each of the numbers below `count` is there once."""
    distinct = len(set(numbers))
    say("writes", workload, count)
    say("doubled", workload, len(numbers) - distinct)
    say("lost", workload, count - distinct)
