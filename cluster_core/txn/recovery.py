"""Transaction recovery: finds and decides the transactions of failed coordinators.

The home's leader decides a transaction from its record (``records.py`` has the states):

- No record: it has not committed. An ABORTED record is written so that it never can.
- COMMITTED or ABORTED: it is already decided.
- STAGING, in an old store: it commits if every participant is prepared at or below the commit
  timestamp. A participant that is not first logs a durable refusal, and only then does the record
  become ABORTED.

Every step is a log entry that is conditional on the state at proposal time. Concurrent deciders,
including the coordinator itself, therefore reach the same decision.

A new leader of the home resolves the intents of every COMMITTED record that it finds.
"""

import asyncio
import logging
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, contextmanager
from functools import partial
from typing import Final

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.scheduling.pacer import Pacer
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import KotobaError
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.locking.intents import StoredIntent
from cluster_core.replication.locking.segments import is_segment, transaction_of
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.replication.waiters import concurrently
from cluster_core.storage import keys
from cluster_core.txn.idempotency import forget
from cluster_core.txn.participant import CHECK, Participant, begin_floor, find_leaders
from cluster_core.txn.records import (
    CheckRequest,
    DecideRequest,
    Decision,
    RecordState,
    TransactionRecord,
    decode_transaction,
    encode_transaction,
)
from cluster_core.txn.resolution import Committed, IntentResolver

__all__ = ["PAUSE_AFTER", "Recovery", "walk", "walk_records"]

log = logging.getLogger("kotoba.txn")

RECOVER_MAX: Final = 200
"""Transactions that one sweep recovers in one group. The rest wait for the next sweep."""

FINISH_MAX: Final = 1_000
"""Committed transactions finished in one step, sharing a few log entries. A sweep continues until
none is left, because an overload can leave more than one step's worth between sweeps.
"""

RECOVER_AT_ONCE: Final = 16
"""Concurrent recoveries in one group. They share log entries and disk syncs."""

RECOVERIES_MAX: Final = 64
"""Concurrent recoveries on a server. An overload can leave thousands; starting them all at once
would delay heartbeats and cause the next overload.
"""

PAUSE_AFTER: Final = 256
"""Pairs that a table scan reads between pauses, in 1 to 2 ms. A partition may hold 100,000
idempotency records, and reading them at once would delay heartbeats by half a second.
"""

WALK_SHARE: Final = 0.1
"""The most time that the scans of huge tables take, also on an idle server."""


_DECIDE: Final = Method("txn.decide", DecideRequest, Decision)
_ACTIVE: Final = Method("txn.in_hand", list[bytes], list[bytes])


