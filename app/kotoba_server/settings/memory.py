"""The memory that this process may use, and the default budget of the column cache."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

__all__ = ["default_column_cache_bytes", "usable_memory_bytes"]

_LIMIT_FILES: Final = {"cgroup2": "memory.max", "cgroup": "memory.limit_in_bytes"}
"""The file with a group's limit, by the file system type of cgroup v2 and v1."""


def default_column_cache_bytes(servers: int = 1) -> int:
    """Return the budget of each of ``servers`` that share a quarter of the usable memory."""
    return usable_memory_bytes() // 4 // max(servers, 1)


def usable_memory_bytes(proc: Path = Path("/proc/self")) -> int:
    """Return the least of physical memory and the limits of the cgroup and its ancestors."""
    physical = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    limits = (text for file in _limit_files(proc) for text in _lines(file))
    return min([physical, *(int(text) for text in limits if text.isdecimal())])


def _limit_files(proc: Path) -> Iterator[Path]:
    """Yield the limit file of the process's group, and of each ancestor that is mounted."""
    groups = _memory_groups(proc)
    for line in _lines(proc / "mountinfo"):
        mount, _, source = line.partition(" - ")
        root, folder = mount.split()[3:5]
        kind = source.partition(" ")[0]
        # A container may have only a subtree of the hierarchy mounted.
        if kind in groups and groups[kind].is_relative_to(root):
            own = groups[kind].relative_to(root)
            yield from (Path(folder, group, _LIMIT_FILES[kind]) for group in (own, *own.parents))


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
