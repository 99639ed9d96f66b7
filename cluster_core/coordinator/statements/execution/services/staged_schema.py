"""The schema as one transaction sees it: the catalog, plus changes that stay here until it commits.

A rollback therefore has nothing to undo. A single change commits like a command outside a
transaction, so the long build of a constraint outlasts a timeout. Several commit as one batch
(``catalog/schema/index_batches.py``).
"""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import count
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.schema.index_batches import (
    Creation,
    IndexBatch,
    Namespace,
    Removal,
    schema_conflict,
)
from cluster_core.catalog.schema.indexes import checked_declaration, require_room_for
from cluster_core.common.scheduling.deadlines import in_ms, left_ms
from cluster_core.common.versioning.versions import V0_10_COMMAND_BATCHES, require_version
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.services.constraint_scan import first_violation
from cluster_core.coordinator.statements.execution.services.schema import (
    LAST_POLL_MS,
    POLL_INTERVAL_S,
    Schema,
    require_short_name,
    stored_kind,
)
from cluster_core.cypher.store import Index
from cluster_core.errors import KotobaError, NotFound, OutcomeUnknown, TooLarge, Unavailable
from cluster_core.graph.indexes.definitions import IndexDefinition, is_constraint, name_of

__all__ = ["StagedSchema"]

_TOKEN_BYTES: Final = 16


