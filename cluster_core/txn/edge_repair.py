"""Edge repair: reconciles the two halves of edges after quorum-loss recovery.

An edge has one half in its source's partition (the record and the OUT entry) and one in its
target's (the IN entry). A transaction writes both. After a recovery (``jobs/disaster_recovery/``),
each partition continues from the end of its own log, so the halves may disagree. *The source half
is authoritative*, provided that both vertices exist. This also concerns edges within a partition:
a chunked deletion removes them in several log entries, and a salvaged store may lack segments.

Each leader therefore scans its edges once and asks the responsible leaders about the other halves:

- For an outgoing edge, the target's leader adds a missing IN entry. If either vertex is gone, the
  edge is deleted.
- An IN entry is deleted if the source's leader does not have the edge.

Clients keep writing meanwhile. An edge that is locked at either end is checked again later, because
the transaction may still add or remove a half. A half whose timestamp shows that it changed since
it was examined is left alone.
"""

import asyncio
import logging
from collections.abc import Sequence
from enum import IntEnum
from itertools import islice
from typing import Final

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.scheduling.supervision import report_failure
from cluster_core.common.types import (
    EntityId,
    GroupId,
    NodeId,
    Timestamp,
    id_of,
)
from cluster_core.errors import Conflict, KotobaError, NoLeader
from cluster_core.graph.evaluation.evaluate import evaluate
from cluster_core.graph.evaluation.parts import DropEdge, LockKind, encode_change
from cluster_core.graph.indexes.definitions import PRESENT
from cluster_core.graph.model.records import EDGE, VERTEX, edge_ends, record_kind
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.storage import keys, mvcc

__all__ = ["REPAIRED", "EdgeRepair", "is_repaired"]

log = logging.getLogger("kotoba.edge_repair")

REPAIRED: Final = b"mended"
"""Name of the state key that holds the cluster id for which a partition has been repaired."""

LOOK_EVERY_S: Final = 0.5
"""Interval between checks for led partitions that still need repair."""

PAGE_ENTRIES: Final = 256
"""Entries examined in one event-loop turn, in 1 to 2 ms."""

PAUSE_S: Final = 0.01
"""Pause between pages, which gives client requests priority."""


class _Half(msgspec.Struct, array_like=True, frozen=True):
    """One half of an edge.

    ``seen`` is the write timestamp of an IN entry, or the time at which an OUT entry was examined.
    """

    label: str
    source: EntityId
    target: EntityId
    edge: EntityId
    seen: Timestamp


class _Request(msgspec.Struct, array_like=True, frozen=True):
    """Request to the leader of ``group`` to check the counterparts of ``halves``."""

    group: GroupId
    halves: list[_Half]


class _Found(IntEnum):
    """The state of a half at its leader. If the two ends differ, the greater value applies."""

    THERE = 0
    GONE = 1
    LOCKED = 2


_EDGES: Final = Method("mend.edges", _Request, list[_Found])
_ENTRIES: Final = Method("mend.entries", _Request, list[_Found])


def is_repaired(replica: Replica, cluster_id: str) -> bool:
    """Return True if the replica has applied the mark of the recovery that gave ``cluster_id``."""
    return replica.state(REPAIRED) == cluster_id.encode()


