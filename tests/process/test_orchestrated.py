"""Tests the options for orchestrators together: routing, a second certificate, guarded stops."""

import pytest
from neo4j import GraphDatabase, TrustCustomCAs

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

WITHIN_S = 120.0


def test_a_client_of_a_public_name_writes_while_two_servers_are_told_to_stop(tmp_path):
    private, public, port = tmp_path / "private", tmp_path / "public", free_run(4)
    make_certificates(private, [NodeSpec(f"node{number}", ("127.0.0.1",)) for number in (1, 2, 3)])
    make_certificates(public, [NodeSpec("graph", ("localhost",))])
    options = {
        "partition_count": 2,
        "bolt_advertise": f"127.0.0.1:{port + 3}",  # nothing listens there
        "bolt_routing": "dialled",
        "client_tls_cert": public / "graph.crt",
        "client_tls_key": public / "graph.key",
        "stop_wait_ms": 3_600_000,
    }
    trusted = TrustCustomCAs(str(public / "ca.crt"))
    with (
        LocalCluster(3, options=options, certs=private, bolt_port=port) as cluster,
        GraphDatabase.driver(
            f"neo4j://localhost:{port}", encrypted=True, trusted_certificates=trusted
        ) as driver,
    ):
        cluster.wait_settled(WITHIN_S)  # trusts only the private authority
        _, *stopping = cluster.nodes.values()
        for node in stopping:
            node.expected = False
            node.process.terminate()
        eventually(lambda: not all(node.is_running for node in stopping), WITHIN_S)
        stopped, waiting = sorted(stopping, key=lambda node: node.is_running)
        eventually(lambda: f"in place of {stopped.node_id}" in waiting.log.read_text(), WITHIN_S)
        driver.execute_query("CREATE ()")
        assert waiting.is_running

        cluster.restart(stopped.node_id)
        assert waiting.process.wait(WITHIN_S) == 0
        assert driver.execute_query("MATCH (n) RETURN count(n)").records[0][0] == 1

        running = [node for node in cluster.nodes.values() if node.is_running]
        for node in running:
            node.expected = False
            node.process.terminate()
        assert [node.process.wait(WITHIN_S) for node in running] == [0, 0]


@pytest.mark.full
def test_a_driver_that_dialled_a_server_outlives_it():
    options = {"partition_count": 2, "bolt_routing": "dialled"}
    with LocalCluster(3, options=options, bolt_port=free_run(3)) as cluster:
        cluster.wait_settled(WITHIN_S)
        dialled = cluster.nodes["node1"]

        def routers_of(driver):
            refresh = "CALL dbms.routing.getRoutingTable({address: $address}, 'neo4j')"
            table = driver.execute_query(refresh, address=dialled.bolt_address, database_="neo4j")
            return table.records[0]["servers"][0]["addresses"]

        with GraphDatabase.driver(f"bolt://{dialled.bolt_address}") as direct:
            eventually(lambda: len(routers_of(direct)) == 3, WITHIN_S, "the peers are announced")
        with GraphDatabase.driver(f"neo4j://{dialled.bolt_address}") as driver:
            driver.execute_query("CREATE ()", database_="neo4j")
            dialled.expected = False
            dialled.process.terminate()
            dialled.process.wait(WITHIN_S)
            routers = routers_of(driver)
    assert routers
    assert dialled.bolt_address not in routers
