"""Test statements written as functions of a store, independent of the planner."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.cypher.notifications import NOTHING_TO_REVIEW
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.statements import Access, CypherResult, Statement, Table, Traits
from cluster_core.cypher.store import Search, Store
from cluster_core.cypher.values import Datum

__all__ = ["Work", "found", "perform"]

Work = Callable[[Store], Awaitable[Any]]


@dataclass(frozen=True)
class _Function:
    work: Work
    access: Access
    in_transactions: bool
    reads_files: bool = False
    requirements = Requirements()
    fingerprint = "function"
    node_usage = None
    review = NOTHING_TO_REVIEW
    traits = Traits(reads_graph=True)

    @property
    def may_batch(self) -> bool:
        return self.in_transactions

    async def run(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        world: FunctionContext,
        governor: ResourceGovernor,
        *,
        stream: bool = False,
    ) -> Table:
        return Table(columns=["it"], rows=[[await self.work(store)]])


async def perform(
    cluster: KotobaCluster,
    work: Work,
    access: Access = "write",
    *,
    key: str | None = None,
    in_transactions: bool = False,
    timeout_ms: int = 30_000,
) -> CypherResult:
    """Its one row has what ``work`` returns."""
    statement = Statement(
        work.__name__, _Function(work, access, in_transactions), {}, 0, integer_ids=False
    )
    return await cluster.node.default.statements.run(
        statement, Freshness(), None, key, "", in_ms(timeout_ms)
    )


async def found(store: Store, search: Search) -> list[Any]:
    return [one async for page in store.scan(search, first=2) for one in page]
