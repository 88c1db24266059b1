"""Writes numbered keys with the client of docs/shards.md. tests/it/shards/load.rs reads the lines."""

import itertools
import sys
import time

from app import client
from redis.exceptions import RedisClusterException, RedisError

for number in itertools.count():
    # Skipping a key would hide a shard that never works again.
    while True:
        try:
            client.set(f"{sys.argv[1]}:{number}", number)
            break
        except (RedisError, RedisClusterException) as error:
            print(time.strftime("%X"), repr(error), flush=True)
            time.sleep(0.05)
    print(f"acknowledged {sys.argv[1]} {number} {int(time.time() * 1000)}", flush=True)
    time.sleep(0.02)
