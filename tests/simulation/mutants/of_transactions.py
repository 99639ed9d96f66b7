"""Mutants of distributed transactions: locking, two-phase commit and recovery."""

import asyncio
from collections.abc import Collection, Iterable
from contextvars import ContextVar
from typing import Any

import pytest

from cluster_core.common.hlc import TIMESTAMP_MAX
from cluster_core.common.types import Digest, Timestamp
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.graph.evaluation import evaluate as evaluation
from cluster_core.graph.evaluation.evaluate_transaction import locks_of_parts
from cluster_core.graph.evaluation.parts import ChangeVertex, Lock, LockKind, Part, locks_of
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.locking.intents import IntentIndex
from cluster_core.replication.locking.locks import LockTable
from cluster_core.replication.replica import Replica
from cluster_core.scan.host import ReadPoint
from cluster_core.storage import keys
from cluster_core.storage.cache import RecordCache
from cluster_core.txn import executor, participant, recovery, two_phase_commit
from cluster_core.txn.attempt import Transaction
from cluster_core.txn.participant import Participant
from cluster_core.txn.records import TransactionRecord
from cluster_core.txn.recovery import Recovery
from cluster_core.txn.resolution import Committed, IntentResolver
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules.staging import (
    recover_what_was_staged,
    retry_what_was_staged_in_vain,
)
from tests.simulation.schedules.steps import FIVE_PARTITIONS
from tests.simulation.schedules.strict_reads import read_what_is_being_resolved
from tests.simulation.schedules.transactions import (
    IMPATIENT,
    OBLIVIOUS,
    abort_what_nobody_committed,
    commit_what_was_forgotten,
    delete_the_target_of_a_new_edge,
    lose_a_prepare,
    lose_a_resolution,
    lose_again_and_again,
    time_out_while_committing,
    write_in_every_order,
)

__all__ = ["MUTANTS", "reads_at_its_moment"]

AREA = "Transactions"
BANK = Whole(Plan(seconds=6, clients=0, bank_clients=5))
"""Only bank transfers, which conflict constantly."""


def locks_nothing(patch: pytest.MonkeyPatch) -> None:
    """Locks never conflict."""

    def never(table: LockTable, locks: object, transaction: bytes) -> None:
        pass

    patch.setattr(LockTable, "conflict", never)


def locks_no_reads(patch: pytest.MonkeyPatch) -> None:
    """A transaction does not lock the entities that it only reads."""

    def writes_only(parts: Iterable[Part]) -> list[Lock]:
        return locks_of_parts(
            part for part in parts if not (isinstance(part, ChangeVertex) and not part.properties)
        )

    patch.setattr(participant, "locks_of_parts", writes_only)


def drops_shared_locks(patch: pytest.MonkeyPatch) -> None:
    """Creating an edge does not lock its endpoints."""

    def own(locks: list[Lock]) -> list[Lock]:
        return [lock for lock in locks if lock[1] is not LockKind.SHARED]

    patch.setattr(participant, "locks_of_parts", lambda parts: own(locks_of_parts(parts)))
    patch.setattr(executor, "locks_of", lambda part: own(locks_of(part)))


def ignores_locks_in_single_writes(patch: pytest.MonkeyPatch) -> None:
    """A single-partition write ignores the locks of transactions."""
    patch.setattr(executor, "_require_unlocked", lambda evaluation, parts: None)


def ignores_preconditions(patch: pytest.MonkeyPatch) -> None:
    """``if_version`` is ignored."""
    require_live = evaluation._require_live
    patch.setattr(
        evaluation,
        "_require_live",
        lambda view, kind, digest, _if_version: require_live(view, kind, digest, None),
    )


def reads_without_waiting_for_intents(patch: pytest.MonkeyPatch) -> None:
    """A read at T does not wait for intents prepared below T."""

    def nothing(
        index: IntentIndex, timestamp: Timestamp, digests: Collection[Digest] | None, **_: bool
    ) -> None:
        pass

    patch.setattr(IntentIndex, "undecided", nothing)


def forgets_intents_in_a_restart(patch: pytest.MonkeyPatch) -> None:
    """Intents are not loaded from disk after a restart."""
    patch.setattr(Replica, "_load_intents", lambda self: None)


def counts_unapplied_prepares(patch: pytest.MonkeyPatch) -> None:
    """A prepare counts when it is proposed, not when it is applied."""

    async def hasty(self: Participant, round_: object) -> None:
        pass

    patch.setattr(Participant, "_until_applied", hasty)


