"""The format of a data folder: what has to be known before anything in it is opened.

The file ``FORMAT``, beside the store's own files, has the format number and the version of the
program that wrote it. It is on the disk before there is a store. A folder of a later format is
refused untouched. A folder of an earlier format that is read as it is gets the current number
before its store is opened, so that older programs, which would misread what we write, refuse it.
Format 1 has no such file; ``migration.py`` recognizes and converts it.

What may change without another format is in ``docs/architecture.md``, *Formats*.
"""

from __future__ import annotations

import errno
import os
import re
from pathlib import Path
from typing import Final

import msgspec

from cluster_core.common.status import VERSION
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
    "sync_folder",
]

FORMAT_VERSION: Final = 6
"""Counts the changes after which older data cannot be read, or older programs would misread it.

2: keys name entities by 8 bytes. 3: unique indexes, which an older program takes for plain ones
without entries. 4: temporal values, which it takes for maps. 5: table files in logs, which it
passes over, and a third column family. 6: what a restore has gathered there lies by columns.
"""

FORMAT_AT_START: Final = 6
"""The format that a server writes when it starts. Later formats wait for the cluster version, so
that the previous release can open the folder until every member has been upgraded."""

OLDEST_READ: Final = 2
"""The earliest format that is read as it is."""

_FILE: Final = "FORMAT"
_STORE_FILE: Final = "CURRENT"
"""In every folder in which RocksDB has a store."""
_CONTENTS: Final = re.compile(r"\d+\.(sst|log)")
"""The tables and logs of a store, which is there before them."""


class _Format(msgspec.Struct):
    """Later versions may add fields, and never change these."""

    format: int
    program: str = "an earlier version"


_FIRST: Final = _Format(1)
"""Folders of the first format have no file that says so."""


def check_folder(folder: str | os.PathLike[str]) -> None:
    """Raise StorageFailed, which says what to do, if ``folder`` has data of another format, or only
    a part of its store: RocksDB would begin a new one, and remove what is left of the old."""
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
    """Check ``folder``, which exists, and note in it that what is written from now on is ours."""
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
    new = path / f"{_FILE}.new"  # so that at no moment there is half a file
    try:
        with open(new, "wb") as file:
            file.write(msgspec.json.encode(_Format(number, VERSION)) + b"\n")
            file.flush()
            os.fsync(file.fileno())
        new.replace(path / _FILE)
        sync_folder(path)
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise StorageFull(
                "no space is left on the disk of this node to open the store", private=str(path)
            ) from error
        why = f"{path}: {error.strerror}"
        raise StorageFailed("the store cannot be opened", private=why) from error


def has_data(folder: str | os.PathLike[str]) -> bool:
    """Whether a node has a store there."""
    return os.path.exists(Path(folder) / _STORE_FILE)  # not Path's: it raises where we may not look


def _read(path: Path) -> _Format:
    try:
        return msgspec.json.decode(path.read_bytes(), type=_Format)
    except FileNotFoundError:
        return _FIRST
    except (OSError, *UNREADABLE) as error:
        raise StorageFailed(
            "the file FORMAT of the data folder cannot be read; copy it from the folder of another "
            "node of this cluster",
            private=f"{path}: {error}",
        ) from error


def sync_folder(path: Path) -> None:
    """Make the entries of a folder durable."""
    folder = os.open(path, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)
