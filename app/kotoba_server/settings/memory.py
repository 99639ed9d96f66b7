"""The memory that this process may use, and the default memory budget."""

import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path, PurePosixPath
from typing import Final

from cluster_core.common.config import MEMORY_BYTES_MIN

__all__ = [
    "Share",
    "budget_of_each",
    "default_memory_bytes",
    "resolve_percentage",
    "usable_memory_bytes",
]

_LIMIT_FILES: Final = {
    "cgroup2": ("memory.max", "memory.high"),
    "cgroup": ("memory.limit_in_bytes",),
}
"""The files with a group's limits, by the file system type of cgroup v2 and v1."""
_PERCENTAGE: Final = re.compile(r"([1-9][0-9]?|100)%")


def default_memory_bytes(servers: int = 1) -> int:
    """Return the memory budget of each of ``servers`` that share the usable memory."""
    return max(usable_memory_bytes() // max(servers, 1), MEMORY_BYTES_MIN)


class Share(int):
    """The bytes of a budget that was given as a percentage of the physical memory."""

    percentage: str


def resolve_percentage(budget: object, validate: Callable[[object], int | None]) -> int | None:
    """Turn a budget such as ``20%`` into a ``Share``. Other values go to ``validate``."""
    if not (isinstance(budget, str) and budget.endswith("%")):
        return validate(budget)
    if not _PERCENTAGE.fullmatch(budget):
        raise ValueError("a percentage must be a whole number from 1% to 100%")
    return _share(budget)


def budget_of_each(given: str | int | None, servers: int) -> str | int:
    """Return the value of ``memory_bytes_max`` for ``servers`` that are started together.

    They are in one cgroup, so a percentage gives none more than an equal part of its limit.
    """
    equal_part = default_memory_bytes(servers)
    if isinstance(given, str) and _PERCENTAGE.fullmatch(given) and _share(given) > equal_part:
        return equal_part
    return given or equal_part


def _share(percentage: str) -> Share:
    # A container's limit is already its part of the machine, so it is not divided again.
    size = min(_physical_memory_bytes() * int(percentage[:-1]) // 100, usable_memory_bytes())
    share = Share(max(size, MEMORY_BYTES_MIN))
    share.percentage = percentage
    return share


def usable_memory_bytes(proc: Path = Path("/proc/self")) -> int:
    """Return the least of physical memory and the limits of the cgroup and its ancestors."""
    limits = (text for file in _limit_files(proc) for text in _lines(file))
    return min([_physical_memory_bytes(), *(int(text) for text in limits if text.isdecimal())])


def _physical_memory_bytes() -> int:
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def _limit_files(proc: Path) -> Iterator[Path]:
    """Yield the limit files of the process's group, and of each ancestor that is mounted."""
    groups = _memory_groups(proc)
    for line in _lines(proc / "mountinfo"):
        mount, _, source = line.partition(" - ")
        root, folder = mount.split()[3:5]
        kind = source.partition(" ")[0]
        # A container may have only a subtree of the hierarchy mounted.
        if kind in groups and groups[kind].is_relative_to(root):
            own = groups[kind].relative_to(root)
            for group in (own, *own.parents):
                yield from (Path(folder, group, name) for name in _LIMIT_FILES[kind])


def _memory_groups(proc: Path) -> dict[str, PurePosixPath]:
    """Return the process's group in each hierarchy that can limit memory, by file system type."""
    groups = {}
    for line in _lines(proc / "cgroup"):
        _, controllers, path = line.split(":", 2)
        if not controllers or "memory" in controllers.split(","):
            groups["cgroup" if controllers else "cgroup2"] = PurePosixPath(path)
    return groups


def _lines(file: Path) -> list[str]:
    try:
        return os.fsdecode(file.read_bytes()).split("\n")[:-1]
    except OSError:  # not Linux, or a group without the memory controller
        return []
