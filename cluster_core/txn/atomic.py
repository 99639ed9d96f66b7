"""Executes several operations as one, at the leader of the home partition of the first.

All in one partition: they are evaluated together, and are one entry of its log. Over several: a
transaction (``two_phase_commit.py``), whose record lives here. Either way the whole request is tried
until it succeeds, fails for what the graph holds, or its time is over.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Random
from cluster_core.common.types import GroupId, NodeId, Timestamp, group_of
from cluster_core.errors import Conflict, NoLeader, OutcomeUnknown, RequestError
from cluster_core.graph.decompose_transaction import (
    Shown,
    Wanted,
    decompose_each,
    decompose_several,
    parts_together,
    wanted,
)
from cluster_core.graph.evaluate_transaction import Evaluated, evaluate_several, locks_of_several
from cluster_core.graph.operations import TransactionResult
from cluster_core.graph.parts import Part, encode_change, guards_of
from cluster_core.graph.unique import UniqueIndexes
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.txn.attempt import Request, Transaction
from cluster_core.txn.backoff import Backoff
from cluster_core.txn.idempotency import IdempotencyRecord, recall, remember, require_memory
from cluster_core.txn.items import TransactionItem, result_of
from cluster_core.txn.participant import PARTS_PER_TURN, LocksHeld, Participant, give_way
from cluster_core.txn.read_validation import (
    holder_against,
    read_set_among,
    require_untouched,
    writer_against,
)
from cluster_core.txn.two_phase_commit import TwoPhaseCommit

__all__ = ["AtomicExecutor"]

LOOKS_AT_ONCE: Final = 8
"""Partitions that show what a large statement has to know, at some milliseconds each."""

_encode_wanted = msgspec.msgpack.Encoder().encode
_decode_shown = msgspec.msgpack.Decoder(Shown).decode

Parts = list[tuple[int, int, Part]]
"""Index of the operation, partition, part."""

Begun = Transaction | Awaitable[TransactionResult]


class AtomicExecutor:
    """See the module."""

    def __init__(
        self,
        router: Router,
        clock: HybridClock,
        config: ClusterConfig,
        partition_count: int,
        participant: Participant,
        transactions: TwoPhaseCommit,
        random: Random,
    ) -> None:
        self._router = router
        self._random = random
        self._clock = clock
        self._limits = config.limits
        self._partition_count = partition_count
        self._participant = participant
        self._transactions = transactions

    async def execute(self, item: TransactionItem, deadline: float) -> TransactionResult:
        """Execute ``item``, which must have its home here.

        Raises the error of the first operation that failed, with its ``index``; NoLeader (certainly
        not executed); Conflict when it lost against others until ``deadline``; OutcomeUnknown.
        """
        backoff = Backoff(self._random, deadline)
        looks = wanted(item.operations, self._partition_count, self._indexes_at(item))
        begin: Timestamp = 0
        while True:
            released: asyncio.Future[None] | None = None
            decomposed = await self._decompose(item, looks, deadline)
            replica, evaluation = self._router.leading(group_of(item.partition))
            try:
                begun = self._begin(item, decomposed, replica, evaluation, begin, deadline)
            except LocksHeld as held:
                released = evaluation.locks.released(held.entity)
            except RequestError:
                await confirm(replica)
                raise
            except Conflict:
                pass  # the edges are not those that were seen, or not new: look again
            else:
                if not isinstance(begun, Transaction):
                    return await begun
                begin = begun.begin
                await self._transactions.run([begun], deadline)
                if not begun.again:
                    return _ended(begun)
            if not await backoff.pause(released):
                raise Conflict("another transaction holds what this one needs; try again")
            looks = wanted(item.operations, self._partition_count, again=True)

    def _indexes_at(self, item: TransactionItem) -> UniqueIndexes:
        """The unique indexes that the home knows."""
        return self._router.leading(group_of(item.partition))[1].unique_indexes

    async def _decompose(
        self, item: TransactionItem, looks: list[Wanted], deadline: float
    ) -> Callable[[], Parts]:
        """What gives the parts in the turn in which they are begun, or raises why there are none.

        As a rule they are made only then, of the home as it is. A statement may be too much for one
        turn: its parts are made before, and their evaluation finds out whether they still fit."""
        count, home = self._partition_count, group_of(item.partition)
        is_large = len(item.operations) > PARTS_PER_TURN or any(one.detached for one in looks)
        if item.answer is not None and is_large:
            return await self._decompose_in_pauses(item, looks, deadline)
        shown = await self._look([want for want in looks if want.group != home], deadline)

        def now() -> Parts:
            shown.update(
                (one.group, self._participant.show(one)) for one in looks if one.group == home
            )
            return decompose_several(item.operations, shown, count, self._limits)

        return now

    async def _decompose_in_pauses(
        self, item: TransactionItem, looks: list[Wanted], deadline: float
    ) -> Callable[[], Parts]:
        shown: dict[GroupId, Shown] = {}
        for at in range(0, len(looks), LOOKS_AT_ONCE):
            shown |= await self._look(looks[at : at + LOOKS_AT_ONCE], deadline)
        parts: Parts = []
        paused_at = 0
        try:
            for more in decompose_each(item.operations, shown, self._partition_count, self._limits):
                parts += more
                if len(parts) - paused_at >= PARTS_PER_TURN:
                    paused_at = len(parts)
                    await asyncio.sleep(0)
        except RequestError as error:
            return partial(_raise, error)  # an earlier try may have been answered otherwise
        return partial(parts_together, parts)

    async def _look(self, looks: list[Wanted], deadline: float) -> dict[GroupId, Shown]:
        """What the leaders of these groups show for the decomposition."""
        found = await asyncio.gather(*(self._look_at(want, deadline) for want in looks))
        return {want.group: shown for want, shown in zip(looks, found, strict=True)}

    async def _look_at(self, want: Wanted, deadline: float) -> Shown:
        async def ask(node: NodeId) -> bytes:
            if node == self._router.node_id:
                return _encode_wanted(self._participant.show(want))
            try:
                body = _encode_wanted(want)
                return await self._router.rpc.request(node, "txn.show", body, deadline=deadline)
            except OutcomeUnknown as error:
                raise NoLeader(error.detail) from error  # a question: nothing was executed

        return _decode_shown(await self._router.at_leader(want.group, deadline, ask))

    def _begin(
        self,
        item: TransactionItem,
        decomposed: Callable[[], Parts],
        replica: Replica,
        evaluation: Evaluation,
        begin: Timestamp,
        deadline: float,
    ) -> Begun:
        """Evaluate and propose in this turn, or begin a transaction. Raises the error of an
        operation, LocksHeld, or Conflict when what was shown is not so any more."""
        draft = replica.draft()
        if item.dedupe:
            entry = recall(evaluation, item.dedupe, item.fingerprint)
            if entry is not None:
                return self._repeated(item, entry, evaluation, replica)
            if item.asks:
                return _when_confirmed(replica, TransactionResult([], self._clock.now()))
            require_memory(replica, item.dedupe)
        replica.require_open()
        if not item.operations:
            return self._remember(item, replica, draft, deadline)
        parts: Parts = [(0, partition, read_set) for partition, read_set in item.read_set]
        parts += decomposed()
        if any(partition != item.partition for _, partition, _ in parts):
            request = Request(
                item.partition,
                item.places(),
                item.dedupe,
                item.fingerprint,
                indexed=True,
                answer=item.answer or b"",
            )
            return self._transactions.begin(request, parts, begin or self._clock.now())
        return self._write(item, parts, replica, evaluation, draft, deadline)

    def _repeated(
        self,
        item: TransactionItem,
        entry: IdempotencyRecord,
        evaluation: Evaluation,
        replica: Replica,
    ) -> Begun:
        """This request was executed before, or is about to be."""
        if entry.transaction and self._transactions.undecided(evaluation, entry.transaction):
            return self._transactions.resume(item.partition, entry)
        return _when_confirmed(replica, entry.result())

    def _remember(
        self, item: TransactionItem, replica: Replica, draft: Draft, deadline: float
    ) -> Awaitable[TransactionResult]:
        """What was asked, and with which error it ended, where it has."""
        now = self._clock.now()
        draft.advance(now)
        entry = IdempotencyRecord(
            item.fingerprint, [], now, refusal=item.refusal, answer=item.answer or b""
        )
        remember(replica, draft, item.dedupe, entry)
        return _when_applied(replica.propose(draft, deadline), TransactionResult([], now))

    def _write(
        self,
        item: TransactionItem,
        parts: Parts,
        replica: Replica,
        evaluation: Evaluation,
        draft: Draft,
        deadline: float,
    ) -> Awaitable[TransactionResult]:
        """Everything is in one partition: one entry of its log, and nothing to be decided."""
        own = [part for _, _, part in parts]
        if (read_set := read_set_among(own)) is not None:
            require_untouched(evaluation, read_set)
            give_way(writer_against(evaluation, read_set))
        if evaluation.locks:
            locks = locks_of_several(own) + guards_of(own, evaluation)
            conflict = evaluation.locks.conflict(locks, b"")
            if conflict is not None:
                raise LocksHeld(conflict[0])
        indexes = [index for index, _, _ in parts]
        evaluated = evaluate_several(own, evaluation, self._limits, indexes)
        if evaluation.held:
            give_way(holder_against(evaluation, evaluated.writes))
        timestamp = self._clock.now()
        answers = dict(evaluated.answers)
        results = [
            result_of(answers[index], partition, timestamp) for index, partition in item.places()
        ]
        result = TransactionResult(results, timestamp)
        if not evaluated.writes and not item.dedupe:
            return _when_confirmed(replica, result)
        _fill(draft, evaluated, timestamp)
        if item.dedupe:
            entry = IdempotencyRecord(
                item.fingerprint, results, timestamp, answer=item.answer or b""
            )
            remember(replica, draft, item.dedupe, entry)
        return _when_applied(replica.propose(draft, deadline), result)


def _raise(error: RequestError) -> Parts:
    raise error


def _fill(draft: Draft, evaluated: Evaluated, timestamp: Timestamp) -> None:
    draft.advance(timestamp)
    for user_key, value in evaluated.writes:
        draft.write(user_key, value, timestamp)
    for key, value in evaluated.pointers:
        draft.put(key, value)
    for change in evaluated.changes:
        draft.change(change.entity, encode_change(change), timestamp)


def _when_confirmed(replica: Replica, result: TransactionResult) -> Awaitable[TransactionResult]:
    """What "now" is, is taken at this call; see ``confirm``."""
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
