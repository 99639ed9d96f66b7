"""Tests that hints choose the starting point of a plan, are checked, and change no result."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from tests.cluster_core.cypher.town import STORAGES, TOWN, plan_of, rows_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

QUERY = """MATCH (a:Person {{name: 'Ada'}})-[k:KNOWS]->(b:Person)-[:LIVES_IN]->(c:City) {}
    WHERE b.age > 30 AND k.since = 9 AND c.name = 'Rome' RETURN b.name"""


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request):
    config = ClusterConfig(partition_count=2, storage=STORAGES[request.param])
    async with single_node(config) as node:
        await node.execute_cypher(TOWN)
        for target in ("(n:Person) ON (n.name)", "(n:Person) ON (n.age)"):
            await node.execute_cypher(f"CREATE INDEX FOR {target}")
        await node.execute_cypher("CREATE INDEX FOR ()-[r:KNOWS]-() ON (r.since)")
        await node.execute_cypher("CALL db.awaitIndexes()")
        yield node


@pytest.mark.parametrize(
    ("hint", "operator", "start"),
    [
        ("USING INDEX a:Person(name)", "NodeIndexSeek", "a"),
        ("USING RANGE INDEX SEEK b:Person(age)", "NodeIndexSeek", "b"),
        ("USING INDEX k:KNOWS(since)", "RelationshipIndexSeek", "k"),
        ("USING SCAN a:Person", "NodeScan", "a"),
        ("USING SCAN k:KNOWS", "RelationshipScan", "k"),
        ("USING JOIN ON b USING SCAN c:City", "NodeScan", "c"),
        ("USING TEXT INDEX c:City(name) USING SCAN b:Person", "NodeScan", "b"),  # no such index
    ],
)
async def test_a_hint_chooses_the_starting_point(node, hint, operator, start):
    first = (await plan_of(node, f"EXPLAIN {QUERY.format(hint)}"))[0]
    assert (first.name, list(first.variables)) == (operator, [start])
    assert await rows_of(node, QUERY.format(hint)) == [["Cy"]]


@pytest.mark.parametrize(
    ("hint", "said"),
    [
        ("USING INDEX z:Person(name)", "not defined"),
        ("USING INDEX a:City(name)", "predicate a:City"),
        ("USING INDEX a:Person(age)", r"predicate on a\.age"),
        ("USING SCAN k:LIVES_IN", "predicate k:LIVES_IN"),
        ("USING JOIN ON k", "needs nodes"),
        ("USING JOIN ON b USING JOIN ON b", "only one"),
        ("USING BTREE INDEX a:Person(name)", "expected `INDEX`"),
    ],
)
async def test_a_hint_that_does_not_fit_its_clause_is_refused(node, hint, said):
    with pytest.raises(CypherError, match=said):
        await rows_of(node, QUERY.format(hint))
