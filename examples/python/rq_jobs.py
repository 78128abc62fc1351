"""RQ on one shard, through the proxy, which hides the shard's failovers.

usage: python rq_jobs.py [PROXY_PORT]           pip install rq

RQ's transactions have keys without a common hash tag, so the nodes need
`cluster-allow-cross-slot-keys yes`. A primary's crash can lose the jobs that no replica has
received yet.
"""

import sys

from redis import Redis
from rq import Queue, Worker

if __name__ == "__main__":
    connection = Redis("127.0.0.1", int(sys.argv[1]) if len(sys.argv) > 1 else 6380)
    queue = Queue("squares", connection=connection)
    jobs = [queue.enqueue("operator.mul", number, number) for number in range(20)]
    Worker([queue], connection=connection).work(burst=True, logging_level="WARNING")
    print(f"The squares add up to {sum(job.return_value() or 0 for job in jobs)}.")
