"""Claim leader: serves the claim table of the partitions that this server leads.

A request waits for a short time only. If it is not granted by then, it keeps its place in the
queue, and the response names its blockers. The claimant may preempt those when it asks again.

A grant blocks new writes, but intents may have been prepared before it. So the leader *drains*
those, and only then reports whether the claimed data is still that of the claimant's snapshot.
"""

import asyncio
from enum import Enum, auto
from math import inf
from operator import itemgetter
from typing import Final

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.deadlines import Milliseconds, in_ms, now
from cluster_core.common.scheduling.scheduler import LOCK_HOLDERS, lose_priority
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import Conflict, NoLeader, Outdated
from cluster_core.graph.evaluation.read_set import PredicateRead, ReadSet
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.locking.claim_table import Blocker, ClaimOwner, Holder
from cluster_core.replication.locking.claims import KEYS_PER_READ_SET, Claim
from cluster_core.replication.locking.intents import Intent
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
from cluster_core.replication.router import Router, confirm
from cluster_core.replication.waiters import concurrently
from cluster_core.storage import keys
from cluster_core.txn.claims.probes import probe
from cluster_core.txn.read_validation import (
    committing_holder,
    conflicting_writer,
    validate_read_set,
)

__all__ = ["ACQUIRE", "REVOKED", "ClaimLeader", "ClaimRequest", "Demotion", "Grant"]

SWEEP_S: Final = 2.0
"""The interval at which holders are probed that nobody waits for. Their release may be lost."""

_TABLES: Final = frozenset(keys.ENTITY + keys.UNIQUE + keys.OUT + keys.IN)
_TABLE_OF: Final = itemgetter(keys.GROUP_BYTES)


class ClaimRequest(msgspec.Struct, array_like=True, frozen=True):
    """A request for ``claim``, and for all that is still queued of the owner's earlier ones."""

    owner: ClaimOwner
    statement: int
    groups: list[GroupId]
    """The groups of all the owner's claims that this server should lead."""
    claim: Claim
    is_continued: bool = False
    """The server should have earlier claims of the owner. It fails with NoLeader if it has not."""
    since: Timestamp = 0
    """The snapshot to validate, if any."""
    wait_ms: Milliseconds = 0
    """With 0, a claim that cannot be granted is not queued."""
    preempts: list[int] = []
    """The owners whose claims are revoked first."""
    is_urgent: bool = False
    confirms: bool = False
    """A quorum must confirm that the server still leads."""
    lifts: list[int] = []
    """The owners whose precision locks are dropped first."""

    def __post_init__(self) -> None:
        listed = list(self.claim.listed())
        is_short = listed and min(map(len, listed)) < keys.ADJACENCY_PREFIX
        if is_short or not _TABLES.issuperset(map(_TABLE_OF, listed)):
            raise ValueError("a claim has a malformed key")


class Grant(msgspec.Struct, array_like=True, frozen=True):
    """The response to a request. Without ``is_granted`` and ``blockers``, it is being drained."""

    is_granted: bool
    has_waited: bool
    is_current: bool = False
    """Since the snapshot, nothing claimed has changed, and no holder of a lock has committed."""
    floor: Timestamp = 0
    """A snapshot at this timestamp has every write that preceded the grant."""
    blockers: list[Blocker] = []
    uses_details: bool = False
    """True in every grant. A coordinator of 0.9.0 needs it to set ``shares_edges`` in its lock."""


class Demotion(msgspec.Struct, array_like=True, frozen=True):
    """The arguments of ``ClaimTable.demote``."""

    number: int
    statement: int
    waiter: int
    with_kept: bool


class _Release(msgspec.Struct, array_like=True, frozen=True):
    number: int
    commit: Timestamp


class _Narrowing(msgspec.Struct, array_like=True, frozen=True):
    """The arguments of ``ClaimTable.narrow``."""

    number: int
    searches: list[PredicateRead]
    reads: list[bytes]


