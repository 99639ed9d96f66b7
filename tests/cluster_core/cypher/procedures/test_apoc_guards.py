"""Programs enforce access rules with ``apoc.util.validate``, so no plan may avoid a call."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import ValidationFailed
from tests.cluster_core.cypher.town import STORAGES, TOWN, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.usefixtures("patient_statements"),
]

ON_PARAMETER = "apoc.util.validatePredicate($deny, 'no', [0])"
ON_ROW = "apoc.util.validatePredicate($deny AND p.name = 'Di', 'no', [0])"
CALL = "CALL apoc.util.validate($deny AND p.name = 'Di', 'no', [0])"
LAST = "$deny AND i = 1100, 'no', []"
MANY = "MATCH (c:City) SET c.n = 1 WITH c UNWIND range(1, 1100) AS i WITH i"
GUARDED = [
    f"OPTIONAL MATCH (n:Nothing) WHERE {ON_PARAMETER} RETURN n",
    f"MATCH (c:City) OPTIONAL MATCH (c)-[:NO]->(n) WHERE n.x = 1 AND {ON_PARAMETER} RETURN c",
    f"MATCH (p:Person) OPTIONAL MATCH (p)-[:NO]->(n) WHERE {ON_ROW} RETURN count(*)",
    f"MATCH (p:Person) WHERE {ON_PARAMETER} RETURN count(p)",
    f"MATCH (p:Person) WHERE {ON_ROW} RETURN count(*)",
    f"MATCH (p:Person) WHERE {ON_ROW} MATCH (p)-[:KNOWS]->(q) RETURN q",
    f"MATCH (p:Person)-[:KNOWS*0..3]->(q) WHERE {ON_ROW} RETURN count(DISTINCT q)",
    f"MATCH (p:Person) WITH p, {ON_ROW} AS unused RETURN DISTINCT 1",
    f"MATCH (p:Person) RETURN count({ON_ROW})",
    f"MATCH (p:Person) RETURN size([x IN [1] | {ON_ROW}]), {{a: 1, b: {ON_ROW}}}.a",
    f"MATCH (p:Person) WITH p WHERE {ON_ROW} OR true RETURN count(*)",
    f"MATCH (p:Person) WITH p WHERE {ON_ROW} AND false RETURN p",
    f"MATCH (p:Person) WHERE {ON_ROW} RETURN p ORDER BY p.name LIMIT 1",
    f"MATCH (p:Person) RETURN COUNT {{ RETURN {ON_ROW} AS unused }}",
    f"MATCH (p:Person) CALL (p) {{ {CALL} }} RETURN count(*)",
    f"MATCH (p:Person) {CALL} SET p.n = 1",
    f"MATCH (p:Person) WHERE {ON_ROW} MATCH (p)-[r:NO]->() DELETE r",
    f"MATCH (p:Person) SET p.n = 1 WITH p {CALL}",
    f"MATCH (p:Person) SET p.n = 1 WITH p WHERE {ON_ROW} RETURN 1 LIMIT 0",
    f"MATCH ()-[r:NO]->() DELETE r WITH count(*) AS n UNWIND range(1, 1100) AS i"
    f" CALL apoc.util.validate({LAST}) RETURN i LIMIT 1",
    f"{MANY} CALL apoc.util.validate({LAST}) RETURN i LIMIT 1",
    f"{MANY} WHERE apoc.util.validatePredicate({LAST}) RETURN i LIMIT 1",
    "MATCH (c:City) WHERE apoc.util.validatePredicate($deny AND c.n IS NULL, 'no', []) SET c.n = 1",
    "MATCH (c:City) SET c.n = 1 WITH c CALL apoc.util.validate($deny AND c.n = 1, 'no', [])",
    "UNWIND [1, 2] AS i MATCH (c:City) CALL (c, i) { SET c.n = i WITH c"
    " WHERE apoc.util.validatePredicate($deny AND c.n = 1, 'no', []) SET c.n = 2 }",
]


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def town(request):
    async with single_node(
        ClusterConfig(partition_count=1, storage=STORAGES[request.param])
    ) as node:
        await rows_of(node, TOWN)
        yield node


@pytest.mark.parametrize("statement", GUARDED)
async def test_a_guard_fails_its_statement_and_nothing_is_written(town, statement):
    with pytest.raises(ValidationFailed) as raised:
        await rows_of(town, statement, deny=True)
    assert raised.value.detail.endswith("Caused by: java.lang.RuntimeException: no")
    assert "line" not in raised.value.extra["cypher"]
    assert await value_of(town, "MATCH (n) RETURN count(n.n)") == 0
    rows = await rows_of(town, statement, deny=False)
    assert "LIMIT 1" not in statement or len(rows) == 1
    await rows_of(town, "MATCH (n) REMOVE n.n")


@pytest.mark.parametrize(
    "statement",
    [
        f"MATCH (p:Person)-[:KNOWS]->() WHERE {ON_ROW} RETURN p",
        f"MATCH (p:Person) WHERE {ON_ROW} AND p.age > 0 RETURN p",
        f"MATCH (n:Nothing) MATCH (p) WHERE {ON_PARAMETER} RETURN p",
        f"RETURN CASE WHEN false THEN {ON_PARAMETER} END",
        "RETURN apoc.util.validatePredicate(null, null, null)",
    ],
)
async def test_a_guard_does_not_fail_for_rows_that_never_reach_it(town, statement):
    assert (await town.execute_cypher(statement, {"deny": True})).columns


async def test_the_message_is_formatted_as_in_java(town):
    call = "CALL apoc.util.validate(true, '%s has %03d%% of %.1f: %1$s %s %s', $params)"
    with pytest.raises(ValidationFailed, match=r": Ada has 007% of 2.5: Ada \[true, null\] %s$"):
        await rows_of(town, call, params=["Ada", 7, 2.5, [True, None]])
