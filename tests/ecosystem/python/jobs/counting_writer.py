"""redis-py, with only a host and a port, counts each number once until the input ends. primary_port.rs reads the lines."""

import itertools
import os
import select
import sys

import redis


def main(port):
    client = redis.Redis("127.0.0.1", port)
    for number in itertools.count():
        if select.select([sys.stdin], [], [], 0.001)[0]:
            return
        try:
            client.hincrby(os.environ["KEY"], f"<{number}>", 1)
            print(number, flush=True)
        except redis.RedisError as error:
            print("error:", repr(error), flush=True)
