"""Index batches: several changes of the schema in one entry of the meta group's log.

A constraint holds only once every partition has validated it, and that may fail. So a batch with
new constraints commits in two steps:

1. **Prepare.** One entry declares them as *provisional*. Partitions build and enforce them like any
   other, but no listing, plan, backup or other command sees them.
2. **Commit.** Once all are ready, one entry makes them ordinary, and has all other changes.

A provisional constraint names its *builder*: the server that commits, and a token. The builder
drops it if the commit fails. If the builder has crashed, the meta leader does. That is always safe,
because step 2 then fails.
"""

import asyncio
import logging
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from cluster_core.catalog import journal
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.schema.expiry_policies import APPLIED_WAIT_S, ExpiryPolicies
from cluster_core.catalog.schema.indexes import IndexTable, declare_one, drop_in, require_room_for
from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.deadlines import Ticker, now, within
from cluster_core.common.types import NodeId
from cluster_core.errors import Conflict, KotobaError
from cluster_core.graph.indexes.definitions import (
    Builder,
    ExpiryMs,
    IndexDefinition,
    IndexState,
    is_constraint,
    name_of,
    target_of,
)
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm

__all__ = ["Creation", "IndexBatch", "IndexBatches", "Namespace", "Removal", "schema_conflict"]

log = logging.getLogger("kotoba.indexes")

LOOK_EVERY_S: Final = 1.0
SILENCE_S_MAX: Final = 10.0
"""A builder that does not respond for so long has lost its provisional constraints."""


class Creation(msgspec.Struct, array_like=True, frozen=True):
    model: IndexDefinition
    may_exist: bool
    """True if an equal one that another transaction has created meanwhile is no conflict."""

    def accepts(self, other: IndexDefinition) -> bool:
        rules = {(target_of(one), one.kind, one.property_type) for one in (self.model, other)}
        return self.may_exist and len(rules) == 1


class Removal(msgspec.Struct, array_like=True, frozen=True):
    index: IndexDefinition
    may_be_gone: bool


class IndexBatch(msgspec.Struct, array_like=True, frozen=True):
    builder: Builder
    removals: tuple[Removal, ...]
    creations: tuple[Creation, ...]
    policies: tuple[tuple[IndexDefinition, ExpiryMs | None], ...]
    """The new expiry policies of existing indexes."""


class _Committed(msgspec.Struct, array_like=True, frozen=True):
    index: int
    created: list[IndexDefinition]


_PREPARE: Final = Method("index.batch.prepare", IndexBatch, list[IndexDefinition])
_COMMIT: Final = Method("index.batch.commit", IndexBatch, _Committed)
_ABORT: Final = Method("index.batch.abort", tuple[NodeId, bytes], list[IndexDefinition])
_IS_RUNNING: Final = Method("index.batch.running", tuple[NodeId, bytes], bool)


class Namespace:
    """The names and targets of the indexes that are declared, of which none may occur twice."""

    def __init__(self, definitions: Iterable[IndexDefinition]) -> None:
        self.by_id = {
            one.id: one
            for one in definitions
            if one.state < IndexState.DROPPING and one.builder is None
        }
        self._by_target = {target_of(one): one for one in self.by_id.values()}
        self._by_name = {one.name: one for one in self.by_id.values() if one.name}

    def rival_of(self, model: IndexDefinition) -> IndexDefinition | None:
        """Return the equivalent index, or else the one with the same name."""
        return self._by_target.get(target_of(model)) or self._by_name.get(model.name)


class _Plan(NamedTuple):
    """The changes that a batch makes to the current catalog."""

    dropped: list[IndexDefinition]
    created: list[IndexDefinition]
    policies: list[IndexDefinition]


