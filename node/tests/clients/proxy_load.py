"""A load from redis-py without retries. Each line of input starts a round.

usage: python proxy_load.py PORT TAG...
"""

import sys

from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry


def main(port: int, tags: list[str]) -> None:
    client = Redis("127.0.0.1", port, retry=Retry(NoBackoff(), 0), socket_timeout=None)
    increment = client.register_script("return redis.call('INCR', KEYS[1])")
    for number, _ in enumerate(sys.stdin, start=1):
        pipeline = client.pipeline(transaction=False)
        for tag in tags:
            pipeline.incr(f"py:{{{tag}}}")
        counters = pipeline.execute()

        tag = tags[number % len(tags)]
        queue = f"py:queue:{{{tag}}}"
        assert client.pipeline().rpush(queue, number).llen(queue).execute() == [1, 1]
        assert int(client.blpop([queue])[1]) == number
        assert increment([f"py:script:{{{tags[0]}}}"]) == number
        assert client.mget("{a}none", "{b}none", "{c}none") == [None] * 3
        print(*counters, client.client_id(), sep="\n", flush=True)


main(int(sys.argv[1]), sys.argv[2:])