def aborts_a_commit_in_doubt(patch: pytest.MonkeyPatch) -> None:
    """The coordinator discards the intents when the outcome of the home's entry is unknown."""
    learn = TwoPhaseCommit._learn_outcome

    async def gloomy(self: TwoPhaseCommit, transactions: list[Transaction], applied: Any) -> None:
        await learn(self, transactions, applied)
        for transaction in transactions:
            if transaction.error is not None:
                self._abort(transaction)

    patch.setattr(TwoPhaseCommit, "_learn_outcome", gloomy)


def aborts_staged_transactions(patch: pytest.MonkeyPatch) -> None:
    """Recovery aborts a staged transaction without asking its participants."""

    async def gloomy(
        self: Recovery, transaction: bytes, record: TransactionRecord, deadline: float
    ) -> bool:
        return False

    patch.setattr(Recovery, "_check_participants", gloomy)


def writes_no_abort_record(patch: pytest.MonkeyPatch) -> None:
    """A missing transaction record is not created as ABORTED, so a late commit succeeds."""

    async def forgetful(
        self: Recovery,
        replica: Replica,
        evaluation: Evaluation,
        transaction: bytes,
        begin: Timestamp,
        deadline: float,
    ) -> Timestamp:
        return 0

    patch.setattr(Recovery, "_abort_missing", forgetful)


def prepares_below_the_gc_threshold(patch: pytest.MonkeyPatch) -> None:
    """A transaction that began before the horizon can still be prepared and committed.

    Its refusals and its ABORTED record may already have been deleted.
    """
    patch.setattr(two_phase_commit, "begin_floor", lambda evaluation: 0)
    patch.setattr(participant, "begin_floor", lambda evaluation: 0)
    patch.setattr(recovery, "begin_floor", lambda evaluation: 0)


def deletes_records_too_early(patch: pytest.MonkeyPatch) -> None:
    """A transaction record is deleted before every participant has applied its resolve."""
    finish = IntentResolver.finish

    async def hasty(self: IntentResolver, committed: list[Committed]) -> None:
        self._mark_finished(committed)
        await finish(self, committed)

    patch.setattr(IntentResolver, "finish", hasty)


def keeps_records_of_idle_partitions(patch: pytest.MonkeyPatch) -> None:
    """A finished transaction record waits for the next entry of its partition forever."""

    async def lazy(self: Recovery, replica: Replica, idle_since: float) -> None:
        pass

    patch.setattr(Recovery, "delete_finished", lazy)


def allows_deadlocks(patch: pytest.MonkeyPatch) -> None:
    """A transaction waits indefinitely for any lock, regardless of its age."""
    make = participant.make_intent

    def patient(*args: Any, **how: Any) -> Any:
        how["begin"], begin = 0, how["begin"]
        intent, answers = make(*args, **how)
        intent.begin = begin
        return intent, answers

    patch.setattr(participant, "make_intent", patient)
    patch.setattr(two_phase_commit, "make_intent", patient)
    patch.setattr(participant, "LOCK_WAIT_S", 60.0)


def resets_priority_on_retry(patch: pytest.MonkeyPatch) -> None:
    """Each attempt gets a new begin timestamp, so the loser is always the younger transaction."""
    begin = TwoPhaseCommit.begin

    def mutated(self: TwoPhaseCommit, request: Any, parts: Any, _: Timestamp) -> Transaction:
        return begin(self, request, parts, self._clock.now())

    patch.setattr(TwoPhaseCommit, "begin", mutated)


def reads_at_its_moment(patch: pytest.MonkeyPatch) -> None:
    """A point read uses its assigned timestamp and ignores newer versions."""
    strong, given = Reads.strong, ContextVar("given", default=TIMESTAMP_MAX)

    async def noting(self: Reads, partition: int, deadline: float) -> ReadPoint:
        point = await strong(self, partition, deadline)
        given.set(point.timestamp)
        return point

    record = RecordCache.record

    def by_then(
        self: RecordCache, group: int, name: bytes, timestamp: Timestamp | None = None
    ) -> tuple[Timestamp, bytes] | None:
        return record(self, group, name, given.get() if timestamp is None else timestamp)

    patch.setattr(Reads, "strong", noting)
    patch.setattr(RecordCache, "record", by_then)


def skips_read_restart(patch: pytest.MonkeyPatch) -> None:
    """In addition, a read that waited for a transaction does not restart above its commit."""
    reads_at_its_moment(patch)
    decided = IntentIndex.decided

    def below(self: IntentIndex, transaction: bytes) -> asyncio.Future[Timestamp]:
        late: asyncio.Future[Timestamp] = asyncio.get_running_loop().create_future()

        def hand_over(future: asyncio.Future[Timestamp]) -> None:
            if late.done():
                return
            if future.exception() is not None:
                late.set_exception(future.exception())  # type: ignore[arg-type]
            else:
                late.set_result(0)

        decided(self, transaction).add_done_callback(hand_over)
        return late

    patch.setattr(IntentIndex, "decided", below)