class IndexBatches:
    """Commits the batches of one database. Each step raises Conflict if another change is in the
    way, and the errors of :meth:`MetaGroup.ask`.
    """

    def __init__(
        self,
        meta: MetaGroup,
        router: Router,
        table: IndexTable,
        expiry: ExpiryPolicies,
        limits: LimitConfig,
    ) -> None:
        self._meta = meta
        self._rpc = router.rpc
        self._table = table
        self._expiry = expiry
        self._limits = limits
        self._running: set[Builder] = set()
        self._heard_at: dict[Builder, float] = {}
        meta.serve(_PREPARE, self._serve_prepare)
        meta.serve(_COMMIT, self._serve_commit)
        meta.serve(_ABORT, self._serve_abort)
        router.rpc.serve(_IS_RUNNING, self._serve_is_running)

    # At the builder.

    @contextmanager
    def building(self, token: bytes) -> Iterator[Builder]:
        """Yield a builder, whose provisional constraints last until the block ends."""
        self._running.add(builder := (self._rpc.node_id, token))
        try:
            yield builder
        finally:
            self._running.remove(builder)

    async def prepare(self, batch: IndexBatch, deadline: float) -> list[IndexDefinition]:
        """Take step 1, and return the provisional constraints."""
        return await self._meta.ask(_PREPARE, batch, deadline)

    async def commit(self, batch: IndexBatch, deadline: float) -> list[IndexDefinition]:
        """Take step 2, and return the new indexes. Waits as ``IndexTable.drop`` does."""
        committed = await self._meta.ask(_COMMIT, batch, deadline)
        with suppress(TimeoutError, KotobaError):  # the next statement reads the local catalog
            async with asyncio.timeout(APPLIED_WAIT_S):
                if (replica := self._meta.replica) is not None:
                    await replica.reached(committed.index)
        await self._await_ends((removal.index for removal in batch.removals), deadline)
        return committed.created

    async def abort(self, builder: Builder, deadline: float) -> None:
        """Drop the provisional constraints, or leave that to the meta leader."""
        with suppress(KotobaError):
            await self._await_ends(await self._meta.ask(_ABORT, builder, deadline), deadline)

    async def _await_ends(self, dropped: Iterable[IndexDefinition], deadline: float) -> None:
        await asyncio.gather(*(self._table.await_end(index, deadline) for index in dropped))

    async def _serve_is_running(self, peer: NodeId, builder: Builder) -> bool:
        return builder in self._running

    # At the meta leader.

    async def _serve_prepare(self, peer: NodeId, batch: IndexBatch) -> list[IndexDefinition]:
        replica, evaluation, plan = await self._planned(batch)
        if not (constraints := list(filter(is_constraint, plan.created))):
            return []
        draft = self._meta.draft(replica)
        provisional = [
            declare_one(draft, evaluation, replace(model, builder=batch.builder))
            for model in constraints
        ]
        await self._meta.propose(replica, draft)
        return provisional

    async def _serve_commit(self, peer: NodeId, batch: IndexBatch) -> _Committed:
        replica, evaluation, plan = await self._planned(batch)
        built = {target_of(one): one for one in _provisional(evaluation, batch.builder)}
        for model in filter(is_constraint, plan.created):
            if (own := built.get(target_of(model))) is None or own.state is not IndexState.READY:
                await confirm(replica)
                raise Conflict(f"the constraint `{name_of(model)}` was not built; try again")
        draft = self._meta.draft(replica)
        journal.record_indexes(draft, evaluation, *plan.dropped, are_dropped=True)
        drop_in(draft, *plan.dropped)
        created = []
        for model in plan.created:
            if is_constraint(model):
                # A restore of an earlier time must not get it, and that goes by `since`.
                index = replace(built.pop(target_of(model)), builder=None, since=draft.timestamp)
                draft.amend(index)
            else:
                index = declare_one(draft, evaluation, model)
            created.append(index)
        journal.record_indexes(draft, evaluation, *created, are_dropped=False)
        drop_in(draft, *built.values())
        for index in plan.policies:
            draft.amend(index)
        await (self._meta.propose(replica, draft) if draft else confirm(replica))
        for index in plan.policies:
            self._expiry.log_policy(index)
        return _Committed(replica.applied, created)

    async def _planned(self, batch: IndexBatch) -> tuple[Replica, Evaluation, _Plan]:
        """Yields to the event loop only if it raises."""
        replica, evaluation = self._meta.leading()
        if evaluation.mode.name != "open":
            raise evaluation.mode.refusal()
        try:
            return replica, evaluation, self._plan(evaluation, batch)
        except KotobaError:
            await confirm(replica)
            raise

    def _plan(self, evaluation: Evaluation, batch: IndexBatch) -> _Plan:
        alive, plan = Namespace(evaluation.definitions.values()).by_id, _Plan([], [], [])
        for removal in batch.removals:
            if (index := alive.pop(removal.index.id, None)) is not None:
                plan.dropped.append(index)
            elif not removal.may_be_gone:
                raise schema_conflict("dropped", removal.index)
        for index, after_ms in batch.policies:
            if index.id not in alive:
                raise schema_conflict("dropped", index)
            plan.policies.append(self._expiry.with_policy(alive[index.id], after_ms))
        remaining = Namespace(alive.values())
        for creation in batch.creations:
            if (rival := remaining.rival_of(creation.model)) is None:
                plan.created.append(creation.model)
            elif not creation.accepts(rival) or _may_fail(rival):
                raise schema_conflict("created", rival)
        if plan.created:
            require_room_for(len(alive) + len(plan.created), self._limits)
        return plan

    async def _serve_abort(self, peer: NodeId, builder: Builder) -> list[IndexDefinition]:
        replica, evaluation = self._meta.leading()
        if provisional := _provisional(evaluation, builder):
            drop_in(draft := self._meta.draft(replica), *provisional)
            await self._meta.propose(replica, draft)
        return provisional

    async def run(self) -> None:
        """Drop orphaned constraints while this server leads the meta group, until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            try:
                await self._drop_orphans()
            except KotobaError as error:
                log.debug("dropping provisional constraints will be retried: %s", error.detail)

    async def _drop_orphans(self) -> None:
        replica = self._meta.replica
        is_leading = replica is not None and replica.evaluation is not None
        builders = sorted({*self._table.cache().provisional.values()}) if is_leading else []
        self._heard_at = {builder: self._heard_at.get(builder, now()) for builder in builders}
        for builder in builders:
            if not await self._may_be_running(builder):
                await self._serve_abort(self._rpc.node_id, builder)

    async def _may_be_running(self, builder: Builder) -> bool:
        try:
            is_running = await self._rpc.call(
                builder[0], _IS_RUNNING, builder, within(LOOK_EVERY_S)
            )
        except KotobaError:
            return now() - self._heard_at[builder] < SILENCE_S_MAX
        self._heard_at[builder] = now()
        return is_running


def schema_conflict(verb: str, index: IndexDefinition) -> Conflict:
    noun = "constraint" if is_constraint(index) else "index"
    return Conflict(
        f"a concurrent command has {verb} the {noun} `{name_of(index)}`, so no command of this "
        "transaction was committed; try again"
    )


def _may_fail(index: IndexDefinition) -> bool:
    return is_constraint(index) and index.state is not IndexState.READY


def _provisional(evaluation: Evaluation, builder: Builder) -> list[IndexDefinition]:
    own = (one for one in evaluation.definitions.values() if one.builder == builder)
    return [one for one in own if one.state < IndexState.DROPPING]
