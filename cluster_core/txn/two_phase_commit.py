"""Two-phase commit coordinator. The home partition commits last.

The coordinator is the leader of the transaction's home partition. The client waits for two rounds
of consensus:

1. *Prepare*: every other participant evaluates its parts and logs an intent. It responds once that
   is applied. A large transaction takes more rounds here (``segmented_prepare.py``).
2. *Commit*: the home evaluates its own parts at a later timestamp, the commit timestamp. One log
   entry holds their versions and the COMMITTED record, so the home needs no intent. The transaction
   is committed with that entry, and the client gets its response.
3. *Finish*: in the background the intents become versions (``resolution.py``).

A predicate read concerns every partition. In those where its transaction only reads, the read set
is validated without a log entry (``unlocked_reads.py``, ``validation_round.py``). The home is then
prepared too, and once all intents are applied, the coordinator fixes the commit timestamp C and
runs the round:

- A conflicting write that the round does not see is above C, under any leader.
- The transaction takes effect when the round begins. All its reads are current then, and all its
  writes are locked, so a later reader of them waits for the outcome.
- Of two such transactions that conflict, at least one sees the intents of the other.
- C is no longer the newest timestamp when the home commits. Its intent keeps snapshots, closed
  timestamps and garbage collection from passing C, as in any participant.

The coordinator may abort on its own until it proposes the commit, and if that entry is known to be
lost. If its outcome is unknown, only the home's log can tell, and recovery asks it
(``recovery.py``).

A chunked deletion also prepares its home, whose intent locks the edges until they are removed
(``detach.py``). The response waits for that for at most half of the remaining time; the transaction
is committed either way.
"""

import asyncio
from collections.abc import Awaitable, Iterable, Sequence
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Random
from cluster_core.common.scheduling.deadlines import left_ms, part_way, within
from cluster_core.common.scheduling.scheduler import lose_priority
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import (
    Conflict,
    KotobaError,
    NoLeader,
    Outdated,
    Overloaded,
    error_from_fields,
)
from cluster_core.graph.evaluation.parts import Part
from cluster_core.graph.model.values import encode_message, message_decoder
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.locking.intents import Intent
from cluster_core.replication.messaging.rpc import NO_ANSWER, decoded
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import RETRY_DELAY_S, Router, confirm
from cluster_core.replication.waiters import concurrently
from cluster_core.storage import keys
from cluster_core.txn.attempt import Request, Transaction
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.idempotency import IdempotencyRecord, recall, remember, remember_batch
from cluster_core.txn.participant import (
    LOCK_WAIT_S,
    LocksHeld,
    Participant,
    PartsRefused,
    begin_floor,
    find_leaders,
    make_intent,
    unblocked,
)
from cluster_core.txn.records import (
    Prepared,
    PrepareItem,
    PrepareRequest,
    RecordState,
    decode_transaction,
    encode_transaction,
)
from cluster_core.txn.recovery import Recovery
from cluster_core.txn.resolution import IntentResolver
from cluster_core.txn.segmented_prepare import SegmentedPrepare
from cluster_core.txn.validation_round import ValidationRounds

__all__ = ["BUNDLE_WAIT_FRACTION", "TwoPhaseCommit"]

BUNDLE_WAIT_FRACTION: Final = 0.3
"""The fraction of its remaining time that a bundle waits for participants to prepare, and again to
release. If a partition is unresponsive, about half is left for the edges of the others.
"""

FINISH_WAIT_S_MAX: Final = 30.0
"""The longest that the response to a committed transaction waits for its background work."""

REVALIDATE_S: Final = 0.004
"""The pause before a validation round is repeated, while it waits for a younger transaction."""

_decode_answers = message_decoder(list[Prepared])


