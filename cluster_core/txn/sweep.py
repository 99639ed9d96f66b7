"""Transaction sweep: periodic recovery of orphaned transactions and expiry of old records.

Each server sweeps the groups that it leads. Every deletion goes through the group's log, so
replicas stay identical.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import Ticker, within
from cluster_core.common.scheduling.pacer import Pacer
from cluster_core.common.scheduling.supervision import report_failure
from cluster_core.common.types import META_GROUP, GroupId, Timestamp
from cluster_core.errors import KotobaError
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router
from cluster_core.replication.waiters import concurrently
from cluster_core.replication.watches import Selection
from cluster_core.storage import keys
from cluster_core.txn.idempotency import decode_idempotency_record, owner_of, owners_refused
from cluster_core.txn.participant import BEGIN_FLOOR, begin_floor
from cluster_core.txn.records import RecordState, decode_transaction
from cluster_core.txn.recovery import Recovery, walk, walk_records

__all__ = ["Sweep"]

log = logging.getLogger("kotoba.sweep")

FORGET_EVERY: Final = 60
"""Sweeps between expiry scans, which read whole tables."""

FORGET_MAX: Final = 1_000
"""Maximum entries deleted by one command, which bounds the size of its log entry."""

FORGET_PAUSE_S: Final = 0.02
"""Pause between such commands, which take a few milliseconds each. Entries can only expire faster
than this rate if they were also written faster.
"""

_Pair = tuple[bytes, bytes]


def _leads_transactions(replica: Replica) -> bool:
    is_led = replica.group != META_GROUP and replica.evaluation is not None
    return is_led and bool(replica.intents or replica.records)


class Sweep:
    """Background task that triggers transaction recovery and deletes expired records.

    ``recovery_of(group)`` opens the group's database, and is called only if it has transactions.
    ``count_of(group)`` is the partition count of that database.
    """

    def __init__(
        self,
        router: Router,
        recovery_of: Callable[[GroupId], Recovery],
        count_of: Callable[[GroupId], int],
        clock: HybridClock,
        config: ClusterConfig,
    ) -> None:
        self._router = router
        self._undecided = Selection(router.host.watch(), _leads_transactions)
        self._recovery_of = recovery_of
        self._count_of = count_of
        self._clock = clock
        self._config = config.replication
        self._deadline_s = config.limits.timeout_ms / 1000

    async def run(self) -> None:
        """Sweep until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._recover_forever())
            tasks.create_task(self._forget_forever())

    def _led(self) -> list[Replica]:
        return [
            replica
            for group, replica in self._router.host.replicas.items()
            if group != META_GROUP and replica.evaluation is not None
        ]

    async def _recover_forever(self) -> None:
        """Recover each group in its own task, so that a stalled group does not delay the others."""
        under_way: dict[GroupId, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as tasks:
            looks = Ticker(self._config.sweep_interval_ms / 1000)
            while True:
                await looks.next()
                for replica in self._undecided.replicas():
                    before = under_way.get(replica.group)
                    if before is None or before.done():
                        under_way[replica.group] = tasks.create_task(self._recover(replica))

    async def _forget_forever(self) -> None:
        """Expire one group at a time, so that all together use the CPU share of one scan."""
        looks = Ticker(FORGET_EVERY * self._config.sweep_interval_ms / 1000)
        while True:
            await looks.next()
            for replica in self._led():
                await self._guarded(self._forget, replica)

    async def _guarded(self, work: Callable[[Replica], Awaitable[None]], replica: Replica) -> None:
        try:
            await work(replica)
        except KotobaError as error:
            log.debug("the sweep of group %d failed, will retry: %s", replica.group, error.detail)
        except Exception:
            # Only the sweep cleans up orphaned transactions, so it must survive any bug.
            report_failure(log, "the sweep of group %d failed", replica.group)

    async def _recover(self, replica: Replica) -> None:
        steps = [self._recover_intents] if replica.intents else []
        steps += [self._recover_records] if replica.records else []
        await concurrently([self._guarded(step, replica) for step in steps])

    async def _recover_intents(self, replica: Replica) -> None:
        await self._recovery_of(replica.group).recover_intents(replica, self._silent_since())

    async def _recover_records(self, replica: Replica) -> None:
        old = self._ago(self._config.coordinator_silence_ms + int(1000 * self._router.host.slack_s))
        recovery = self._recovery_of(replica.group)
        await recovery.recover_records(replica, old)
        await recovery.delete_finished(replica, self._silent_since())

    def _silent_since(self) -> float:
        return within(-self._config.coordinator_silence_ms / 1000 - self._router.host.slack_s)

    def _ago(self, ms: int) -> Timestamp:
        return self._clock.latest - (ms << 16)

    async def _forget(self, replica: Replica) -> None:
        """Delete expired refusals, ABORTED records and idempotency records.

        The begin floor is raised to the transaction horizon before the first two are deleted.
        """
        if replica.mode.name == "restoring":
            return  # a batch's responses may still arrive, and would be orphaned
        horizon = self._ago(self._config.transaction_horizon_ms)
        oldest = self._ago(self._config.dedupe_retention_ms)

        def is_behind(begin: bytes) -> bool:
            return int.from_bytes(begin, "big") <= horizon

        def is_aborted_behind(value: bytes) -> bool:
            record = decode_transaction(value)
            return record.state is RecordState.ABORTED and record.begin <= horizon

        pacer = self._router.host.pacer
        await self._forget_among(replica, walk(replica, keys.REFUSAL, pacer), is_behind, horizon)
        await self._forget_among(replica, walk_records(replica), is_aborted_behind, horizon)
        held: Counter[bytes] = Counter()
        await self._forget_among(replica, _expired(replica, oldest, held, pacer), lambda _: True)
        replica.dedupe_refused = owners_refused(held, self._records_max(replica.group))

    def _records_max(self, group: GroupId) -> int:
        """A database with few partitions gets as many idempotency records in all as the default
        one. Otherwise one partition would limit its clients to 28 keyed writes a second.
        """
        count = self._count_of(group)
        return self._config.dedupe_entries_max * max(count, self._router.partitions.count) // count

    async def _forget_among(
        self,
        replica: Replica,
        pairs: AsyncGenerator[_Pair],
        is_gone: Callable[[bytes], bool],
        horizon: Timestamp = 0,
    ) -> None:
        """Delete the ``pairs`` whose value satisfies ``is_gone``."""
        page: list[_Pair] = []
        async with aclosing(pairs):
            async for key, value in pairs:
                if not is_gone(value):
                    continue
                page.append((key, value))
                if len(page) == FORGET_MAX:
                    await self._remove(replica, page, horizon)
                    await asyncio.sleep(FORGET_PAUSE_S)
                    page = []
        await self._remove(replica, page, horizon)

    async def _remove(self, replica: Replica, pairs: list[_Pair], horizon: Timestamp) -> None:
        """Delete the pairs that are unchanged since the scan, which did not see in-flight
        writes.
        """
        if not pairs:
            return
        draft, evaluation = replica.draft(), replica.evaluation
        assert evaluation is not None
        gone = [key for key, value in pairs if evaluation.plain(key) == value]
        if not gone:
            return
        draft.advance(self._clock.now())
        if horizon > begin_floor(evaluation):
            draft.put(keys.state(replica.group, BEGIN_FLOOR), horizon.to_bytes(8, "big"))
        for key in gone:
            draft.delete(key)
        await replica.propose(draft, within(self._deadline_s))


async def _expired(
    replica: Replica, oldest: Timestamp, held: Counter[bytes], pacer: Pacer
) -> AsyncGenerator[_Pair]:
    """Yield the idempotency records written before ``oldest``, and count the rest in ``held``.

    A batch's responses are yielded before the record that leads to them, and only if all expired.
    """
    async with aclosing(walk(replica, keys.DEDUPE, pacer)) as entries:
        async for key, value in entries:
            entry, name = (
                decode_idempotency_record(value),
                key[len(keys.dedupe(replica.group, b"")) :],
            )
            if entry.timestamp < oldest:
                below = [] if entry.results else await _answers(replica, name, pacer)
                if all(decode_idempotency_record(answer).timestamp < oldest for _, answer in below):
                    for answer in below:
                        yield answer
                    yield key, value
                    continue
            held[owner_of(name)] += 1


async def _answers(replica: Replica, batch: bytes, pacer: Pacer) -> list[_Pair]:
    """Return the stored responses of a batch: at most 10,000, of 150 bytes each."""
    return [pair async for pair in walk(replica, keys.ANSWER + batch, pacer)]
