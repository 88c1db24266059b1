"""Nine threads of redis-py, set up as in the manual.

tests/faults/whole_product/applications.rs reads the lines: `done THREAD`, `failed THREAD` for a broken connection,
`refused THREAD` for a new connection that has failed, and `wrong THREAD` for any other error or a wrong result.
"""

import itertools
import os
import threading
import time

import redis


def connect():
    return redis.from_url(os.environ["REDIS_URL"], ssl_ca_certs=os.environ["REDIS_CA"], decode_responses=True)


client = connect()
with connect() as loader:
    SHA = loader.script_load("return redis.call('INCR', KEYS[1])")
subscriber = client.pubsub(ignore_subscribe_messages=True)
subscriber.subscribe("news")


def write(key):
    assert client.incr(key) == 1


def read(key):
    assert client.get(key) is None


def pipeline(key):
    assert client.pipeline(transaction=False).incr(key).incr(key).execute() == [1, 2]


def script(key):
    assert client.pipeline().incr(key).evalsha(SHA, 1, key).execute() == [1, 2]


def watch(key):
    def change(transaction):
        time.sleep(0.02)
        transaction.multi()
        transaction.incr(key)

    assert client.transaction(change, key) == [1]


def wait(key):
    assert client.brpop(key, 4) is None


def listen(key):
    client.publish("news", key)
    while subscriber.get_message(timeout=0.05):
        pass


def visit(key):
    with connect() as own:
        assert own.incr(key) == 1


def repeat(thread, work):
    for number in itertools.count():
        outcome = "done"
        try:
            work(f"{thread}:{number}")
        except Exception as error:  # noqa: BLE001
            os.write(2, f"{time.strftime('%X')} {work.__name__}: {error!r} {error}\n".encode())
            if not isinstance(error, redis.ConnectionError):
                outcome = "wrong"
            else:
                outcome = "refused" if work is visit else "failed"
        os.write(1, f"{outcome} {thread}\n".encode())
        time.sleep(0.01)


for arguments in enumerate([write, read, pipeline, script, watch, wait, listen, visit, visit]):
    threading.Thread(target=repeat, args=arguments).start()