class EdgeRepair:
    """Repairs the edges of the partitions led here. ``cluster_id`` is the recovered cluster's."""

    def __init__(
        self,
        router: Router,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        cluster_id: str,
    ) -> None:
        self._router = router
        self._engine = engine
        self._clock = clock
        self._limits = config.limits
        self._partitions = router.partitions
        self._cluster_id = cluster_id
        router.rpc.serve(_EDGES, self._serve_edges)
        router.rpc.serve(_ENTRIES, self._serve_entries)

    async def run(self) -> None:
        """Repair the partitions that this server leads, until cancelled."""
        while True:
            await asyncio.sleep(LOOK_EVERY_S)
            for replica in self._router.local_replicas():
                group, evaluation = replica.group, replica.evaluation
                if evaluation is None or self.is_done(replica):
                    continue
                try:
                    await self._repair(replica, evaluation)
                except KotobaError as error:
                    log.debug("edge repair of group %d failed, will retry: %s", group, error.detail)
                except Exception:
                    # A half edge does little harm, but ending this loop would leave them all.
                    report_failure(log, "edge repair of group %d failed", group)

    def is_done(self, replica: Replica) -> bool:
        """Return True if the replica has applied the mark that its partition is repaired."""
        return is_repaired(replica, self._cluster_id)

    async def _repair(self, replica: Replica, evaluation: Evaluation) -> None:
        """Scan the partition once, and mark it repaired if no edge was locked."""
        await self._await_intents(replica)
        locked = [await self._walk(replica, evaluation, table) for table in (keys.OUT, keys.IN)]
        if not any(locked):
            draft = self._draft(replica, evaluation)
            draft.put(keys.state(replica.group, REPAIRED), self._cluster_id.encode())
            await replica.propose(draft, self._deadline())
            log.debug("edge repair of group %d is complete", replica.group)

    async def _await_intents(self, replica: Replica) -> None:
        """Wait for existing intents. A half in an intent of the old cluster is in no table yet, and
        could appear behind the scan.
        """
        now = self._clock.latest
        try:
            async with asyncio.timeout_at(self._deadline()):
                while (intent := replica.intents.undecided(now, None)) is not None:
                    await replica.intents.decided(intent.transaction)
        except TimeoutError:
            raise Conflict("a transaction is not decided yet") from None

    async def _walk(self, replica: Replica, evaluation: Evaluation, table: bytes) -> bool:
        """Repair one adjacency table. Return True if any edge was locked at either end."""
        prefix = keys.table_prefix(replica.group, table)
        after, locked = prefix, False
        while page := self._page(after, keys.after(prefix)):
            after = page[-1] + keys.ALL_VERSIONS
            found = self._look(evaluation, page)
            there = [half for half, one in found.items() if one is _Found.THERE]
            found.update(await self._ask_all(there, table))
            gone = [half for half, one in found.items() if one is _Found.GONE]
            if gone:
                found.update(await self._delete(replica, evaluation, table, gone))
            locked |= _Found.LOCKED in found.values()
            await asyncio.sleep(PAUSE_S)
        return locked

    def _page(self, begin: bytes, end: bytes) -> list[bytes]:
        """Return the next entries, including tombstones.

        Each page opens a new scan, because an open scan keeps the store from freeing overwritten
        data.
        """
        found = mvcc.scan_newest(self._engine, begin, end, dead=True)
        return [user_key for user_key, _, _ in islice(found, PAGE_ENTRIES)]

    def _look(self, evaluation: Evaluation, page: Sequence[bytes]) -> dict[_Half, _Found]:
        """Return the local state of each live half in ``page``."""
        now, found = self._clock.latest, {}
        for user_key in page:
            entry = evaluation.newest(user_key)
            if entry is None or not entry[1]:
                continue
            label, far, edge = keys.split_adjacency(user_key)
            near = user_key[3 : keys.ADJACENCY_PREFIX]
            if user_key[2:3] == keys.OUT:
                half = _Half(label, near, far, edge, now)
                found[half] = _edge(evaluation, half)
            else:
                half = _Half(label, far, near, edge, entry[0])
                found[half] = _target(evaluation, half)
        return found

    def _group_of(self, vertex: EntityId) -> GroupId:
        return self._partitions.group_of(vertex)

    # The other halves.

    async def _ask_all(self, halves: Sequence[_Half], table: bytes) -> dict[_Half, _Found]:
        """Ask the leaders of the other halves for their state."""
        asked: dict[GroupId, list[_Half]] = {}
        for half in halves:
            far = half.target if table == keys.OUT else half.source
            asked.setdefault(self._group_of(far), []).append(half)
        questions = [_Request(group, some) for group, some in sorted(asked.items())]
        answers = await asyncio.gather(*(self._ask(one, table) for one in questions))
        return {
            half: found
            for question, answer in zip(questions, answers, strict=True)
            for half, found in zip(question.halves, answer, strict=True)
        }

    async def _ask(self, request: _Request, table: bytes) -> list[_Found]:
        method = _ENTRIES if table == keys.OUT else _EDGES
        return await self._router.call_leader(request.group, method, request, self._deadline())

    async def _serve_edges(self, peer: NodeId, request: _Request) -> list[_Found]:
        """Report which of the edges exist here."""
        replica, evaluation = self._router.leading(request.group)
        answer = [_edge(evaluation, half) for half in request.halves]
        await confirm(replica)
        return answer

    async def _serve_entries(self, peer: NodeId, request: _Request) -> list[_Found]:
        """Add the missing IN entries of the edges, and report those whose target is gone."""
        replica, evaluation = self._router.leading(request.group)
        answer = [_target(evaluation, half) for half in request.halves]
        draft = self._draft(replica, evaluation)
        for half, found in zip(request.halves, answer, strict=True):
            if found is _Found.THERE:
                key = _entry_key(evaluation, half)
                entry = evaluation.newest(key)
                if entry is None or (not entry[1] and entry[0] <= half.seen):
                    draft.write(key, PRESENT, draft.timestamp)
        if draft:
            await replica.propose(draft, self._deadline())
        else:
            await confirm(replica)
        return answer

    async def _delete(
        self, replica: Replica, evaluation: Evaluation, table: bytes, gone: Sequence[_Half]
    ) -> dict[_Half, _Found]:
        """Delete the orphaned halves, except for those locked meanwhile, which are returned."""
        locked = {half: _Found.LOCKED for half in gone if _is_locked(evaluation, half)}
        draft = self._draft(replica, evaluation)
        for half in gone:
            if half in locked:
                continue
            if table == keys.OUT:
                self._delete_edge(draft, evaluation, half)
            elif evaluation.newest(key := _entry_key(evaluation, half)) == (half.seen, PRESENT):
                draft.write(key, b"", draft.timestamp)
        if draft:
            await replica.propose(draft, self._deadline())
        return locked

    def _delete_edge(self, draft: Draft, evaluation: Evaluation, half: _Half) -> None:
        part = DropEdge(half.edge, half.label, half.source, half.target, detached=True)
        try:
            outcome = evaluate(part, evaluation, self._limits)
        except Conflict:
            return  # already deleted
        for key, value in outcome.writes:
            draft.write(key, value, draft.timestamp)
        if outcome.change is not None:
            draft.change(outcome.change.entity, encode_change(outcome.change), draft.timestamp)

    def _draft(self, replica: Replica, evaluation: Evaluation) -> Draft:
        if replica.evaluation is not evaluation:
            raise NoLeader("leadership was lost; the next leader will continue")
        draft = replica.draft()
        draft.advance(self._clock.now())
        return draft

    def _deadline(self) -> float:
        return in_ms(self._limits.timeout_ms)


