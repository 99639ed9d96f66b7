"""Schema commands: named indexes and constraints. Creating a constraint waits until it holds."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property, lru_cache
from typing import Final

from cluster_core.common.scheduling.deadlines import Ticker, left_ms, now
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.services.build_progress import BuildProgress
from cluster_core.coordinator.statements.execution.services.constraint_scan import (
    creation_failed,
    duplicates_found,
)
from cluster_core.cypher.errors import SchemaError
from cluster_core.cypher.store import Index, Of
from cluster_core.errors import Conflict, CutOff, NotFound, OutcomeUnknown, Terminated
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    is_constraint,
    name_of,
)
from cluster_core.graph.model.values import invalid

__all__ = [
    "LAST_POLL_MS",
    "POLL_INTERVAL_S",
    "Schema",
    "require_short_name",
    "stored_kind",
]

NAME_MAX: Final = 256
"""The longest name, in characters. It enters the log of every partition."""
_INDEXES_PER_TURN: Final = 1_000
POLL_INTERVAL_S: Final = 0.05
"""A wait for a constraint polls for its progress and violations. The end of the build wakes it."""
POLL_INTERVAL_S_MAX: Final = 0.2
POLL_BACKOFF: Final = 1.2
"""The polls of a long build become rarer, because each reads in every partition."""
LAST_POLL_MS: Final = 250
"""A wait for a constraint ends this long before its deadline, to report the build's progress."""
SMALL_BUILD_S: Final = 1.0
"""The creation of a search index waits this long for its build on this server."""


