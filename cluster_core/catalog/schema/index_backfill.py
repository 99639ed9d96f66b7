"""Online index backfill: each partition's leader builds and clears its part of an index.

Each partition takes these steps through its own log (``partition_indexes.py``):

1. Log BUILDING. From that entry on, every write maintains the index.
2. Wait for the intents of transactions that were prepared earlier, without the index.
3. Add an entry for every entity with the label that lacks one (for a unique index, see
   ``unique_backfill.py``). The backfill respects transaction locks like any other write, so an
   entity cannot change between being read and its entry being logged.
4. Log READY. Reads at or above its timestamp may use the index.

A property constraint takes the same steps, but step 3 validates the entities instead. It pauses at
the first violation, until the entity is corrected or the constraint is dropped.

A partition without writes in progress and without an entity of the label logs READY at once. One
loop starts new indexes, many to a command, and lifts dropped constraints. Another backfills, oldest
first. A long backfill therefore delays neither an index on an unused label nor a constraint's end.

To drop an index, the leader logs DROPPING, which ends maintenance, waits for earlier intents,
deletes the entries, and logs GONE. That marker stays, so that a leader with a stale catalog does
not rebuild the index.

A unique index of vertices needs a step before that, because a lookup in one partition answers for
the vertices of all. Each partition first *retires* it: it refuses lookups, and still enforces the
keys. Maintenance ends only when all partitions have done so and their earlier intents are decided.
The reports carry their clocks, so every write that bypasses the index is later than every lookup.
An unfinished index has no lookups, but takes the same step: the key's partition must not name an
owner whose own partition has stopped releasing keys.

While a partition is down, a dropped constraint therefore stays enforced in all. In a retired index
a taken key gives a retryable conflict, not a violation, because its owner may have given it up in a
partition that has finished.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from cluster_core.catalog.schema.index_progress import ASKED_MAX, Scanned, Violations
from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.catalog.schema.unique_backfill import UniqueBackfill
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.deadlines import Ticker
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import GroupId
from cluster_core.errors import KotobaError
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    has_node_keys,
    has_rule,
    is_constraint,
)
from cluster_core.replication.router import Router

__all__ = ["IndexBackfill"]

log = logging.getLogger("kotoba.indexes")

LOOK_EVERY_S: Final = 0.1
"""Polling interval for new leaderships, retries and plain indexes. A constraint needs no poll."""

GATHER_LOOKS_MAX: Final = 20
"""The most polls for which a start is put off while further indexes keep being declared."""

GROUPS_MAX: Final = 4
"""Partitions that one server backfills concurrently, to leave capacity for clients."""

STARTING_MAX: Final = 32
"""Partitions in which one server starts new indexes concurrently."""


class IndexBackfill:
    """Brings the indexes of the partitions led here into line with the catalog."""

    def __init__(
        self,
        table: IndexTable,
        router: Router,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        unique: UniqueBackfill,
    ) -> None:
        self._table = table
        self._unique = unique
        self._router = router
        self._engine = engine
        self._clock = clock
        self._timeout_s = config.limits.timeout_ms / 1000
        self._partitions: dict[GroupId, PartitionIndexes] = {}
        self._last_id = 0
        self._started = asyncio.Event()
        self._constraint_due = asyncio.Event()
        table.progress.scanned_here = self._scanned
        table.progress.violations_here = self._violations

    async def run_starts(self) -> None:
        """Start the catalog's new indexes and lift its dropped constraints, until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        with (
            self._table.constraint_changes.subscribe(self._on_constraint_change),
            self._table.progress.announcements.subscribe(self._on_announcement),
        ):
            while True:
                await self._gather(looks)
                await self._lift_all()
                if behind := self._behind():
                    await self._begin_all(behind)
                    self._started.set()
                await looks.next_or(self._constraint_due)

    def _on_constraint_change(self, constraint: IndexDefinition) -> None:
        if constraint.state is not IndexState.READY:
            self._constraint_due.set()

    def _on_announcement(self) -> None:
        if any(map(has_node_keys, self._dropped())):  # the last partition may have retired it
            self._constraint_due.set()

    def _behind(self) -> list[PartitionIndexes]:
        catalog = self._table.cache()
        return [
            led for led in self._building() if catalog.changing or not led.has_compared(catalog)
        ]

    def _announce(self) -> None:
        """Announce once for all partitions, if any has taken a step."""
        if moved := [led for led in self._partitions.values() if led.has_news]:
            for partition in moved:
                partition.has_news = False
            self._table.progress.announce()

    async def _gather(self, looks: Ticker) -> None:
        """Wait out a burst of declarations, so that they share one command in each partition.

        A constraint ends the wait, because its client is probably waiting for it.
        """
        for _ in range(GATHER_LOOKS_MAX):
            new = [one for one in self._table.cache().changing.values() if one.id > self._last_id]
            self._last_id = max((one.id for one in new), default=self._last_id)
            if not new or any(map(is_constraint, new)):
                return
            await looks.next_or(self._constraint_due)

    async def _begin_all(self, partitions: list[PartitionIndexes]) -> None:
        await _each(partitions, lambda one: one.begin(self._table.cache()), STARTING_MAX)
        self._announce()

    async def run(self) -> None:
        """Backfill the started indexes and clear the dropped ones, until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await self._drop_all()
            started = {index for one in self._partitions.values() for index in one.cursors}
            for index in sorted(started):
                definition = self._table.cache().by_id.get(index)
                if definition is not None and definition.state < IndexState.DROPPING:
                    await self._backfill(definition)
                    self._announce()
            await looks.next_or(self._started)

    def _dropped(self) -> list[IndexDefinition]:
        changing = self._table.cache().changing.values()
        return [one for one in changing if one.state is IndexState.DROPPING]

    async def _lift_all(self) -> None:
        """Stop enforcing the dropped constraints, built or not, once that is safe."""
        dropped = list(filter(is_constraint, self._dropped()))
        partitions = self._led() if dropped else []
        enforced = [it for it in dropped if any(one.enforces(it.id) for one in partitions)]
        in_use: set[int] = set()
        unique = list(filter(has_node_keys, enforced))
        if unique:
            await _each(partitions, lambda one: one.retire(unique), STARTING_MAX)
            self._announce()
            ids = sorted(one.id for one in unique)
            in_use = set(ids) - await self._table.progress.retired(ids[:ASKED_MAX])
        if unused := [one for one in enforced if one.id not in in_use]:
            await _each(partitions, lambda one: one.lift(unused), STARTING_MAX)
            self._announce()
            self._started.set()

    async def _drop_all(self) -> None:
        if dropped := self._dropped():
            await _each(self._led(), lambda one: one.drop(dropped), GROUPS_MAX)
            self._announce()

    async def _backfill(self, definition: IndexDefinition) -> None:
        partitions = [one for one in self._building() if definition.id in one.cursors]
        if has_rule(definition):
            await _each(partitions, lambda one: one.validate(definition), GROUPS_MAX)
            partitions = [one for one in partitions if one.is_validated(definition.id)]
        elif not definition.unique:
            pacer = self._router.host.pacer
            await _each(partitions, lambda one: one.backfill(definition, pacer), GROUPS_MAX)
        if not definition.unique:
            return
        try:
            await self._unique.run_pass(definition, partitions)
        except KotobaError as error:
            log.debug("the backfill of index %d will be retried: %s", definition.id, error.detail)

    def _led(self) -> list[PartitionIndexes]:
        """Return the partitions led here, and forget those of earlier leaderships."""
        before, self._partitions = self._partitions, {}
        for group in self._router.led_here():
            replica, evaluation = self._router.leading(group)
            one = before.get(group)
            if one is None or one.evaluation is not evaluation:
                one = PartitionIndexes(replica, self._engine, self._clock, self._timeout_s)
            self._partitions[group] = one
        return list(self._partitions.values())

    def _building(self) -> list[PartitionIndexes]:
        """A standby's partitions build between windows instead (``jobs/standby/partitions.py``)."""
        return [one for one in self._led() if one.evaluation.mode.name != "following"]

    def _scanned(self) -> Scanned:
        return [
            (index, group, cursor.fraction)
            for group, one in self._partitions.items()
            for index, cursor in one.cursors.items()
            if cursor.after or cursor.kinds_done
        ]

    def _violations(self) -> Violations:
        return [
            (index, cursor.violation)
            for one in self._partitions.values()
            for index, cursor in one.cursors.items()
            if cursor.violation
        ]


async def _each(
    partitions: Sequence[PartitionIndexes],
    step: Callable[[PartitionIndexes], Awaitable[None]],
    at_once: int,
) -> None:
    """Run ``step`` in every partition, starting one per turn. Failures wait for the next poll."""
    running = asyncio.Semaphore(at_once)

    async def attempt(one: PartitionIndexes) -> None:
        try:
            await step(one)
        except KotobaError as error:
            log.debug("index work in group %d will be retried: %s", one.replica.group, error.detail)
        finally:
            running.release()

    async with asyncio.TaskGroup() as tasks:
        for one in partitions:
            await running.acquire()
            tasks.create_task(attempt(one))
            await give_way()
