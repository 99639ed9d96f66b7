"""Executor for independent write operations, at the leader of their home partition.

A single-partition operation becomes one log entry, shared with everything else evaluated there in
the same event-loop turn. A multi-partition operation uses two-phase commit
(``two_phase_commit.py``). Both kinds pass through here, up to a whole batch at a time, so that a
batch shares log entries and network frames.

Operations that change or delete the same entity take effect in their order.
``entity_order.py`` queues them. One that writes nothing is normally confirmed like a read, which
fails when the leader is deposed, although the next leader may commit the later writes. A retry
would then overwrite those. So if a write of its entity may follow, a log entry confirms it.
"""

import asyncio
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import nullcontext
from enum import Enum, auto
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Random
from cluster_core.common.scheduling.deadlines import now
from cluster_core.common.scheduling.pacer import paced_until
from cluster_core.common.scheduling.scheduler import LOCK_HOLDERS, give_way
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Digest, EntityId, GroupId, group_of, id_of
from cluster_core.errors import (
    Conflict,
    KeyMoved,
    KotobaError,
    RetryError,
)
from cluster_core.graph.evaluation.decompose import decompose
from cluster_core.graph.evaluation.evaluate import evaluate
from cluster_core.graph.evaluation.parts import (
    ChangeEdge,
    DropVertex,
    KeepKey,
    Outcome,
    Part,
    PutEdge,
    PutVertex,
    encode_change,
    guards_of,
    locks_of,
)
from cluster_core.graph.indexes.unique import UniqueKey, partition_of_key
from cluster_core.graph.model.work import record_work
from cluster_core.graph.requests.operations import (
    CreateNode,
    DeleteNode,
    Operation,
    OperationResult,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.replication.waiters import ignore_outcome
from cluster_core.storage import keys
from cluster_core.txn.attempt import Request
from cluster_core.txn.backoff import Backoff
from cluster_core.txn.claims.claimant import Claimant, Claimants
from cluster_core.txn.claims.write_check import is_blocked, needed_claim, require_unclaimed
from cluster_core.txn.entity_order import HeldBack, Job, PassOrder, is_temporary
from cluster_core.txn.idempotency import (
    IdempotencyRecord,
    recall,
    remember,
    remember_batch,
    require_record_quota,
)
from cluster_core.txn.items import Item, answer_of, result_of
from cluster_core.txn.key_owners import KeyOwners
from cluster_core.txn.participant import LocksHeld, wait_or_die_for
from cluster_core.txn.read_validation import blocking_reader
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from cluster_core.txn.wanted_edge_keys import WantedEdgeKeys

__all__ = ["Executor"]

_RECORD_WORK_PER_JOB: Final = 2
JOBS_PER_TURN: Final = 500
"""Operations evaluated or begun between yields, at 20 to 100 µs each. A batch of 10,000 at once
would delay heartbeats by most of a second. Smaller batches still share their entries and frames.
"""

BULK_JOBS_MIN: Final = 200
PACED_JOBS: Final = 48
"""While clients read, a batch of at least the minimum is evaluated in paced steps of this size."""

PASS_ENTRIES: Final = 1_000
"""Edge tombstones skipped between yields, in 1 to 2 ms. A vertex may have had a million edges,
whose entries remain as long as history is retained.
"""

_SEEK_ENTRIES: Final = 10
"""Starting a scan takes as long as reading this many entries."""

_LATE: Final = "another transaction holds a conflicting lock; try again"


class _Begun(Enum):
    """The state of an item after evaluation, which determines what it waits for."""

    WRITTEN = auto()
    """It waits for its writes in the draft to be applied."""
    ANSWERED = auto()
    """It writes nothing, and waits for its result or error to be confirmed."""
    TRANSACTION = auto()
    """It touches several partitions, or an earlier attempt is undecided."""
    BLOCKED = auto()
    """It waits for a lock."""


class Executor:
    """Evaluates and commits independent operations, retrying each one on conflicts."""

    def __init__(
        self,
        router: Router,
        clock: HybridClock,
        config: ClusterConfig,
        transactions: TwoPhaseCommit,
        random: Random,
        owners: KeyOwners,
        claimants: Claimants,
    ) -> None:
        self._router = router
        self._claimants = claimants
        self._random = random
        self._owners = owners
        self._clock = clock
        self._config = config
        self._partitions = router.partitions
        self._transactions = transactions

    async def execute(
        self,
        items: Sequence[Item],
        deadline: float,
        *,
        durable_here: bool = False,
        may_wait: bool = True,
    ) -> list[OperationResult | KotobaError]:
        """Execute ``items`` independently, but those on one entity in order.

        An item whose home is not led here fails with NoLeader (certainly not executed). With
        ``durable_here``, a single-partition write is acknowledged once it is on this server's disk.
        Without ``may_wait``, an item that a claim blocks fails with Outdated.
        An item's error is returned in its position, never raised.
        """
        await self._learn_dead_edges(items)
        jobs = [Job(item) for item in items]
        await self._run(jobs, deadline, durable_here)
        if may_wait:
            await self._run_blocked(jobs, deadline, durable_here)
        return [job.outcome() for job in jobs]

    async def _run(self, jobs: list[Job], deadline: float, durable_here: bool) -> None:
        held_back = HeldBack()
        while jobs:
            late = await self._pass(jobs, deadline, durable_here)
            await asyncio.gather(*(self._try_until(job, deadline, durable_here) for job in late))
            jobs = held_back.advance(jobs)

    async def _run_blocked(self, jobs: list[Job], deadline: float, durable_here: bool) -> None:
        """Run the jobs again that a claim has blocked. They wait together, as one claimant."""
        claimant: Claimant | None = None
        try:
            while jobs := [job for job in jobs if job.error and is_blocked(job.error)]:
                claimant = claimant or self._claimants.begin()
                await claimant.acquire(needed_claim(job.error for job in jobs), 0, deadline)
                for job in jobs:
                    job.error, job.owner = None, claimant.owner.number
                await self._run(jobs, deadline, durable_here)
        except RetryError as error:
            for job in jobs:
                job.error = error
        finally:
            if claimant is not None:
                claimant.end()

    async def _try_until(self, job: Job, deadline: float, durable_here: bool) -> None:
        """Retry a blocked or conflicted job by itself until it finishes or times out."""
        backoff = Backoff(self._random, deadline)
        late = [job]
        while late:
            released, job.blocked_by = job.blocked_by, None
            if not await backoff.pause(released):
                job.error = Conflict(_LATE)
                return
            if job.edge_keys is not None:
                await job.edge_keys.look_up_owners(deadline)
            late = await self._pass(late, deadline, durable_here)

    async def execute_one(
        self, item: Item, deadline: float, *, durable_here: bool = False, may_wait: bool = True
    ) -> OperationResult:
        """Execute one item and raise its error.

        This is the fast path for a single write, 25 µs faster than :meth:`execute`.
        """
        if type(item.operation) is DeleteNode:
            await self._learn_dead_edges([item])
        replica, evaluation = self._router.leading(group_of(item.partition))
        replica.require_open()
        draft = replica.draft()
        job = Job(item)
        begun = self._begin(job, replica, evaluation, draft)
        if begun is _Begun.WRITTEN:
            applied = replica.propose(draft, deadline)
            if durable_here:
                ignore_outcome(applied)
                await replica.durable(draft.index)
            else:
                await applied
        elif begun is _Begun.ANSWERED:
            await confirm(replica)
        else:
            if begun is _Begun.TRANSACTION:
                await self._run_transactions([job], deadline)
            if job.again or job.blocked_by is not None:
                await self._try_until(job, deadline, durable_here)
        if job.error is not None and may_wait:
            await self._run_blocked([job], deadline, durable_here)
        return _raised(job.outcome())

    async def _learn_dead_edges(self, items: Sequence[Item]) -> None:
        """Turn the leading edge tombstones of vertices to be deleted into dead spans.

        Evaluation reads a vertex's edges in one turn, and would stall on many tombstones.
        """
        time_slice = TimeSlice(PASS_ENTRIES)
        for item in items:
            if type(item.operation) is not DeleteNode:
                continue
            group, vertex = group_of(item.partition), item.operation.digest
            for prefix in (keys.out_prefix(group, vertex), keys.in_prefix(group, vertex)):
                await time_slice.spend(_SEEK_ENTRIES)
                replica = self._router.replicas.get(group)
                if replica is None or replica.evaluation is None:
                    break
                scan = self._router.host.record_cache.dead_spans.scan(prefix, keys.after(prefix))
                scan.learns_young = True
                for work, live in scan.batches():
                    await time_slice.spend(work)
                    if live or replica.evaluation is None:
                        break

    async def _pass(self, jobs: list[Job], deadline: float, durable_here: bool) -> list[Job]:
        """Attempt all ``jobs`` once, and return those that must be retried."""
        by_group: dict[GroupId, list[Job]] = {}
        for job in jobs:
            by_group.setdefault(group_of(job.item.partition), []).append(job)
        waits: list[asyncio.Future[None]] = []
        order = PassOrder(jobs)
        unpaused, pacer = 0, self._router.host.pacer
        until = paced_until(deadline) if len(jobs) >= BULK_JOBS_MIN else 0.0
        for group, members in by_group.items():
            is_paced = bool(until) and now() < until and pacer.is_active
            for portion, work in self._portions(
                group, members, PACED_JOBS if is_paced else JOBS_PER_TURN
            ):
                if unpaused and unpaused + work > JOBS_PER_TURN:
                    await give_way(LOCK_HOLDERS)
                    unpaused = 0
                async with pacer.step("batches", until) if until else nullcontext():
                    begun_here = self._begin_group(group, portion, order, deadline, durable_here)
                waits.append(asyncio.ensure_future(begun_here))
                unpaused += work
        blocked = [job for job in jobs if job.blocked_by is not None]
        # Keep transactions with the same home adjacent, so that they share log entries.
        begun = [one for ones in by_group.values() for one in ones if one.transaction is not None]
        if begun:
            waits.append(asyncio.ensure_future(self._run_transactions(begun, deadline)))
        await asyncio.gather(*waits)
        return order.end(blocked + [job for job in begun if job.again])

    def _portions(
        self, group: GroupId, jobs: list[Job], work_max: int
    ) -> Iterator[tuple[list[Job], int]]:
        """Cut ``jobs`` into the portions of one turn, each with its work in plain jobs."""
        begin = work = 0
        for end, job in enumerate(jobs, 1):
            work += 1
            if isinstance(operation := job.item.operation, (UpdateNode, UpdateEdge)):
                work += self._stored_work(group, operation.digest) // _RECORD_WORK_PER_JOB
            if work >= work_max or end == len(jobs):
                yield jobs[begin:end], work
                begin, work = end, 0

    def _stored_work(self, group: GroupId, digest: bytes) -> int:
        """An update decodes and encodes the whole stored record, however little it changes."""
        replica = self._router.replicas.get(group)
        if replica is None or replica.evaluation is None:
            return 0
        try:
            return record_work(replica.evaluation.record(keys.entity(group, digest)))
        except KotobaError:
            return 0  # evaluation reports it for this job alone

    def _begin_group(
        self, group: GroupId, jobs: list[Job], order: PassOrder, deadline: float, durable_here: bool
    ) -> Awaitable[None]:
        """Evaluate and propose without yielding. The awaitable settles the jobs."""
        postponed, last_jobs = order.postponed, order.last_jobs
        try:
            replica, evaluation = self._router.leading(group)
            order.require_same_term(evaluation)
            replica.require_open()
            draft = replica.draft()
        except RetryError as error:
            for job in jobs:
                job.error = error
                postponed[job.entity] = job
            return _settle([])
        written: list[Job] = []
        confirming: list[Job] = []
        followed: list[Job] = []  # they write nothing, but a later job on their entity may
        for job in jobs:
            if postponed and (entity := job.entity) and entity in postponed:
                self._begin_behind(postponed[entity], job, replica, evaluation, draft)
                postponed[entity] = job
                continue
            begun = self._begin(job, replica, evaluation, draft)
            if begun is _Begun.WRITTEN:
                written.append(job)
                continue
            is_final = begun is _Begun.ANSWERED and not is_temporary(job.error)
            if is_final and job.entity and last_jobs[job.entity] is not job:
                followed.append(job)
            elif begun is _Begun.ANSWERED:
                confirming.append(job)
            if not is_final:
                postponed[job.entity] = job
        if followed and not draft and {last_jobs[job.entity] for job in followed} <= {*confirming}:
            confirming, followed = confirming + followed, []  # no later job writes either
        waits: list[tuple[list[Job], Awaitable[object]]] = []
        if draft or followed:
            if not draft:
                draft.advance(self._clock.now())
            applied = replica.propose(draft, deadline)
            if durable_here:
                ignore_outcome(applied)
            waits.append((written, replica.durable(draft.index) if durable_here else applied))
            if followed:
                waits.append((followed, applied))
        if confirming:  # after proposing, because these results may depend on the proposed writes
            waits.append((confirming, confirm(replica)))
        return _settle(waits)

    def _begin_behind(
        self, earlier: Job, job: Job, replica: Replica, evaluation: Evaluation, draft: Draft
    ) -> None:
        """Pipeline ``job`` behind ``earlier``, or else hold it back."""
        if earlier.can_be_pipelined and job.item.found == earlier.item.found:
            begun = self._begin(job, replica, evaluation, draft)
            assert begun is not _Begun.WRITTEN, "it checks the same keys in other partitions"
            if job.transaction is not None and job.can_be_pipelined:
                job.transaction.predecessor = earlier.transaction
                return
            job.transaction = job.error = job.blocked_by = None
        job.is_held_back = True

    def _begin(self, job: Job, replica: Replica, evaluation: Evaluation, draft: Draft) -> _Begun:
        """Evaluate one item without yielding. An error is stored in the job, never raised."""
        try:
            return self._evaluate(job, replica, evaluation, draft)
        except LocksHeld as held:
            if job.item.found and evaluation.is_detaching(held.entity):
                # The lock may be held until the last edge is deleted, but the key is free sooner.
                job.error = KeyMoved("the node with this key is being deleted; try again")
                return _Begun.ANSWERED
            job.blocked_by = evaluation.locks.released(held.entity)
            return _Begun.BLOCKED
        except KotobaError as error:
            job.error = error
            return _Begun.ANSWERED

    def _evaluate(self, job: Job, replica: Replica, evaluation: Evaluation, draft: Draft) -> _Begun:
        item = job.item
        if item.dedupe:
            earlier = self._repeated(job, evaluation)
            if earlier is not None:
                return earlier
        if item.batch:
            if recall(evaluation, item.batch, item.fingerprint) is None:
                require_record_quota(replica, item.batch)
        elif item.dedupe:
            require_record_quota(replica, item.dedupe)
        if item.block and not item.found and _is_keyless_creation(item.operation, evaluation):
            return self._create(job, replica, evaluation, draft)
        placed = decompose(
            item.operation,
            evaluation,
            item.nonce or None,
            self._partitions,
            self._config.limits,
        )
        detach = _detached_in_chunks(placed[0][1])
        kept = [
            (partition_of_key(key, self._partitions), KeepKey(key, owner))
            for key, owner in _lookups_to_check(item, evaluation)
        ]
        placed = [*kept, *placed]  # check the key first: the operation may move it
        home = item.partition
        own = [part for partition, part in placed if partition == home]
        # A claim may conflict with a stale entry, and only a transaction is retried after that.
        has_edge_keys = bool(evaluation.edge_indexes) and _moves_edge_keys(placed[len(kept)][1])
        if len(own) < len(placed) or detach or has_edge_keys:
            if detach:
                _require_unlocked(evaluation, own)
            job.begin = job.begin or self._clock.now()
            request = Request(
                home,
                [(0, home - self._partitions.first)],
                item.dedupe,
                item.fingerprint,
                detach=detach,
                batch=item.batch,
                owner=job.owner,
                shares_claims=True,
            )
            parts = [(0, partition, part) for partition, part in placed]
            if has_edge_keys:
                job.edge_keys = job.edge_keys or WantedEdgeKeys(self._owners, self._partitions)
                parts = job.edge_keys.complete(parts)
            job.transaction = self._transactions.begin(request, parts, job.begin)
            job.transaction.evaluation = evaluation
            return _Begun.TRANSACTION
        _require_unlocked(evaluation, own)
        outcomes = [evaluate(part, evaluation, self._config.limits) for part in own]
        if evaluation.held or replica.scope.claims.holders:
            _require_unheld(job, replica, evaluation, outcomes)
        return self._write(job, replica, draft, outcomes)

    def _create(self, job: Job, replica: Replica, evaluation: Evaluation, draft: Draft) -> _Begun:
        """Create a vertex whose block the sender has already built."""
        item = job.item
        assert isinstance(item.operation, CreateNode)
        labels = tuple(sorted(set(item.operation.labels)))
        part = PutVertex(item.digest, labels, item.block)
        _require_unlocked(evaluation, [part])
        outcome = evaluate(part, evaluation, self._config.limits)
        if evaluation.held or replica.scope.claims.holders:
            _require_unheld(job, replica, evaluation, [outcome])
        return self._write(job, replica, draft, [outcome])

    def _repeated(self, job: Job, evaluation: Evaluation) -> _Begun | None:
        """Handle a retry of an executed or undecided request; return None if it is new.

        Raises IdempotencyKeyReused.
        """
        item = job.item
        entry = recall(evaluation, item.dedupe, item.fingerprint)
        if entry is None:
            return None
        if entry.transaction and self._transactions.undecided(evaluation, entry.transaction):
            job.transaction = self._transactions.resume(item.partition, entry)
            return _Begun.TRANSACTION
        job.result = entry.results[0]
        return _Begun.ANSWERED

    def _write(self, job: Job, replica: Replica, draft: Draft, outcomes: list[Outcome]) -> _Begun:
        answer = answer_of(outcomes)
        item = job.item
        relative = item.partition - self._partitions.first
        if not (item.dedupe or outcomes[0].writes or any(one.writes for one in outcomes)):
            assert answer.timestamp is not None
            job.result = result_of(answer, relative, answer.timestamp)
            return _Begun.ANSWERED
        timestamp = self._clock.now()
        draft.advance(timestamp)
        for outcome in outcomes:
            for user_key, value in outcome.writes:
                draft.write(user_key, value, timestamp)
            for key, value in outcome.pointers:
                draft.put(key, value)
            if outcome.change is not None:
                draft.change(outcome.change.entity, encode_change(outcome.change), timestamp)
        result = result_of(answer, relative, timestamp)
        job.result = result
        if item.dedupe:
            entry = IdempotencyRecord(item.fingerprint, [result], timestamp)
            remember(replica, draft, item.dedupe, entry)
        if item.batch:
            remember_batch(replica, draft, item.batch, item.fingerprint, timestamp)
        return _Begun.WRITTEN

    async def _run_transactions(self, jobs: list[Job], deadline: float) -> None:
        """Run one attempt of each job's transaction, and set ``again`` on those to be retried."""
        begun = [job.transaction for job in jobs if job.transaction is not None]
        runs: list[asyncio.Future[None]] = []
        for at in range(0, len(begun), JOBS_PER_TURN):
            run = self._transactions.run(begun[at : at + JOBS_PER_TURN], deadline)
            if len(begun) <= JOBS_PER_TURN:
                await run
            else:
                runs.append(asyncio.ensure_future(run))
                await give_way(LOCK_HOLDERS)
        await asyncio.gather(*runs)
        for job in jobs:
            transaction, job.transaction = job.transaction, None
            assert transaction is not None
            if transaction.has_lost_predecessor:
                job.is_held_back, job.again = True, False
                continue
            job.again = transaction.again
            job.result = transaction.result.results[0] if transaction.result else None
            job.error = None if transaction.again else transaction.error


def _raised(outcome: OperationResult | KotobaError) -> OperationResult:
    if isinstance(outcome, KotobaError):
        raise outcome
    return outcome


async def _settle(waits: list[tuple[list[Job], Awaitable[object]]]) -> None:
    """Await each condition, and give its jobs the error if it fails."""
    for jobs, condition in waits:
        try:
            await condition
        except KotobaError as error:
            for job in jobs:
                job.error = error


def _detached_in_chunks(part: Part) -> EntityId:
    return id_of(part.digest) if isinstance(part, DropVertex) and part.chunked else b""


def _moves_edge_keys(part: Part) -> bool:
    return isinstance(part, PutEdge | ChangeEdge) and bool(part.moves)


def _lookups_to_check(item: Item, evaluation: Evaluation) -> tuple[tuple[UniqueKey, Digest], ...]:
    """Return the item's key lookups, unless it repeats a creation, which has taken the key."""
    if item.found and item.digest and evaluation.newest(keys.entity(evaluation.group, item.digest)):
        return ()
    return item.found


def _is_keyless_creation(operation: Operation, evaluation: Evaluation) -> bool:
    """Return True if the operation creates a vertex none of whose labels has a unique index."""
    return isinstance(operation, CreateNode) and evaluation.unique_indexes.keys().isdisjoint(
        operation.labels
    )


def _require_unheld(
    job: Job, replica: Replica, evaluation: Evaluation, outcomes: list[Outcome]
) -> None:
    """Raise if the writes touch the claim or the read set of another transaction."""
    writes = [write for outcome in outcomes for write in outcome.writes]
    require_unclaimed(replica.scope.claims, evaluation, writes, job.owner)
    wait_or_die_for(blocking_reader(evaluation, writes))


def _require_unlocked(evaluation: Evaluation, parts: list[Part]) -> None:
    """Raise LocksHeld on a lock conflict. Single-partition writes hold no locks, so they may always
    wait.
    """
    if not evaluation.locks:
        return
    locks = [lock for part in parts for lock in locks_of(part)] + guards_of(parts, evaluation)
    conflict = evaluation.locks.conflict(locks, b"")
    if conflict is not None:
        raise LocksHeld(conflict[0])
