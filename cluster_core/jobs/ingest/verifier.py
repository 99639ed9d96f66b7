"""Ingest verification: after loading, each leader builds its SST files and scans them once.

For each live record it writes the label, property and unique entries, and adds the record to the
checksum. The checksum covers only records, so adjacency is checked too: across all partitions the
entries must match those that edge records imply, and each entry's vertex must exist.

The scan proceeds in steps, and a new leader can run the next one. It only lacks the cached ids of
the vertices scanned so far, and looks each up instead.
"""

import itertools
from array import array
from collections.abc import Callable
from typing import Final

import msgspec

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import ID_BYTES, EntityId, GroupId, NodeId, Timestamp
from cluster_core.graph.indexes.constraints import Constraints, violations_of
from cluster_core.graph.model.records import VERTEX, record_kind
from cluster_core.jobs.archive.rows import ChecksumKind
from cluster_core.jobs.ingest.byte_matrix import Column, np
from cluster_core.jobs.ingest.external_sort import STRETCHES
from cluster_core.jobs.ingest.job import IngestJob, Tally
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.jobs.ingest.partitions import DataGroup, IngestPartitions, KeyRun, pieces_of
from cluster_core.jobs.ingest.sst_builder import SstBuilder
from cluster_core.jobs.ingest.step_cache import StepCache
from cluster_core.jobs.ingest.tally import CountContext, RecordCounter, count_entries
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.router import confirm
from cluster_core.storage import keys, mvcc

__all__ = ["IngestVerifier"]

TURN_BYTES: Final = 512 << 10
"""Bytes scanned per time slice: 4,000 usual records."""
TURN_PAIRS: Final = 6_000
"""The ``RecordCounter.work`` per time slice. A vertex may have 100 labels and as many indexes."""
CONSTRAINT_WORK: Final = 8
"""The cost of checking a record against constraints, in that unit."""
STEP_TURNS: Final = 10
"""Time slices per step. Each step costs a request, a Raft round and a log entry."""
VERTICES_KEPT_S: Final = 900.0
"""The ids must last while a partition's entries are written: a minute at 100 million edges."""

_TABLES: Final = (keys.ENTITY, keys.IN, keys.OUT)


class _VerifyRequest(msgspec.Struct, array_like=True, frozen=True):
    """One scan step, from ``begin`` (a key without its group) to at most the end of its table."""

    group: DataGroup
    turn: int
    as_of: Timestamp
    begin: bytes
    is_bulk_load: bool


class _VerifyResult(msgspec.Struct, array_like=True, frozen=True):
    """The result of a step. ``rest`` is where the next one starts, or empty at the table's end."""

    tally: Tally
    rest: bytes


class _Vertices:
    """The vertex ids scanned in one leadership and mode turn, at 8 bytes each.

    They save the adjacency scan a lookup per vertex.
    """

    def __init__(self, evaluation: Evaluation, turn: int) -> None:
        self.seen_in = (evaluation, turn)
        self._ids = array("Q")

    def add(self, ids: Column) -> None:
        """Add ascending ids, ignoring those of a repeated or late step."""
        self._ids.frombytes((ids[ids > self._ids[-1]] if self._ids else ids).tobytes())

    def lacks(self, ids: Column) -> Column:
        """Return the ``ids`` that have not been scanned."""
        passed = np.frombuffer(self._ids, np.uint64)
        if not len(passed):
            return ids
        lacking: Column = ids[passed.take(passed.searchsorted(ids), mode="clip") != ids]
        return lacking


_VERIFY: Final = Method("restore.check", _VerifyRequest, _VerifyResult)


