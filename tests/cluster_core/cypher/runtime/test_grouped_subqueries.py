"""Tests of subqueries that sort, limit or aggregate for many input rows in one pipeline."""

from random import Random

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime import grouped_subplan
from cluster_core.cypher.runtime.grouped_subplan import GroupedSubplan
from cluster_core.cypher.runtime.pipeline import Subplan
from tests.cluster_core.cypher.logical.rule_switch import without_rules
from tests.cluster_core.cypher.town import STORAGES, plan_of, resample, rows_of
from tests.cluster_core.single_node import single_node

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

NODES = 24
VALUES = [None, 0, 1, 2, -3.5, "é", "言葉", "z", True, [1, 2]]
INPUTS = [
    "MATCH (a:N) WITH a ORDER BY a.k DESC",
    "UNWIND [5, 1, 5, -1, 20, 2, 1, 23, 0] AS k OPTIONAL MATCH (a:N {k: k}) WITH a",
]
HOP = "MATCH (a)-[r:T]->(b)"
SUBQUERIES = [
    f"{HOP} RETURN b.v AS x ORDER BY b.v DESC, r.k",
    f"{HOP} RETURN r.k AS x ORDER BY b.i, r.k DESC SKIP $skip LIMIT $limit",
    f"{HOP} RETURN r.k AS x ORDER BY b.s, r.k SKIP $skip",
    f"{HOP} RETURN DISTINCT b.v AS x ORDER BY x LIMIT $limit",
    f"{HOP} WITH DISTINCT b.s AS s RETURN count(*) + a.k AS x",
    f"{HOP} WITH b LIMIT $limit RETURN count(*) AS x",
    f"{HOP} RETURN [count(b.v), sum(b.i), sum(b.i / 2.0), avg(b.i), min(b.v), max(b.i)] AS x",
    f"{HOP} RETURN [count(DISTINCT b.v), sum(DISTINCT b.i), percentileDisc(b.i, 0.5)] AS x",
    f"{HOP} WITH b.s AS s, count(DISTINCT b.i) AS n RETURN [a.k, s, n] AS x ORDER BY n, s",
    f"{HOP} WITH b ORDER BY r.k RETURN collect(b {{.k, .v}})[..$limit] AS x",
    f"{HOP} WITH count(*) AS n WHERE n > $skip RETURN n AS x",
    f"{HOP}-[:T]->(c) RETURN count(DISTINCT c) AS x",
    f"{HOP} RETURN 6 / (b.i - $skip - 3) AS x ORDER BY x LIMIT $limit",
    "MATCH (a)-[:T*1..2]-(b) RETURN count(DISTINCT b) AS x",
    "MATCH (a)-[:T*1..2]->(b) RETURN b.k AS x ORDER BY x LIMIT $limit",
    "MATCH (b:N {i: a.i}) RETURN max(b.k) AS x",
    "MATCH (b:N) WHERE b.i > a.i RETURN count(*) AS x",
    "UNWIND range(a.k % 5, 0, -1) AS x RETURN x SKIP $skip LIMIT $limit",
    "UNWIND [a.v, a.i, a.s, a.v] AS x RETURN DISTINCT x",
    "UNWIND range(0, a.k % 3) AS i RETURN 6 / (3 - i) AS x SKIP $skip",
    f"{HOP} RETURN min(b.k) AS x UNION ALL {HOP} RETURN b.k AS x ORDER BY x LIMIT $limit",
    f"{HOP} RETURN min(b.i) AS x UNION RETURN a.i AS x",
    f"""{HOP} WITH b ORDER BY r.k LIMIT $limit
        CALL (b) {{ MATCH (b)<-[e]-() WITH e ORDER BY e.k SKIP $skip RETURN collect(e.k) AS ks }}
        RETURN collect([b.k, ks, COUNT {{ MATCH (b)--(c) RETURN DISTINCT c.s }}]) AS x""",
]
USES = [
    "CALL (a) { %s } RETURN a.k, x",
    "OPTIONAL CALL (a) { %s } RETURN a.k, x",
    "RETURN a.k, COLLECT { %s }",
    "RETURN a.k, COUNT { %s }",
    "RETURN a.k, EXISTS { %s }",
]


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request):
    """Random ``T`` relationships, which the last nodes lack, and a complete graph of ``ALL``."""
    random, limits = Random(0), LimitConfig(cypher_memory_bytes_max=16 << 20)
    nodes = [
        {"k": k, "v": random.choice(VALUES), "s": random.choice([None, "a", "ß", "語"])}
        | {"i": random.choice([None, 0, 1, 2, 3])}
        for k in range(NODES)
    ]
    edges = [[random.randrange(NODES - 4), random.randrange(NODES), k] for k in range(70)]
    config = ClusterConfig(partition_count=2, storage=STORAGES[request.param], limits=limits)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", 0)
        patch.setattr(cache_access, "PATIENCE_S_MIN", 30)
        async with single_node(config) as node:
            await rows_of(node, "UNWIND $nodes AS v CREATE (n:N) SET n = v", nodes=nodes)
            await rows_of(
                node,
                """UNWIND $edges AS e MATCH (a:N {k: e[0]}), (b:N {k: e[1]})
                CREATE (a)-[:T {k: e[2]}]->(b)""",
                edges=edges,
            )
            await rows_of(node, "UNWIND range(1, 30) AS k CREATE (:Dense {k: k})")
            await rows_of(node, "MATCH (a:Dense), (b:Dense) CREATE (a)-[:ALL]->(b)")
            await resample(node)
            yield node


