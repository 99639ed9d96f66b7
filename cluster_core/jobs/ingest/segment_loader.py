"""Segment loader: converts a segment to keys and sends them to the partitions.

It writes records, version pointers, adjacency entries and idempotency records. Any server can load
any segment, in any order. Entries that depend on the latest version (labels, property values,
unique keys) are built after all segments have arrived (``verifier.py``).
"""

from collections.abc import AsyncIterator
from hashlib import sha256
from itertools import chain
from typing import Final

import msgspec

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.hlc import first_of_ms
from cluster_core.common.partitions import Partitions
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Digest, GroupId, NodeId, Timestamp, group_of
from cluster_core.errors import BackupDamaged, KotobaError
from cluster_core.graph.indexes.derived import Pair, edge_pairs, version_pairs
from cluster_core.graph.model.blocks import NONCE_BYTES
from cluster_core.graph.model.value_gate import ValueGate
from cluster_core.graph.requests.validation import check_size
from cluster_core.jobs.archive.column_pages import ColumnPage, decode_columns, is_column_page
from cluster_core.jobs.archive.manifests import Manifest, Span
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import (
    Row,
    bounded_content_of,
    home_of,
    record_of,
    require_dag_cbor,
    sum_of,
)
from cluster_core.jobs.archive.segments import (
    PAGE_ROWS_MAX,
    FirstVersionBatch,
    RequestKey,
    Segment,
    decode_firsts,
)
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.ingest.backpressure import ByteBudget
from cluster_core.jobs.ingest.batch_encoder import BatchEncoder
from cluster_core.jobs.ingest.job import IngestJob, Tally, sum_bytes
from cluster_core.jobs.ingest.key_buffer import BRIEF_LINGER_S, KeyBuffer
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.jobs.ingest.partitions import TIMEOUT_S, IngestPartitions, pieces_of
from cluster_core.jobs.ingest.segment_memory import SegmentMemory
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.messaging.rpc import Rpc
from cluster_core.txn.idempotency import (
    IdempotencyRecord,
    decode_idempotency_record,
    encode_idempotency_record,
    idempotency_record_key,
)

__all__ = ["SegmentLoader", "in_turns", "pairs_of"]

BYTES_PER_TURN: Final = 64 << 10
"""Block bytes per time slice: 400 small rows take 6 ms, and as many links 15 ms."""
USUAL_BYTES_PER_TURN: Final = 384 << 10
"""The same for the vectorized path: 2,500 edges take 4 ms, rows with many properties 20 ms."""
UNPACKED_BYTES_MAX: Final = 32 << 20
"""Decompressed bulk load bytes per server, plus one segment. A small one may expand to 16 MiB."""
COMBINED_BYTES: Final = 4 << 20
"""The pairs that are split by partition together: those of about ten segments of a backup."""
_ALL_GROUPS: Final = 0


class _Fetch(msgspec.Struct, array_like=True, frozen=True):
    """A request to load one backup segment. The other fields are copied from the job."""

    span: Span
    name: Digest
    target: str
    turn: int
    as_of: Timestamp
    keeps_keys: bool
    stored_in: Span | None = None


_LOAD: Final = Method("restore.page", _Fetch, Tally, cancellable=True)


async def in_turns(rows: list[Row]) -> AsyncIterator[Row]:
    """Iterate in time slices. Yields to the loop first, as the segment was just decoded."""
    time_slice = TimeSlice(BYTES_PER_TURN)
    time_slice.work = BYTES_PER_TURN
    for row in rows:
        await time_slice.yield_if_used_up()
        yield row
        time_slice.work += len(row.block) + len(row.entity)


