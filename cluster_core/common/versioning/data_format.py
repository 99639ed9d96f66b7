"""On-disk format version of a data folder, checked before anything in it is opened.

The file ``FORMAT``, beside the store's own files, holds the format number and the version of the
program that wrote it. It is durable before the store is created. A folder of a later format is
refused untouched. A folder of an earlier, readable format gets the current number before its store
is opened, so that older programs, which would misread new data, refuse it. Format 1 has no such
file; ``migrations/`` recognizes and converts it.

``docs/internals/formats.md`` lists the changes that need no new format.
"""

import errno
import os
import re
from pathlib import Path
from typing import Final

import msgspec

from cluster_core.common.durable_files import write_atomically
from cluster_core.common.release import VERSION
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import StorageDamaged, StorageFailed, StorageFull

__all__ = [
    "FORMAT_AT_START",
    "FORMAT_VERSION",
    "OLDEST_READ",
    "begin_folder",
    "check_folder",
    "declared_format",
    "format_of",
    "has_data",
    "raise_format",
]

FORMAT_VERSION: Final = 13
"""Incremented when older data becomes unreadable or older programs would misread new data.

- 2: keys identify entities by 8 bytes.
- 3: unique indexes, which an older program takes for empty non-unique ones.
- 4: temporal values, which it takes for maps.
- 5: SST files in Raft logs, which it skips, and a third column family.
- 6: the data that a restore stages in that family is stored by column.
- 7: points, write sets, and the other kinds of indexes and constraints (cluster version 8).
- 8: the data of format 7, in a cluster that uses the messages of cluster version 9.
- 9: NaN, infinity and filtered vector indexes (cluster version 10).
- 10: the read set in an intent may name the used parts of a node (cluster version 11).
- 11: the read set in an intent may name locked keys (cluster version 12).
- 12: the action rules of roles, aliases and clones (cluster version 13).
- 13: the features of cluster version 14 (``versions.py``).
"""

FORMAT_AT_START: Final = 12
"""The format of the previous release, which a server writes when it starts. A later one waits for
the cluster version, so that a rollback is possible until every member has been upgraded."""

OLDEST_READ: Final = 2
"""The earliest format that needs no migration."""

_FILE: Final = "FORMAT"
_STORE_FILE: Final = "CURRENT"
"""Every RocksDB store has this file."""
_CONTENTS: Final = re.compile(r"\d+\.(sst|log)")
"""SST files and write-ahead logs. RocksDB creates ``CURRENT`` before any of them."""


class _Format(msgspec.Struct):
    """Contents of the file ``FORMAT``. Later versions may add fields, but never change these."""

    format: int
    program: str = "an earlier version"


_FIRST: Final = _Format(1)
"""Assumed for a folder without the file."""


def check_folder(folder: str | os.PathLike[str]) -> None:
    """Raise StorageFailed if ``folder`` has an unsupported format or only part of a store.

    RocksDB would replace a partial store with a new one and delete the remaining files.
    """
    path = Path(folder)
    if not has_data(path):
        if any(_CONTENTS.fullmatch(found.name) for found in path.glob("*.*")):
            raise StorageDamaged(
                f"the data folder has data, but lacks the file {_STORE_FILE}", private=str(path)
            )
        return
    found = _read(path / _FILE)
    if found.format > FORMAT_VERSION:
        raise StorageFailed(
            f"the data folder has format {found.format}, and this is kotoba-db-cluster {VERSION}, "
            f"which reads format {FORMAT_VERSION}: start {found.program} or a later version on it",
            private=str(path),
        )
    if found.format < OLDEST_READ:
        raise StorageFailed(
            "the file FORMAT of the data folder is missing or wrong, and the store is not of "
            f"format 1: if no version later than {VERSION} has used the folder, write "
            f'{{"format":{FORMAT_VERSION}}} into that file; otherwise copy it from another server '
            "of this cluster",
            private=str(path),
        )


def declared_format(folder: str | os.PathLike[str]) -> int | None:
    """Return the format that the file ``FORMAT`` states: 1 if it is missing, None if unreadable."""
    try:
        return _read(Path(folder) / _FILE).format
    except StorageFailed:
        return None


def begin_folder(folder: str | os.PathLike[str]) -> None:
    """Check an existing ``folder`` and mark it with the format that this program writes."""
    check_folder(folder)
    path = Path(folder)
    if not has_data(path) or _read(path / _FILE).format < FORMAT_AT_START:
        _write(path, FORMAT_AT_START)


def format_of(cluster_version: int) -> int:
    """Return the folder format of a cluster version. The two numbers advance together."""
    return cluster_version - 1


def raise_format(folder: str | os.PathLike[str], number: int) -> None:
    """Durably raise the format of an open folder to ``number``. The format never falls."""
    if _read(Path(folder) / _FILE).format < number:
        _write(Path(folder), number)


def _write(path: Path, number: int) -> None:
    try:
        write_atomically(path / _FILE, msgspec.json.encode(_Format(number, VERSION)) + b"\n")
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise StorageFull(
                "no space is left on this server's disk to open the store", private=str(path)
            ) from error
        why = f"{path}: {error.strerror}"
        raise StorageFailed("the store cannot be opened", private=why) from error


def has_data(folder: str | os.PathLike[str]) -> bool:
    """Return whether ``folder`` holds a store."""
    return os.path.exists(Path(folder) / _STORE_FILE)  # Path.exists raises without permission


def _read(path: Path) -> _Format:
    try:
        return msgspec.json.decode(path.read_bytes(), type=_Format)
    except FileNotFoundError:
        return _FIRST
    except (OSError, *UNREADABLE) as error:
        raise StorageFailed(
            "the file FORMAT of the data folder cannot be read; copy it from the folder of "
            "another server of this cluster",
            private=f"{path}: {error}",
        ) from error
