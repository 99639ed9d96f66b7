"""Chunked detach delete: atomically deletes a high-degree vertex and then its edges in chunks.

The transaction itself is small. Its home deletes the vertex, and every other partition locks the
vertex EXCLUSIVE (``HoldEdges``), which covers all its edges there: nothing that depends on one of
them can prepare, and a read that meets one waits. From the prepare on, the vertex's adjacency in
its home partition lists exactly the edges to delete.

The vertex is deleted in the entry that holds the COMMITTED record. The rest of the home's intent
then locks the edges there as well, and the home's leader walks the adjacency page by page:

1. The remote halves of the page's edges are deleted at the commit timestamp.
2. Once that is applied, the local halves are deleted. The adjacency thus lists the remaining work,
   and any later leader can resume from it.
3. When no edge is left, the intents are resolved and the record is deleted (``resolution.py``).

A statement may delete several such vertices, in any partitions. They are handled one after another,
each by the leader of its own partition.

A chunk may arrive twice or late. It is evaluated only while its partition holds the intent, and
only for edges that still exist. A log entry has at most ``detach_chunk_keys_max`` keys plus those
of one edge, and at most one page is held in memory.
"""

import asyncio
import logging
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.scheduling.scheduler import LOCK_HOLDERS, give_way
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import (
    ID_BYTES,
    EntityId,
    GroupId,
    NodeId,
    Timestamp,
    id_of,
)
from cluster_core.errors import Conflict, KotobaError
from cluster_core.graph.evaluation.decompose import too_many_edges
from cluster_core.graph.evaluation.evaluate_write_set import Writes, delete_edge_record
from cluster_core.graph.evaluation.parts import Change, DropEdge, DropEdgeIn, encode_change
from cluster_core.graph.model.records import EDGE, record_kind, split_edge
from cluster_core.graph.model.values import encode_message, message_decoder
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import RETRY_DELAY_S, Router, confirm
from cluster_core.storage import keys

__all__ = ["EdgeDeletion"]

log = logging.getLogger("kotoba.detach")

EdgeHalf = DropEdge | DropEdgeIn

PAGE_CHUNKS: Final = 4
"""Edges per page, as a multiple of the keys per chunk. By default, each of 64 partitions gets about
60 edges of a page, which make one log entry.
"""

PARTITIONS_AT_ONCE: Final = 8
"""Partitions that delete their share of a page concurrently."""

LOOK_ENTRIES: Final = 1_000
"""Adjacency entries read between yields, in 1 to 2 ms. Tombstones count too: a vertex may have a
million, which remain as long as history is retained.
"""

LOOKUP_HALVES: Final = 64
"""Halves that are looked up together. A caller that stops early wastes at most so many lookups."""

DETACH_WAIT_MS: Final = 20_000
"""Wait for another server to delete a vertex's edges. It continues, and the sweep asks again."""

REMEMBERED_MAX: Final = 64
"""Maximum number of resume positions that this server keeps."""


class EdgesRequest(msgspec.Struct, array_like=True, frozen=True):
    """Request to delete edge halves in ``group`` for ``transaction``, at its ``commit``
    timestamp.
    """

    group: GroupId
    transaction: bytes
    commit: Timestamp
    parts: list[EdgeHalf]


class DetachRequest(msgspec.Struct, array_like=True, frozen=True):
    """Request that the leader of the partition of ``vertex`` delete all its edges."""

    transaction: bytes
    vertex: EntityId
    commit: Timestamp


_DETACH: Final = Method("txn.detach", Codec(encode_message, message_decoder(DetachRequest)), EMPTY)
_DELETE_EDGES: Final = Method(
    "txn.edges", Codec(encode_message, message_decoder(EdgesRequest)), EMPTY
)