class IngestVerifier:
    """Requests and serves the verification scans of partitions."""

    def __init__(self, ingest: IngestPartitions, engine: Engine) -> None:
        self._ingest = ingest
        self._engine = engine
        self._tables = SstBuilder(ingest, engine)
        self._passed: StepCache[_Vertices] = StepCache(VERTICES_KEPT_S)
        ingest.serve(_VERIFY, self._serve_step)

    async def walk(self, job: IngestJob, group: GroupId, report: Callable[[float], None]) -> Tally:
        """Verify a partition, scanning each table range once its SST files are written.

        Records come first: label and property entries derive from them and belong to the next
        range. After each phase, ``report`` gets the finished fraction of the partition.
        """
        tally, finished, phases = Tally(), itertools.count(1), len(STRETCHES) + len(_TABLES)
        for stretch in STRETCHES:
            await self._tables.write(group, job.turn, stretch)
            await self._tables.drop_runs(group, job.turn, stretch)
            report(next(finished) / phases)
            for table in _TABLES:
                if stretch[0] <= table < stretch[1]:
                    tally += await self._walk_table(job, group, table)
                    report(next(finished) / phases)
        return tally

    async def _walk_table(self, job: IngestJob, group: GroupId, table: bytes) -> Tally:
        tally, rest = Tally(), table
        while rest:
            step = _VerifyRequest(group, job.turn, job.as_of, rest, job.is_bulk_load)
            found = await self._ingest.insist(group, _VERIFY, step)
            tally, rest = tally + found.tally, found.rest
        return tally

    async def _serve_step(self, peer: NodeId, step: _VerifyRequest) -> _VerifyResult:
        replica, evaluation = self._ingest.restoring(step.group, step.turn)
        table, confirmed = step.begin[:1], confirm(replica)
        if table not in _TABLES:
            raise ValueError("this table is not verified")
        passed = self._passed.take(step.group)
        if passed is None or passed.seen_in != (evaluation, step.turn):
            passed = _Vertices(evaluation, step.turn)
        tally, pieces, rest = await self._count(evaluation, step, passed)
        await confirmed  # a deposed leader may have missed segments
        if rest or table != _TABLES[-1]:
            self._passed.keep(step.group, passed)
        duplicates = await self._ingest.put(pieces)
        return _VerifyResult(tally + Tally(duplicates=duplicates), rest)

    async def _count(
        self, evaluation: Evaluation, step: _VerifyRequest, passed: _Vertices
    ) -> tuple[Tally, list[KeyRun], bytes]:
        prefix, table = keys.group_prefix(step.group), step.begin[:1]
        begin, end = prefix + step.begin, keys.after(prefix + table)
        tally, size = Tally(), TURN_BYTES // 16
        pieces: list[KeyRun] = []
        unique: list[PairBatch] = []  # split once per step, as they go to all partitions
        for _ in range(STEP_TURNS):
            names, values = self._engine.read(DATA, begin, end, size)
            if not names:
                begin = prefix
                break
            counted, pairs, work = self._count_some(evaluation, step, passed, names, values)
            tally += counted
            parts = [batch.parted_by(keys.UNIQUE) for batch in PairBatch.joined_by_kind(pairs)]
            unique += (contested.narrowed() for contested, _ in parts)
            pieces += pieces_of([others for _, others in parts], step.turn, lingers=False)
            begin = keys.split_version(names[-1])[0] + keys.ALL_VERSIONS  # the newest was read
            size = min(TURN_BYTES, 8 * size, size * TURN_PAIRS // max(1, work) + 1)
            await give_way()
        pieces += pieces_of(unique, step.turn, lingers=True)
        return tally, pieces, begin[len(prefix) :]

    def _count_some(
        self,
        evaluation: Evaluation,
        step: _VerifyRequest,
        passed: _Vertices,
        names: list[bytes],
        values: list[bytes],
    ) -> tuple[Tally, list[PairBatch], int]:
        """Count one batch, and return the label and index entries of its records, and its work."""
        if not keys.is_entity(names[0]):
            tally, ends = count_entries(names, values)
            return tally + Tally(dangling=self._dangling(step.group, passed.lacks(ends))), [], 0
        partitions = self._ingest.partitions
        indexes, unique = evaluation.indexes, evaluation.unique_indexes
        checksum = ChecksumKind.of_ingest(is_bulk_load=step.is_bulk_load)
        records = RecordCounter(
            CountContext(
                step.group,
                partitions,
                indexes,
                unique,
                step.as_of,
                checksum,
                evaluation.edge_indexes,
            )
        )
        tally, vertices = records.count(names, values)
        passed.add(vertices)
        work = records.work
        if evaluation.constraints:
            work += CONSTRAINT_WORK * len(names)
            tally += Tally(duplicates=_violated(evaluation.constraints, names, values))
        return tally, records.pairs, work

    def _dangling(self, group: GroupId, ends: Column) -> int:
        """Count entries whose vertex is missing, which includes entries in the wrong partition."""
        vertices, counts = np.unique(ends, return_counts=True)
        return sum(
            count
            for vertex, count in zip(vertices.tolist(), counts.tolist(), strict=True)
            if not self._has_vertex(group, vertex.to_bytes(ID_BYTES))
        )

    def _has_vertex(self, group: GroupId, vertex: EntityId) -> bool:
        found = mvcc.newest(self._engine, keys.entity(group, vertex))
        return found is not None and bool(found[1]) and record_kind(found[1]) == VERTEX


def _violated(
    constraints: Constraints, names: list[bytes], records: list[bytes]
) -> tuple[int, ...]:
    """Return the constraints that these entities violate, given their versions, newest first.

    A restore may go back to a time before a constraint was created.
    """
    newest: dict[EntityId, bytes] = {}
    for name, record in zip(names, records, strict=True):
        newest.setdefault(keys.entity_id(name), record)
    live = (pair for pair in newest.items() if pair[1])
    return tuple({index for pair in live for index, _ in violations_of(constraints, *pair)})
