"""Celery with its default settings. `celery -A` runs this file as the worker, and `python3` as the producer.

tests/faults/whole_product/applications.rs reads the lines.
"""

import itertools
import os
import sys
import time

from celery import Celery

URL = os.environ["REDIS_URL"]
if URL.startswith("rediss:"):
    URL += f"?ssl_cert_reqs=required&ssl_ca_certs={os.environ['REDIS_CA']}"
app = Celery("jobs", broker=URL, backend=URL)


def say(line):
    # The worker redirects sys.stdout to its log.
    os.write(1, f"{line}\n".encode())


@app.task(name="note")
def note(number):
    say(f"done {number}")


def produce():
    for number in itertools.count():
        began_ms = int(time.time() * 1000)
        try:
            note.apply_async((number,), ignore_result=True)
            say(f"pushed {number} {began_ms}")
        except Exception as error:  # noqa: BLE001
            # A web server would fail this one request too. After a broken connection, kombu also raises AttributeError.
            print(f"{number}: {error!r}", file=sys.stderr)
        time.sleep(0.1)


if __name__ == "__main__":
    produce()