class Recovery:
    """Decides orphaned transactions and resolves their intents and records."""

    def __init__(
        self,
        router: Router,
        participant: Participant,
        resolver: IntentResolver,
        clock: HybridClock,
        config: ClusterConfig,
    ) -> None:
        self._router = router
        self._participant = participant
        self._resolver = resolver
        self._clock = clock
        self._config = config
        self._coordinated: dict[bytes, asyncio.Future[None]] = {}
        """Transactions that this server is coordinating. Each future completes when it is done."""
        self._turns = asyncio.Semaphore(RECOVERIES_MAX)
        router.rpc.serve(_DECIDE, self._serve_decide)
        router.rpc.serve(_ACTIVE, self._serve_active)

    @contextmanager
    def coordinating(self, transactions: Sequence[bytes]) -> Iterator[None]:
        """Mark ``transactions`` as coordinated here, so that recovery waits before deciding
        them.
        """
        done = asyncio.get_running_loop().create_future()
        self._coordinated.update(dict.fromkeys(transactions, done))
        try:
            yield
        finally:
            for transaction in transactions:
                del self._coordinated[transaction]
            done.set_result(None)

    # Deciding.

    async def decide(
        self, home: GroupId, transaction: bytes, begin: Timestamp, deadline: float
    ) -> Timestamp:
        """Have the home's leader decide a transaction. Return its commit timestamp, or 0 if
        aborted.

        A live coordinator is given time to finish first.
        """
        request = DecideRequest(home, transaction, begin)

        async def ask(node: NodeId) -> Timestamp:
            if node == self._router.node_id:
                return await self._decide_here(home, transaction, begin, deadline)
            return (await self._router.rpc.call(node, _DECIDE, request, deadline)).commit

        return await self._router.at_leader(home, deadline, ask)

    async def _serve_decide(self, peer: NodeId, request: DecideRequest) -> Decision:
        commit = await self._decide_here(
            request.home, request.transaction, request.begin, self._deadline()
        )
        return Decision(commit)

    async def _decide_here(
        self, home: GroupId, transaction: bytes, begin: Timestamp, deadline: float
    ) -> Timestamp:
        coordinator = self._coordinated.get(transaction)
        if coordinator is not None:
            silence_s = self._config.replication.coordinator_silence_ms / 1000
            await asyncio.wait([coordinator], timeout=silence_s + self._router.host.slack_s)
        while True:
            replica, evaluation = self._router.leading(home)
            value = evaluation.plain(keys.record(home, transaction))
            if value is None:
                return await self._abort_missing(replica, evaluation, transaction, begin, deadline)
            record = decode_transaction(value)
            if record.state is not RecordState.STAGING:
                await confirm(replica)
                return record.commit
            prepared = await self._check_participants(transaction, record, deadline)
            await self._settle_staged(home, transaction, record, prepared, deadline)

    async def _abort_missing(
        self,
        replica: Replica,
        evaluation: Evaluation,
        transaction: bytes,
        begin: Timestamp,
        deadline: float,
    ) -> Timestamp:
        """Abort a transaction that has no record, and ensure that it can never commit."""
        if begin <= begin_floor(evaluation):
            await confirm(replica)
            return 0
        draft = replica.draft()
        draft.advance(self._clock.now())
        aborted = TransactionRecord(RecordState.ABORTED, begin, 0, [])
        draft.put(keys.record(replica.group, transaction), encode_transaction(aborted))
        await replica.propose(draft, deadline)
        return 0

    async def _check_participants(
        self, transaction: bytes, record: TransactionRecord, deadline: float
    ) -> bool:
        """Return True if all participants are prepared. Those that are not never will be."""
        answers = await asyncio.gather(
            *(
                self._check(CheckRequest(group, transaction, record.begin, record.commit), deadline)
                for group in record.participants
            )
        )
        return all(answers)

    async def _check(self, request: CheckRequest, deadline: float) -> bool:
        async def ask(node: NodeId) -> bool:
            if node == self._router.node_id:
                return await self._participant.check(request, deadline)
            return (await self._router.rpc.call(node, CHECK, request, deadline)).commit == 1

        return await self._router.at_leader(request.group, deadline, ask)

    async def _settle_staged(
        self,
        home: GroupId,
        transaction: bytes,
        seen: TransactionRecord,
        prepared: bool,
        deadline: float,
    ) -> None:
        """Commit or abort a staged record, unless it has changed since it was ``seen``."""
        replica, evaluation = self._router.leading(home)
        key = keys.record(home, transaction)
        value = evaluation.plain(key)
        if value is None or decode_transaction(value) != seen:
            return
        draft = replica.draft()
        draft.advance(self._clock.now())
        commit = seen.commit if prepared else 0
        state = RecordState.COMMITTED if prepared else RecordState.ABORTED
        settled = msgspec.structs.replace(seen, state=state, commit=commit)
        draft.put(key, encode_transaction(settled))
        intent = evaluation.intent(transaction)
        if intent is not None:
            if prepared and intent.detach:
                draft.resolve_writes(intent, commit)
            else:
                draft.resolve(intent, commit)
        if not prepared and seen.dedupe:
            forget(replica, draft, seen.dedupe)
        await replica.propose(draft, deadline)

    # Entry points for the sweep.

    async def recover_intents(self, replica: Replica, silent_since: float) -> None:
        """Decide and resolve the intents of a led group that have been pending for too long."""
        silent = [
            intent
            for intent in replica.intents.seen_before(silent_since)
            if not self._is_active(intent.transaction)
        ]
        if silent:
            orphans = await self._orphans(replica, silent)
            one_each = {transaction_of(intent.transaction): intent for intent in orphans}
            await self._in_turn(partial(self._recover_intent, replica), list(one_each.values()))

    def _is_active(self, intent_id: bytes) -> bool:
        """Return True if this server is coordinating or finishing the intent's transaction."""
        transaction = transaction_of(intent_id)
        return transaction in self._coordinated or self._resolver.is_under_way(transaction)

    async def _orphans(
        self, replica: Replica, silent: Sequence[StoredIntent]
    ) -> list[StoredIntent]:
        """Return the intents whose home's leader is reachable and is not working on them.

        Intents that a remote leader is working on have their silence timer reset. Under load most
        intents are a second old, and recovering healthy ones would repeat their work one by one.
        """
        homes = {intent.record_group for intent in silent}
        leaders = await find_leaders(self._router, homes, self._deadline())
        by_node: dict[NodeId, list[StoredIntent]] = {}
        for intent in silent:
            node = leaders[intent.record_group]
            if node is not None:
                by_node.setdefault(node, []).append(intent)
        found = await asyncio.gather(
            *(self._orphans_at(*item, replica) for item in by_node.items())
        )
        return [intent for intents in found for intent in intents]

    async def _orphans_at(
        self, node: NodeId, intents: list[StoredIntent], replica: Replica
    ) -> list[StoredIntent]:
        if node == self._router.node_id:
            return intents
        transactions = [intent.transaction for intent in intents]
        deadline = (
            in_ms(self._config.replication.coordinator_silence_ms) + self._router.host.slack_s
        )
        try:
            active = await self._router.rpc.call(node, _ACTIVE, transactions, deadline)
        except KotobaError as error:
            log.debug(
                "querying coordinators for group %d failed, will retry: %s",
                replica.group,
                error.detail,
            )
            return []
        in_hand, now = frozenset(active), asyncio.get_running_loop().time()
        for transaction in in_hand:
            replica.intents.heard_of(transaction, now)
        return [intent for intent in intents if intent.transaction not in in_hand]

    async def _serve_active(self, peer: NodeId, request: list[bytes]) -> list[bytes]:
        return [one for one in request if self._is_active(one)]

    async def _led(self, groups: Sequence[GroupId]) -> set[GroupId]:
        """Return the ``groups`` that have a leader now or soon.

        A recovery that needs a leaderless group would only occupy a slot until its deadline.
        """
        leaders = await find_leaders(self._router, groups, self._deadline())
        return {group for group, node in leaders.items() if node is not None}

    async def _in_turn[Found](
        self, recover: Callable[[Found], Awaitable[None]], found: Sequence[Found]
    ) -> None:
        """Apply ``recover`` to the first ``RECOVER_MAX`` items, with bounded concurrency."""
        waiting = deque(found[:RECOVER_MAX])

        async def work() -> None:
            while waiting:
                async with self._turns:
                    if waiting:
                        await recover(waiting.popleft())

        await asyncio.gather(*(work() for _ in range(min(RECOVER_AT_ONCE, len(waiting)))))

    async def _recover_intent(self, replica: Replica, intent: StoredIntent) -> None:
        deadline = self._deadline()
        transaction, begin = transaction_of(intent.transaction), intent.begin
        try:
            commit = await self.decide(intent.record_group, transaction, begin, deadline)
            holding = bool(commit) and is_segment(intent.transaction)
            if commit and intent.detach and not holding:
                # Only the home knows when all edges are deleted, so it resolves this intent.
                replica.intents.heard_of(transaction, asyncio.get_running_loop().time())
                return
            item = (replica.group, transaction, begin, commit)
            await self._participant.resolve([item], deadline, holding=holding)
        except KotobaError as error:
            log.debug(
                "intent recovery in group %d failed, will retry: %s", replica.group, error.detail
            )

    async def recover_records(self, replica: Replica, old: Timestamp) -> None:
        """Recover the records of a led group that began by ``old``, are not finished and have no
        active coordinator.
        """
        committed: list[Committed] = []
        staged: list[tuple[bytes, TransactionRecord]] = []
        home, finished = replica.group, self._router.leading(replica.group)[1].finished
        prefix = len(keys.table_prefix(home, keys.RECORD))
        async with aclosing(walk_records(replica)) as records:
            async for key, value in records:
                transaction, record = key[prefix:], decode_transaction(value)
                if record.begin > old or key in finished or self._is_active(transaction):
                    continue
                if record.state is RecordState.STAGING:
                    if len(staged) < RECOVER_MAX:
                        staged.append((transaction, record))
                elif record.state is RecordState.COMMITTED:
                    groups = sorted({home, *record.participants})  # a stored record may omit it
                    found = (
                        home,
                        transaction,
                        msgspec.structs.replace(record, participants=groups),
                    )
                    if record.detach:
                        self._resolver.finish_alone(found)
                    else:
                        committed.append(found)
                if len(committed) == FINISH_MAX:
                    await self._resolver.finish_and_delete(home, committed)
                    committed = []
        work = [self._resolver.finish_and_delete(home, committed)] if committed else []
        await concurrently([*work, self._recover_staged(replica, staged)])

    async def delete_finished(self, replica: Replica, idle_since: float) -> None:
        """Delete the finished records of a led group, if one has waited since ``idle_since``."""
        finished = self._router.leading(replica.group)[1].finished
        if finished and next(iter(finished.values())) < idle_since:
            await self._resolver.finish_and_delete(replica.group, [])

    async def _recover_staged(
        self, replica: Replica, staged: Sequence[tuple[bytes, TransactionRecord]]
    ) -> None:
        if not staged:
            return
        led = await self._led(sorted({group for _, one in staged for group in one.participants}))
        ready = [one for one in staged if led.issuperset(one[1].participants)]
        await self._in_turn(partial(self._recover_record, replica), ready)

    async def _recover_record(
        self, replica: Replica, found: tuple[bytes, TransactionRecord]
    ) -> None:
        transaction, record = found
        try:
            await self.decide(replica.group, transaction, record.begin, self._deadline())
        except KotobaError as error:
            log.debug(
                "record recovery in group %d failed, will retry: %s", replica.group, error.detail
            )

    def _deadline(self) -> float:
        return in_ms(self._config.limits.timeout_ms)


async def walk_records(replica: Replica) -> AsyncGenerator[tuple[bytes, bytes]]:
    """Yield the applied transaction records, with pauses, skipping those deleted meanwhile."""
    time_slice = TimeSlice(PAUSE_AFTER)
    for key in list(replica.records):
        value = replica.records.get(key)
        if value is not None:
            yield key, value
        await time_slice.spend(1)


async def walk(replica: Replica, table: bytes, pacer: Pacer) -> AsyncGenerator[tuple[bytes, bytes]]:
    """Yield the applied pairs of a table or key prefix as of now, with pauses."""
    clock = asyncio.get_running_loop().time
    scan = replica.scan(table)
    unpaused, reading_s = 0, 0.0
    while True:
        began = clock()
        pairs = scan.fetch()
        reading_s += clock() - began
        if not pairs:
            return
        for pair in pairs:
            yield pair
        unpaused += len(pairs)
        if unpaused >= PAUSE_AFTER:
            await pacer.rest("record_expiry", reading_s, ceiling=WALK_SHARE, floor=WALK_SHARE / 2)
            unpaused, reading_s = 0, 0.0
