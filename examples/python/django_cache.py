"""Django's cache on a cluster of any size, through the proxy.

usage: python django_cache.py [URL | PROXY_PORT] [-]           pip install django redis

`set_many` sends a transaction with keys of several slots. That works in an unsharded database, such
as the default redis://127.0.0.1:6380, which is limited to one shard. To spread the cache over all
shards, shard the database, and use `proxy-transactions split`. rounds.py explains `-`.

A primary's crash can undo the writes and deletions that no replica has received yet.
"""

from django.conf import settings
from django.core.cache import cache
from rounds import URL, rounds

BACKEND = "django.core.cache.backends.redis.RedisCache"

if __name__ == "__main__":
    settings.configure(CACHES={"default": {"BACKEND": BACKEND, "LOCATION": URL}})
    previous: dict[str, int] = {}
    for numbers in rounds():
        if cache.get_many(previous) != previous:
            raise RuntimeError("the cache has lost entries of the previous round")
        cache.delete_many(previous)
        if cache.get_many(previous):
            raise RuntimeError("the cache has kept deleted entries")

        squares = {f"square:{number}": number * number for number in numbers}
        cache.set_many(squares)
        print(f"The squares add up to {sum(cache.get_many(squares).values())}.", flush=True)
        previous = squares
