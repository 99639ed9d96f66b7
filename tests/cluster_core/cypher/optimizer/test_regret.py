"""Tests that a plan for a tiny graph does linear work on a large one, as it must after a load."""

from random import Random
from unittest import mock

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.planner.staleness import PlanBasis
from cluster_core.cypher.prepared import execution
from tests.cluster_core.cypher.optimizer.forms import family
from tests.cluster_core.cypher.optimizer.forum import creation, on_forum, try_out
from tests.cluster_core.cypher.optimizer.record import FILES
from tests.cluster_core.cypher.town import STORAGES, resample, rows_of, steps_of
from tests.cluster_core.single_node import single_node
from tests.oracle.cases import Statement
from tests.oracle.templates import lines

pytestmark = pytest.mark.slow

TINY = {
    "empty": "RETURN 1",
    "loops": """CREATE (u:User {id: 1, name: 'N1', rank: 1})-[:WROTE]->(p:Post {id: 1, rank: 1}),
        (u)-[:MEMBER_OF]->(t:Team {id: 1, rank: 1})-[:PART_OF]->(t)
        FOREACH (i IN range(1, 80) |
            CREATE (u)-[:FOLLOWS {id: i}]->(u)-[:WROTE]->(p), (u)-[:MEMBER_OF]->(t))""",
}
"""With few nodes and more relationships, pairing all nodes seems cheaper than an expansion."""
SMALL, GROWTH = 2, 4
"""In communities. Quadratic work grows by the square of ``GROWTH``."""

TRAPS = lines("""
MATCH ()-[r:FOLLOWS]->() WHERE r.rank % 7 = 1 SET r.seen = true
MATCH (a:User)-[:FOLLOWS]->(b:User)-[:WROTE]->(p:Post) RETURN sum(a.id + b.id + p.id)
MATCH (a:User)-[:FOLLOWS]->(b:User) WHERE a.rank = b.rank RETURN sum(a.id)
MATCH (a:User {rank: 1})-[:WROTE]->(p:Post {rank: 1}) RETURN sum(a.id + p.id)
MATCH (a:User) OPTIONAL MATCH (a)-[:MEMBER_OF]->(t:Team {rank: 2}) RETURN count(t)
MATCH (a:User) WHERE NOT EXISTS { (a)-[:WROTE]->(:Post {score: 1}) } RETURN count(a)
MATCH (a:User) WITH collect(a.id) AS ids
… MATCH (a:User)-[:FOLLOWS]->(b:User) WHERE a.id IN ids AND b.id IN ids RETURN count(*)
MATCH (u:User) WITH u.name AS name SKIP 0
… MATCH (t:Team)<-[:MEMBER_OF]-(a:User {name: name}) RETURN sum(t.id)
MATCH (u:User) WITH u.name AS name SKIP 0 MATCH (a:User {rank: 1, name: name}) RETURN sum(a.id)
MATCH (u:Post) WITH u SKIP 0 MATCH (a:Post {rank: u.rank, id: u.id}) RETURN sum(a.id)
MATCH (u:User) WITH u.id AS id SKIP 0
… MATCH (a:User)-[f:FOLLOWS {id: id}]->(b:User) WHERE f.rank IN [1, 2] RETURN sum(a.id + b.id)
MATCH (p:Post) MATCH (t:Team) WHERE t.id = p.rank OR t.name = p.mixed RETURN count(*)
MATCH (a:Team) MATCH p = shortestPath((a)-[:PART_OF*]-(b:Team)) RETURN count(p)
MATCH (:User)-[:MEMBER_OF]->(a:Team)
… MATCH p = ANY SHORTEST (a) ((x)-[:PART_OF]->(y) WHERE x.rank > y.rank)* (b:Team) RETURN count(p)
MATCH p = allShortestPaths((a:Team)-[:PART_OF*]-(b:Team)) WHERE length(p) < 3 RETURN count(p)
MATCH p = shortestPath((a:Team)-[:PART_OF*]->(b:Team)), (b)<-[:PART_OF]-(c) RETURN count(c)
MATCH p = SHORTEST 2 (a:Team)-[:PART_OF]->+(b:Team) RETURN count(p)
""")
PARAMETERS = {
    "id": 1,
    "a": 1,
    "b": 2,
    "name": "N1",
    "rank": 1,
    "offset": 2,
    "low": 1,
    "high": 3,
    "ids": [1, 2, 3],
    "rows": [{"id": 1, "name": "N2"}],
    "lists": [["N1"], ["N2", "N3"]],
}