def pairs_of(row: Row, partitions: Partitions, limits: LimitConfig) -> list[Pair]:
    """Return the pairs that follow from ``row`` alone, in any partition. Raises BackupDamaged."""
    record, ends, lives = b"", row.ends, row.version is not None
    if lives:
        content = bounded_content_of(row, limits)
        record, ends = record_of(row, content.kind), content.ends
    elif ends is not None and len(ends.label.encode()) > limits.label_bytes_max:
        raise BackupDamaged("a page has the deletion of an edge whose label is too long")
    group = group_of(home_of(row.entity, ends, partitions))
    pairs = version_pairs(group, row.entity, row.version, row.written, record)
    if ends is not None:
        pairs += edge_pairs(row.entity, *ends, row.written, partitions, lives=lives)
    return pairs


def _remembered(key: RequestKey, partitions: Partitions) -> list[Pair]:
    """Return the pairs of an idempotency record.

    An operation of a batch also needs the batch's own record, which the backup may have only as
    renewed after the restored time.
    """
    if key.partition >= partitions.count:
        raise BackupDamaged("a page has an Idempotency-Key for an unknown partition")
    group, batch = partitions.groups[key.partition], key.name[:NONCE_BYTES]
    pairs = [(idempotency_record_key(group, key.name), key.entry)]
    if batch != key.name:
        entry = IdempotencyRecord(decode_idempotency_record(key.entry).fingerprint, [], key.written)
        pairs.append((idempotency_record_key(group, batch), encode_idempotency_record(entry)))
    return pairs


def _size_of(pairs: list[PairBatch]) -> int:
    return sum(batch.size for batch in pairs)


