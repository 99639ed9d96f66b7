"""SST files: writing them outside the store, and ingesting them whole.

Ingestion costs a few syncs regardless of size, provided that the file can go below all existing
data: no key or tombstone may lie within its key range. Otherwise it lands in an upper level and is
compacted like ordinary writes.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from secrets import token_hex
from typing import Final

from rocksdict import IngestExternalFileOptions, Options, Rdict, SstFileWriter

from cluster_core.errors import StorageFailed

__all__ = ["RocksSstWriter", "SstFiles"]

_SUFFIX: Final = ".table"


class RocksSstWriter:
    """A :class:`~cluster_core.common.ports.SstWriter`: 0.6 µs per pair, bottommost compression."""

    def __init__(self, path: Path, options: Options) -> None:
        self._path = path
        self._writer = SstFileWriter(options)
        with self._writing():
            self._writer.open(str(path))

    def add(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        writer = self._writer
        with self._writing():
            for key, value in pairs:
                writer[key] = value

    def finish(self) -> bytes:
        with self._writing():
            self._writer.finish()
            return self._path.read_bytes()

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            why = "an SST file cannot be written; check the disk of this server"
            raise StorageFailed(why, private=f"{self._path}: {error}") from error


class SstFiles:
    """The temporary SST files in the folder of an open store.

    ``options`` are those of the column family that will ingest them.
    """

    def __init__(self, folder: str, options: Options) -> None:
        own = token_hex(4)  # a writer may outlive its store
        self._paths = (Path(folder, f"{own}-{number}{_SUFFIX}") for number in count())
        self._options = options
        for left in Path(folder).glob(f"*{_SUFFIX}"):
            _remove(left)

    @contextmanager
    def draft(self) -> Iterator[RocksSstWriter]:
        path = next(self._paths)
        try:
            yield RocksSstWriter(path, self._options)
        finally:
            _remove(path)

    def ingest(self, family: Rdict, table: bytes) -> None:
        """Ingest the SST file ``table``. RocksDB syncs the file, the folder and the MANIFEST."""
        path, options = next(self._paths), IngestExternalFileOptions()
        options.set_move_files(True)
        try:
            path.write_bytes(table)
            family.ingest_external_file([str(path)], options)
        finally:
            _remove(path)


def _remove(path: Path) -> None:
    with suppress(OSError):
        os.unlink(path)
