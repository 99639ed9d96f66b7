"""The resident memory of this process, for the memory budget, and the tuning of its allocator."""

import ctypes
import os
import platform
import time
from pathlib import Path
from typing import Final

from cluster_core.common.resources.resident import STATM, resident_bytes

__all__ = ["ProcessMemory", "limit_arenas"]

_M_ARENA_MAX: Final = -8
_ARENAS: Final = 2


def limit_arenas() -> None:
    """Limit the arenas of glibc's malloc, unless the operator has. Call it before threads start.

    By default there are eight for each core, and each keeps what its threads have freed. Every
    update of a full-text index starts threads, which would leave a buffer in one after the other.
    """
    is_set = "MALLOC_ARENA_MAX" in os.environ or "arena_max" in os.environ.get("GLIBC_TUNABLES", "")
    if platform.libc_ver()[0] == "glibc" and not is_set:
        ctypes.CDLL(None).mallopt(_M_ARENA_MAX, _ARENAS)


class ProcessMemory:
    """A ``Process`` of ``common/resources/memory.py``. It needs Linux, and glibc to trim."""

    def __init__(self, statm: Path = STATM) -> None:
        self._statm = statm
        self._malloc_trim = getattr(ctypes.CDLL(None), "malloc_trim", None)

    def cpu_s(self) -> float:
        return time.process_time()

    def resident_bytes(self) -> int:
        return resident_bytes(self._statm)

    def trim(self) -> None:
        if self._malloc_trim is not None:
            self._malloc_trim(ctypes.c_size_t(0))
