"""Tests of the transactions that JDBC begins in its auto-commit mode."""

import pytest

from kotoba_server.gateway.main import create_app
from tests.app.bolt.wire import ALL, BEGIN, RESET, run, serving_bolt
from tests.cluster_core.catalog.test_users import OPEN
from tests.cluster_core.single_node import single_node

OK = "SUCCESS"
BATCHES = "UNWIND $divisors AS d CALL (d) { CREATE ({n: 1 / d}) } IN TRANSACTIONS OF 1 ROW"


@pytest.mark.parametrize(
    ("tx_type", "divisors", "outcome", "committed"),
    [
        ("IMPLICIT", [1, 2], OK, 2),
        ("IMPLICIT", [1, 0, 2], "ClientError.Statement.ArithmeticError", 1),
        (None, [1], "DatabaseError.Transaction.TransactionStartFailed", 0),
    ],
)
async def test_batches_commit_once_and_outlast_a_rollback(tx_type, divisors, outcome, committed):
    async with single_node(OPEN) as cluster, serving_bolt(create_app(cluster)) as port:
        wire = await port.client("any")
        assert await wire.ask((BEGIN, {"tx_type": tx_type})) == [OK]
        assert (await wire.ask(run(BATCHES, divisors=divisors), ALL))[0] == outcome
        assert await wire.ask((RESET,)) == [OK]
        assert (await cluster.execute_cypher("MATCH (n) RETURN count(n)")).rows == [[committed]]
