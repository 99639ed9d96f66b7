"""Tests that a pattern keeps the order of its input rows before a write, so the last row wins."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.runtime import context
from cluster_core.cypher.runtime.operators import expand
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

COUNT = 12
STARTS = [7, 0, 11, 3, 9, 1, 5]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def chain():
    async with single_node(ClusterConfig(partition_count=3)) as node:
        await rows_of(node, "UNWIND range(0, $count - 1) AS k CREATE (:N {k: k})", count=COUNT)
        await rows_of(node, "MATCH (a:N), (b:N {k: a.k + 1}) CREATE (a)-[:T]->(b)")
        await rows_of(node, "UNWIND range(1, 1100) AS k CREATE (:Many {k: k})")
        yield node


@pytest.mark.parametrize("buffered_rows", [4, 50_000])
@pytest.mark.parametrize(
    "clause",
    [
        "MATCH (:N {k: k})-[*0..]->(n)",
        "MATCH (:N {k: k}) ((x)--(y) WHERE x.k < y.k)* (n)",
        "MATCH (:N {k: k}) ((x)--(y) WHERE x.k < y.k)* (n) WITH DISTINCT k, n",
        "MATCH (:N {k: k})--(n)",
        "MATCH (n:Many) WHERE n.k % 500 > k + 487",
        "OPTIONAL MATCH (:N {k: k})-[*0..]->(n)",
        "CALL (k) { MATCH (:N {k: k})-[*0..]->(n) RETURN n }",
    ],
)
async def test_a_write_gets_its_rows_in_input_order(chain, monkeypatch, clause, buffered_rows):
    monkeypatch.setattr(context, "VECTOR_ROWS", buffered_rows)
    monkeypatch.setattr(expand, "HOPS_AT_A_TIME", 2)
    statement = f"UNWIND $starts AS k {clause} SET n.last = k RETURN collect(k)"
    keys = await value_of(chain, statement, starts=STARTS)
    assert set(keys) == set(STARTS)
    assert keys == sorted(keys, key=STARTS.index)


async def test_the_last_row_wins(chain):
    update = "UNWIND [2, 8, 5] AS k MATCH (:N {k: k})-[*0..]->(n) SET n.owner = k"
    await rows_of(chain, update)
    owners = await rows_of(chain, "MATCH (n:N) RETURN n.owner ORDER BY n.k")
    assert [owner for (owner,) in owners] == [None] * 2 + [2] * 3 + [5] * 7