def _entry_key(evaluation: Evaluation, half: _Half) -> bytes:
    """Return the key of the edge's IN entry."""
    return keys.in_edge(evaluation.group, half.target, half.label, half.source, half.edge)


def _is_locked(evaluation: Evaluation, half: _Half) -> bool:
    """Return True if an unresolved transaction may change this half, or has changed only one."""
    locks = [
        (half.edge, LockKind.EXCLUSIVE),
        (half.source, LockKind.SHARED),
        (half.target, LockKind.SHARED),
    ]
    return evaluation.locks.conflict(locks, b"") is not None


def _edge(evaluation: Evaluation, half: _Half) -> _Found:
    """Return the state of the edge's record and of its source vertex, in their partition."""
    if _is_locked(evaluation, half):
        return _Found.LOCKED
    found = evaluation.newest(keys.entity(evaluation.group, half.edge))
    if found is None or not found[1] or record_kind(found[1]) != EDGE:
        return _Found.GONE
    ends = tuple(map(id_of, edge_ends(found[1])))
    return _vertex(evaluation, half.source) if ends == (half.source, half.target) else _Found.GONE


def _target(evaluation: Evaluation, half: _Half) -> _Found:
    """Return the state of the edge's target vertex in its partition."""
    return _Found.LOCKED if _is_locked(evaluation, half) else _vertex(evaluation, half.target)


def _vertex(evaluation: Evaluation, vertex: EntityId) -> _Found:
    found = evaluation.newest(keys.entity(evaluation.group, vertex))
    is_there = found is not None and found[1] and record_kind(found[1]) == VERTEX
    return _Found.THERE if is_there else _Found.GONE