class EdgeDeletion:
    """Deletes the edges of a deleted vertex in chunks, and serves such chunks for other servers."""

    def __init__(
        self,
        router: Router,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
    ) -> None:
        self._router = router
        self._engine = engine
        self._clock = clock
        self._limits = config.limits
        self._partitions = router.partitions
        self._running: set[bytes] = set()
        self._reached: dict[tuple[bytes, bytes], bytes] = {}
        """Resume position by transaction and list. All edges up to it are deleted. It outlives
        the deletion, so that a repeated request need not read all the tombstones.
        """
        router.rpc.serve(_DELETE_EDGES, self._serve_edges)
        router.rpc.serve(_DETACH, self._serve_detach)

    async def check_edge_count(self, home: GroupId, vertex: EntityId) -> None:
        """Raise TooLarge if the vertex has more than ``detach_edges_max`` edges during this
        call.
        """
        replica, _ = self._router.leading(home)
        await confirm(replica)
        bound, count = self._limits.detach_edges_max, 0
        for prefix in (keys.out_prefix(home, vertex), keys.in_prefix(home, vertex)):
            after = b""
            while page := await self._page(prefix, after, LOOK_ENTRIES):
                after = page[-1]
                count += len(page)
                if count > bound:
                    raise too_many_edges("detach_edges_max", bound)
                await give_way(LOCK_HOLDERS)

    async def delete_edges(
        self, home: GroupId, transaction: bytes, vertices: bytes, commit: Timestamp
    ) -> bool:
        """Delete all edges of ``vertices``, the ``detach`` of a COMMITTED record in ``home``.
        Return True if none remain.

        Failures are left to the next sweep, here or at the next leader.
        """
        try:
            for at in range(0, len(vertices), ID_BYTES):
                request = DetachRequest(transaction, vertices[at : at + ID_BYTES], commit)
                is_home = self._group_of(request.vertex) == home
                await (self._detach_here(request) if is_home else self._detach_at_leader(request))
        except KotobaError as error:
            log.debug("chunked edge deletion failed, will retry: %s", error.detail)
            return False
        return True

    def _group_of(self, vertex: EntityId) -> GroupId:
        return self._partitions.group_of(vertex)

    async def _detach_at_leader(self, request: DetachRequest) -> None:
        async def ask(node: NodeId) -> None:
            await self._router.rpc.call(node, _DETACH, request, in_ms(DETACH_WAIT_MS))

        await self._router.at_leader(self._group_of(request.vertex), self._deadline(), ask)

    async def _serve_detach(self, peer: NodeId, request: DetachRequest) -> None:
        deadline = in_ms(DETACH_WAIT_MS)
        while request.transaction in self._running and self._router.may_try_again(deadline):  # noqa: ASYNC110
            await asyncio.sleep(RETRY_DELAY_S)
        replica, _ = self._router.leading(self._group_of(request.vertex))
        await confirm(replica)  # a deposed leader may not know all edges
        await self._detach_here(request)

    async def _detach_here(self, request: DetachRequest) -> None:
        transaction, vertex = request.transaction, request.vertex
        group = self._group_of(vertex)
        if transaction in self._running:
            raise Conflict("the edges are already being deleted")
        self._running.add(transaction)
        try:
            for prefix in (keys.out_prefix(group, vertex), keys.in_prefix(group, vertex)):
                await self._delete_listed(group, transaction, vertex, request.commit, prefix)
        finally:
            self._running.discard(transaction)

    async def _delete_listed(
        self,
        home: GroupId,
        transaction: bytes,
        vertex: EntityId,
        commit: Timestamp,
        prefix: bytes,
    ) -> None:
        outward = prefix[2:3] == keys.OUT
        after = self._reached.get((transaction, prefix), b"")
        page_edges = PAGE_CHUNKS * self._limits.detach_chunk_keys_max
        turns = asyncio.Semaphore(PARTITIONS_AT_ONCE)
        while after != keys.after(prefix):
            _, evaluation = self._router.leading(home)
            page = await self._page(prefix, after, page_edges)
            if self._router.leading(home)[1] is not evaluation:
                continue  # the replica's data may have been replaced during the scan
            if not page:
                self._remember(transaction, prefix, keys.after(prefix))
                return
            after = page[-1]
            here, elsewhere = self._halves(home, vertex, page, outward=outward)
            await asyncio.gather(
                *(
                    self._delete_at(EdgesRequest(group, transaction, commit, parts), turns)
                    for group, parts in sorted(elsewhere.items())
                )
            )
            await self._delete_here(EdgesRequest(home, transaction, commit, here))
            self._remember(transaction, prefix, after)

    def _remember(self, transaction: bytes, prefix: bytes, after: bytes) -> None:
        self._reached[transaction, prefix] = after
        if len(self._reached) > REMEMBERED_MAX:
            del self._reached[next(iter(self._reached))]

    async def _page(self, prefix: bytes, after: bytes, count: int) -> list[bytes]:
        """Return the next ``count`` live adjacency entries, or fewer at the end of the list."""
        page: list[bytes] = []
        time_slice = TimeSlice(LOOK_ENTRIES)
        begin = after + keys.ALL_VERSIONS if after else prefix
        scan = self._router.host.record_cache.dead_spans.scan(begin, keys.after(prefix))
        for work, live in scan.batches():
            page += [key[:-8] for key, _ in live]
            if len(page) >= count:
                break
            await time_slice.spend(work)
        return page[:count]

    def _halves(
        self, home: GroupId, vertex: EntityId, page: list[bytes], *, outward: bool
    ) -> tuple[list[EdgeHalf], dict[GroupId, list[EdgeHalf]]]:
        """Split the edges of a page into local parts and remote parts by group.

        The listed half is deleted last even if both are local, because a resumed deletion finds the
        other half through it.
        """
        here: list[EdgeHalf] = []
        elsewhere: dict[GroupId, list[EdgeHalf]] = {}
        for key in page:
            label, far, edge = keys.split_adjacency(key)
            source, target = (vertex, far) if outward else (far, vertex)
            record = DropEdge(edge, label, source, target, detached=True)
            entry = DropEdgeIn(edge, label, source, target)
            own, other = (record, entry) if outward else (entry, record)
            group = self._partitions.group_of(far)
            (here if group == home else elsewhere.setdefault(group, [])).append(other)
            here.append(own)
        return here, elsewhere

    # Chunks.

    async def _delete_at(self, request: EdgesRequest, turns: asyncio.Semaphore) -> None:
        """Send a chunk to the leader of its group, once ``turns`` admits it."""

        async def ask(node: NodeId) -> None:
            if node == self._router.node_id:
                await self._delete_here(request)
            else:
                await self._router.rpc.call(node, _DELETE_EDGES, request, self._deadline())

        async with turns:
            await self._router.at_leader(request.group, self._deadline(), ask)

    async def _serve_edges(self, peer: NodeId, request: EdgesRequest) -> None:
        await self._delete_here(request)

    async def _delete_here(self, request: EdgesRequest) -> None:
        """Delete a chunk and wait until it is applied. Raises NoLeader, StorageFull and the
        like.
        """
        halves = request.parts
        while halves:
            await give_way(LOCK_HOLDERS)
            replica, evaluation = self._router.leading(request.group)
            transaction = request.transaction
            if evaluation.intent(transaction) is None and transaction not in evaluation.segments:
                await confirm(replica)  # the intent is resolved, so the deletion is complete
                return
            self._require_room(replica)
            draft = replica.draft()
            draft.advance(self._clock.now())
            halves = halves[self._fill(draft, evaluation, request.commit, halves) :]
            if draft:
                await replica.propose(draft, self._deadline())
            else:
                await confirm(replica)

    def _require_room(self, replica: Replica) -> None:
        """Check disk space, allowing the deletion to use half of the reserve.

        An unfinished deletion holds back closed timestamps, and with them change feeds, backups and
        standbys. The other half is kept for terms, votes and transaction decisions.
        """
        if replica.room != "nowhere" or 2 * self._engine.room_bytes() < self._engine.reserve_bytes:
            replica.require_room()

    def _fill(
        self, draft: Draft, evaluation: Evaluation, commit: Timestamp, halves: list[EdgeHalf]
    ) -> int:
        """Add the first chunk of ``halves`` to ``draft``, and return how many it covers."""
        writes: list[tuple[bytes, bytes]] = []
        covered = changes = 0
        for tombstones, change in _evaluate_halves(halves, evaluation):
            covered += 1
            writes += tombstones
            if change is not None:
                draft.change(change.entity, encode_change(change), commit)
                changes += 1
            if len(writes) + changes >= self._limits.detach_chunk_keys_max:
                break
        writes.sort()  # the store inserts keys faster in order
        draft.write_all(writes, commit)
        return covered

    def _deadline(self) -> float:
        return in_ms(self._limits.timeout_ms)


