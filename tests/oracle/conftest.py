"""A real Neo4j and a Kotoba server, side by side."""

import pytest
from neo4j import GraphDatabase

from tests.neo4j_server import real_neo4j
from tests.oracle.runs import kotoba_url


@pytest.fixture(scope="module")
def both(tmp_path_factory):
    """A function that returns the results of a statement on Neo4j and on Kotoba."""
    with (
        real_neo4j(tmp_path_factory.mktemp("neo4j")) as server,
        kotoba_url() as url,
        GraphDatabase.driver(server.url, auth=None, telemetry_disabled=True) as theirs,
        GraphDatabase.driver(url, auth=None) as ours,
    ):
        yield lambda *statement: [
            it.execute_query(*statement, database_="neo4j") for it in (theirs, ours)
        ]
