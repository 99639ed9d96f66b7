"""Intent resolution: turns decided intents into versions or discards them, and deletes records.

Each step starts only after the previous one is applied:

1. The record becomes COMMITTED, and the writes of the home's intent become versions. In a chunked
   deletion, the intent keeps its locks.
2. In a chunked deletion, the participants do the same, so unique keys are free as soon as their
   owner is deleted.
3. In a chunked deletion, the edges are deleted (``detach.py``).
4. Every participant resolves its intent.
5. The record is deleted.

All of this runs in the background. After a failure, the sweep of the current or next leader finds
the record and starts again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.deadlines import in_ms
from cluster_core.common.hlc import HybridClock
from cluster_core.common.supervision import spawn
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import KotobaError
from cluster_core.graph.model.values import encode_message, message_decoder
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.router import Router, confirm
from cluster_core.storage import keys
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.participant import Participant, find_leaders
from cluster_core.txn.records import (
    RecordState,
    ResolveRequest,
    TransactionRecord,
    decode_transaction,
)

__all__ = ["Committed", "IntentResolver"]

log = logging.getLogger("kotoba.txn")

GATHER_S: Final = 0.001
"""Delay that lets more committed transactions share the same log entries."""

_decode_groups = message_decoder(list[GroupId])

Committed = tuple[GroupId, bytes, bytes]
"""(home, transaction id, encoded COMMITTED record)."""

Decided = tuple[GroupId, bytes, Timestamp, Timestamp]
"""(group, transaction id, begin, commit timestamp or 0): a decision sent to a participant."""

Change = Callable[[Evaluation, Draft, bytes, bytes], None]
"""Adds a change of a transaction record to a draft, given the transaction id and encoded record."""


class IntentResolver:
    """Resolves the intents of decided transactions and deletes their records, in the background."""

    def __init__(
        self,
        router: Router,
        participant: Participant,
        deletion: EdgeDeletion,
        clock: HybridClock,
        config: ClusterConfig,
    ) -> None:
        self._router = router
        self._participant = participant
        self._deletion = deletion
        self._clock = clock
        self._config = config
        self._gathering: list[Committed] = []
        self._under_way: set[bytes] = set()
        self._tasks: set[asyncio.Task[None]] = set()

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _spawn(self, work: Awaitable[object]) -> asyncio.Task[None]:
        return spawn(_quietly(work), self._tasks)

    def is_under_way(self, transaction: bytes) -> bool:
        """Return True if this server is finishing the transaction, so it needs no recovery."""
        return transaction in self._under_way

    def finish_later(self, committed: Committed) -> None:
        """Schedule :meth:`finish`, batched with other transactions that commit soon."""
        self._under_way.add(committed[1])
        self._gathering.append(committed)
        if len(self._gathering) == 1:
            self._spawn(self._finish_gathered())

    def finish_alone(self, committed: Committed) -> asyncio.Task[None]:
        """Run :meth:`finish` in a separate task, because a chunked deletion may take long."""
        self._under_way.add(committed[1])
        return self._spawn(self.finish([committed]))

    def resolve_later(self, decided: Sequence[Decided]) -> asyncio.Task[None]:
        """Run :meth:`resolve` in the background."""
        return self._spawn(self.resolve(decided))

    async def _finish_gathered(self) -> None:
        await asyncio.sleep(GATHER_S)
        committed, self._gathering = self._gathering, []
        await self.finish(committed)

    async def finish(self, committed: list[Committed]) -> None:
        """Mark the records COMMITTED, resolve all intents and delete the records, in that order.

        Failures are left to the sweep.
        """
        transactions = [transaction for _, transaction, _ in committed]
        self._under_way.update(transactions)
        try:
            await self._finish(committed)
        finally:
            self._under_way.difference_update(transactions)

    async def _finish(self, committed: list[Committed]) -> None:
        settled = await self._change_records(committed, self._commit_record)
        await self._free_keys(settled)
        settled = [one for one in settled if await self._delete_edges(one)]
        records = {transaction: decode_transaction(value) for _, transaction, value in settled}
        unresolved = await self.resolve(
            [
                (group, transaction, record.begin, record.commit)
                for transaction, record in records.items()
                for group in record.participants
            ]
        )
        resolved = [one for one in settled if unresolved.isdisjoint(records[one[1]].participants)]
        await self._change_records(resolved, _delete_record)

    async def _free_keys(self, settled: Sequence[Committed]) -> None:
        """Commit the participants' writes of chunked deletions. Final resolution covers
        failures.
        """
        records = [(transaction, decode_transaction(value)) for _, transaction, value in settled]
        decided = [
            (group, transaction, record.begin, record.commit)
            for transaction, record in records
            if record.detach
            for group in record.participants
        ]
        if decided:
            await self.resolve(decided, holding=True)

    async def _delete_edges(self, committed: Committed) -> bool:
        """Delete the edges of a chunked deletion. Return True if none remain."""
        home, transaction, value = committed
        record = decode_transaction(value)
        if not record.detach:
            return True
        return await self._deletion.delete_edges(home, transaction, record.detach, record.commit)

    async def _change_records(
        self,
        records: list[Committed],
        change: Change,
    ) -> list[Committed]:
        """Propose ``change`` for each record, and return those for which it was applied."""
        by_home: dict[GroupId, list[Committed]] = {}
        for record in records:
            by_home.setdefault(record[0], []).append(record)
        changed = await asyncio.gather(
            *(self._change_at_home(home, ones, change) for home, ones in by_home.items())
        )
        return [record for ones in changed for record in ones]

    async def _change_at_home(
        self,
        home: GroupId,
        records: list[Committed],
        change: Change,
    ) -> list[Committed]:
        try:
            replica, evaluation = self._router.leading(home)
            draft = replica.draft()
            draft.advance(self._clock.now())
            for _, transaction, value in records:
                change(evaluation, draft, transaction, value)
            if draft:
                await replica.propose(draft, self._deadline())
            else:
                # The change may exist only in flight. It must be durable before the next step, or a
                # new leader could find the record STAGING and a participant resolved.
                await confirm(replica)
        except KotobaError as error:
            log.debug("left to the sweep: %s", error.detail)
            return []
        return records

    def _commit_record(
        self, evaluation: Evaluation, draft: Draft, transaction: bytes, value: bytes
    ) -> None:
        record = _record(evaluation, transaction)
        if record is None:
            return
        commit = decode_transaction(value).commit
        assert record.commit == commit
        if record.state is RecordState.STAGING:
            draft.put(keys.record(evaluation.group, transaction), value)
        intent = evaluation.intent(transaction)
        if intent is None:
            return
        if not intent.detach:
            draft.resolve(intent, commit)
        elif intent.writes:
            draft.resolve_writes(intent, commit)

    async def resolve(self, decided: Sequence[Decided], *, holding: bool = False) -> set[GroupId]:
        """Send decisions to the participants, and return the groups that may remain unresolved.

        For ``holding``, see :meth:`Participant.resolve`.
        """
        deadline = self._deadline()
        groups = {item[0] for item in decided}
        leaders = await find_leaders(self._router, groups, deadline)
        by_node: dict[NodeId, list[Decided]] = {}
        for item in decided:
            node = leaders[item[0]]
            if node is not None:
                by_node.setdefault(node, []).append(item)
        outcomes = await asyncio.gather(
            *(self._resolve_at(node, items, holding, deadline) for node, items in by_node.items()),
            return_exceptions=True,
        )
        unresolved = {group for group, node in leaders.items() if node is None}
        for items, outcome in zip(by_node.values(), outcomes, strict=True):
            if isinstance(outcome, KotobaError):
                log.debug("intents left to the sweep: %s", outcome.detail)
                unresolved.update(group for group, *_ in items)
            elif isinstance(outcome, BaseException):
                raise outcome
            else:
                unresolved.update(outcome)
        return unresolved

    async def _resolve_at(
        self, node: NodeId, items: list[Decided], holding: bool, deadline: float
    ) -> Collection[GroupId]:
        if node == self._router.node_id:
            return await self._participant.resolve(items, deadline, holding=holding)
        body = encode_message(ResolveRequest(items, holding))
        answer = await self._router.rpc.request(node, "txn.resolve", body, deadline=deadline)
        return _decode_groups(answer)

    def _deadline(self) -> float:
        return in_ms(self._config.limits.timeout_ms)


def _record(evaluation: Evaluation, transaction: bytes) -> TransactionRecord | None:
    """Return the record of a committed transaction, or None if it is already finished.

    An ABORTED record also means finished: a participant's recovery request arrived after its intent
    was resolved and the real record deleted.
    """
    value = evaluation.plain(keys.record(evaluation.group, transaction))
    record = None if value is None else decode_transaction(value)
    return None if record is None or record.state is RecordState.ABORTED else record


def _delete_record(evaluation: Evaluation, draft: Draft, transaction: bytes, value: bytes) -> None:
    """Delete the record, and resolve the home's intent if it was kept for a chunked deletion."""
    if _record(evaluation, transaction) is None:
        return
    draft.delete(keys.record(evaluation.group, transaction))
    intent = evaluation.intent(transaction)
    if intent is not None:
        draft.resolve(intent, decode_transaction(value).commit)


async def _quietly(work: Awaitable[object]) -> None:
    """Run background work, leaving failures such as a leader change to the sweep."""
    try:
        await work
    except KotobaError as error:
        log.debug("left to the sweep: %s", error.detail)
