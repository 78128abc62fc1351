"""Uses one RedisCluster for a round of commands per line of input, which has the round number.

usage: sharding.py PORT
"""

import sys

from redis.cluster import RedisCluster

client = RedisCluster(
    "127.0.0.1", int(sys.argv[1]), username="app", password="app-secret", decode_responses=True
)
keys = [f"app:python:{number}" for number in range(50)]
for count in map(int, sys.stdin):
    assert [client.incr(key) for key in keys] == [count] * len(keys)
    pipeline = client.pipeline()
    for key in keys:
        pipeline.get(key)
    assert pipeline.execute() == client.mget_nonatomic(keys) == [str(count)] * len(keys)
    assert client.eval("return redis.call('GET', KEYS[1])", 1, keys[0]) == str(count)
    assert set(client.scan_iter("app:python:*")) == set(keys)
    print("ok", flush=True)