class TwoPhaseCommit:
    """Coordinates distributed transactions whose home partition this server leads."""

    def __init__(
        self,
        router: Router,
        participant: Participant,
        validation: ValidationRounds,
        resolver: IntentResolver,
        recovery: Recovery,
        deletion: EdgeDeletion,
        clock: HybridClock,
        config: ClusterConfig,
        random: Random,
    ) -> None:
        self._router = router
        self._participant = participant
        self._validation = validation
        self._resolver = resolver
        self._recovery = recovery
        self._deletion = deletion
        self._clock = clock
        self._config = config
        self._random = random
        self._segmented = SegmentedPrepare(router, participant, config.limits)

    # Begin and run.

    def begin(
        self, request: Request, parts: Iterable[tuple[int, int, Part]], begin: Timestamp
    ) -> Transaction:
        """Create an attempt from (operation index, partition, part) triples.

        Retries keep ``begin``, so that the transaction ages and eventually wins under wait-die.
        """
        transaction = Transaction(request, self._random.randbytes(16), begin)
        for index, partition, part in parts:
            transaction.add(index, partition, part)
        if request.detach or request.unlocked:
            transaction.make_home_participant()
        return transaction

    def resume(self, home: int, entry: IdempotencyRecord) -> Transaction:
        """Create a handle for an earlier attempt of the same request that may be undecided."""
        resumed = Transaction(Request(home, []), entry.transaction, 0)
        resumed.resumed = True
        resumed.result = entry.result()
        return resumed

    def undecided(self, evaluation: Evaluation, transaction: bytes) -> bool:
        """Return True if the attempt named in an idempotency record may still abort.

        Only a staged one can (``records.py``). An abort deletes the idempotency record, so a
        missing transaction record means committed.
        """
        value = evaluation.plain(keys.record(evaluation.group, transaction))
        return value is not None and decode_transaction(value).state is RecordState.STAGING

    async def run(self, transactions: Sequence[Transaction], deadline: float) -> None:
        """Run one attempt of each transaction. A bundle or a statement must run alone."""
        fresh = [transaction for transaction in transactions if not transaction.resumed]
        resumed = [self._resume(one, deadline) for one in transactions if one.resumed]
        await concurrently([self._attempt(fresh, deadline), *resumed])
        finishing = [one.finishing for one in fresh if one.finishing is not None]
        if finishing:
            fraction = BUNDLE_WAIT_FRACTION if fresh[0].request.bundle else 0.5
            patience_s = min(fraction * left_ms(deadline) / 1000, FINISH_WAIT_S_MAX)
            patience = within(patience_s)
            await asyncio.wait(finishing, timeout=patience_s)
            for transaction in fresh:
                if transaction.open and transaction.request.segmented:
                    await self._until_finished(transaction, patience)

    async def _until_finished(self, transaction: Transaction, deadline: float) -> None:
        """Wait for the record's deletion, which is left to the sweep if resolving takes long.

        This is backpressure: a client's next large transaction does not add to these intents.
        """
        key, replicas = keys.record(transaction.home, transaction.id), self._router.replicas
        while (replica := replicas.get(transaction.home)) and key in replica.records:
            if not self._router.may_try_again(deadline):
                return
            await asyncio.sleep(RETRY_DELAY_S)

    async def _check_edge_count(self, transaction: Transaction) -> None:
        try:
            vertex = transaction.request.detach
            await self._deletion.check_edge_count(transaction.home, vertex)
        except KotobaError as error:
            transaction.fail(error)

    async def _resume(self, transaction: Transaction, deadline: float) -> None:
        try:
            if not await self._recovery.decide(transaction.home, transaction.id, 0, deadline):
                transaction.again = True
        except KotobaError as error:
            transaction.fail(error)

    async def _attempt(self, transactions: list[Transaction], deadline: float) -> None:
        uncounted = [
            one for one in transactions if one.request.detach and not one.request.segmented
        ]
        if uncounted:
            await asyncio.gather(*map(self._check_edge_count, uncounted))
            transactions = [one for one in transactions if one.open]
        if not transactions:
            return
        with self._recovery.coordinating([one.id for one in transactions]):
            await self._prepare(transactions, deadline)
            by_home: dict[GroupId, list[Transaction]] = {}
            for transaction in transactions:
                if transaction.request.unlocked and _is_unsettled(transaction):
                    await self._validate(transaction, deadline)
                if not transaction.open:
                    self._abort(transaction)
                if _is_unsettled(transaction):
                    by_home.setdefault(transaction.home, []).append(transaction)
            await concurrently([self._commit(*at_home, deadline) for at_home in by_home.items()])

    # 1. Prepare.

    async def _prepare(self, transactions: Sequence[Transaction], deadline: float) -> None:
        """Prepare the participants. The intents of a transaction that stays open are applied."""
        request = transactions[0].request
        if request.segmented:
            (large,) = transactions
            await self._segmented.prepare(large, deadline)
            return
        if request.bundle:
            deadline = part_way(deadline, BUNDLE_WAIT_FRACTION)
        groups = {group for transaction in transactions for group in transaction.remote}
        groups.update(group for group, _ in request.unlocked)  # the round needs their leaders too
        leaders = await find_leaders(self._router, groups, deadline)
        by_node: dict[NodeId, list[tuple[Transaction, PrepareItem]]] = {}
        for transaction in transactions:
            for group in transaction.remote:
                node = leaders[group]
                if node is None:
                    title = self._router.partitions.title_of(group)
                    transaction.fail(NoLeader(f"no leader is known for {title}"))
                    break
                transaction.holding.add(group)
                by_node.setdefault(node, []).append((transaction, transaction.item_for(group)))
        # A partition without a quorum must leave the other transactions time to commit.
        patience = deadline if len(transactions) == 1 else part_way(deadline, 0.5)
        if request.bundle:  # a response in time tells which of a server's partitions are late
            patience = part_way(deadline, 0.9)
        await concurrently([self._prepare_at(*at, patience, deadline) for at in by_node.items()])

    async def _prepare_at(
        self,
        node: NodeId,
        pairs: list[tuple[Transaction, PrepareItem]],
        patience: float,
        deadline: float,
    ) -> None:
        """``node`` waits for its entries until ``patience``, and responds by ``deadline``."""
        items = [item for _, item in pairs]
        try:
            if node == self._router.node_id:
                answers = await self._participant.prepare(items, patience)
            else:
                answers = await self._prepare_remotely(node, items, patience, deadline)
        except KotobaError as failure:
            # There is no record yet, so it is safe to abort even after an unknown outcome.
            answers = [Prepared(0, NoLeader(failure.detail).fields())] * len(items)
        for (transaction, item), answer in zip(pairs, answers, strict=True):
            if answer.error is not None:
                error = error_from_fields(answer.error)
                if isinstance(error, NoLeader):
                    self._router.forget(item.group)
                transaction.refuse(item.group, error)
            if answer.refused:
                transaction.leave_out(answer.refused)
            transaction.answers.update(answer.answers)

    async def _prepare_remotely(
        self, node: NodeId, items: list[PrepareItem], patience: float, deadline: float
    ) -> list[Prepared]:
        body = encode_message(PrepareRequest(items, NO_ANSWER, left_ms(patience)))
        answer = await self._router.rpc.request(node, "txn.prepare", body, deadline=deadline)
        return decoded(answer, _decode_answers)

    async def _validate(self, transaction: Transaction, deadline: float) -> None:
        """Fix the commit timestamp, and validate the unlocked reads up to it."""
        read_sets, priority = transaction.request.unlocked, (transaction.begin, transaction.id)
        patience = within(LOCK_WAIT_S + self._router.host.slack_s)
        while True:
            try:
                commit = transaction.commit = self._clock.now()
                await self._validation.validate(
                    read_sets, deadline, commit=commit, priority=priority
                )
                return
            except KotobaError as error:
                if isinstance(error, Outdated) and error.needs_wider_reads:
                    transaction.again = transaction.needs_locks = True
                    return
                if isinstance(error, NoLeader):
                    for group, _ in read_sets:
                        self._router.forget(group)
                may_wait = isinstance(error, Conflict) and error.may_wait
                if not (may_wait and left_ms(patience) > 1000 * REVALIDATE_S):
                    transaction.fail(error)
                    return
            lose_priority()
            await asyncio.sleep(REVALIDATE_S)

    # 2. Commit.

    async def _commit(
        self, home: GroupId, transactions: list[Transaction], deadline: float
    ) -> None:
        """Commit the open ``transactions``. One that is older than a lock's holder may wait."""
        while blocked := await self._commit_unblocked(home, transactions, deadline):
            transactions = await unblocked(blocked, deadline, self._router.host.slack_s)
            for transaction in blocked:
                if transaction not in transactions:
                    transaction.again = True
                    self._abort(transaction)
            if not transactions:
                return

    async def _commit_unblocked(
        self, home: GroupId, transactions: list[Transaction], deadline: float
    ) -> dict[Transaction, asyncio.Future[None]]:
        """Commit in one log entry. Return those that met a lock, with a future for its release."""
        blocked: dict[Transaction, asyncio.Future[None]] = {}
        try:
            replica, evaluation = self._router.leading(home)
            draft = replica.draft()
        except (NoLeader, Overloaded) as error:
            for transaction in transactions:
                transaction.fail(error)
                self._abort(transaction)
            return blocked
        committing: list[Transaction] = []
        for transaction in transactions:
            try:
                _require_predecessors(transaction, committing, evaluation)
                self._commit_one(transaction, replica, evaluation, draft)
            except LocksHeld as held:
                blocked[transaction] = evaluation.locks.released(held.entity)
                continue
            except PartsRefused as refused:
                transaction.leave_out(refused.operations)
                transaction.met_earlier_attempt |= refused.met_earlier_attempt
            except KotobaError as error:
                transaction.fail(error)
            if transaction.open:
                committing.append(transaction)
            else:
                self._abort(transaction)
        failed = [one for one in transactions if one.error and one not in blocked]
        applied = replica.propose(draft, deadline) if draft else confirm(replica)
        confirmed = confirm(replica) if failed else None
        if committing:
            await self._learn_outcome(committing, applied)
        if confirmed is not None:
            await _confirm_errors(failed, confirmed)
        return blocked

    def _commit_one(
        self, transaction: Transaction, replica: Replica, evaluation: Evaluation, draft: Draft
    ) -> None:
        """Add the commit to ``draft``. If the transaction has failed, look for an earlier error."""
        _require_undecided(transaction, evaluation)
        request, now = transaction.request, self._clock.now()
        own = None
        if transaction.own.parts and (transaction.open or request.indexed):
            own = self._evaluate_own(transaction, evaluation, now)
        if not transaction.open:
            return
        commit = transaction.commit = transaction.commit or now
        transaction.result = transaction.answer()
        draft.advance(now)
        if own is not None:
            draft.commit(own, commit)
        elif (prepared := evaluation.intent(transaction.id)) is not None:
            (draft.resolve_writes if prepared.detach else draft.resolve)(prepared, commit)
        if (record := transaction.record()).participants:
            draft.put(keys.record(transaction.home, transaction.id), encode_transaction(record))
        if request.dedupe:
            results = transaction.result.results
            entry = IdempotencyRecord(request.fingerprint, results, commit, answer=request.answer)
            remember(replica, draft, request.dedupe, entry)
        if request.batch:
            remember_batch(replica, draft, request.batch, request.fingerprint, commit)
        if request.owner and not request.shares_claims:
            replica.scope.claims.release(request.owner, commit)

    def _evaluate_own(
        self, transaction: Transaction, evaluation: Evaluation, now: Timestamp
    ) -> Intent:
        intent, answers = make_intent(
            evaluation,
            transaction.own.parts,
            transaction=transaction.id,
            begin=transaction.begin,
            home=transaction.home,
            prepared=now,
            limits=self._config.limits,
            operations=transaction.own.operations if transaction.request.indexed else (),
            bundle=transaction.request.bundle,
            claims=self._router.scope.claims,
            claimant=transaction.request.owner,
        )
        transaction.answers.update(answers)
        return intent

    async def _learn_outcome(
        self, transactions: list[Transaction], applied: Awaitable[object]
    ) -> None:
        try:
            await applied
        except NoLeader as error:  # another entry took its place
            for transaction in transactions:
                transaction.fail(error)
                self._abort(transaction)
        except KotobaError as error:  # it may still commit, so its intents must stay
            for transaction in transactions:
                transaction.error = error
        else:
            for transaction in transactions:
                self._finish_later(transaction)

    def _abort(self, transaction: Transaction) -> None:
        """Discard the intents of a transaction that cannot commit. The sweep finds any that are
        missed.
        """
        groups, transaction.holding = sorted(transaction.holding), set()
        if groups:
            decided = [(group, transaction.id, transaction.begin, 0) for group in groups]
            released = self._resolver.resolve_later(decided)
            if transaction.request.segmented or transaction.request.bundle:
                transaction.finishing = released  # the next attempt would run into these locks

    # 3. Finish.

    def _finish_later(self, transaction: Transaction) -> None:
        record = transaction.record()
        committed = (transaction.home, transaction.id, record)
        if transaction.request.detach or transaction.request.segmented:
            transaction.finishing = self._resolver.finish_alone(committed)
        elif record.participants:
            self._resolver.finish_later(committed)


