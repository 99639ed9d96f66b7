"""File descriptors: how many this process may have open, and who gets how many of them.

A store that cannot open a file fails until the process starts again. So connections of clients
have a bound that leaves it its part, and the peers theirs.
"""

from __future__ import annotations

import resource
from typing import Final

__all__ = ["for_clients", "for_peers", "for_tables", "raise_limit"]

TABLES_MAX: Final = 512
"""Files of the store that stay open; others are opened when they are read."""
REST_MAX: Final = 256
"""For what the store writes, streams of peers and requests to them, and the process itself."""
ENOUGH: Final = 1 << 20
"""Where there is no limit; macOS refuses to have none."""


def raise_limit() -> None:
    """Take as many as the system allows: the usual 1,024 are meant for programs that use select."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for wanted in (hard, 10_240):
        if wanted == resource.RLIM_INFINITY or _known(soft) >= _known(wanted):
            continue
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except (OSError, ValueError):
            continue
        return


def for_tables() -> int:
    return min(TABLES_MAX, _limit() // 4)


def for_clients() -> int:
    limit = _limit()
    return limit - for_tables() - min(REST_MAX, limit // 2)


def for_peers() -> int:
    """Where they have a listener of their own: half of what is not for clients and tables."""
    return min(REST_MAX, _limit() // 2) // 2


def _limit() -> int:
    return _known(resource.getrlimit(resource.RLIMIT_NOFILE)[0])


def _known(limit: int) -> int:
    return ENOUGH if limit == resource.RLIM_INFINITY else limit
