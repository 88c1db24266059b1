"""arq and FastStream, both with their default settings.

tests/faults/whole_product/once/crew.rs explains the lines.
"""

import asyncio
import os
import sys
import time
from collections.abc import Awaitable, Callable
from typing import Any

from arq import Worker, create_pool
from arq.connections import RedisSettings
from crew import PREFIX, Heartbeat, check_numbers, say, stopping
from faststream.redis import RedisBroker
from redis import RedisError

URL = os.environ["REDIS_URL"]
# How long the last jobs may take.
DRAIN_SECONDS = 20
# With several producers, a failover nearly always finds one between its `WATCH` and its `EXEC`.
ARQ_PRODUCERS = 8
# The worker starts one job at a time, in four round trips. On a busy machine that is slower than the producers.
ARQ_BACKLOG_MAX = 32


async def repeat(workload: str, pause_seconds: float, step: Callable[[int], Awaitable[object]]) -> int:
    """Returns the number of steps."""
    number = 0
    while not stopping.is_set():
        try:
            await step(number)
        except RedisError as error:
            say("error", workload, 1, repr(error))
        number += 1
        await asyncio.sleep(pause_seconds)
    return number


async def check_all_arrive(workload: str, arrived: list[Any], count: int) -> None:
    deadline = time.monotonic() + DRAIN_SECONDS
    while len(arrived) < count and time.monotonic() < deadline:
        await asyncio.sleep(0.05)
    check_numbers(workload, arrived, count)


async def arq_jobs(workload: str) -> None:
    queue = f"{PREFIX}:{workload}"
    settings = RedisSettings.from_dsn(URL)
    heartbeat = Heartbeat(workload)
    done: list[str] = []
    enqueued = 0

    async def note(_: object, name: str) -> None:
        done.append(name)
        heartbeat.beat()

    note.__qualname__ = "note"
    worker = Worker([note], redis_settings=settings, queue_name=queue, handle_signals=False)
    working = asyncio.create_task(worker.main())
    pool = await create_pool(settings, default_queue_name=queue)

    async def produce(producer: int) -> int:
        async def enqueue(number: int) -> None:
            nonlocal enqueued
            while enqueued - len(done) >= ARQ_BACKLOG_MAX and not stopping.is_set():
                await asyncio.sleep(0.05)
            enqueued += 1

            # arq takes a nil `EXEC` to mean that the job exists.
            if await pool.enqueue_job("note", f"{producer}-{number}") is None:
                say("wrong", workload, 1, "a new job is said to exist")

        return await repeat(workload, 0.2, enqueue)

    counts = await asyncio.gather(*(produce(producer) for producer in range(ARQ_PRODUCERS)))
    await check_all_arrive(workload, done, sum(counts))

    # A request without a reply would keep its job in the queue.
    deadline = time.monotonic() + DRAIN_SECONDS
    while (waiting := await pool.zcard(queue)) and time.monotonic() < deadline:
        await asyncio.sleep(0.05)
    if waiting:
        say("error", workload, waiting, "jobs are still in the queue")

    if working.done():
        say("error", workload, 1, f"the worker has ended: {working.exception()!r}")
    working.cancel()


async def faststream(workload: str) -> None:
    stream = f"{PREFIX}:{workload}"
    broker = RedisBroker(URL, logger=None)
    heartbeat = Heartbeat(workload)
    has_entry = asyncio.Event()
    numbers: list[int] = []

    @broker.subscriber(stream=stream)
    async def note(number: int) -> None:
        has_entry.set()
        if number >= 0:
            numbers.append(number)
            heartbeat.beat()

    # Until its first entry, FastStream skips what arrives between two of its requests, with any server.
    await broker.start()
    while not has_entry.is_set():
        await broker.publish(-1, stream=stream)
        await asyncio.sleep(0.05)

    count = await repeat(workload, 0.05, lambda number: broker.publish(number, stream=stream))
    await check_all_arrive(workload, numbers, count)
    await broker.stop()


async def main() -> None:
    workloads = asyncio.gather(arq_jobs("arq"), faststream("faststream"))
    await asyncio.to_thread(sys.stdin.read)
    stopping.set()
    await workloads


asyncio.run(main())