def _is_unsettled(transaction: Transaction) -> bool:
    """Return True if the transaction is open, or a participant's rejection may not be the outcome.

    A stale read, an earlier operation's error and a stored response all take precedence, and the
    home may reject more edges of a bundle.
    """
    return bool(transaction.refused) or not (
        transaction.again or isinstance(transaction.error, Outdated)
    )


def _require_predecessors(
    transaction: Transaction, committing: list[Transaction], evaluation: Evaluation
) -> None:
    if transaction.evaluation not in (None, evaluation):
        raise Conflict("the leader changed, so an earlier operation on this entity may be lost")
    if transaction.predecessor and [transaction.predecessor] != committing[-1:]:
        raise Conflict("an earlier operation on this entity has not committed")


def _require_undecided(transaction: Transaction, evaluation: Evaluation) -> None:
    """Raise Conflict if recovery has aborted the transaction, or another attempt has committed."""
    key, request = keys.record(transaction.home, transaction.id), transaction.request
    if evaluation.plain(key) is not None or transaction.begin <= begin_floor(evaluation):
        raise Conflict("this transaction was aborted; try again")
    if evaluation.mode.name != "open":
        raise evaluation.mode.refusal()
    if request.dedupe and recall(evaluation, request.dedupe, request.fingerprint) is not None:
        raise Conflict("a concurrent attempt completed this request")
    if request.batch:
        recall(evaluation, request.batch, request.fingerprint)  # raises if the key was reused


async def _confirm_errors(failed: list[Transaction], confirmed: Awaitable[None]) -> None:
    """Turn the errors into retries if they may rest on the state of a deposed leader."""
    try:
        await confirmed
    except KotobaError:
        for transaction in failed:
            transaction.error, transaction.again = None, True
