"""Tests ``SHOW DATABASES``, ``SHOW CURRENT USER`` and ``apoc.util.sleep``."""

from hashlib import sha256

import pytest

from cluster_core import ClusterConfig, KotobaCluster
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.errors import InvalidRequest, OutcomeUnknown
from tests.cluster_core.cypher.town import rows_of


@pytest.fixture
async def server():
    server = KotobaCluster("node1", ClusterConfig(partition_count=1), bolt_address="node1:2")
    await server.start("node1:1")
    try:
        await server.ready()
        yield server
    finally:
        await server.stop()


async def test_the_databases_are_listed(server):
    columns = "YIELD name, address, access, writer, currentStatus"
    for subject in "DATABASE Neo4j", "DEFAULT DATABASE", "HOME DATABASE":
        rows = await rows_of(server, f"SHOW {subject} {columns}")
        assert rows == [["neo4j", "node1:2", "read-write", True, "online"]]
    assert await rows_of(server, "SHOW DATABASE neo4j.other") == []
    listed = await rows_of(server, "SHOW DATABASES YIELD name, type, default")
    assert listed == [["neo4j", "standard", True], ["system", "system", False]]
    named = await server.execute_cypher("SHOW DATABASE $name", {"name": "neo4j"})
    assert (len(named.rows), named.columns[-3:]) == (1, ["default", "home", "constituents"])


async def test_the_current_user_is_the_api_key(server):
    await server.create_key("root", "admin", sha256(b"root").digest())
    key = await server.create_key("shop", "reader", sha256(b"shop").digest())
    client = ClientInfo("shop", key.id, is_admin=False)
    result = await server.execute_cypher("SHOW CURRENT USER YIELD user, roles", client=client)
    assert result.rows == [["shop", ["reader"]]]


async def test_sleep_keeps_the_row_and_ends_at_the_timeout(server):
    assert await rows_of(server, "CALL apoc.util.sleep(1) RETURN 1") == [[1]]
    with pytest.raises(OutcomeUnknown, match="timeout_ms"):
        await server.execute_cypher("CALL apoc.util.sleep(9223372036854775807)", timeout_ms=50)
    assert await rows_of(server, "CALL apoc.util.sleep(-1) RETURN 1") == [[1]]
    with pytest.raises(InvalidRequest, match="duration"):
        await server.execute_cypher("CALL apoc.util.sleep(null)")