class Schema:
    """Adapts the index table to Cypher's view of indexes. Each change commits by itself."""

    def __init__(self, context: StatementContext) -> None:
        self._context = context
        self._table = context.indexes
        self._searches = context.searches

    @cached_property
    def progress(self) -> BuildProgress:
        return BuildProgress()

    def ready(self, labels: Iterable[str]) -> list[Index]:
        """Return the ready indexes on ``labels`` that this server knows."""
        return list(map(_as_ready_index, self._table.ready_on(labels)))

    async def declared(self, deadline: float) -> list[Index]:
        indexes, time_slice = [], TimeSlice(_INDEXES_PER_TURN)
        for one, status in await self._table.declared(deadline):
            if one.state < IndexState.DROPPING and one.search is not None:
                state, percent, failure = self._searches.population(one)
                indexes.append(Index.of(one, state, percent)._replace(failure=failure))
            elif one.state < IndexState.DROPPING:
                indexes.append(Index.of(one, status.state, status.population_percent))
            await time_slice.spend(1)
        return indexes

    async def named(self, name: str, deadline: float) -> list[Index]:
        """Like :meth:`declared` for one name, without asking the partitions for their progress."""
        visible = self._visible(await self._table.newest(deadline))
        return [Index.of(one) for one in visible if name_of(one) == name]

    def _visible(self, definitions: Iterable[IndexDefinition]) -> list[IndexDefinition]:
        return [one for one in definitions if one.state < IndexState.DROPPING]

    async def indexed_names(self, of: Of, deadline: float | None) -> set[str]:
        """Without a ``deadline``, answer from the definitions that this server knows."""
        definitions = (
            self._table.known() if deadline is None else await self._table.newest(deadline)
        )
        return {
            name
            for one in self._visible(definitions)
            if one.for_relationships == (of == "edges")
            for name in Index.of(one).labels
        }

    def expedite(self, indexes: Sequence[Index]) -> None:
        for index in indexes:
            if index.state == "building" and (local := self._searches.local.get(index.id)):
                local.pacing.note_delayed_search()

    def await_at_commit(self, indexes: Sequence[Index]) -> list[Index]:
        return list(indexes)

    async def set_expiry(self, index: Index, after_ms: int | None, deadline: float) -> None:
        await self._context.expiry.change(index.id, after_ms, deadline)

    async def create(
        self, index: Index, deadline: float, activity: Activity, *, may_exist: bool = False
    ) -> Index | None:
        """Implements ``Store.create_index``. ``activity`` gets the progress of a wait."""
        require_short_name(index)
        existing = await self._declare(index, deadline, activity)
        return None if existing is None else Index.of(existing)

    async def _declare(
        self, index: Index, deadline: float, activity: Activity
    ) -> IndexDefinition | None:
        activity.builds_constraint = index.is_constraint
        try:
            declared, is_new = await self._table.declare(
                index.label,
                index.properties,
                deadline,
                unique=index.unique,
                name=index.name,
                for_relationships=index.for_relationships,
                kind=stored_kind(index),
                property_type=index.property_type,
                search=index.search,
            )
            violation = None
            if is_constraint(declared):
                with self._end_of_build(declared) as ended:
                    violation = await self._await_build(declared, ended, deadline, activity)
            elif is_new and declared.search is not None:
                await self._await_small_build(declared, deadline)
        finally:
            activity.builds_constraint = False
        if activity.reason is not None and not activity.is_committing:
            error = activity.error()
            # A client that lost its connection may be waiting for the same build elsewhere.
            if is_new and not activity.client.is_gone and not await self._undo(declared, deadline):
                error = Terminated(f"{error.detail}, but its constraint was built and stays")
            raise error
        # The data may have been corrected since, and the constraint built.
        if violation and (not is_new or await self._undo(declared, deadline)):
            raise violation
        return None if is_new else declared

    async def _require_built(
        self, constraint: IndexDefinition, deadline: float, activity: Activity
    ) -> None:
        with self._end_of_build(constraint) as ended:
            violation = await self._await_build(constraint, ended, deadline, activity)
        activity.require_alive()
        if violation:
            raise violation

    @contextmanager
    def _end_of_build(self, declared: IndexDefinition) -> Iterator[asyncio.Event]:
        """Yield an event that is set when a constraint becomes ready here, or is dropped."""
        ended = asyncio.Event()

        def on_change(constraint: IndexDefinition) -> None:
            if constraint.id == declared.id and constraint.state is not IndexState.BUILDING:
                ended.set()

        with self._table.constraint_changes.subscribe(on_change):
            yield ended

    async def _await_build(
        self, declared: IndexDefinition, ended: asyncio.Event, deadline: float, activity: Activity
    ) -> SchemaError | None:
        """Wait until a constraint is ready or ``activity`` is terminated, or return the error for
        data that violates it. Raises SchemaError if it is dropped.
        """
        current: IndexDefinition | None = declared
        pause_s = POLL_INTERVAL_S
        while activity.reason is None:
            if current is None and declared.builder is not None:
                raise Conflict("the cluster's leader lost contact with this server; try again")
            if current is None:
                raise creation_failed("it was dropped while it was being built")
            if current.state is IndexState.READY:
                break
            status = await self._table.status(current)
            if status.violation:
                return creation_failed(status.violation)
            if status.twins:
                return duplicates_found(current, status.twins[0])
            building = Index.of(current, status.state, status.population_percent)
            activity.details = self.progress.describe([building], now())
            if left_ms(deadline) < LAST_POLL_MS:
                done = f"{status.partitions_done} of {status.partition_count} partitions are done"
                raise OutcomeUnknown(
                    f"the constraint is declared, and still being built: {done}. "
                    f"{activity.details}. To keep waiting, repeat the statement with IF NOT EXISTS"
                )
            await Ticker(pause_s).next_or(ended)
            pause_s = min(pause_s * POLL_BACKOFF, POLL_INTERVAL_S_MAX)
            with _after_declaring():
                current = await self._table.current(declared, deadline)
        return None

    async def _await_small_build(self, declared: IndexDefinition, deadline: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(min(SMALL_BUILD_S, left_ms(deadline) / 2_000)):
                while self._searches.population(declared).state == "building":  # noqa: ASYNC110
                    await asyncio.sleep(POLL_INTERVAL_S / 5)

    async def _undo(self, declared: IndexDefinition, deadline: float) -> bool:
        """Drop an index unless it is ready, and so relied on. Return True if it is gone."""
        with _after_declaring():
            await self._table.cancel_build(declared, deadline)
            return await self._table.current(declared, deadline) is None

    async def drop(self, index: Index, deadline: float, *, may_be_gone: bool = False) -> bool:
        with suppress(NotFound):
            await self._table.drop(
                index.label,
                index.properties,
                deadline,
                unique=index.unique,
                name=index.name,
                for_relationships=index.for_relationships,
                kind=stored_kind(index),
                search=index.search,
                wait=True,
            )
            return True
        return False


@contextmanager
def _after_declaring() -> Iterator[None]:
    """Guard the steps after a declaration, whose errors must not claim that nothing happened."""
    try:
        yield
    except CutOff:
        raise OutcomeUnknown("the constraint was declared before this server was cut off") from None


def require_short_name(index: Index) -> None:
    if len(index.name) > NAME_MAX:
        raise invalid([{"where": "name", "why": f"has more than {NAME_MAX} characters"}])


def stored_kind(index: Index) -> str:
    return "range" if index.kind == "unique" else index.kind


_as_ready_index: Final = lru_cache(1_024)(Index.of)
"""Every statement with a choice of plans compares its indexes with those of its plan."""
