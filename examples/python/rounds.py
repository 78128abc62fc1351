"""The command line that the job queue examples and the Django example share.

The first argument is a URL, or the port of a proxy on this host. A program squares the numbers from
0 to 19. If the second argument is `-`, it instead runs one round for each line of its input, which
has the first of 20 numbers. That leaves time to try a failover.
"""

import sys
from collections.abc import Iterator

TARGET = sys.argv[1] if len(sys.argv) > 1 else "redis://127.0.0.1:6380"
IS_PORT = TARGET.isdigit()
URL = f"redis://127.0.0.1:{TARGET}" if IS_PORT else TARGET


def rounds() -> Iterator[range]:
    """Yields the numbers of each round."""
    for line in sys.stdin if sys.argv[2:] == ["-"] else ["0"]:
        yield range(int(line), int(line) + 20)
