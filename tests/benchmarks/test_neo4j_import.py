"""Tests of the comparison by value that checks an import from Neo4j."""

from contextlib import closing

import pytest
from neo4j import GraphDatabase

from benchmarks.operations.neo4j_import import digest, elements
from pytest_kotoba import Servers


def test_a_digest_ignores_order_but_not_duplicates():
    assert digest("abc") == digest("cab")
    assert digest("aac") != digest("bbc")


@pytest.mark.full
@pytest.mark.process
def test_the_smallest_change_of_a_graph_changes_its_digest():
    changes = (
        "SET r.value = 0",
        "SET r.value = 0.0",
        "SET r.value = datetime('2026-01-01T00:00Z')",
        "SET r.value = datetime('2026-01-01T00:00[UTC]')",
        "SET r.value = r.value + duration({nanoseconds: 1})",
        "SET a:Label",
        "CREATE (b)-[:R {value: r.value}]->(a) DELETE r",
    )
    with closing(Servers()) as servers, servers.database() as database:
        database.cypher("CREATE ({id: 1})-[:R]->({id: 2})")
        digests = set()
        with GraphDatabase.driver(database.bolt_url) as driver:
            for change in changes:
                database.cypher(f"MATCH (a)-[r]->(b) {change}")
                digests.add(digest(elements(driver)))
    assert len(digests) == len(changes)