class _Drain(Enum):
    """The outcome of waiting for the intents that touch a grant."""

    CURRENT = auto()
    """None is left, and the claimed data is that of the request's snapshot."""
    STALE = auto()
    """None is left, but the data has changed, or the request has no snapshot."""
    UNFINISHED = auto()
    """An intent is left, and the claimant has to ask again."""


ACQUIRE: Final = Method("claims.acquire", ClaimRequest, Grant)
REVOKED: Final = Method("claims.revoked", Codec.unsigned(8), EMPTY)
"""Tells a coordinator that one of its transactions has been preempted."""
_DEMOTE: Final = Method("claims.demote", Demotion, EMPTY)
_NARROW: Final = Method("claims.narrow", _Narrowing, EMPTY)
_RELEASE: Final = Method("claims.release", _Release, EMPTY)


class ClaimLeader:
    """Serves this server's table, and sends the one-way requests to any server's."""

    def __init__(self, router: Router, limits: LimitConfig) -> None:
        self._router = router
        self._limits = limits
        self._table = router.scope.claims
        self._sweeping: asyncio.Task[None] | None = None
        router.rpc.serve(ACQUIRE, self._serve_acquire)
        router.rpc.serve(_DEMOTE, self._serve_demote)
        router.rpc.serve(_NARROW, self._serve_narrow)
        router.rpc.serve(_RELEASE, self._serve_release)

    def close(self) -> None:
        if self._sweeping is not None:
            self._sweeping.cancel()

    def release(self, node: NodeId, number: int, commit: Timestamp) -> None:
        if node == self._router.node_id:
            self._table.release(number, commit)
        else:
            self._router.rpc.notify(node, _RELEASE, _Release(number, commit))

    def demote(self, node: NodeId, demotion: Demotion) -> None:
        if node == self._router.node_id:
            number, statement, waiter, with_kept = msgspec.structs.astuple(demotion)
            self._table.demote(number, statement, waiter, with_kept=with_kept)
        else:
            self._router.rpc.notify(node, _DEMOTE, demotion)

    def narrow(
        self, node: NodeId, number: int, searches: list[PredicateRead], reads: list[bytes]
    ) -> None:
        if node == self._router.node_id:
            self._table.narrow(number, searches, reads)
        else:
            self._router.rpc.notify(node, _NARROW, _Narrowing(number, searches, reads))

    def try_grant(self, request: ClaimRequest) -> bool:
        """Grant a claim if it need not wait. The caller checks for intents. Raises NoLeader."""
        holder = self._enter(request)
        if is_blocked := holder.wanted is not None:
            self._table.withdraw(holder)
        return not is_blocked

    async def _serve_release(self, peer: NodeId, request: _Release) -> None:
        self.release(self._router.node_id, request.number, request.commit)

    async def _serve_demote(self, peer: NodeId, demotion: Demotion) -> None:
        self.demote(self._router.node_id, demotion)

    async def _serve_narrow(self, peer: NodeId, request: _Narrowing) -> None:
        self._table.narrow(request.number, request.searches, request.reads)

    async def _serve_acquire(self, peer: NodeId, request: ClaimRequest) -> Grant:
        until, holder = in_ms(request.wait_ms), self._enter(request)
        if request.is_urgent:
            self._table.prioritize(holder)
        for number in request.lifts:
            self._table.lift(number)
        for number in request.preempts:
            await self._revoke(number)
        has_waited = holder.wanted is not None
        if has_waited and not request.wait_ms:
            self._table.withdraw(holder)
            return Grant(False, False)
        while holder.wanted is not None:
            holder.changed = asyncio.get_running_loop().create_future()
            is_woken = await _wait(holder.changed, until)
            self._require_held(holder, request)
            if not is_woken and holder.wanted is not None:
                return Grant(False, True, blockers=self._table.blockers(holder))
        if request.confirms:
            await concurrently(
                [confirm(self._router.leading(group)[0]) for group in request.groups]
            )
        if (drain := await self._drain(holder, request, until)) is _Drain.UNFINISHED:
            return Grant(False, has_waited)
        commit = self._table.last_commit(holder.granted.locks)
        evaluations = self._require_held(holder, request)
        floor = max([commit, *(evaluation.last_written for evaluation in evaluations)])
        is_current = drain is _Drain.CURRENT and commit <= request.since
        return Grant(True, has_waited, is_current, floor, uses_details=True)

    def _enter(self, request: ClaimRequest) -> Holder:
        for group in request.groups:
            self._router.leading(group)
        known = self._table.holders.get(request.owner.number)
        if request.is_continued and (known is None or known.is_broken):
            raise NoLeader("the earlier claims of this transaction are lost")
        if request.confirms and known and not known.abandoned.isdisjoint(request.groups):
            raise NoLeader("another leader did not know of this transaction's reservation")
        if self._sweeping is None:
            self._sweeping = spawn(self._sweep())
        holder = self._table.request(request.owner, request.statement, request.claim)
        holder.is_broken = False
        if not request.is_continued:
            holder.abandoned.clear()
        return holder

    def _require_held(self, holder: Holder, request: ClaimRequest) -> list[Evaluation]:
        if self._table.holders.get(holder.owner.number) is not holder or holder.is_broken:
            raise NoLeader("the claims of this transaction have ended")
        return [self._router.leading(group)[1] for group in request.groups]

    async def _drain(self, holder: Holder, request: ClaimRequest, until: float) -> _Drain:
        """Wait out the intents that touch the grant until ``until``, and validate it."""
        is_current, time_slice = (
            bool(request.since),
            TimeSlice(KEYS_PER_READ_SET, queue=LOCK_HOLDERS),
        )
        for group, read_set in holder.granted.read_sets(request.groups, request.since):
            await time_slice.yield_if_used_up()
            time_slice.work += len(read_set.entries) + len(read_set.lists)
            _, evaluation = self._router.leading(group)
            while evaluation.is_writing and (
                intent := _obstacle(evaluation, read_set, holder.owner)
            ):
                if not await _wait(evaluation.locks.released(intent.locks[0][0]), until):
                    return _Drain.UNFINISHED
                _, evaluation = self._router.leading(group)
            if is_current and (read_set.entries or evaluation.is_written_after(read_set.since)):
                try:
                    validate_read_set(evaluation, read_set, self._limits)
                except Outdated, Conflict:
                    is_current = False
        return _Drain.CURRENT if is_current else _Drain.STALE

    async def _revoke(self, number: int) -> None:
        if (holder := self._table.holders.get(number)) is None:
            return
        self._table.release(number)
        if (server := holder.owner.server) == self._router.node_id:
            await self._router.rpc.call(server, REVOKED, number, inf)
        else:
            self._router.rpc.notify(server, REVOKED, number)

    async def _sweep(self) -> None:
        holders = self._table.holders
        try:
            while holders:
                before = now()
                await asyncio.sleep(SWEEP_S)
                old = [holder for holder in holders.values() if holder.since <= before]
                alive = await probe(self._router, [holder.owner for holder in old], inf)
                for holder in old:
                    number = holder.owner.number
                    if number not in alive and holders.get(number) is holder:
                        await self._revoke(number)
        finally:
            self._sweeping = None


def _obstacle(evaluation: Evaluation, claimed: ReadSet, owner: ClaimOwner) -> Intent | None:
    """Return an intent that was prepared before a grant, and that the grant must wait out."""
    if owner.relies_on_locks and (intent := committing_holder(evaluation, claimed.entries)):
        return intent
    return conflicting_writer(evaluation, claimed)


async def _wait(future: asyncio.Future[None], until: float) -> bool:
    lose_priority()
    done, _ = await asyncio.wait([future], timeout=max(0.0, until - now()))
    future.cancel()
    return bool(done)