class SegmentLoader:
    """Loads segments locally, and distributes those of a backup among the servers."""

    def __init__(
        self,
        ingest: IngestPartitions,
        rpc: Rpc,
        targets: Targets,
        config: ClusterConfig,
        memory: MemoryBudget,
        value_gate: ValueGate,
    ) -> None:
        self._value_gate = value_gate
        self.partition_count: Final = ingest.partitions.count
        self._ingest = ingest
        self._rpc = rpc
        self._targets = targets
        self._limits = config.limits
        self._retention = first_of_ms(config.replication.dedupe_retention_ms)
        self._unpacked = ByteBudget(UNPACKED_BYTES_MAX)
        self._memory = SegmentMemory(memory)
        self._combined = KeyBuffer(self._send, _size_of, COMBINED_BYTES, BRIEF_LINGER_S)
        rpc.serve(_LOAD, self._serve_page)

    @property
    def nodes(self) -> list[NodeId]:
        """The servers that share the work."""
        return sorted({self._rpc.node_id, *self._rpc.peers})

    async def fetch(self, job: IngestJob, backup: Manifest, name: Digest, number: int) -> Tally:
        """Load a backup segment on a server chosen round-robin, falling back to the others.

        A server may be unable to reach the target. Raises BackupDamaged only if all report it.
        """
        request = _Fetch(
            backup.span, name, job.target, job.turn, job.as_of, job.keeps_keys, backup.stored_in
        )
        nodes, errors = self.nodes, []
        first = number % len(nodes)
        for node in nodes[first:] + nodes[:first]:
            try:
                return await self._rpc.call(node, _LOAD, request, within(3 * TIMEOUT_S))
            except KotobaError as error:
                errors.append(error)
        raise min(errors, key=lambda error: isinstance(error, BackupDamaged))

    async def _serve_page(self, peer: NodeId, request: _Fetch) -> Tally:
        repository = BackupRepository(self._targets.open(request.target))
        async with self._memory.admitted() as charge:
            return await self.load(  # no variable holds the segment, so that ``load`` can free it
                charge(await repository.page(request.span, request.name, request.stored_in)),
                request.turn,
                request.as_of,
                keeps_keys=request.keeps_keys,
            )

    async def load(
        self, page: Segment, turn: int, as_of: Timestamp, *, keeps_keys: bool, lingers: bool = True
    ) -> Tally:
        """Load the rows up to ``as_of`` and wait until the partitions have them.

        Raises BackupDamaged before anything is sent. For ``lingers``, see ``key_buffer.py``.
        """
        rows = [row for row in page.rows if row.written <= as_of]
        keys = [key for key in page.keys if as_of - self._retention < key.written <= as_of]
        later = sum_of([row for row in page.rows if row.written > as_of])
        tally = Tally(rows=len(rows), request_keys=len(keys), total=sum_bytes(later))
        pairs = await self._pairs_of(*FirstVersionBatch.among(rows), are_ours=True)
        if keeps_keys:
            records = (_remembered(key, self._ingest.partitions) for key in keys)
            pairs.append(PairBatch.of(list(chain.from_iterable(records))))
        sent = (
            self._combined.add(_ALL_GROUPS, turn, PairBatch.joined_by_kind(pairs), lingers=True)
            if lingers
            else self._ingest.put(pieces_of(pairs, turn, lingers=False))
        )
        del page, rows, pairs  # free tens of thousands of objects before the wait
        await sent
        return tally

    async def _send(self, _: GroupId, turn: int, pages: list[list[PairBatch]]) -> None:
        await give_way()
        pieces = pieces_of(list(chain.from_iterable(pages)), turn, lingers=True, pages=len(pages))
        pages.clear()  # as in load
        await self._ingest.put(pieces)

    async def load_firsts(self, packed: bytes, turn: int, as_of: Timestamp) -> int:
        """Like :meth:`load` for a segment or column page of a client. Returns its row count."""
        await self._unpacked.room()
        if is_column_page(packed):
            return await self._load_columns(decode_columns(packed, as_of), turn)
        firsts = decode_firsts(packed, as_of)
        rows = len(firsts.names)
        with self._unpacked.taken(sum(map(len, firsts.blocks))):
            pairs = await self._pairs_of(firsts, [], are_ours=False)
            pieces = pieces_of(pairs, turn, lingers=True)
            del firsts, pairs
            await self._ingest.put(pieces)
        return rows

    async def _load_columns(self, page: ColumnPage, turn: int) -> int:
        rows, size = len(page), page.size
        with self._unpacked.taken(size):
            pairs = await self._pairs_of_columns(page, size // USUAL_BYTES_PER_TURN + 1)
            pieces = pieces_of(pairs, turn, lingers=True, pages=-(-rows // PAGE_ROWS_MAX))
            del page, pairs
            await self._ingest.put(pieces)
        return rows

    async def _pairs_of_columns(self, page: ColumnPage, turns: int) -> list[PairBatch]:
        packing, blocks = BatchEncoder(self._ingest.partitions, self._limits), list(page.blocks)
        count = len(page) // turns + 1
        for begin in range(0, len(page.labels), count):
            await give_way()
            blocks += map(page.block, packing.add_columns(page, slice(begin, begin + count)))
        names = [sha256(block).digest() for block in blocks]
        firsts = FirstVersionBatch(names, blocks, [page.written] * len(blocks))
        others = await self._pairs_of(firsts, [], are_ours=False)
        self._value_gate.check_blocks(map(page.block, range(len(page.labels))))
        return packing.pairs + others

    async def _pairs_of(
        self, firsts: FirstVersionBatch, others: list[Row], *, are_ours: bool
    ) -> list[PairBatch]:
        """Encode rows. ``are_ours`` means that a cluster, of any release, wrote them."""
        if not are_ours:
            check_size(max(firsts.blocks, key=len, default=b""), self._limits)
        packing = BatchEncoder(self._ingest.partitions, self._limits)
        for some in firsts.parts(USUAL_BYTES_PER_TURN):
            await give_way()
            others += map(some.row, packing.add(some))
        pairs: list[Pair] = []
        async for row in in_turns(others):
            pairs += pairs_of(row, self._ingest.partitions, self._limits)
            if not are_ours:
                require_dag_cbor(row)
        self._value_gate.check_blocks(chain(firsts.blocks, (row.block for row in others)))
        return [*packing.pairs, PairBatch.of(pairs)]
