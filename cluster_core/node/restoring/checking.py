"""When all pages are in, each partition gets its tables, and its leader walks once over them.

Of each record that lives it writes the labels, values and unique keys, and adds it to the sum. Sums
know only records, so edges are counted as well: the entries that their records call for must be
those that there are, over all partitions, and at each entry the vertex must be there.

The walk goes in steps, and any other leader can do the next: it only lacks the ids of the vertices
that were passed, and looks each up.
"""

from __future__ import annotations

import asyncio
from array import array
from bisect import bisect_left, bisect_right
from itertools import compress
from operator import itemgetter
from typing import Final
from zlib import crc32

import msgspec

from cluster_core.archive.rows import Row, hash_of
from cluster_core.graph.derived import Pair, edge_keys, entries_of
from cluster_core.graph.records import (
    VERTEX,
    edge_ends,
    is_first_version,
    record_created_at,
    record_entity,
    record_kind,
    record_labels,
    record_version,
)
from cluster_core.node.restoring.job import Job, Tally, sum_bytes
from cluster_core.node.restoring.kept import Kept
from cluster_core.node.restoring.partitions import DataGroup, Partitions, Piece, pieces_of
from cluster_core.node.restoring.runs import STRETCHES, packed
from cluster_core.node.restoring.tables import Tables
from cluster_core.node.restoring.usual import count_usual
from cluster_core.ports import DATA, Engine, Scan
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.mesh import decoded
from cluster_core.replication.router import confirm
from cluster_core.storage import keys, mvcc
from cluster_core.types import ID_BYTES, Digest, EntityId, GroupId, NodeId, Timestamp

__all__ = ["Checking"]

STEP_BYTES: Final = 1 << 20
"""8,000 usual records. A step costs a request, a round and an entry of the log."""
FEW_BYTES: Final = 64 << 10
"""Looked at in one turn of the loop: 500 usual records."""
KEY_BYTES: Final = 40
"""What a key counts as."""

_TABLES: Final = (keys.ENTITY, keys.IN, keys.OUT)
_VALUE: Final = itemgetter(1)
_NEAR: Final = itemgetter(slice(1, 1 + ID_BYTES))
"""Of an entry without its group: the vertex at which it lies."""

_Ends = tuple[str, Digest, Digest]


class _Step(msgspec.Struct, array_like=True, frozen=True):
    """From the key ``begin`` on, which is without its group, to the end of its table at most."""

    group: DataGroup
    turn: int
    as_of: Timestamp
    begin: bytes


class _Found(msgspec.Struct, array_like=True, frozen=True):
    """``rest`` is where the next step begins; empty at the end of the table."""

    tally: Tally
    rest: bytes


class _Vertices:
    """The ids of those that a leadership has passed in one turn of its mode, in 8 bytes each. They
    spare the walk over entries a look-up for each vertex."""

    def __init__(self, evaluation: Evaluation, turn: int) -> None:
        self.seen_in = (evaluation, turn)
        self._ids = array("Q")

    def add(self, ids: list[EntityId]) -> None:
        """Ascending. Those of a step that comes again, or too late, are left out."""
        numbers = list(map(int.from_bytes, ids))
        self._ids.extend(numbers[bisect_right(numbers, self._ids[-1]) if self._ids else 0 :])

    def __contains__(self, vertex: EntityId) -> bool:
        number = int.from_bytes(vertex)
        place = bisect_left(self._ids, number)
        return place < len(self._ids) and self._ids[place] == number


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_step: Final = msgspec.msgpack.Decoder(_Step).decode
_decode_found: Final = msgspec.msgpack.Decoder(_Found).decode


