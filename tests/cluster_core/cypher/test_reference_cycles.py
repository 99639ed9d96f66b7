"""Tests that a statement's state, with the cache generation in it, is freed when it ends."""

import asyncio
import gc
import weakref

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.context import ExecutionContext
from tests.cluster_core.cypher.town import STORAGES, TOWN, rows_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request):
    async with single_node(
        ClusterConfig(partition_count=2, storage=STORAGES[request.param])
    ) as node:
        await rows_of(node, TOWN)
        yield node


@pytest.fixture
def runs(monkeypatch):
    """Weak references to the execution contexts, which only reference counting can free."""
    runs, close = [], ExecutionContext.close
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    monkeypatch.setattr(
        ExecutionContext, "close", lambda run: runs.append(weakref.ref(run)) or close(run)
    )
    gc.disable()
    yield runs
    gc.enable()


async def are_freed(runs):
    for _ in range(5):
        await asyncio.sleep(0)
    return [run() for run in runs] == [None]


@pytest.mark.parametrize(
    "statement",
    [
        "MATCH p = shortestPath((:Person {name: 'Bob'})-[*]-(:City)) RETURN length(p)",
        "MATCH (a:City), (b:Person) MATCH p = allShortestPaths((a)-[*]-(b)) RETURN length(p)",
        "MATCH (a:City), (b:Person) MATCH p = shortestPath((a)-[*]-(b)) RETURN p LIMIT 1",
        "MATCH (a:Person) WHERE 1 / (a.age - 25) >= 0 AND a.age + 0 > 30 RETURN a.name",
        "UNWIND [0, 5] AS d MATCH (n:Person) WHERE n.age = 125 / d AND d <> 0 RETURN n.name",
    ],
)
async def test_a_statement_leaves_no_cycle(node, runs, statement):
    assert await rows_of(node, statement)
    assert await are_freed(runs)


@pytest.mark.parametrize(
    "statement",
    [
        "MATCH (a:Person)-->(b) WHERE 1 / (a.age - 25) >= 0 AND b.name + 'x' <> '' RETURN a",
        "UNWIND [5, 0] AS d MATCH (n:Person) WHERE n.age = 125 / d RETURN n",
        "MATCH (a:Person) RETURN 1 / (a.age - 25)",
    ],
)
async def test_a_failed_statement_leaves_no_cycle(node, runs, statement):
    with pytest.raises(CypherError, match="by zero"):
        await rows_of(node, statement)
    assert await are_freed(runs)
