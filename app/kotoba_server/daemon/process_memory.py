"""The resident memory of this process, for the memory budget."""

from __future__ import annotations

import ctypes
import mmap
from pathlib import Path

__all__ = ["ProcessMemory"]


class ProcessMemory:
    """A :class:`~cluster_core.common.memory.Process`. It needs Linux, and glibc to trim."""

    def __init__(self, statm: Path = Path("/proc/self/statm")) -> None:
        self._statm = statm
        self._malloc_trim = getattr(ctypes.CDLL(None), "malloc_trim", None)

    def resident_bytes(self) -> int:
        """Leave out mapped files, which the kernel can drop. Return 0 if the size is unknown."""
        try:
            resident, mapped = map(int, self._statm.read_bytes().split()[1:3])
        except OSError:
            return 0
        return (resident - mapped) * mmap.PAGESIZE

    def trim(self) -> None:
        if self._malloc_trim is not None:
            self._malloc_trim(ctypes.c_size_t(0))
