"""RQ on a cluster of any size, through the proxy.

usage: python rq_jobs.py [URL | PROXY_PORT] [-]           pip install rq

RQ's transactions have keys without a common hash tag, so it needs an unsharded database, such as
the default redis://127.0.0.1:6380 of a recommended cluster. A sharded database works only on one
shard with `cluster-allow-cross-slot-keys yes`. rounds.py explains `-`.

A primary's crash can lose the jobs that no replica has received yet.
"""

import multiprocessing

from redis import Redis
from rounds import URL, rounds
from rq import Queue, Worker
from rq.job import Job


def work() -> None:
    Worker(["squares"], connection=Redis.from_url(URL)).work(logging_level="WARNING")


def wait_for_result(job: Job) -> int:
    result = job.latest_result(timeout=120)
    if result is None or result.return_value is None:
        raise RuntimeError(f"job {job.id} has not succeeded")
    return int(result.return_value)


if __name__ == "__main__":
    multiprocessing.Process(target=work, daemon=True).start()
    queue = Queue("squares", connection=Redis.from_url(URL))
    for numbers in rounds():
        jobs = [queue.enqueue("operator.mul", number, number) for number in numbers]
        print(f"The squares add up to {sum(map(wait_for_result, jobs))}.", flush=True)