class Checking:
    """See the module."""

    def __init__(self, partitions: Partitions, engine: Engine) -> None:
        self._partitions = partitions
        self._engine = engine
        self._tables = Tables(partitions, engine)
        self._passed: Kept[_Vertices] = Kept()
        partitions.serve("restore.check", self._serve_step)

    async def walk(self, job: Job, group: GroupId) -> Tally:
        """Over all of a partition, each stretch as soon as its tables are written. Records come
        first: labels and values follow from them, and are of the next."""
        tally = Tally()
        for stretch in STRETCHES:
            await self._tables.write(group, job.turn, stretch)
            for table in _TABLES:
                if stretch[0] <= table < stretch[1]:
                    tally += await self._walk_table(job, group, table)
        return tally

    async def _walk_table(self, job: Job, group: GroupId, table: bytes) -> Tally:
        tally, rest = Tally(), table
        while rest:
            step = _Step(group, job.turn, job.as_of, rest)
            answer = await self._partitions.insist(group, "restore.check", step)
            found: _Found = decoded(answer, _decode_found)
            tally, rest = tally + found.tally, found.rest
        return tally

    async def _serve_step(self, peer: NodeId, body: bytes) -> bytes:
        step = _decode_step(body)
        replica, evaluation = self._partitions.restoring(step.group, step.turn)
        table, confirmed = step.begin[:1], confirm(replica)
        if table not in _TABLES:
            raise ValueError("no table that is checked")
        passed = self._passed.take(step.group)
        if passed is None or passed.seen_in != (evaluation, step.turn):
            passed = _Vertices(evaluation, step.turn)
        tally, pieces, rest = await self._count(evaluation, step, passed)
        await confirmed  # a leader that is deposed may lack pages
        if rest or table != _TABLES[-1]:
            self._passed.keep(step.group, passed)
        twins = await self._partitions.put(pieces)
        return _encode(_Found(tally + Tally(twins=twins), rest))

    async def _count(
        self, evaluation: Evaluation, step: _Step, passed: _Vertices
    ) -> tuple[Tally, list[Piece], bytes]:
        """A few at a time, which stay in the processor's cache."""
        prefix, table = keys.group_prefix(step.group), step.begin[:1]
        scan = self._engine.scan(DATA, prefix + step.begin, keys.after(prefix + table))
        tally, size, behind = Tally(), 0, b""
        pairs: list[bytes] = []
        while size < STEP_BYTES:
            versions, read_bytes, behind = _next_versions(scan)
            if table == keys.ENTITY:
                records = _living_records(versions)
                passed.add([key[3:-8] for key, record in records if record_kind(record) == VERTEX])
                tally += self._of_records(evaluation, records, step.as_of, pairs)
            else:
                tally += self._of_entries(step.group, _living_entries(versions), passed)
            if not behind:
                break
            size += read_bytes
            await asyncio.sleep(0)
        return tally, pieces_of(pairs, step.turn, lingers=False), behind[len(prefix) :]

    def _of_records(
        self, evaluation: Evaluation, records: list[Pair], as_of: Timestamp, pairs: list[bytes]
    ) -> Tally:
        """The entries by which they are found are added to ``pairs``. All unique keys have one
        time, so that two vertices with the same meet."""
        group, count = evaluation.group, self._partitions.count
        indexes, unique = evaluation.indexes, evaluation.unique_indexes
        usual, others = count_usual(group, records, {*indexes, *unique}, pairs)
        total = edges = balance = 0
        for stored, record in others:
            name, written = keys.entity_id(stored), keys.split_version(stored)[1]
            for key, value in entries_of(group, name, record, indexes, unique, count):
                time = as_of if key[2:3] == keys.UNIQUE else written
                pairs.append(packed(keys.versioned(key, time), value))
            row, ends = _row_and_ends(name, written, record)
            total += int.from_bytes(hash_of(row), "big")
            if ends:
                out, back = edge_keys(name, *ends, count)
                edges, balance = edges + 1, balance + crc32(out[2:]) + crc32(back[2:])
        vertices = len(others) - edges
        return usual + Tally(
            total=sum_bytes(total), vertices=vertices, edges=edges, balance=balance
        )

    def _of_entries(self, group: GroupId, entries: list[bytes], passed: _Vertices) -> Tally:
        """One that lies in another partition than its vertex dangles."""
        ends = list(map(_NEAR, entries))
        unknown = sorted(near for near in set(ends) if near not in passed)
        absent = {near for near in unknown if not self._has_vertex(group, near)}
        dangling = sum(near in absent for near in ends) if absent else 0
        return Tally(balance=-sum(map(crc32, entries)), dangling=dangling)

    def _has_vertex(self, group: GroupId, vertex: EntityId) -> bool:
        found = mvcc.newest(self._engine, keys.entity(group, vertex))
        return found is not None and bool(found[1]) and record_kind(found[1]) == VERTEX


def _next_versions(scan: Scan) -> tuple[list[Pair], int, bytes]:
    """Those of the next keys, the newest of each for certain; what it took to read them, in bytes;
    and the key behind all their versions, where ``scan`` is now, or none at its end."""
    versions: list[Pair] = []
    size, behind = 0, b""
    while not behind and (fetched := scan.fetch()):
        versions += fetched
        size += sum(map(len, map(_VALUE, fetched))) + KEY_BYTES * len(fetched)
        if size >= FEW_BYTES:
            behind = versions[-1][0][:-8] + keys.ALL_VERSIONS
            scan.seek(behind)
    return versions, size, behind


def _living_records(versions: list[Pair]) -> list[Pair]:
    """Ascending."""
    newest = {version[0][3:-8]: version for version in reversed(versions)}
    return list(filter(_VALUE, reversed(newest.values())))


def _living_entries(versions: list[Pair]) -> list[bytes]:
    """Their keys, without group and time."""
    newest = {key[2:-8]: value for key, value in reversed(versions)}
    return list(compress(newest, newest.values()))


def _row_and_ends(name: EntityId, written: Timestamp, record: bytes) -> tuple[Row, _Ends | None]:
    """The row as far as it counts for a sum."""
    entity, ends = record_entity(name, record), edge_ends(record)
    version = entity if is_first_version(record) else record_version(name, record)
    row = Row(entity, version, written, record_created_at(record, written))
    return row, (record_labels(record)[0], ends[0], ends[1]) if ends else None
