"""Refuses a batch of a load that the folder's disk may not hold.

A server refuses writes only once its disk is nearly full, and a folder has a small reserve. One
batch can use up both. The store then cannot even be opened, since that flushes its write-ahead log.
"""

import shutil
from contextlib import suppress
from math import ceil
from pathlib import Path
from typing import Final

from kotoba_client import Problem, StorageFull

__all__ = ["disk_full", "require_room"]

_RESERVE_HOLDS_BYTES: Final = 16 << 10
"""The size of a request that needs no check."""
_COPIES: Final = 4
"""A value is in the Raft log and in the graph, and both are first logged and then flushed."""
_MARGIN_BYTES: Final = 16 << 20
"""The keys and headers of the rows of one batch."""


def require_room(folder: str | None, request_bytes: int) -> None:
    """Raise StorageFull unless the disk has room for the request, and for a flush after it."""
    if folder is None or request_bytes <= _RESERVE_HOLDS_BYTES:
        return
    with suppress(OSError):  # the server has just deleted a log, or will report a moved folder
        logged = sum(log.stat().st_size for log in Path(folder).glob("[0-9]*.log"))
        needed = logged + _COPIES * request_bytes + _MARGIN_BYTES
        if (free := shutil.disk_usage(folder).free) < needed:
            has, needs = free >> 20, ceil(needed / 2**20)
            raise disk_full(f"the disk has {has} MiB free, and the next batch needs {needs} MiB")


def disk_full(why: str) -> StorageFull:
    detail, code = f"{why}; free some space", StorageFull.code
    return StorageFull(
        Problem(type="about:blank", title="Storage full", status=507, detail=detail, code=code)
    )