def _evaluate_halves(
    halves: Sequence[EdgeHalf], view: Evaluation
) -> Iterator[tuple[Writes, Change | None]]:
    """Yield the tombstones and the change of each of the distinct ``halves``, in order.

    The vertex is locked in every partition, so its edges can only disappear. A half whose adjacency
    entry is gone was deleted by an earlier delivery of the same chunk, and is skipped.

    An edge's record is written and deleted together with its OUT entry, so a live record spares the
    lookup of the entry. In a large store, each lookup reads a block of its own.
    """
    group = view.group
    entities = keys.table_prefix(group, keys.ENTITY)
    for at in range(0, len(halves), LOOKUP_HALVES):
        batch = {_entry_of(group, half): half for half in halves[at : at + LOOKUP_HALVES]}
        record_keys = {
            entry: entities + id_of(half.digest)
            for entry, half in batch.items()
            if type(half) is DropEdge
        }
        found = _live(view, [*record_keys.values()])
        records = {
            entry: (key, found[key])
            for entry, key in record_keys.items()
            if key in found and _is_record_of(batch[entry], found[key])
        }
        listed = _live(view, [entry for entry in batch if entry not in records])
        for entry in batch:
            if entry in records:
                writes, change = delete_edge_record(*records[entry], view)
                yield [*writes, (entry, b"")], change
            else:
                yield [(entry, b"")] if entry in listed else [], None


def _live(view: Evaluation, user_keys: list[bytes]) -> dict[bytes, bytes]:
    return {key: value for key, (_, value) in view.newest_each(user_keys).items() if value}


def _is_record_of(half: EdgeHalf, record: bytes) -> bool:
    """False if another entity has taken the id since an earlier delivery deleted the edge."""
    ends = id_of(half.source) + id_of(half.target)
    return record_kind(record) == EDGE and split_edge(record)[:2] == (half.label, ends)


def _entry_of(group: GroupId, half: EdgeHalf) -> bytes:
    if type(half) is DropEdge:
        return keys.out_edge(group, half.source, half.label, half.target, half.digest)
    return keys.in_edge(group, half.target, half.label, half.source, half.digest)
