"""redis-py's cluster client counts in keys of all slots, and in slot 0, until the input ends."""

import select
import sys
from collections import Counter

from redis.cluster import RedisCluster


def main(port):
    client, counts = RedisCluster("127.0.0.1", port), Counter()
    written = 0
    while not select.select([sys.stdin], [], [], 0.001)[0]:
        key = f"{{06S}}{written % 200}" if written % 2 else f"key:{written % 1000}"
        counts[key] += 1
        assert client.incr(key) == counts[key], key
        written += 1
        if written % 50 == 0:
            print("written", flush=True)
    print("wrong:", sum(int(client.get(key) or 0) != count for key, count in counts.items()))
