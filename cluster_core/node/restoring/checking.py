"""When all pages are in, the leader of each partition walks once over what its store has.

Of each record that lives it writes the labels, values and unique keys, and adds it to the sum. Sums
know only records, so edges are counted as well: the entries that their records call for must be
those that there are, over all partitions, and at each entry the vertex must be there.

The walk goes in steps, of which a leader remembers nothing: any other can do the next.
"""

from __future__ import annotations

from collections import Counter
from typing import Final
from zlib import crc32

import msgspec

from cluster_core.archive.rows import Row, hash_of
from cluster_core.graph.derived import Pair, edge_keys, entries_of
from cluster_core.graph.indexes import PRESENT
from cluster_core.graph.records import (
    EDGE,
    VERTEX,
    edge_ends,
    first_edge,
    is_first_version,
    record_created_at,
    record_entity,
    record_kind,
    record_labels,
    record_version,
)
from cluster_core.node.restoring.job import Job, Tally, sum_bytes
from cluster_core.node.restoring.partitions import DataGroup, Partitions
from cluster_core.ports import Engine
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.mesh import decoded
from cluster_core.replication.router import confirm
from cluster_core.storage import keys, mvcc
from cluster_core.types import Digest, EntityId, GroupId, NodeId, Timestamp

__all__ = ["Checking"]

STEP_ENTRIES: Final = 2_500
"""Looked at in one turn of the loop: some ten milliseconds of the entries of edges."""
STEP_BYTES: Final = 128 << 10
"""And as long of records, whose properties may have to be read."""

_TABLES: Final = (keys.ENTITY, keys.IN, keys.OUT)

_Version = tuple[bytes, Timestamp, bytes]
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


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_step: Final = msgspec.msgpack.Decoder(_Step).decode
_decode_found: Final = msgspec.msgpack.Decoder(_Found).decode


class Checking:
    """See the module."""

    def __init__(self, partitions: Partitions, engine: Engine) -> None:
        self._partitions = partitions
        self._engine = engine
        partitions.serve("restore.check", self._serve_step)

    async def walk(self, job: Job, group: GroupId) -> Tally:
        """Over all of a partition."""
        tally = Tally()
        for table in _TABLES:
            rest = table
            while rest:
                step = _Step(group, job.turn, job.as_of, rest)
                answer = await self._partitions.ask(group, "restore.check", step)
                found: _Found = decoded(answer, _decode_found)
                tally, rest = tally + found.tally, found.rest
        return tally

    async def _serve_step(self, peer: NodeId, body: bytes) -> bytes:
        step = _decode_step(body)
        replica, evaluation = self._partitions.restoring(step.group, step.turn)
        table, confirmed = step.begin[:1], confirm(replica)
        if table not in _TABLES:
            raise ValueError("no table that is checked")
        versions, rest = self._read(step.group, step.begin)
        living = [version for version in versions if version[2]]
        pairs: list[Pair] = []
        if table == keys.ENTITY:
            tally, pairs = self._of_records(evaluation, living, step.as_of)
        else:
            tally = self._of_entries(step.group, living)
        await confirmed  # a leader that is deposed may lack pages
        twins = await self._partitions.put(step.turn, pairs)
        return _encode(_Found(tally + Tally(twins=twins), rest))

    def _read(self, group: GroupId, begin: bytes) -> tuple[list[_Version], bytes]:
        """The next newest versions, deletions too, and what remains."""
        prefix, size = keys.group_prefix(group), 0
        versions: list[_Version] = []
        end = keys.after(prefix + begin[:1])
        for version in mvcc.scan_newest(self._engine, prefix + begin, end, dead=True):
            if len(versions) == STEP_ENTRIES or size >= STEP_BYTES:
                return versions, version[0][len(prefix) :]
            versions.append(version)
            size += len(version[2])
        return versions, b""

    def _of_records(
        self, evaluation: Evaluation, records: list[_Version], as_of: Timestamp
    ) -> tuple[Tally, list[Pair]]:
        """Their tally, and the entries by which they are found. All unique keys have one time, so
        that two vertices with the same meet."""
        group, count, indexes = evaluation.group, self._partitions.count, evaluation.indexes
        total = edges = balance = 0
        pairs: list[Pair] = []
        ends: _Ends | None
        for user_key, written, record in records:
            name, usual = keys.entity_id(user_key), first_edge(record)
            if usual and usual[0] not in indexes:  # most rows of a large graph, in half the time
                entity, ends = record_entity(name, record), usual
                row = Row(entity, entity, written, written)
                pairs.append(
                    (keys.versioned(keys.labelled(group, EDGE, usual[0], name), written), PRESENT)
                )
            else:
                row, ends = _row_and_ends(name, written, record)
                found = entries_of(group, name, record, indexes, evaluation.unique_indexes, count)
                for key, value in found:
                    time = as_of if key[2:3] == keys.UNIQUE else written
                    pairs.append((keys.versioned(key, time), value))
            total += int.from_bytes(hash_of(row), "big")
            if ends:
                out, back = edge_keys(name, *ends, count)
                edges, balance = edges + 1, balance + crc32(out) + crc32(back)
        vertices = len(records) - edges
        return Tally(total=sum_bytes(total), vertices=vertices, edges=edges, balance=balance), pairs

    def _of_entries(self, group: GroupId, entries: list[_Version]) -> Tally:
        user_keys = [entry[0] for entry in entries]
        ends = Counter(map(keys.entity_id, user_keys))
        dangling = sum(count for near, count in ends.items() if not self._has_vertex(group, near))
        return Tally(balance=-sum(map(crc32, user_keys)), dangling=dangling)

    def _has_vertex(self, group: GroupId, vertex: EntityId) -> bool:
        found = mvcc.newest(self._engine, keys.entity(group, vertex))
        return found is not None and bool(found[1]) and record_kind(found[1]) == VERTEX


def _row_and_ends(name: EntityId, written: Timestamp, record: bytes) -> tuple[Row, _Ends | None]:
    """The row as far as it counts for a sum."""
    entity, ends = record_entity(name, record), edge_ends(record)
    version = entity if is_first_version(record) else record_version(name, record)
    row = Row(entity, version, written, record_created_at(record, written))
    return row, (record_labels(record)[0], ends[0], ends[1]) if ends else None
