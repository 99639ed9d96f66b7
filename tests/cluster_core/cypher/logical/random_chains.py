"""Random chains of clauses, on a graph with nulls, mixed types and values that raise."""

import math
from random import Random
from unittest.mock import patch

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.logical.rules import RULES
from cluster_core.cypher.prepared import engine_choice
from tests.cluster_core.cypher.logical.rule_switch import without_rules
from tests.cluster_core.cypher.town import rows_of

MIXED = """
CREATE (a:M {k: 1, v: 1, flag: true}), (b:M {k: 2, v: 1.0, flag: false}), (c:M {k: 3, flag: true}),
       (d:M {k: 4, v: 2}), (:M {k: 0, v: 'text', flag: 'text'}),
       (a)-[:R {w: 1}]->(b), (b)-[:R {w: 2}]->(c), (a)-[:R {w: 3}]->(c), (c)-[:R {w: 0}]->(d)
"""


STEPS = [
    "WITH a, b, x",
    "WITH b AS a, a AS b, x",
    "WITH DISTINCT a, b, x",
    "WITH a, b, b.k AS x",
    "WITH a, b, a.k * 2 AS x",
    "WITH a, b, count(*) AS x",
    "WITH a, b, max(x) + 1 AS x",
    "WITH a, b, COUNT { (b)--() } AS x",
    "WITH * ORDER BY a.k, b.k, x LIMIT 4",
    "WITH * ORDER BY b.k, a.k, x SKIP 1",
    "UNWIND range(1, coalesce(a.k, 0) % 3) AS y WITH a, b, y AS x",
    "MATCH (b)--(c) WHERE ? WITH a, c AS b, x",
    "MATCH p = (a)-[*1..2]->(c) WITH a, c AS b, length(p) AS x",
    "OPTIONAL MATCH (b)-->(c) WITH a, c AS b, x",
    "OPTIONAL MATCH (a)<--(c) WHERE ? WITH a, c AS b, x",
    "CALL (a) { MATCH (a)-->(c) RETURN count(c) AS y } WITH a, b, y AS x",
    "CALL (a, b) { MATCH (a)-->(c) RETURN c UNION RETURN b AS c } WITH a, c AS b, x",
    "OPTIONAL CALL (a, b, x) { MATCH (b)-->(c) WITH * WHERE ? RETURN c } WITH a, c AS b, x",
]
TESTS = [
    "a.k < 3",
    "b.k <> 2",
    "x > 0",
    "x <= b.k",
    "a <> b",
    "b IS NULL",
    "b IS NOT NULL",
    "b:M",
    "a.flag",
    "6 / b.k > 1",
    "a.k = x + 1",
    "(b.v = 1 OR x = 1)",
    "NOT b.k IN []",
    "EXISTS { (b)-->() }",
    "NOT (a)-->(b)",
]
RESULTS = [
    "a.k, b.k, x",
    "count(*)",
    "DISTINCT b.k",
    "a.k, count(DISTINCT b)",
    "min(x)",
    "[x] ORDER BY a.k, x LIMIT 3",
]


def random_statement(random: Random) -> str:
    text = f"MATCH (a:M){random.choice(['-->', '--', ', '])}(b:M) WITH a, b, 1 AS x"
    for step in random.choices(STEPS, k=random.randint(1, 4)):
        text += f" {step}{random.choice(['', '', ' WHERE ?', ' WHERE ? AND ?'])}"
    while "?" in text:
        text = text.replace("?", random.choice(TESTS), 1)
    return f"{text} RETURN {random.choice(RESULTS)}"


async def compare_chains(node, random: Random) -> None:
    """The expected rows come from plans without rules and without fragments."""
    compared = 0
    for _ in range(40):
        statement = random_statement(random)
        try:
            with without_rules(*RULES), patch.object(engine_choice, "SCATTERED_COST_MIN", math.inf):
                expected = await rows_of(node, statement)
        except CypherError:
            continue
        try:
            rows = await rows_of(node, statement)
        except CypherError as error:
            raise AssertionError(statement) from error
        assert sorted(rows, key=repr) == sorted(expected, key=repr), statement
        compared += 1
    assert compared > 30
