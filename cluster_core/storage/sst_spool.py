"""SST spool: a temporary file of sorted pairs, which a worker process converts to an SST file.

rocksdict's writer takes one pair per call and holds the GIL while it compresses. The server only
appends encoded batches to the spool, each after its length. Neither process holds more than one
batch in memory, and a conversion can be repeated after the worker has failed. A CRC-32 covers each
file from the process that writes it to the one that reads it.
"""

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple
from zlib import crc32

import msgspec

from cluster_core.common.workers.worker import Worker
from cluster_core.errors import Overloaded, StorageFailed
from cluster_core.storage.rocks_options import table_options
from cluster_core.storage.sst import RocksSstWriter, writing

__all__ = ["WORKER", "RocksSstSpool"]

_WORKER_BYTES_MAX: Final = 128 << 20
_WORKER_S_MAX: Final = 120.0
"""The CPU limit of a conversion, which takes a few seconds."""
_LENGTH_BYTES: Final = 4
_READ_BYTES: Final = 1 << 20

WORKER: Final = Worker("SST files", idle_bytes_max=_WORKER_BYTES_MAX // 2)

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[tuple[bytes, bytes]]).decode


class RocksSstSpool:
    """An :class:`~cluster_core.common.ports.SstSpool`. The caller removes both files."""

    def __init__(self, spool: Path, table: Path) -> None:
        self._spool = spool
        self._table = table
        self._spool_crc = 0
        self._table_crc = 0

    def add(self, pairs: list[tuple[bytes, bytes]]) -> int:
        batch = _encode(pairs)
        with writing(self._spool), self._spool.open("ab") as file:
            file.write(len(batch).to_bytes(_LENGTH_BYTES, "big") + batch)
        self._spool_crc = crc32(batch, self._spool_crc)
        return len(batch)

    async def convert(self) -> None:
        task = _Conversion(self._spool, self._spool_crc, self._table)
        try:
            self._table_crc = await WORKER.run(task, _WORKER_S_MAX, _WORKER_BYTES_MAX)
        except (Overloaded, TimeoutError, MemoryError) as error:
            raise StorageFailed(f"the process for SST files has failed: {error!r}") from error

    def parts(self, size: int) -> Iterator[bytes]:
        crc = 0
        for part in _read(self._table, size):
            crc = crc32(part, crc)
            yield part
        _require_unchanged(self._table, crc, self._table_crc)


class _Conversion(NamedTuple):
    """The worker's task. It returns the CRC-32 of the SST file."""

    spool: Path
    crc: int
    table: Path

    def prepare(self) -> Callable[[float], int]:
        return self._run

    def _run(self, _end_s: float) -> int:
        spool_crc = table_crc = 0
        with writing(self.spool), self.spool.open("rb") as file:
            writer = RocksSstWriter(self.table, table_options())
            while batch := file.read(int.from_bytes(file.read(_LENGTH_BYTES), "big")):
                spool_crc = crc32(batch, spool_crc)
                writer.add(_decode(batch))
        _require_unchanged(self.spool, spool_crc, self.crc)
        writer.close()
        for part in _read(self.table, _READ_BYTES):
            table_crc = crc32(part, table_crc)
        return table_crc


def _read(path: Path, size: int) -> Iterator[bytes]:
    with writing(path), path.open("rb") as file:
        yield from iter(partial(file.read, size), b"")


def _require_unchanged(path: Path, crc: int, expected: int) -> None:
    if crc != expected:
        raise StorageFailed("the disk has changed a temporary file", private=str(path))