class StagedSchema(Schema):
    """An index that it has created has a negative id."""

    def __init__(self, context: StatementContext) -> None:
        super().__init__(context)
        self._removals: dict[int, Removal] = {}
        self._creations: dict[int, Creation] = {}
        self._policies: dict[int, tuple[IndexDefinition, int | None]] = {}
        self._ids = count(-1, -1)
        self._awaited: set[str] = set()

    @property
    def change_count(self) -> int:
        return len(self._removals) + len(self._creations) + len(self._policies)

    # Statements.

    async def declared(self, deadline: float) -> list[Index]:
        indexes = [it for it in await super().declared(deadline) if it.id not in self._removals]
        for position, index in enumerate(indexes):
            if index.id in self._policies:
                changed = self._context.expiry.with_policy(*self._policies[index.id])
                indexes[position] = Index.of(changed)
        return indexes + [Index.of(it.model, "building", 0.0) for it in self._with_policies()]

    def _with_policies(self) -> tuple[Creation, ...]:
        """Return the creations. Another transaction's equal index would lack the policy of one."""
        with_policy, policies = self._context.expiry.with_policy, self._policies
        return tuple(
            Creation(with_policy(*policies[index]), False) if index in policies else creation
            for index, creation in self._creations.items()
        )

    def _visible(self, definitions: Iterable[IndexDefinition]) -> list[IndexDefinition]:
        kept = [one for one in super()._visible(definitions) if one.id not in self._removals]
        return kept + [creation.model for creation in self._creations.values()]

    async def _namespace(self, deadline: float) -> Namespace:
        return Namespace(self._visible(await self._table.newest(deadline)))

    async def create(
        self, index: Index, deadline: float, activity: Activity, *, may_exist: bool = False
    ) -> Index | None:
        require_short_name(index)
        self._context.router.value_gate.check_type(index.property_type)
        limits = self._context.limits
        model = replace(
            checked_declaration(
                index.label,
                index.properties,
                limits,
                index.unique,
                stored_kind(index),
                index.search,
            ).definition(),
            id=next(self._ids),
            name=index.name,
            for_relationships=index.for_relationships,
            property_type=index.property_type,
        )
        namespace = await self._namespace(deadline)
        self._table.require_open()
        if (rival := namespace.rival_of(model)) is not None:
            if is_constraint(rival) and rival.id > 0:
                await self._require_built(rival, deadline, activity)
            return Index.of(rival)
        require_room_for(len(namespace.by_id) + 1, limits)
        self._creations[model.id] = Creation(_named_apart(model, namespace), may_exist)
        self._require_committable()
        if is_constraint(model) and (
            violation := await first_violation(self._context, model, deadline)
        ):
            raise violation
        return None

    async def drop(self, index: Index, deadline: float, *, may_be_gone: bool = False) -> bool:
        definition = (await self._namespace(deadline)).by_id.get(index.id)
        self._table.require_open()
        self._policies.pop(index.id, None)
        if definition is not None and self._creations.pop(index.id, None) is None:
            self._removals[index.id] = Removal(definition, may_be_gone)
            self._require_committable()
        return definition is not None

    async def set_expiry(self, index: Index, after_ms: int | None, deadline: float) -> None:
        definition = (await self._namespace(deadline)).by_id.get(index.id)
        self._table.require_open()
        if definition is None:
            raise NotFound("the index was dropped")
        self._policies[index.id] = definition, after_ms
        self._require_committable()

    def await_at_commit(self, indexes: Sequence[Index]) -> list[Index]:
        self._awaited.update(index.name for index in indexes if index.id < 0)
        return [index for index in indexes if index.id > 0]

    def _require_committable(self) -> None:
        if self.change_count > 1:
            feature = "a transaction with several changes of the schema"
            require_version(self._context.router.cluster_version(), V0_10_COMMAND_BATCHES, feature)

    # The commit.

    async def commit(self, deadline: float, activity: Activity) -> None:
        """Raises Conflict if a concurrent command is in the way."""
        if self.change_count > 1:
            await self._commit_together(deadline, activity)
        else:
            await self._commit_singly(deadline, activity)
        if self._awaited:
            await self._await_indexes(deadline)

    async def _commit_singly(self, deadline: float, activity: Activity) -> None:
        activity.require_alive()
        if not self._has_constraints():  # the build of one can be terminated
            activity.begin_commit()
        for removal in self._removals.values():
            if (
                not await super().drop(Index.of(removal.index), deadline)
                and not removal.may_be_gone
            ):
                raise schema_conflict("dropped", removal.index)
        for creation in self._creations.values():
            index = Index.of(creation.model)._replace(name=creation.model.name)
            rival = await self._declare(index, deadline, activity)
            if rival is not None and not creation.accepts(rival):
                raise schema_conflict("created", rival)
        for definition, after_ms in self._policies.values():
            try:
                await super().set_expiry(Index.of(definition), after_ms, deadline)
            except NotFound:
                raise schema_conflict("dropped", definition) from None

    def _has_constraints(self) -> bool:
        return any(is_constraint(creation.model) for creation in self._creations.values())

    async def _commit_together(self, deadline: float, activity: Activity) -> None:
        context, batches = self._context, self._context.index_batches
        with batches.building(context.random.randbytes(_TOKEN_BYTES)) as builder:
            batch = IndexBatch(
                builder,
                tuple(self._removals.values()),
                self._with_policies(),
                tuple(policy for index, policy in self._policies.items() if index > 0),
            )
            try:
                if self._has_constraints():
                    await self._build_constraints(batch, deadline, activity)
                activity.begin_commit()
                created = await batches.commit(batch, deadline)
            except KotobaError:
                if self._has_constraints():
                    await batches.abort(builder, in_ms(context.limits.timeout_ms))
                raise
        searches = (index for index in created if index.search is not None)
        await asyncio.gather(*(self._await_small_build(index, deadline) for index in searches))

    async def _build_constraints(
        self, batch: IndexBatch, deadline: float, activity: Activity
    ) -> None:
        """Nothing is committed yet, so every failure is certain."""
        try:
            for constraint in await self._context.index_batches.prepare(batch, deadline):
                await self._require_built(constraint, deadline, activity)
        except OutcomeUnknown:
            if left_ms(deadline) >= LAST_POLL_MS:
                raise Unavailable("the cluster's leader was lost; nothing is committed") from None
            raise TooLarge(
                "the constraints were not built within the timeout, and the transaction is rolled "
                "back; ask for a longer timeout, or create each constraint by itself",
                name="timeout_ms",
            ) from None

    async def _await_indexes(self, deadline: float) -> None:
        with suppress(KotobaError):
            while left_ms(deadline) >= LAST_POLL_MS:
                awaited = (
                    it for it in await super().declared(deadline) if it.name in self._awaited
                )
                if not (building := [index for index in awaited if index.state == "building"]):
                    return
                self.expedite(building)
                await asyncio.sleep(POLL_INTERVAL_S)
        raise OutcomeUnknown(
            "the transaction is committed, and its indexes are still being built. To keep waiting, "
            "CALL db.awaitIndexes()",
            committed=1,
        )


def _named_apart(model: IndexDefinition, namespace: Namespace) -> IndexDefinition:
    """Name an unnamed index if its default name is in use."""
    names = set(map(name_of, namespace.by_id.values()))
    if model.name or name_of(model) not in names:
        return model
    candidates = (f"{name_of(model)}_{number}" for number in count(max(0, *namespace.by_id) + 1))
    return replace(model, name=next(name for name in candidates if name not in names))
