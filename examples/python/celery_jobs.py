"""Celery on a cluster of any size, through the proxy.

usage: python celery_jobs.py [URL | PROXY_PORT] [-]           pip install celery redis

Celery's transactions span its queues and its bookkeeping keys. With the URL of an unsharded
database, such as the default redis://127.0.0.1:6380, it needs no other setting. With a port, this
program adds a prefix with a hash tag, which a sharded database 0 needs. rounds.py explains `-`.

A primary's crash can lose the jobs that no replica has received yet.
"""

import contextlib
import multiprocessing

from celery import Celery, exceptions, group
from rounds import IS_PORT, URL, rounds

app = Celery("jobs", broker=URL, backend=URL)
if IS_PORT:
    app.conf.broker_transport_options = {"global_keyprefix": "{jobs}"}
    app.conf.result_backend_transport_options = {"global_keyprefix": "{jobs}"}


@app.task(name="square")
def square(number: int) -> int:
    return number * number


@app.task(name="add_up")
def add_up(numbers: list[int]) -> int:
    return sum(numbers)


def work() -> None:
    app.worker_main(["--quiet", "worker", "--pool=solo"])


if __name__ == "__main__":
    multiprocessing.Process(target=work, daemon=True).start()
    for numbers in rounds():
        result = (group(square.s(number) for number in numbers) | add_up.s()).delay()
        # `get` waits for a message, which it can miss while it reconnects after a failover.
        for _ in range(24):
            with contextlib.suppress(exceptions.TimeoutError):
                result.get(timeout=5)
                break
        print(f"The squares add up to {result.get(timeout=1)}.", flush=True)
