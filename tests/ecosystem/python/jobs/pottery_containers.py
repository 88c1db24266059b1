"""pottery: Python's containers, a queue on a stream, Redlock and a generator of ids."""

import pottery
import redis


def main(port):
    r = redis.Redis(port=port)
    queue = pottery.RedisSimpleQueue(redis=r, key="queue")
    for item in [1, "two", {"three": 3}]:
        queue.put(item)
    print(queue.qsize(), [queue.get() for _ in range(3)], queue.empty())

    counter = pottery.RedisCounter("abracadabra", redis=r, key="counter")
    deque = pottery.RedisDeque("abcd", redis=r, key="deque")
    deque.rotate(1)
    numbers = pottery.RedisList([3, 1, 2], redis=r, key="list")
    numbers.sort()
    odd, low = (pottery.RedisSet(items, redis=r) for items in [{1, 3, 5}, {1, 2, 3}])
    print(sorted(counter.items()), list(deque), list(numbers), sorted(odd.intersection(low)))

    with pottery.Redlock(key="printer", masters={r}):
        print(pottery.Redlock(key="printer", masters={r}).acquire(blocking=False))
    ids = pottery.NextID(key="ids", masters={r})
    print([next(ids) for _ in range(3)])
