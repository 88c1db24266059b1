"""RQ: jobs succeed, fail, are retried and depend on each other. Their results are kept in streams."""

import redis
from rq import Queue, Retry, SimpleWorker


class Worker(SimpleWorker):
    def unsubscribe(self):
        # RQ stops its listener after UNSUBSCRIBE. If the reply comes first, the listener sleeps for another minute, on Redis too.
        self.pubsub_thread.stop(timeout=0)
        super().unsubscribe()


def divide(a, b):
    return a // b


def main(port):
    connection = redis.Redis(port=port)
    queue = Queue(connection=connection)
    first = queue.enqueue(divide, 12, 3)
    jobs = [first, queue.enqueue(divide, 9, 3, depends_on=first), queue.enqueue(divide, 1, 0, retry=Retry(max=2))]
    Worker([queue], connection=connection).work(burst=True, logging_level="CRITICAL")
    for job in jobs:
        print(job.get_status(), job.return_value(), [result.type.name for result in job.results()])
    print(first.latest_result(timeout=1).return_value)
    print(queue.count, queue.finished_job_registry.count, queue.failed_job_registry.count)
