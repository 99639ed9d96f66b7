"""Semi-joins and early reduction on three servers with shards, and after a transaction's writes."""

import pytest

from tests.cluster_core.cypher.optimizer.forum import on_forum
from tests.cluster_core.cypher.planner.test_subqueries import as_written

pytestmark = [pytest.mark.slow, pytest.mark.full]

FAN = "(u)-[:FOLLOWS]->()-[:FOLLOWS]->(:User {id: 0})"
STATEMENTS = [
    f"MATCH (u:User) WHERE {FAN} RETURN u.id",
    f"MATCH (u:User) WHERE NOT {FAN} RETURN u.rank, count(*)",
    f"MATCH (u:User) WHERE COUNT {{ {FAN} }} = 1 RETURN u.id ORDER BY u.id SKIP 1 LIMIT 4",
    "MATCH (u:User) WHERE (u)-[:FOLLOWS*1..3]->({rank: u.rank}) RETURN u.id",
    "MATCH (u:User)-[:FOLLOWS]->()-[:FOLLOWS]->(:User) RETURN DISTINCT u.id",
    "MATCH (:User)--(u) OPTIONAL MATCH (u)-[:WROTE]->(p) RETURN u.rank, count(DISTINCT p.name)",
    """MATCH (u:User)<--(v) OPTIONAL MATCH (u)-->(w) OPTIONAL MATCH (u)-[:WROTE]->(p)
    RETURN u.rank, count(DISTINCT v), sum(DISTINCT w.id), max(p.name)""",
    "MATCH (u:User) CALL () { MATCH (v:User) RETURN avg(v.rank) AS mean } RETURN u.id - mean",
]
WRITE = """MATCH (u:User)-[f:FOLLOWS]->(v:User {id: 0}) WHERE f.id < 30 DELETE f
    CREATE (:User {id: 900 + u.id, rank: 1})-[:FOLLOWS]->(:User {rank: 2})-[:FOLLOWS]->(v)"""


@pytest.mark.parametrize(
    ("mode", "servers", "first"), [("shards", 3, "RETURN 1"), ("columns", 1, WRITE)]
)
def test_the_answers_are_those_of_the_written_form(mode, servers, first):
    async def compare(server):
        transaction = server.begin_cypher(read_only=first != WRITE)
        await transaction.run(first, {})
        for statement in STATEMENTS:
            found = (await transaction.run(statement, {})).rows
            with as_written():
                expected = (await transaction.run(statement, {})).rows
            assert sorted(found, key=repr) == sorted(expected, key=repr) != [], statement
        transaction.rollback()

    on_forum(mode, 4, compare, servers=servers)
