"""Two-phase commit coordinator, with parallel commits.

The coordinator is the leader of the transaction's home partition. The client waits for one round of
consensus:

1. *Prepare*: every other participant evaluates its parts, proposes its intent and responds with the
   prepare timestamp immediately, before the intent is replicated.
2. *Stage*: the home evaluates its own parts at a later timestamp, the commit timestamp, and
   proposes its intent together with the transaction record in state STAGING.
3. Once the home's entry and all prepares are applied, the transaction is committed and the client
   gets its response.
4. *Finish*: in the background the record becomes COMMITTED, the intents become versions, and the
   record is deleted (``resolution.py``). A chunked deletion removes its edges before its intents
   (``detach.py``). The response waits for that for at most half of the remaining time; the
   transaction is committed either way.

An uncertain outcome is decided by the same procedure as after a coordinator failure
(``recovery.py``). A large transaction takes more rounds (``segmented_prepare.py``).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterable, Sequence
from typing import Any, Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.deadlines import left_ms, within
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Random
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import (
    Conflict,
    KotobaError,
    NoLeader,
    OutcomeUnknown,
    Overloaded,
    error_from_fields,
)
from cluster_core.graph.evaluation.parts import Answer, Part
from cluster_core.graph.model.values import encode_message, message_decoder
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.intents import Intent
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import RETRY_DELAY_S, Router, confirm
from cluster_core.replication.rpc import decoded
from cluster_core.replication.waiters import ignore_outcome
from cluster_core.storage import keys
from cluster_core.txn.attempt import Request, Transaction
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.idempotency import IdempotencyRecord, recall, remember, remember_batch
from cluster_core.txn.participant import (
    LocksHeld,
    Participant,
    PartsRefused,
    begin_floor,
    find_leaders,
    make_intent,
)
from cluster_core.txn.records import (
    Prepared,
    PrepareItem,
    PrepareRequest,
    RecordState,
    decode_transaction,
)
from cluster_core.txn.recovery import Recovery
from cluster_core.txn.resolution import IntentResolver
from cluster_core.txn.segmented_prepare import SegmentedPrepare

__all__ = ["TwoPhaseCommit"]

BUNDLE_WAIT_FRACTION: Final = 0.3
"""The fraction of its remaining time that a bundle waits for participants to prepare, and again to
release. If a partition is unresponsive, about half is left to execute the edges individually.
"""

FINISH_WAIT_S_MAX: Final = 30.0
"""The longest that the response to a committed transaction waits for its background work."""

_decode_answers = message_decoder(list[Prepared])


class TwoPhaseCommit:
    """Coordinates distributed transactions whose home partition this server leads."""

    def __init__(
        self,
        router: Router,
        participant: Participant,
        resolver: IntentResolver,
        recovery: Recovery,
        deletion: EdgeDeletion,
        clock: HybridClock,
        config: ClusterConfig,
        random: Random,
    ) -> None:
        self._router = router
        self._participant = participant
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
        return transaction

    def resume(self, home: int, entry: IdempotencyRecord) -> Transaction:
        """Create a handle for an earlier attempt of the same request that may be undecided."""
        resumed = Transaction(Request(home, []), entry.transaction, 0)
        resumed.resumed = True
        resumed.result = entry.result()
        return resumed

    def undecided(self, evaluation: Evaluation, transaction: bytes) -> bool:
        """Return True if the attempt named in an idempotency record may still abort.

        An abort deletes the idempotency record, and a transaction record is deleted only after all
        its intents are resolved. A missing transaction record therefore means committed.
        """
        value = evaluation.plain(keys.record(evaluation.group, transaction))
        return value is not None and decode_transaction(value).state is RecordState.STAGING

    async def run(self, transactions: Sequence[Transaction], deadline: float) -> None:
        """Run one attempt of each transaction."""
        fresh = [transaction for transaction in transactions if not transaction.resumed]
        resumed = [self._resume(one, deadline) for one in transactions if one.resumed]
        uncounted = [one for one in fresh if one.request.detach and not one.request.segmented]
        await asyncio.gather(*map(self._check_edge_count, uncounted))
        fresh = [one for one in fresh if one.open]
        await asyncio.gather(self._run_fresh(fresh, deadline), *resumed)
        finishing = [one.finishing for one in fresh if one.finishing is not None]
        if finishing:
            remaining = max(0.0, deadline - asyncio.get_running_loop().time())
            patience = within(min(remaining / 2, FINISH_WAIT_S_MAX))
            await asyncio.wait(finishing, timeout=min(remaining / 2, FINISH_WAIT_S_MAX))
            for transaction in fresh:
                if transaction.open and transaction.request.segmented:
                    await self._until_finished(transaction, patience)

    async def _until_finished(self, transaction: Transaction, deadline: float) -> None:
        """Wait for the record's deletion, which is left to the sweep if resolving takes long.

        This is backpressure: a client's next large transaction does not add to these intents.
        """
        key, replicas = keys.record(transaction.home, transaction.id), self._router.host.replicas
        while (replica := replicas.get(transaction.home)) and key in replica.records:
            if not self._router.may_try_again(deadline):
                return
            await asyncio.sleep(RETRY_DELAY_S)

    async def run_bundle(self, bundle: Transaction, deadline: float) -> None:
        """Run one attempt of a bundle (``edge_batches.py``).

        A bundle is staged only after all prepares are applied, which costs an extra round. Until
        then it can be aborted unilaterally, so a participant that has lost its quorum cannot leave
        the edges of other partitions undecided.
        """
        with self._recovery.coordinating([bundle.id]):
            await self._prepare([bundle], within(_bundle_wait_s(deadline)))
            await self._until_prepared(bundle)
            if bundle.open:
                await _all(self._stage([bundle], deadline))
            elif bundle.refused:
                await self._look_for_earlier(bundle)
            if bundle.open:
                self._finish_later(bundle)
            elif not bundle.commit and (released := self._abandon(bundle)) is not None:
                # Wait for the release, or the next attempt would run into these locks.
                await asyncio.wait([released], timeout=_bundle_wait_s(deadline))

    async def _until_prepared(self, bundle: Transaction) -> None:
        if bundle.open:
            await asyncio.wait(bundle.applied)  # each has its own deadline
            bundle.again = not _prepared(bundle)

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

    async def _run_fresh(self, transactions: list[Transaction], deadline: float) -> None:
        with self._recovery.coordinating([one.id for one in transactions]):
            await self._prepare(transactions, deadline)
            staged = self._stage([one for one in transactions if one.open], deadline)
            for transaction in transactions:
                if not transaction.open:
                    released = self._abandon(transaction)
                    if transaction.request.segmented:  # a retry would run into its locks
                        transaction.finishing = released
            refused = [one for one in transactions if one.error and one.request.indexed]
            await asyncio.gather(*staged, *(self._look_for_earlier(one) for one in refused))
            unsure = [one for one in transactions if one.open and not _prepared(one)]
            await asyncio.gather(*(self._conclude(one, deadline) for one in unsure))
            for transaction in transactions:
                if transaction.open:
                    self._finish_later(transaction)

    # 1. Prepare.

    async def _prepare(self, transactions: Sequence[Transaction], deadline: float) -> None:
        if any(one.request.segmented for one in transactions):
            (large,) = transactions
            await self._segmented.prepare(large, deadline)
            return
        groups = {group for transaction in transactions for group in transaction.remote}
        leaders = await find_leaders(self._router, groups, deadline)
        by_node: dict[NodeId, list[tuple[Transaction, PrepareItem]]] = {}
        for transaction in transactions:
            for group, share in transaction.remote.items():
                node = leaders[group]
                if node is None:
                    transaction.fail(NoLeader(f"no leader is known for partition {group - 1}"))
                    break
                item = PrepareItem(
                    transaction.id,
                    transaction.begin,
                    transaction.home,
                    group,
                    share.parts,
                    share.operations if transaction.request.indexed else [],
                    transaction.request.bundle,
                )
                transaction.holding.add(group)
                by_node.setdefault(node, []).append((transaction, item))
        asked = [self._prepare_at(node, pairs, deadline) for node, pairs in by_node.items()]
        await asyncio.gather(*asked)

    async def _prepare_at(
        self, node: NodeId, pairs: list[tuple[Transaction, PrepareItem]], deadline: float
    ) -> None:
        items = [item for _, item in pairs]
        try:
            if node == self._router.node_id:
                answers, applied = await self._participant.prepare(items, deadline)
                done: asyncio.Future[Any] = asyncio.ensure_future(_all(applied))
            else:
                answers, done = await self._prepare_remotely(node, items, deadline)
        except KotobaError as failure:
            # Nothing is staged yet, so even after an unknown outcome it is safe to abort and retry.
            for transaction, item in pairs:
                self._router.forget(item.group)
                transaction.fail(NoLeader(failure.detail))
            return
        ignore_outcome(done)
        for (transaction, item), answer in zip(pairs, answers, strict=True):
            if answer.error is not None:
                error = error_from_fields(answer.error)
                if isinstance(error, NoLeader):
                    self._router.forget(item.group)
                transaction.refuse(item.group, error)
            if answer.refused:
                transaction.leave_out(answer.refused)
            transaction.answers.update(answer.answers)
            transaction.applied.append(done)

    async def _prepare_remotely(
        self, node: NodeId, items: list[PrepareItem], deadline: float
    ) -> tuple[list[Prepared], asyncio.Future[bytes]]:
        rpc = self._router.rpc
        notify, done = rpc.expect(node, deadline=deadline)
        ignore_outcome(done)
        body = encode_message(PrepareRequest(items, notify, left_ms(deadline)))
        try:
            answer = await rpc.request(node, "txn.prepare", body, deadline=deadline)
            return decoded(answer, _decode_answers), done
        except KotobaError:
            rpc.forget(notify)
            raise

    # 2. Stage.

    def _stage(self, transactions: Sequence[Transaction], deadline: float) -> list[Awaitable[None]]:
        by_home: dict[GroupId, list[Transaction]] = {}
        for transaction in transactions:
            by_home.setdefault(transaction.home, []).append(transaction)
        return [self._stage_home(home, ones, deadline) for home, ones in by_home.items()]

    def _stage_home(
        self, home: GroupId, transactions: list[Transaction], deadline: float
    ) -> Awaitable[None]:
        """Evaluate, stage and propose without yielding. The awaitable records the outcomes."""
        try:
            replica, evaluation = self._router.leading(home)
            draft = replica.draft()
        except (NoLeader, Overloaded) as error:
            for transaction in transactions:
                transaction.fail(error)
            return _all([])
        staged: list[Transaction] = []
        failed: list[Transaction] = []
        for transaction in transactions:
            try:
                self._stage_one(transaction, replica, evaluation, draft)
                staged.append(transaction)
            except LocksHeld:
                transaction.again = True
            except PartsRefused as refused:
                transaction.leave_out(refused.operations)
            except KotobaError as error:
                transaction.fail(error)
                failed.append(transaction)
        proposed = replica.propose(draft, deadline) if draft else None
        confirmed = confirm(replica) if failed else None
        return self._staged(staged, proposed, failed, confirmed)

    def _stage_one(
        self, transaction: Transaction, replica: Replica, evaluation: Evaluation, draft: Draft
    ) -> None:
        key = keys.record(transaction.home, transaction.id)
        if evaluation.plain(key) is not None or transaction.begin <= begin_floor(evaluation):
            raise Conflict("this transaction was aborted; try again")
        if evaluation.mode.name != "open":
            raise evaluation.mode.refusal()
        request = transaction.request
        if request.dedupe and recall(evaluation, request.dedupe, request.fingerprint) is not None:
            raise Conflict("a concurrent attempt completed this request")
        if request.batch:
            recall(evaluation, request.batch, request.fingerprint)  # raises if the key was reused
        commit = self._clock.now()
        intent, answers = self._own_intent(transaction, evaluation, commit)
        transaction.answers.update(answers)
        transaction.commit = commit
        transaction.result = transaction.answer()
        draft.advance(commit)
        if request.segmented:  # its only intents are its segments, which are all applied
            draft.put(key, transaction.record(RecordState.COMMITTED))
        else:
            draft.prepare(intent)
            draft.put(key, transaction.record(RecordState.STAGING))
        if request.dedupe:
            results = transaction.result.results
            entry = IdempotencyRecord(
                request.fingerprint, results, commit, transaction.id, answer=request.answer
            )
            remember(replica, draft, request.dedupe, entry)
        if request.batch:
            remember_batch(replica, draft, request.batch, request.fingerprint, commit)

    def _own_intent(
        self, transaction: Transaction, evaluation: Evaluation, prepared: Timestamp
    ) -> tuple[Intent, list[tuple[int, Answer]]]:
        return make_intent(
            evaluation,
            transaction.own.parts,
            transaction=transaction.id,
            begin=transaction.begin,
            home=transaction.home,
            prepared=prepared,
            limits=self._config.limits,
            operations=transaction.own.operations if transaction.request.indexed else (),
            bundle=transaction.request.bundle,
        )

    async def _look_for_earlier(self, transaction: Transaction) -> None:
        """After a participant rejected an operation, check if the home rejects an earlier one."""
        try:
            replica, evaluation = self._router.leading(transaction.home)
            confirmed = confirm(replica)
            try:
                self._own_intent(transaction, evaluation, self._clock.now())
            except LocksHeld:
                transaction.again = True
            except PartsRefused as refused:
                transaction.leave_out(refused.operations)
            except KotobaError as error:
                transaction.fail(error)
            if not transaction.request.bundle:
                await confirmed
        except NoLeader:
            transaction.again = True

    async def _staged(
        self,
        staged: list[Transaction],
        proposed: asyncio.Future[Timestamp] | None,
        failed: list[Transaction],
        confirmed: Awaitable[None] | None,
    ) -> None:
        if proposed is not None:
            try:
                await proposed
            except NoLeader as error:
                for transaction in staged:
                    transaction.fail(error)
                    self._abandon(transaction)
            except KotobaError as error:
                for transaction in staged:
                    transaction.error = error
        if confirmed is not None:
            try:
                await confirmed
            except KotobaError:
                for transaction in failed:
                    transaction.error, transaction.again = None, True
        applied = [future for one in staged if one.open for future in one.applied]
        if applied:
            await asyncio.wait(applied)  # each has its own deadline

    async def _conclude(self, transaction: Transaction, deadline: float) -> None:
        """Decide a staged transaction with an uncertain prepare, as recovery would."""
        try:
            commit = await self._recovery.decide_now(
                transaction.home,
                transaction.id,
                transaction.begin,
                deadline,
                staged=transaction.commit,
            )
            if not commit:
                transaction.again = True
                self._abandon(transaction)
        except KotobaError:
            transaction.error = OutcomeUnknown(
                "the transaction was not decided in time; retry with the same Idempotency-Key"
            )

    def _abandon(self, transaction: Transaction) -> asyncio.Task[None] | None:
        """Abort the intents of a transaction that cannot commit. The sweep finds any that are
        missed.
        """
        items = [
            (group, transaction.id, transaction.begin, 0) for group in sorted(transaction.holding)
        ]
        return self._resolver.resolve_later(items) if items else None

    # 4. Finish.

    def _finish_later(self, transaction: Transaction) -> None:
        record = transaction.record(RecordState.COMMITTED)
        committed = (transaction.home, transaction.id, record)
        if transaction.request.detach or transaction.request.segmented:
            transaction.finishing = self._resolver.finish_alone(committed)
        else:
            self._resolver.finish_later(committed)


def _bundle_wait_s(deadline: float) -> float:
    return BUNDLE_WAIT_FRACTION * left_ms(deadline) / 1000


def _prepared(transaction: Transaction) -> bool:
    return all(
        future.done() and not future.cancelled() and future.exception() is None
        for future in transaction.applied
    )


async def _all(awaitables: Sequence[Awaitable[object]]) -> None:
    await asyncio.gather(*awaitables)
