"""Checks the expected GQL statuses of common errors with the newest release of Neo4j."""

import pytest

from benchmarks.neo4j_server import NEWEST
from tests.app.bolt.test_gql_statuses import SETUP, STATUSES
from tests.neo4j_server import real_neo4j
from tests.oracle.cases import Statement
from tests.oracle.database import connected

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]


def test_neo4j_begins_each_chain_with_these_statuses(tmp_path):
    with real_neo4j(tmp_path, NEWEST) as server, connected(server.url) as database:
        for statement in SETUP:
            database.rows(statement)
        for statement, expected in STATUSES.items():
            assert " ".join(database.commit(Statement(statement)).statuses).startswith(expected)
