"""Tests of the time, memory and size limits of a statement."""

from collections.abc import AsyncIterator
from contextlib import suppress

import pytest
import pytest_asyncio

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser.token_stream import NESTING_MAX
from cluster_core.errors import NoLeader, OutcomeUnknown, TooLarge
from tests.cluster_core.cypher.town import STORAGES, plan_of, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

LIMITS = LimitConfig(cypher_memory_bytes_max=4 << 20, query_bytes_max=1 << 20)
ENDLESS = "UNWIND range(1, 1000000000) AS i"


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request: pytest.FixtureRequest) -> AsyncIterator[KotobaCluster]:
    """With a complete graph of twelve."""
    async with single_node(
        ClusterConfig(partition_count=4, limits=LIMITS, storage=STORAGES[request.param])
    ) as node:
        await node.execute_cypher(
            """UNWIND range(1, 12) AS i CREATE (:K {i: i}) WITH count(*) AS made
            MATCH (a:K), (b:K) WHERE a.i < b.i CREATE (a)-[:T]->(b)"""
        )
        yield node


@pytest.mark.parametrize(
    "statement",
    [
        f"{ENDLESS} RETURN count(*)",
        "MATCH (a), (b), (c), (d), (e), (f), (g), (h), (i), (j) RETURN count(*)",
        "MATCH (a {i: 1})--()--()--()--()--()--()--()--()--(b) RETURN count(*)",
        "WITH range(1, 999) AS l RETURN any(a IN l WHERE any(b IN l WHERE any(c IN l WHERE c<0)))",
        "WITH range(1, 3000) AS l RETURN reduce(s = 0, a IN l | reduce(t = s, b IN l | t + b))",
        f"WITH range(1, 30000) AS l {ENDLESS} WITH * WHERE l <> l OR i < 0 RETURN 1",
    ],
)
async def test_an_endless_statement_yields_the_event_loop_and_times_out(
    node: KotobaCluster, statement: str
) -> None:
    with pytest.raises(OutcomeUnknown, match="timeout_ms"):
        await run_briefly(node, statement)


async def run_briefly(node: KotobaCluster, statement: str) -> None:
    """On a busy machine, the time may run out before the statement has its snapshot."""
    for timeout_ms in (100, 400, 1_600):
        with suppress(NoLeader):
            await node.execute_cypher(statement, timeout_ms=timeout_ms)
            return


@pytest.mark.parametrize(
    "statement",
    [
        f"{ENDLESS} RETURN i ORDER BY -i",
        f"{ENDLESS} RETURN i, count(*)",
        f"{ENDLESS} RETURN count(DISTINCT i)",
        f"{ENDLESS} WITH DISTINCT i RETURN count(*)",
        f"{ENDLESS} CREATE ()",
        f"{ENDLESS} WITH range(i, i + 10000) AS l RETURN min(l[0])",
        "RETURN size([x IN range(1, 1000) | range(1, 500)])",
        "MATCH (a {i: 1})-[*]-(b) RETURN count(*)",
        " ".join(f"UNWIND range(1, 1000) AS x{i}" for i in range(60)) + " RETURN 1",
    ],
    ids=lambda text: text[-40:],
)
async def test_a_statement_over_the_memory_limit_is_refused(
    node: KotobaCluster, statement: str
) -> None:
    with pytest.raises(TooLarge, match="cypher_memory_bytes_max"):
        await rows_of(node, statement)


async def test_streamed_rows_do_not_count_against_the_memory_limit(node: KotobaCluster) -> None:
    many = "UNWIND range(1, 30000) AS i"
    assert await value_of(node, f"{many} RETURN [i] ORDER BY -i LIMIT 1") == [30000]
    shared = "WITH range(1, 3000) AS l UNWIND l AS i WITH l, i ORDER BY i RETURN count(*)"
    assert await value_of(node, shared) == 3000
    assert await value_of(node, f"{ENDLESS} RETURN i SKIP 2 LIMIT 1") == 3
    assert await value_of(node, "MATCH (a {i: 1})-[*]-(b) RETURN count(DISTINCT b)") == 12


async def test_a_long_result_is_refused_and_nothing_is_written(node: KotobaCluster) -> None:
    fitting = (1 << 20) // 32
    assert len(await rows_of(node, f"{ENDLESS} RETURN i LIMIT {fitting}")) == fitting
    with pytest.raises(TooLarge, match="query_bytes_max"):
        await rows_of(node, f"{ENDLESS} RETURN i LIMIT {fitting + 1}")
    with pytest.raises(TooLarge, match="query_bytes_max"):
        await rows_of(node, f"CREATE (:Lost) WITH 1 AS x {ENDLESS} RETURN i")
    assert await value_of(node, "MATCH (n:Lost) RETURN count(n)") == 0


async def test_one_expression_cannot_block_the_event_loop(node: KotobaCluster) -> None:
    with pytest.raises(TooLarge, match="split it"):
        await rows_of(node, f"RETURN {' AND '.join(['$s = $s'] * 50)}", s="x" * (8 << 20))
    with pytest.raises(TooLarge, match="characters"):
        await rows_of(node, "RETURN 1" + " " * LimitConfig().cypher_characters_max)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("(", ")"),
        ("abs(", ")"),
        ("", " + 1"),
        ("-(", ")"),
        ("CASE 1 WHEN 1 THEN ", " END"),
        ("reduce(s = 0, x IN [1] | ", ")"),
        ("COUNT { MATCH (n {i: ", "}) }"),
        ("COUNT { CALL { RETURN ", " AS x } RETURN DISTINCT x + 1 AS y ORDER BY y }"),
    ],
)
async def test_deep_nesting_is_evaluated_or_refused(
    node: KotobaCluster, before: str, after: str
) -> None:
    """Just below the bound Python's own is not reached, in no step."""
    for depth in range(
        1 + NESTING_MAX // (1 + 5 * before.count("COUNT") + 5 * before.count("CALL")), 0, -1
    ):
        nested = f"{before * depth}1{after * depth}"
        try:
            await rows_of(node, f"PROFILE RETURN DISTINCT {nested} ORDER BY {nested}")
        except CypherError as error:
            reason = error.reason
        else:
            break
        assert reason == "NestedTooDeeply"
    assert 5 < depth <= NESTING_MAX


async def test_a_statement_may_have_a_thousand_clauses(node: KotobaCluster) -> None:
    statement = "WITH 0 AS x " + "WITH x + 1 AS x " * 1200 + "RETURN x"
    assert await value_of(node, statement) == 1200
    assert (await plan_of(node, f"EXPLAIN {statement}"))[0].name == "…"
