"""Joins and relationship lookups on three servers, each with the properties of its own shards."""

import pytest

from tests.cluster_core.cypher.optimizer.forum import on_forum
from tests.cluster_core.cypher.town import rows_of

pytestmark = [pytest.mark.slow, pytest.mark.full]

MATCHES = [
    ("(a)-[b:FOLLOWS]-()", "b.id IN [3, 4, 105]"),
    ("(a)-[b:FOLLOWS]->()", "b.id > 3 AND b.id < 9"),
    ("(a:User), ()-[b:FOLLOWS]->()", "b.id = a.id"),
    ("(a:Team), ()-[b:FOLLOWS]->()", "b.score = a.mixed"),
    ("(a:Team), (b:Post)", "toLower(a.name) = toLower(b.name)"),
    ("(a:Team), (b:User)", "b.id = a.rank OR b.name = a.name"),
    ("(a)-->(b)", "a:Team|User AND a.rank = 3"),
]


def test_sharded_joins_have_the_rows_of_a_filter():
    async def compare(server):
        for _ in range(2):
            for pattern, condition in MATCHES:
                found, expected = [
                    await rows_of(server, f"MATCH {pattern} WHERE {where} RETURN a.id, b.id")
                    for where in (condition, f"coalesce({condition}, false)")
                ]
                assert sorted(found) == sorted(expected) != [], condition
            await rows_of(server, "MATCH ()-[f:FOLLOWS]->() WHERE f.id < 20 SET f.id = f.id + 1")

    on_forum("shards", 2, compare, servers=3)
