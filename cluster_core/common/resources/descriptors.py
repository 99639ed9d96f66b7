"""File descriptor budget: divides the process limit among the store, clients and peers.

A store that cannot open a file fails until the process restarts, so client connections are limited
to leave enough descriptors for the store and the peers.
"""

import resource
from typing import Final

__all__ = ["for_clients", "for_peers", "for_tables", "raise_limit"]

TABLES_MIN: Final = 512
"""SST files that stay open, unless the limit is low; others are opened on demand."""
TABLES_MAX: Final = 16_384
"""The same under a high limit: a terabyte in files of 64 MiB."""
REST_MAX: Final = 256
"""Reserved for the files that the store writes, peer connections and the process itself."""
ENOUGH: Final = 1 << 20
"""Stands in for an unlimited limit, which macOS refuses to set."""


def raise_limit() -> None:
    """Raise the soft limit as far as allowed. The usual 1,024 only protects users of select."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for wanted in (hard, 10_240):
        if wanted == resource.RLIM_INFINITY or _known(soft) >= _known(wanted):
            continue
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except OSError, ValueError:
            continue
        return


def for_tables() -> int:
    limit = _limit()
    return min(max(TABLES_MIN, limit // 32), limit // 4, TABLES_MAX)


def for_clients() -> int:
    limit = _limit()
    return limit - for_tables() - min(REST_MAX, limit // 2)


def for_peers() -> int:
    """Return the budget of a separate peer listener: half of the reserved descriptors."""
    return min(REST_MAX, _limit() // 2) // 2


def _limit() -> int:
    return _known(resource.getrlimit(resource.RLIMIT_NOFILE)[0])


def _known(limit: int) -> int:
    return ENOUGH if limit == resource.RLIM_INFINITY else limit
