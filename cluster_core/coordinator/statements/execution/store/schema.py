"""``cypher.store.Schema``: indexes, constraints and the statistics for the planner."""

from collections.abc import Collection, Sequence

from cluster_core.common.reports.metrics import ExpiryStatus
from cluster_core.common.scheduling.deadlines import now
from cluster_core.common.security.read_policy import ReadPolicy
from cluster_core.common.types import name_of
from cluster_core.coordinator.statements.execution.services.schema import Schema
from cluster_core.coordinator.statements.execution.store.cache_access import StoreCacheAccess
from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.cypher.notifications import unreachable_servers
from cluster_core.cypher.statements import Effects
from cluster_core.cypher.store import GraphStatistics, Index, IndexUse, Of
from cluster_core.errors import Forbidden, InvalidRequest
from cluster_core.graph.model.records import EDGE, VERTEX

__all__ = ["StoreSchema"]


class StoreSchema(StoreCacheAccess):
    @property
    def _own_schema(self) -> Schema:
        """The schema with the transaction's changes. Plans use only the committed one."""
        return self._schema if self.commands is None else self.commands.schema

    async def graph_stats(self, labels: Collection[str], types: Collection[str]) -> GraphStatistics:
        sampler = self._context.sampler
        nodes, edges = await sampler.of_each(VERTEX, labels), await sampler.of_each(EDGE, types)
        indexes = self._schema.ready([*labels, *types])
        cached = self.cache_statistics() if types else None
        return GraphStatistics(
            nodes,
            edges,
            indexes,
            cached,
            None,
            sampler.epoch,
            self.is_restricted,
            has_creation_order=self._context.limits.row_order == "created",
        )

    async def catch_up_statistics(self, labels: Collection[str], types: Collection[str]) -> bool:
        reader = self.snapshot_reader
        if reader.will_speculate:  # its scan limit is low, and the next attempt does wait
            return False
        return await self._context.sampler.catch_up(labels, types, reader.deadline)

    def ready_indexes(self, labels: Sequence[str]) -> Sequence[Index]:
        return self._schema.ready(labels)

    def expedite_builds(self, indexes: Sequence[Index]) -> None:
        self._schema.expedite(indexes)

    def await_at_commit(self, indexes: Sequence[Index]) -> list[Index]:
        return self._own_schema.await_at_commit(indexes)

    def discard_statistics(self, label: str | None) -> None:
        self._context.sampler.discard(label)

    async def indexes(self) -> list[Index]:
        declared = await self._own_schema.declared(self.snapshot_reader.deadline)
        self._report(self._schema.progress.describe(declared, now()))  # db.awaitIndexes polls this
        return declared

    async def with_reads(self, indexes: Sequence[Index]) -> list[Index]:
        usage, silent = await self._context.reads.index_reads.merged(self._context.activity.peers())
        self.warning = unreachable_servers(list(map(name_of, silent))) if silent else None
        since_ms, reads = usage.since_ms, usage.reads
        return [
            index._replace(usage=IndexUse(since_ms, *reads.get(index.id, ()))) for index in indexes
        ]

    async def indexes_named(self, name: str) -> list[Index]:
        return await self._own_schema.named(name, self.snapshot_reader.deadline)

    async def indexed_names(self, of: Of) -> set[str]:
        reader, policy = self.snapshot_reader, self._context.policy
        deadline = reader.deadline if reader.consistency == "strong" else None
        names = await self._own_schema.indexed_names(of, deadline)
        return {name for name in names if policy is None or policy.of(of).shows([name])}

    def _report(self, details: str) -> None:
        if self.activity is not None:
            self.activity.details = details

    def _begin_change(self) -> None:
        self._begin_side_effect()
        if self.changes.touched:
            raise ProcedureCallFailed(
                "Cannot perform schema updates in a transaction that has performed data updates. "
                "Commit those first"
            )

    async def create_index(self, index: Index, *, may_exist: bool = False) -> Index | None:
        if self.activity is None:
            raise InvalidRequest("the creation of an index cannot be replayed")
        if (policy := self._context.policy) and (index.is_constraint or index.kind == "fulltext"):
            _require_visible(index, policy)
        self._begin_change()
        existing = await self._own_schema.create(
            index, self.snapshot_reader.deadline, self.activity, may_exist=may_exist
        )
        if existing is None:
            self._counters.add_lasting(
                Effects(constraints_added=1) if index.is_constraint else Effects(indexes_added=1)
            )
        return existing

    async def drop_index(self, index: Index, *, may_be_gone: bool = False) -> bool:
        self._begin_change()
        was_there = await self._own_schema.drop(
            index, self.snapshot_reader.deadline, may_be_gone=may_be_gone
        )
        if was_there:
            self._counters.add_lasting(
                Effects(constraints_removed=1)
                if index.is_constraint
                else Effects(indexes_removed=1)
            )
        return was_there

    async def set_expiry(self, index: Index, after_ms: int | None) -> None:
        self._begin_change()
        await self._own_schema.set_expiry(index, after_ms, self.snapshot_reader.deadline)

    async def expiry_statuses(self) -> dict[int, ExpiryStatus]:
        self._begin_unrepeatable()
        return await self._context.expiry.statuses(self.snapshot_reader.deadline)


def _require_visible(index: Index, policy: ReadPolicy) -> None:
    """The validation of a constraint, and full-text scores, would tell of hidden values."""
    elements = policy.edges if index.for_relationships else policy.nodes
    shows_ends = not index.for_relationships or policy.nodes.shows_matches(())
    if not shows_ends or not all(
        elements.shows_matches([name]) and elements.shows_key_of_matches([name], key)
        for name in index.labels
        for key in index.properties
    ):
        raise Forbidden(
            "Permission denied: this constraint or full-text index may cover data that is hidden "
            "from your user"
        )
