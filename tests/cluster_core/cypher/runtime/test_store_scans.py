"""Tests of scans that read the store, and decode records in batches."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.runtime.operators import rows
from tests.cluster_core.cypher.town import NO_CACHE, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    """Nodes and relationships of which a few have a date, a large value or a later version."""
    async with single_node(ClusterConfig(partition_count=2, storage=NO_CACHE)) as node:
        await rows_of(
            node,
            """UNWIND range(0, 299) AS i
            WITH i, CASE i WHEN 7 THEN date('2020-01-02') WHEN 8 THEN $text
                WHEN 9 THEN ['x'] END AS v
            CREATE (:N {k: i, v: v})-[:T {k: i, v: v}]->(:M {k: i})""",
            text="x" * 300_000,
        )
        await rows_of(node, "MATCH (n:N)-[t]->() WHERE n.k % 50 = 0 SET n.v = 0, t.v = 0")
        yield node


@pytest.mark.parametrize("pattern", ["(x:N)", "(:N)-[x]->(:M)"])
async def test_each_record_of_a_batch_has_its_own_values(node, pattern):
    found = await rows_of(
        node,
        f"""MATCH {pattern} WHERE x.k >= 1
        RETURN x.k, CASE x.k WHEN 7 THEN x.v.day WHEN 8 THEN size(x.v) ELSE x.v END ORDER BY x.k""",
    )
    values = {7: 2, 8: 300_000, 9: ["x"], **dict.fromkeys(range(50, 300, 50), 0)}
    assert found == [[k, values.get(k)] for k in range(1, 300)]


@pytest.mark.parametrize(
    ("condition", "keys", "is_rechecked"),
    [
        ("n.k >= 7 AND n.k < 10", [7, 8, 9], False),
        ("n.k < 10 AND n.v CONTAINS 'x'", [8], True),
        ("n.k < 3 AND n.k <> 1", [0, 2], True),
    ],
)
async def test_only_an_inexact_scan_is_rechecked(node, monkeypatch, condition, keys, is_rechecked):
    checked, passing = [], rows.passing
    monkeypatch.setattr(rows, "passing", lambda *given: checked.append(1) or passing(*given))
    found = await value_of(node, f"MATCH (n:N) WHERE {condition} RETURN collect(n.k)")
    assert (sorted(found), bool(checked)) == (keys, is_rechecked)
