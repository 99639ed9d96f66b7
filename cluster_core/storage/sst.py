"""SST files: writing them outside the store, and ingesting them whole.

Ingestion costs a few syncs regardless of size, provided that the file can go below all existing
data: no key or tombstone may lie within its key range. Otherwise it lands in an upper level and is
compacted like ordinary writes.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from secrets import token_hex
from typing import Final

from rocksdict import IngestExternalFileOptions, Options, Rdict, SstFileWriter

from cluster_core.errors import StorageFailed

__all__ = ["RocksSstWriter", "SstFiles", "ingest_file", "remove_file", "writing"]

_SUFFIX: Final = ".table"


class RocksSstWriter:
    """A :class:`~cluster_core.common.ports.SstWriter`: 0.6 µs per pair, bottommost compression."""

    def __init__(self, path: Path, options: Options) -> None:
        self._path = path
        self._writer = SstFileWriter(options)
        with writing(self._path):
            self._writer.open(str(path))

    def add(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        writer = self._writer
        with writing(self._path):
            for key, value in pairs:
                writer[key] = value

    def close(self) -> None:
        """Complete the file on the disk."""
        with writing(self._path):
            self._writer.finish()

    def finish(self) -> bytes:
        self.close()
        with writing(self._path):
            return self._path.read_bytes()


@contextmanager
def writing(path: Path) -> Iterator[None]:
    """Report any failure with the temporary file ``path`` as StorageFailed."""
    try:
        yield
    except Exception as error:
        why = "an SST file cannot be written; check the disk of this server"
        raise StorageFailed(why, private=f"{path}: {error}") from error


class SstFiles:
    """The temporary SST files in the folder of an open store.

    ``options`` are those of the column family that will ingest them.
    """

    def __init__(self, folder: str, options: Options) -> None:
        own = token_hex(4)  # a writer may outlive its store
        self._paths = (Path(folder, f"{own}-{number}{_SUFFIX}") for number in count())
        self._options = options
        for left in Path(folder).glob(f"*{_SUFFIX}"):
            remove_file(left)

    def new_path(self) -> Path:
        """Return an unused path. The next opening of the store removes a file left there."""
        return next(self._paths)

    @contextmanager
    def draft(self) -> Iterator[RocksSstWriter]:
        path = self.new_path()
        try:
            yield RocksSstWriter(path, self._options)
        finally:
            remove_file(path)

    def ingest(self, family: Rdict, table: bytes) -> None:
        """Ingest the SST file ``table``. RocksDB syncs the file, the folder and the MANIFEST."""
        path = self.new_path()
        try:
            path.write_bytes(table)
            ingest_file(family, path)
        finally:
            remove_file(path)


def ingest_file(family: Rdict, path: Path, *, may_flush: bool = True) -> bool:
    """Move a file into ``family``. Returns False if that needs a flush that is not allowed."""
    try:
        _link_or_copy(family, path, may_flush)
    except Exception as error:
        if may_flush or "requires flush" not in str(error):
            raise
        return False
    return True


def _link_or_copy(family: Rdict, path: Path, may_flush: bool) -> None:
    """RocksDB copies by itself only after EXDEV or ENOTSUP, but Linux answers EPERM on FAT."""
    options = IngestExternalFileOptions()
    options.set_move_files(True)
    options.set_allow_blocking_flush(may_flush)
    try:
        family.ingest_external_file([str(path)], options)
    except Exception as error:
        if "while link file" not in str(error):
            raise
        options.set_move_files(False)
        family.ingest_external_file([str(path)], options)


def remove_file(path: Path) -> None:
    with suppress(OSError):
        os.unlink(path)
