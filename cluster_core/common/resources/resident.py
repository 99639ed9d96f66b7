"""The resident memory of this process, as Linux reports it."""

import mmap
from pathlib import Path
from typing import Final

__all__ = ["STATM", "resident_bytes"]

STATM: Final = Path("/proc/self/statm")


def resident_bytes(statm: Path = STATM) -> int:
    """Leave out mapped files, which the kernel can drop. Return 0 if the size is unknown."""
    try:
        resident, mapped = map(int, statm.read_bytes().split()[1:3])
    except OSError:
        return 0
    return (resident - mapped) * mmap.PAGESIZE
