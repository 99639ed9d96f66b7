"""Executor for multi-operation transactions and statements, at the home partition's leader.

If all parts fall into one partition, they are evaluated together and become one log entry.
Otherwise they go through two-phase commit (``two_phase_commit.py``), with the transaction record in
the home partition. The whole request is retried until it succeeds, fails because of the graph's
state, or reaches its deadline.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from msgspec.structs import replace

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock, wall_of
from cluster_core.common.ports import Random
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import GroupId, NodeId, Timestamp, group_of
from cluster_core.errors import Conflict, Outdated, RequestError
from cluster_core.graph.evaluation.decompose_transaction import (
    FetchedState,
    StateRequest,
    combine_parts,
    decompose_each,
    decompose_transaction,
    wanted,
)
from cluster_core.graph.evaluation.evaluate_transaction import (
    Evaluated,
    evaluate_transaction,
    locks_of_parts,
)
from cluster_core.graph.evaluation.parts import HoldEdges, Part, encode_change, guards_of
from cluster_core.graph.requests.operations import TransactionResult
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.replication.waiters import concurrently
from cluster_core.txn.attempt import Request, Transaction
from cluster_core.txn.backoff import Backoff
from cluster_core.txn.claims.claimant import Claimant, Claimants
from cluster_core.txn.claims.write_check import (
    is_blocked,
    needed_claim,
    require_locks,
    require_unclaimed,
)
from cluster_core.txn.idempotency import IdempotencyRecord, recall, remember, require_record_quota
from cluster_core.txn.items import TransactionItem, result_of
from cluster_core.txn.key_owners import KeyOwners
from cluster_core.txn.participant import (
    PARTS_PER_TURN,
    SHOW,
    LocksHeld,
    Participant,
    wait_or_die_for,
)
from cluster_core.txn.read_validation import (
    blocking_reader,
    conflicting_writer,
    read_set_among,
    relying_holder,
    validate_read_set,
)
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from cluster_core.txn.unlocked_reads import UnlockedReads
from cluster_core.txn.wanted_edge_keys import WantedEdgeKeys

__all__ = ["UNLOCKED_ATTEMPTS", "AtomicExecutor"]

OPERATIONS_AT_ONCE: Final = 1_000
"""A statement with more operations is decomposed in advance, over several turns."""

LOOKS_AT_ONCE: Final = 8
"""Partitions queried concurrently to decompose a large statement, at a few milliseconds each."""

UNLOCKED_ATTEMPTS: Final = 2
"""After so many failed attempts, reads are locked in all partitions. Without the locks, new writers
can keep an old transaction waiting.
"""

Parts = list[tuple[int, int, Part]]
"""(operation index, partition, part) triples."""

Begun = Transaction | Awaitable[TransactionResult]


class AtomicExecutor:
    """Executes the operations of a :class:`TransactionItem` atomically, retrying on conflicts."""

    def __init__(
        self,
        router: Router,
        clock: HybridClock,
        config: ClusterConfig,
        participant: Participant,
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
        self._limits = config.limits
        self._horizon_ms = config.replication.transaction_horizon_ms
        self._partitions = router.partitions
        self._participant = participant
        self._transactions = transactions
        self._unlocked = UnlockedReads(router.partitions)

    async def execute(
        self, item: TransactionItem, deadline: float, *, may_wait: bool = True
    ) -> TransactionResult:
        """Execute ``item``, whose home partition must be led by this server.

        Raises the error of the first failed operation with its ``index``, NoLeader (certainly not
        executed), Conflict (contention lasted until ``deadline``), or OutcomeUnknown.

        With ``may_wait``, operations wait here for the claims that block them. Otherwise they get
        Outdated, as a statement always does, since its own server has its claims.
        """
        claimant: Claimant | None = None
        try:
            while True:
                try:
                    return await self._execute(item, deadline)
                except Outdated as error:
                    if item.answer is not None or not (may_wait and is_blocked(error)):
                        raise
                    needed = needed_claim([error])
                claimant = claimant or self._claimants.begin()
                await claimant.acquire(needed, 0, deadline)
                item = replace(item, owner=claimant.owner.number)
        finally:
            if claimant is not None:
                claimant.end()

    async def _execute(self, item: TransactionItem, deadline: float) -> TransactionResult:
        backoff = Backoff(self._random, deadline)
        partitions, known = self._partitions, self._router.leading(group_of(item.partition))[1]
        looks = wanted(item.operations, partitions, known.unique_indexes, known.edge_indexes)
        edge_keys = WantedEdgeKeys(self._owners, partitions)
        begin: Timestamp = 0
        failures = 0
        while True:
            released: asyncio.Future[None] | None = None
            decomposed = await self._decompose(item, looks, deadline)
            replica, evaluation = self._router.leading(group_of(item.partition))
            try:
                begun = self._begin(
                    item,
                    partial(_completed, edge_keys, decomposed),
                    replica,
                    evaluation,
                    begin,
                    deadline,
                )
            except LocksHeld as held:
                released = evaluation.locks.released(held.entity)
            except RequestError:
                await confirm(replica)
                raise
            except Conflict:
                pass  # the decomposition was stale: look up again
            else:
                if not isinstance(begun, Transaction):
                    return await begun
                begin = begun.begin
                with self._unlocked.reserving(begun.request.unlocked):
                    await self._transactions.run([begun], deadline)
                if not begun.again:
                    return _ended(begun)
                if begun.needs_locks:
                    item = item.with_locked_reads(partitions)
            if not await backoff.pause(released):
                raise Conflict("another transaction holds a conflicting lock; try again")
            if (failures := failures + 1) == UNLOCKED_ATTEMPTS:
                item = item.with_locked_reads(partitions)
            await edge_keys.look_up_owners(deadline)
            looks = wanted(
                item.operations, partitions, edge_indexes=evaluation.edge_indexes, again=True
            )

    async def _decompose(
        self, item: TransactionItem, looks: list[StateRequest], deadline: float
    ) -> Callable[[], Parts]:
        """Fetch remote state, and return a function that gives the parts or raises an error.

        Normally that function decomposes against the home's current state, in the event-loop turn
        that begins the transaction. A large statement is decomposed in advance instead, and
        evaluation detects if its parts have become stale.
        """
        if item.write_sets:
            return lambda: [(0, partition, part) for partition, part in item.write_sets]
        partitions, home = self._partitions, group_of(item.partition)
        is_large = len(item.operations) > OPERATIONS_AT_ONCE or any(one.detached for one in looks)
        if item.answer is not None and is_large:
            return await self._decompose_in_pauses(item, looks, deadline)
        shown = await self._look([want for want in looks if want.group != home], deadline)

        def now() -> Parts:
            shown.update(
                (one.group, self._participant.show(one)) for one in looks if one.group == home
            )
            return decompose_transaction(item.operations, shown, partitions, self._limits)

        return now

    async def _decompose_in_pauses(
        self, item: TransactionItem, looks: list[StateRequest], deadline: float
    ) -> Callable[[], Parts]:
        shown: dict[GroupId, FetchedState] = {}
        for at in range(0, len(looks), LOOKS_AT_ONCE):
            shown |= await self._look(looks[at : at + LOOKS_AT_ONCE], deadline)
        parts: Parts = []
        paused_at = 0
        try:
            for more in decompose_each(item.operations, shown, self._partitions, self._limits):
                parts += more
                if len(parts) - paused_at >= PARTS_PER_TURN:
                    paused_at = len(parts)
                    await give_way()
        except RequestError as error:
            return partial(_raise, error)  # deferred: a stored response takes precedence
        return partial(combine_parts, parts)

    async def _look(
        self, looks: list[StateRequest], deadline: float
    ) -> dict[GroupId, FetchedState]:
        """Fetch the state that decomposition needs from the leaders of these groups."""
        found = await concurrently([self._look_at(want, deadline) for want in looks])
        return {want.group: shown for want, shown in zip(looks, found, strict=True)}

    async def _look_at(self, want: StateRequest, deadline: float) -> FetchedState:
        async def ask(node: NodeId) -> FetchedState:
            if node == self._router.node_id:
                return self._participant.show(want)
            return await self._router.rpc.call(node, SHOW, want, deadline)

        return await self._router.at_leader(want.group, deadline, ask)

    def _begin(
        self,
        item: TransactionItem,
        decomposed: Callable[[], Parts],
        replica: Replica,
        evaluation: Evaluation,
        begin: Timestamp,
        deadline: float,
    ) -> Begun:
        """Evaluate and propose without yielding, or begin a two-phase commit.

        Raises an operation's error, LocksHeld, or Conflict if the fetched state is stale.
        """
        draft = replica.draft()
        if item.dedupe:
            entry = recall(evaluation, item.dedupe, item.fingerprint)
            if entry is not None:
                return self._repeated(item, entry, evaluation, replica)
            if item.asks and not item.known_results:
                return _when_confirmed(replica, TransactionResult([], self._clock.now()))
            require_record_quota(replica, item.dedupe)
        replica.require_open()
        if not (item.operations or item.write_sets):
            return self._remember(item, replica, draft, deadline)
        parts = list(decomposed())
        for hub in item.hubs:
            parts += [(0, partition, HoldEdges(hub)) for partition in self._partitions]
        locked, unlocked = self._unlocked.split(item, [partition for _, partition, _ in parts])
        parts = [*[(0, partition, read_set) for partition, read_set in locked], *parts]
        if unlocked or item.segmented or any(part[1] != item.partition for part in parts):
            request = Request(
                item.partition,
                item.places(self._partitions),
                item.dedupe,
                item.fingerprint,
                indexed=True,
                detach=b"".join(item.hubs),
                segmented=item.segmented,
                answer=item.answer or b"",
                unlocked=unlocked,
                owner=item.owner,
            )
            return self._transactions.begin(request, parts, self._begin_of_attempt(begin))
        return self._write(item, parts, replica, evaluation, draft, deadline)

    def _begin_of_attempt(self, earlier: Timestamp) -> Timestamp:
        """Keep the age of an ``earlier`` attempt, for wait-die, for half the transaction horizon.

        A statement's timeout may exceed the horizon, beyond which every prepare can be refused.
        """
        age_ms = wall_of(self._clock.latest) - wall_of(earlier)
        return earlier if earlier and 2 * age_ms < self._horizon_ms else self._clock.now()

    def _repeated(
        self,
        item: TransactionItem,
        entry: IdempotencyRecord,
        evaluation: Evaluation,
        replica: Replica,
    ) -> Begun:
        """Handle a retry: return the stored response, or resume the undecided earlier attempt."""
        if entry.transaction and self._transactions.undecided(evaluation, entry.transaction):
            return self._transactions.resume(item.partition, entry)
        return _when_confirmed(replica, entry.result())

    def _remember(
        self, item: TransactionItem, replica: Replica, draft: Draft, deadline: float
    ) -> Awaitable[TransactionResult]:
        """Write only an idempotency record: the fingerprint and any known response."""
        now = self._clock.now()
        draft.advance(now)
        entry = IdempotencyRecord(
            item.fingerprint,
            item.known_results,
            now,
            refusal=item.refusal,
            answer=item.answer or b"",
        )
        remember(replica, draft, item.dedupe, entry)
        result = TransactionResult(item.known_results, now)
        return _when_applied(replica.propose(draft, deadline), result)

    def _write(
        self,
        item: TransactionItem,
        parts: Parts,
        replica: Replica,
        evaluation: Evaluation,
        draft: Draft,
        deadline: float,
    ) -> Awaitable[TransactionResult]:
        """Commit a single-partition transaction as one log entry."""
        own = [part for _, _, part in parts]
        if (read_set := read_set_among(own)) is not None:
            if read_set.locks:
                require_locks(replica.scope.claims, read_set, item.owner)
                wait_or_die_for(relying_holder(evaluation, read_set))
            validate_read_set(evaluation, read_set, self._limits)
            wait_or_die_for(conflicting_writer(evaluation, read_set))
        if evaluation.locks:
            locks = locks_of_parts(own) + guards_of(own, evaluation)
            conflict = evaluation.locks.conflict(locks, b"")
            if conflict is not None:
                raise LocksHeld(conflict[0])
        indexes = [index for index, _, _ in parts]
        evaluated = evaluate_transaction(own, evaluation, self._limits, indexes)
        require_unclaimed(replica.scope.claims, evaluation, evaluated.writes, item.owner)
        if evaluation.held:
            wait_or_die_for(blocking_reader(evaluation, evaluated.writes))
        timestamp = self._clock.now()
        answers = dict(evaluated.answers)
        results = [
            result_of(answers[index], relative, timestamp)
            for index, relative in item.places(self._partitions)
        ]
        result = TransactionResult(results, timestamp)
        if item.owner:  # the next holder can start while this entry is replicated
            replica.scope.claims.release(item.owner, timestamp)
        if not evaluated.writes and not item.dedupe:
            return _when_confirmed(replica, result)
        _fill(draft, evaluated, timestamp)
        if item.dedupe:
            entry = IdempotencyRecord(
                item.fingerprint, results, timestamp, answer=item.answer or b""
            )
            remember(replica, draft, item.dedupe, entry)
        return _when_applied(replica.propose(draft, deadline), result)


def _completed(edge_keys: WantedEdgeKeys, decomposed: Callable[[], Parts]) -> Parts:
    return edge_keys.complete(decomposed())


def _raise(error: RequestError) -> Parts:
    raise error


def _fill(draft: Draft, evaluated: Evaluated, timestamp: Timestamp) -> None:
    draft.advance(timestamp)
    draft.write_all(evaluated.writes, timestamp)
    for key, value in evaluated.pointers:
        draft.put(key, value)
    for change in evaluated.changes:
        draft.change(change.entity, encode_change(change), timestamp)


def _when_confirmed(replica: Replica, result: TransactionResult) -> Awaitable[TransactionResult]:
    """Return ``result`` once confirmed. The confirmation starts at this call; see ``confirm``."""
    confirmed = confirm(replica)

    async def wait() -> TransactionResult:
        await confirmed
        return result

    return wait()


async def _when_applied(
    applied: Awaitable[Timestamp], result: TransactionResult
) -> TransactionResult:
    await applied
    return result


def _ended(transaction: Transaction) -> TransactionResult:
    if transaction.error is not None:
        raise transaction.error
    assert transaction.result is not None, "a transaction ends with a result or an error"
    return transaction.result