@pytest.fixture
def attempts(monkeypatch):
    """The size of each group that was tried, and whether it succeeded."""
    tried, attempt = [], GroupedSubplan._attempt

    async def recording(self, run, part):
        done = await attempt(self, run, part)
        tried.append((len(part), done is not None))
        return done

    monkeypatch.setattr(GroupedSubplan, "_attempt", recording)
    with without_rules("existence_tests"):  # it leaves some EXISTS nothing to sort
        yield tried


async def outcome(node, statement, **parameters):
    try:
        return repr(await rows_of(node, statement, **parameters))
    except CypherError as error:
        assert error.extra["cypher"]["type"] != "SyntaxError", statement  # noqa: PT017
        return str(error)


@pytest.mark.parametrize("seed", range(2))
async def test_groups_agree_with_one_pipeline_for_each_row(node, attempts, seed, monkeypatch):
    random = Random(seed)
    for subquery in SUBQUERIES:
        for use in [USES[0], random.choice(USES[1:])]:
            statement = f"{random.choice(INPUTS)} {use.replace('%s', subquery)}"
            given = {"skip": random.randrange(3), "limit": random.randrange(4)}
            attempts.clear()
            with monkeypatch.context() as patch:
                patch.setattr(grouped_subplan, "GROUP_WORK_MAX", random.choice([150, 400, 10_000]))
                patch.setattr(grouped_subplan, "FIRST_GROUP_ROWS", random.choice([3, 64]))
                found = await outcome(node, statement, **given)
            assert attempts, statement
            with monkeypatch.context() as patch:
                patch.setattr(GroupedSubplan, "flow", Subplan.flow)
                assert found == await outcome(node, statement, **given), (statement, given)


async def test_light_rows_share_one_pipeline_and_an_empty_input_aggregates(node, attempts):
    rows = await rows_of(
        node,
        f"{INPUTS[0]} CALL (a) {{ {HOP} RETURN count(*) AS n, collect(b) AS bs }} RETURN n, bs",
    )
    assert (len(rows), rows[0], attempts) == (NODES, [0, []], [(NODES, True)])


async def test_a_limit_still_ends_a_huge_expansion_early(node, attempts):
    """Each row has 24 million paths. A longer pattern could be planned as a scan: no group."""
    statement = """UNWIND range(1, 4) AS i MATCH (a:Dense) CALL (a) {
        MATCH (a)-[:ALL]->(b) WITH b MATCH (b)-[:ALL]->(c) WITH c MATCH (c)-[:ALL]->(d) WITH d
        MATCH (d)-[:ALL]->(e) WITH e MATCH (e)-[:ALL]->(f) RETURN f LIMIT 2 } RETURN count(f.k)"""
    with without_rules("match_fusion"):
        assert await rows_of(node, statement) == [[240]]
    assert [is_done for _, is_done in attempts] == [False] * len(attempts)
    assert 0 < len(attempts) < 10


async def test_rows_that_fit_in_memory_only_one_at_a_time_succeed(node, attempts):
    statement = """MATCH (a:N) CALL (a) {
        UNWIND range(1, 10) AS i WITH collect($text + toString(i + a.k)) AS texts
        RETURN size(texts) AS n } RETURN sum(n)"""
    assert await rows_of(node, statement, text="x" * 100_000) == [[10 * NODES]]
    assert attempts[0] == (NODES, False)


async def test_an_error_beyond_a_limit_is_not_raised(node):
    statement = """UNWIND [1, 2, 3, 0] AS i CALL (i) { RETURN max(6 / i) AS x } RETURN x LIMIT 3"""
    assert await rows_of(node, statement) == [[6], [3], [2]]


async def test_a_random_subquery_runs_for_each_row(node, attempts):
    await rows_of(
        node, f"MATCH (a:N) RETURN COUNT {{ {HOP} RETURN b LIMIT toInteger(3 * rand()) }}"
    )
    assert not attempts


async def test_a_profile_leaves_out_the_rows_of_abandoned_groups(node, attempts, monkeypatch):
    monkeypatch.setattr(grouped_subplan, "GROUP_WORK_MAX", 50)
    statement = f"PROFILE MATCH (a:N) CALL (a) {{ {HOP} RETURN max(b.k) AS k }} RETURN k"
    rows = {step.name: step.rows for step in await plan_of(node, statement)}
    assert (attempts[0], rows["Expand"], rows["Aggregate"]) == ((NODES, False), 70, NODES)
