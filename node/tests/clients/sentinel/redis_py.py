"""Follows a failover with the Sentinel client of redis-py.

usage: redis_py.py SENTINEL_PORT...
Prints the port of the primary, writes until the primary changes, and prints the new port.
"""

import sys
import time

import redis

sentinel = redis.Sentinel([("127.0.0.1", int(port)) for port in sys.argv[1:]])
primary = sentinel.master_for("mymaster", db=3)
replica = sentinel.slave_for("mymaster", db=3)


def write():
    """Writes keys of two slots, and returns the port of the server that accepted them."""
    _, info = primary.pipeline().mset({"a": "1", "b": "2"}).info("server").execute()
    return info["tcp_port"]


first = write()
while replica.mget("a", "b") != [b"1", b"2"]:
    time.sleep(0.01)
assert replica.info("replication")["role"] == "slave"
print(first, flush=True)
current = first
while current == first:
    time.sleep(0.01)
    try:
        current = write()
    except (redis.ConnectionError, redis.ReadOnlyError):
        pass
print(current)
