"""Tests that an outer join keeps the order of its input when its output exceeds its buffer."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from tests.cluster_core.cypher.town import STORAGES, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

COUNT = 300


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request):
    async with single_node(
        ClusterConfig(partition_count=2, storage=STORAGES[request.param])
    ) as node:
        await rows_of(node, "UNWIND range(0, $count - 1) AS i CREATE (:N {k: i})", count=COUNT)
        yield node


@pytest.mark.parametrize(
    "clause",
    [
        "OPTIONAL MATCH (b:N) WHERE (a.k + b.k * 0) % 3 = 1",
        "OPTIONAL CALL (a) { MATCH (b:N) WHERE a.k % 3 = 1 RETURN b LIMIT 1000 }",
    ],
)
@pytest.mark.parametrize("inputs", [120, 5])
async def test_rows_without_a_match_keep_their_place(node, monkeypatch, clause, inputs):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    monkeypatch.setattr("cluster_core.cypher.runtime.context.VECTOR_ROWS", 250 + 20 * inputs)
    keys = await value_of(
        node,
        f"""MATCH (a:N) WHERE a.k < $inputs WITH a ORDER BY a.k DESC
        {clause} RETURN collect(a.k)""",
        inputs=inputs,
    )
    assert keys == [k for k in reversed(range(inputs)) for _ in range(COUNT if k % 3 == 1 else 1)]


async def test_discarded_attempts_do_not_count_toward_the_memory_limit():
    limits = LimitConfig(cypher_memory_bytes_max=4 << 20)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as node:
        keys = await value_of(
            node,
            """UNWIND range(0, 999) AS i
            OPTIONAL CALL (i) {
                UNWIND range(1, CASE WHEN i % 25 = 0 THEN 5000 ELSE 0 END) AS j RETURN j
            }
            RETURN collect(CASE WHEN j = 1 THEN i END)""",
        )
    assert keys == list(range(0, 1000, 25))
