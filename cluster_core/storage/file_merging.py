"""File merging: chooses the ingested SST files that a compaction should combine.

An ingested file is small, because it is one log entry, and lies in the bottom level, where RocksDB
never compacts it. A large load would leave thousands. Each ingestion, and each listing for the
inventory, takes time in proportion to their number.

Only partitions that are still being loaded are merged. Nothing else writes to their graph, so the
compaction reads no file of an upper level, which would span all partitions.

No file is merged twice. A load writes a partition in key order, so merging follows it with a
*frontier*, the last key merged. A run waits until it fills a file, however slow the load is. Only
in the last tables does a pause count as the end of the partition.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from itertools import groupby
from typing import Any, Final, NamedTuple

from cluster_core.storage import keys

__all__ = ["MERGED_BYTES_MAX", "FileRun", "is_due", "small_runs"]

MERGED_BYTES_MAX: Final = 64 << 20
"""RocksDB's default size of a compaction's output files."""
_FILES_MIN: Final = 4
"""Fewer are not worth rewriting. A file is small if this many of its size fit in a merged one."""
_TABLES: Final = frozenset((keys.ENTITY, keys.IN, keys.LABEL, keys.OUT, keys.PROPERTY))
"""No other family has these, and no table between them is written during a load."""


class FileRun(NamedTuple):
    """Adjacent small files of one group, with their first and last key."""

    first: bytes
    last: bytes
    files: int
    size: int
    is_full: bool = False
    """The next file would not fit."""


def small_runs(
    files: Iterable[dict[str, Any]], frontiers: Mapping[bytes, bytes]
) -> Iterator[FileRun]:
    """Yield the runs among RocksDB's ``live_files`` that lie beyond the frontier of their group.

    ``frontiers`` has the groups that are being loaded, by prefix.
    """
    unmerged = sorted(
        (first, file["end_key"], file["size"])
        for file in files
        if (first := file["start_key"]) > frontiers.get(first[: keys.GROUP_BYTES], first)
        and _is_loaded(file)
    )
    for (_, is_small), adjacent in groupby(
        unmerged,
        lambda file: (file[0][: keys.GROUP_BYTES], file[2] * _FILES_MIN <= MERGED_BYTES_MAX),
    ):
        if is_small:
            run = FileRun(b"", b"", 0, 0)
            for first, last, size in adjacent:
                if run.size + size > MERGED_BYTES_MAX:
                    yield run._replace(is_full=True)
                    run = FileRun(b"", b"", 0, 0)
                run = FileRun(run.first or first, last, run.files + 1, run.size + size)
            yield run


def is_due(run: FileRun, before: Container[FileRun]) -> bool:
    """Return True if ``run`` is full, or may be the last and is among the runs ``before``."""
    may_be_last = run.last[keys.GROUP_BYTES :] >= keys.LABEL
    return run.is_full or (may_be_last and run.files >= _FILES_MIN and run in before)


def _is_loaded(file: dict[str, Any]) -> bool:
    first, last, group = file["start_key"], file["end_key"], keys.GROUP_BYTES
    tables = {key[group : keys.TABLE_PREFIX_BYTES] for key in (first, last)}
    return bool(file["level"]) and first[:group] == last[:group] and tables <= _TABLES