def keeps_response_of_aborted_transaction(patch: pytest.MonkeyPatch) -> None:
    """The idempotency record of an aborted transaction is kept and returned to retries."""
    delete = Draft.delete

    def spare(draft: Draft, key: bytes) -> None:
        if key[2:3] != keys.DEDUPE:
            delete(draft, key)

    patch.setattr(Draft, "delete", spare)


def returns_response_of_undecided_attempt(patch: pytest.MonkeyPatch) -> None:
    """A retry returns the idempotency record of an attempt that may still abort."""
    patch.setattr(TwoPhaseCommit, "undecided", lambda self, evaluation, transaction: False)


MUTANTS = [
    Mutant(
        broken=locks_nothing,
        area=AREA,
        rule="conflicting transactions exclude each other",
        scenario=BANK,
        checker="bank",
        quick=False,
    ),
    Mutant(
        broken=locks_no_reads,
        area=AREA,
        rule="read locks are held until the decision",
        scenario=BANK,
        checker="bank",
        first=2,
        quick=False,
    ),
    Mutant(
        broken=drops_shared_locks,
        area=AREA,
        rule="creating an edge locks both endpoints",
        scenario=Everywhere(delete_the_target_of_a_new_edge),
        checker="transaction atomicity",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=ignores_locks_in_single_writes,
        area=AREA,
        rule="a write of one partition obeys locks as well",
        scenario=Everywhere(delete_the_target_of_a_new_edge),
        checker="transaction atomicity",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=ignores_preconditions,
        area=AREA,
        rule="preconditions are checked",
        scenario=BANK,
        checker="bank",
        quick=False,
    ),
    Mutant(
        broken=reads_without_waiting_for_intents,
        area=AREA,
        rule="a read waits for intents at or below its timestamp",
        scenario=BANK,
        checker="bank",
        quick=False,
    ),
    Mutant(
        broken=forgets_intents_in_a_restart,
        area=AREA,
        rule="intents are state, and survive a restart",
        scenario=Whole(Plan(seconds=6, clients=0, bank_clients=5, only=("crash",), pace=0.5)),
        checker="background error",
        message="differs from the others",
        first=2,
        quick=False,
    ),
    Mutant(
        broken=counts_unapplied_prepares,
        area=AREA,
        rule="a commit needs every participant's durable prepare",
        scenario=Everywhere(lose_a_prepare, FIVE_PARTITIONS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=aborts_a_commit_in_doubt,
        area=AREA,
        rule="the coordinator never aborts after it has proposed the commit",
        scenario=Everywhere(time_out_while_committing, FIVE_PARTITIONS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=aborts_staged_transactions,
        area=AREA,
        rule="recovery aborts only if a participant has not prepared",
        scenario=Everywhere(recover_what_was_staged, FIVE_PARTITIONS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=writes_no_abort_record,
        area=AREA,
        rule="a missing record is created as ABORTED",
        scenario=Everywhere(abort_what_nobody_committed, IMPATIENT),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=prepares_below_the_gc_threshold,
        area=AREA,
        rule="a group refuses transactions that began before its horizon",
        scenario=Everywhere(commit_what_was_forgotten, OBLIVIOUS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=deletes_records_too_early,
        area=AREA,
        rule="a transaction record outlives its intents",
        scenario=Everywhere(lose_a_resolution, FIVE_PARTITIONS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=keeps_records_of_idle_partitions,
        area=AREA,
        rule="no record of a committed transaction remains at rest",
        scenario=Everywhere(lose_a_prepare, FIVE_PARTITIONS),
        checker="liveness",
        message="nor a record",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=skips_read_restart,
        area=AREA,
        rule="a strong read restarts above a commit that it waited for",
        scenario=Everywhere(read_what_is_being_resolved, FIVE_PARTITIONS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=keeps_response_of_aborted_transaction,
        area=AREA,
        rule="an abort deletes its idempotency record",
        scenario=Everywhere(retry_what_was_staged_in_vain, FIVE_PARTITIONS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=returns_response_of_undecided_attempt,
        area=AREA,
        rule="a retry decides the earlier attempt first",
        scenario=Everywhere(retry_what_was_staged_in_vain, FIVE_PARTITIONS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=allows_deadlocks,
        area=AREA,
        rule="wait-die: the older waits, the younger is refused",
        scenario=Everywhere(write_in_every_order),
        checker="schedule",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=resets_priority_on_retry,
        area=AREA,
        rule="a transaction keeps its age over retries",
        scenario=Everywhere(lose_again_and_again, FIVE_PARTITIONS),
        checker="schedule",
        first=1,
        within=10,
    ),
]
