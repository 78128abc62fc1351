"""Celery on a cluster of any size, through the proxy.

usage: python celery_jobs.py [PROXY_PORT]           pip install celery redis

Celery's transactions span its queues and its bookkeeping keys, so a prefix with a hash tag puts
them all in one slot. A primary's crash can lose the jobs that no replica has received yet.
"""

import multiprocessing
import sys

from celery import Celery, group

URL = f"redis://127.0.0.1:{sys.argv[1] if len(sys.argv) > 1 else 6380}"

app = Celery("jobs", broker=URL, backend=URL)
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
    result = (group(square.s(number) for number in range(20)) | add_up.s()).delay()
    print(f"The squares add up to {result.get(timeout=120)}.")
