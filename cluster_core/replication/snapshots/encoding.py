"""Snapshot encoding: turns a frozen view into the payloads of chunks.

DATA travels as SST files, which the receiver ingests whole. Everything else travels as pairs, which
it writes one by one: GATHERED, a remainder too small for a file, and all data for a receiver that
cannot ingest this server's files. A server that is short of disk space sends pairs too, since
moving its replicas away must need none.
"""

from collections.abc import Generator, Iterable
from itertools import chain, pairwise
from typing import Final

from cluster_core.common.ports import Engine, Scan, SstSpool
from cluster_core.replication.snapshots.messages import LAST_PART, PART, encode_pairs

__all__ = ["Steps", "as_files", "as_pairs"]

PAIRS_PER_TURN: Final = 512
_ROOM_FILES: Final = 4
"""Free space for so many files is required: a spool and its SST file, for two transfers."""

_Pair = tuple[bytes, bytes]

Steps = Generator[bytes | SstSpool]
"""Payloads. An empty one ends a time slice, and a spool must be converted before the next step."""


def as_pairs(pairs: Iterable[_Pair], bytes_max: int) -> Steps:
    """Encode ``pairs`` in payloads that exceed ``bytes_max`` by at most one pair."""
    flat: list[bytes] = []
    size = 0
    for key, value in pairs:
        flat += (key, value)
        size += len(key) + len(value)
        if size >= bytes_max:
            yield encode_pairs(flat)
            flat, size = [], 0
        elif not len(flat) % (2 * PAIRS_PER_TURN):
            yield b""
    if flat:
        yield encode_pairs(flat)


def as_files(engine: Engine, scan: Scan, bytes_max: int) -> Steps:
    """Encode ``scan`` as SST files while that pays and the disk has room. It may leave a rest."""
    ssts, slices = engine.ssts, iter(scan.fetch, [])
    while _has_room(engine):
        head: list[list[_Pair]] = []
        size = 0
        for pairs in slices:
            head.append(pairs)
            yield b""
            if (size := size + sum(map(len, chain.from_iterable(pairs)))) >= ssts.bytes_min:
                break
        else:
            yield from as_pairs(chain.from_iterable(head), bytes_max)
            return
        with ssts.spool() as spool:
            while head:
                spool.add(head.pop(0))
                yield b""
            for pairs in slices:
                size += spool.add(pairs)
                yield b""
                if size >= ssts.bytes_max:
                    break
            yield spool
            for part, following in pairwise(chain(spool.parts(bytes_max), [b""])):
                yield (PART if following else LAST_PART) + part


def _has_room(engine: Engine) -> bool:
    needed = engine.reserve_bytes + _ROOM_FILES * engine.ssts.bytes_max
    return engine.has_room() and engine.disk_free_bytes() >= needed