def statement_of(text):
    return Statement(text, {name: it for name, it in PARAMETERS.items() if f"${name}" in text})


def recorded():
    return [statement_of(it.read_text("utf-8").partition("\n\n")[0].strip()) for it in FILES]


def generated():
    families = (family(Random(seed), size=2) for seed in range(60))
    return [form for forms, may_fail in families if not may_fail for form in forms]


def profiled(statement):
    return statement._replace(text=f"PROFILE {statement.text}")


async def no_rows(*_):
    yield []


async def work_of(server, statement):
    """Count the entries read, or the rows of the busiest operator if they are more."""
    result = await try_out(server, profiled(statement))
    return max(result.scanned, *(step.rows or 0 for step in steps_of(result.plan)))


def measure(mode, statements, communities, tiny=None):
    """Return the work of each statement, with the plans for ``tiny`` if that is given."""

    async def work(server):
        if tiny is not None:
            await rows_of(server, tiny)
            await resample(server)
            with mock.patch.object(execution, "flow", no_rows):  # the plans are only made
                for statement in statements:
                    await try_out(server, profiled(statement))
            await rows_of(server, "MATCH (n) DETACH DELETE n")
        await rows_of(server, creation(communities))
        await resample(server)
        with mock.patch.object(PlanBasis, "revalidate", return_value=tiny is not None):
            return [await work_of(server, statement) for statement in statements]

    return on_forum(mode, 0, work)


def superlinear(mode, statements, tiny):
    """Return the statements whose work grows much faster than the graph, each with a report."""
    small, large = (measure(mode, statements, size, tiny) for size in (SMALL, GROWTH * SMALL))
    assert sum(small) > len(statements)
    return {
        statement.text: f"{before} to {after}: {statement.text}"
        for statement, before, after in zip(statements, small, large, strict=True)
        if after > 2 * GROWTH * before + 100
    }


@pytest.mark.parametrize("mode", ["rows", "columns"])
@pytest.mark.parametrize("tiny", ["loops", pytest.param("empty", marks=pytest.mark.full)])
def test_a_plan_for_a_tiny_graph_is_linear_on_a_large_one(mode, tiny):
    grown = superlinear(mode, list(map(statement_of, TRAPS)), TINY[tiny])
    assert not grown, "\n".join(grown.values())


async def test_a_filtered_end_is_looked_up_if_a_search_would_reach_the_whole_graph():
    hub = "CREATE (h:Hub) WITH h UNWIND range(1, 300) AS i CREATE (h)-[:R]->(:Spoke {i: i})"
    paths = """PROFILE MATCH (a:Spoke) WHERE a.i <= 20 WITH a SKIP 0
        MATCH p = shortestPath((a)-[*..6]-(b:Spoke)) WHERE {} RETURN count(p)"""
    async with single_node(ClusterConfig(partition_count=2, storage=STORAGES["store"])) as server:
        await rows_of(server, hub)
        await resample(server)
        for condition in "b.i >= $last", "toString(b.i) ENDS WITH toString($last)":
            result = await server.execute_cypher(paths.format(condition), {"last": 300})
            assert result.rows == [[20]]
            assert "Reach" not in [step.name for step in steps_of(result.plan)]


@pytest.mark.full
@pytest.mark.parametrize("mode", ["rows", "columns"])
@pytest.mark.parametrize("tiny", TINY)
@pytest.mark.parametrize("corpus", [recorded, generated])
def test_wrong_statistics_make_no_linear_statement_quadratic(corpus, tiny, mode):
    grown = superlinear(mode, statements := corpus(), TINY[tiny])
    suspects = [statement for statement in statements if statement.text in grown]
    inherent = superlinear(mode, suspects, None) if suspects else {}
    regretted = [report for text, report in grown.items() if text not in inherent]
    assert not regretted, "\n".join(regretted)
