"""A ``neo4j://`` driver with its defaults keeps reading during a fault of a minority."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import httpx
import neo4j
import pytest
from neo4j.exceptions import IncompleteCommit

from tests.process.namespaces import NamespaceCluster, three_hosts
from tests.routing import wait_routed
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

WITHIN_S = 90.0
READS = 20
"""Reads that each client must finish in each phase."""
COUNT = "MATCH (n:Thing) RETURN count(n) AS count"


@pytest.fixture(scope="module")
def network():
    with three_hosts() as made:
        yield made


@pytest.fixture(scope="module")
def servers(network, tmp_path_factory):
    with NamespaceCluster(network, tmp_path_factory.mktemp("cluster"), partition_count=8) as three:
        three.wait_settled(WITHIN_S)
        assert cypher(three, "node1", "UNWIND range(1, 50) AS i CREATE (:Thing {i: i})").is_success
        yield three


@pytest.fixture
def cluster(servers):
    wait_routed(servers, WITHIN_S)
    return servers


def cypher(cluster, name, statement):
    url = f"{cluster.nodes[name].url}/v1/cypher"
    return httpx.post(url, json={"statement": statement}, timeout=WITHIN_S, trust_env=False)


def get(cluster, name, path):
    return httpx.get(f"{cluster.nodes[name].url}{path}", timeout=WITHIN_S, trust_env=False)


@contextmanager
def readers(cluster, *, lost_commits_max=0):
    """Read with and without a database name. Yields a function that waits for further reads.

    No read may fail, except ``lost_commits_max`` of each client whose COMMIT gets no response. The
    driver never retries those, not even in a read transaction.
    """
    counts, stop = {None: 0, "neo4j": 0}, threading.Event()

    def keep_reading(database):
        lost_commits = 0
        with neo4j.GraphDatabase.driver(f"neo4j://{cluster.nodes['node1'].bolt_address}") as driver:
            for routing in itertools.cycle("rw"):
                if stop.wait(0.02):
                    return
                try:
                    result = driver.execute_query(COUNT, database_=database, routing_=routing)
                except IncompleteCommit:
                    lost_commits += 1
                    assert lost_commits <= lost_commits_max
                    continue
                assert result.records[0]["count"] == 50
                counts[database] += 1

    def wait_for_reads():
        goals = {database: count + READS for database, count in counts.items()}

        def have_read():
            for client in filter(lambda client: client.done(), clients):
                client.result()
            return all(counts[database] >= goals[database] for database in goals)

        eventually(have_read, WITHIN_S, "reads of both clients")

    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(keep_reading, database) for database in counts]
        try:
            wait_for_reads()
            yield wait_for_reads
            wait_for_reads()
        finally:
            stop.set()
    for client in clients:
        client.result()


@contextmanager
def cut(network, *ways):
    for way in ways:
        network.cut(*way)
    try:
        yield
    finally:
        for way in ways:
            network.heal(*way)


def routing_table(cluster, name):
    with neo4j.GraphDatabase.driver(f"neo4j://{cluster.nodes[name].bolt_address}") as driver:
        driver.verify_connectivity()
        return {address.host for address in driver._pool.routing_tables[None].readers}


def test_a_broken_link_is_relayed_and_reported(network, cluster):
    with readers(cluster) as wait_for_reads, cut(network, (1, 2)):
        relayed = "node1 reaches node2 only through node3"
        eventually(lambda: relayed in get(cluster, "node1", "/v1/health").text, WITHIN_S)
        wait_for_reads()
        for name in cluster.nodes:
            cluster.wait_ready(WITHIN_S, name)
            assert cypher(cluster, name, "MATCH (n:Thing) SET n.seen = rand()").is_success
        issue = "connection_missing"
        eventually(lambda: issue in get(cluster, "node3", "/v1/issues").text, WITHIN_S)


def test_an_isolated_server_refuses_and_leaves_the_routing_table(network, cluster):
    with readers(cluster) as wait_for_reads, cut(network, (1, 2), (1, 3), (2, 1), (3, 1)):
        eventually(lambda: "reaches only 1 of 3" in cypher(cluster, "node1", COUNT).text, WITHIN_S)
        wait_for_reads()
        assert cypher(cluster, "node1", "CREATE (:Thing)").status_code == 503
        eventually(
            lambda: routing_table(cluster, "node2") == {network.host(2), network.host(3)}, WITHIN_S
        )
        assert routing_table(cluster, "node1") == {network.host(2), network.host(3)}


@pytest.mark.parametrize(("fault", "repair"), [("pause", "resume"), ("kill", "start")])
def test_the_failure_of_the_server_in_the_url_is_survived(cluster, fault, repair):
    with readers(cluster, lost_commits_max=1) as wait_for_reads:
        try:
            getattr(cluster, fault)("node1")
            wait_for_reads()
        finally:
            getattr(cluster, repair)("node1")


@pytest.mark.parametrize("database", [None, "neo4j"])
def test_an_expired_routing_table_is_refreshed_without_the_server_in_the_url(cluster, database):
    with neo4j.GraphDatabase.driver(f"neo4j://{cluster.nodes['node1'].bolt_address}") as driver:
        driver.execute_query(COUNT, database_=database)
        try:
            cluster.kill("node1")
            for table in driver._pool.routing_tables.values():
                table.last_updated_time -= table.ttl
            assert driver.execute_query(COUNT, database_=database).records[0]["count"] == 50
        finally:
            cluster.start("node1")


def test_a_rolling_restart_goes_unnoticed(cluster):
    with readers(cluster) as wait_for_reads:
        for name in cluster.nodes:
            cluster.stop(name)
            wait_for_reads()
            cluster.start(name)
            cluster.wait_ready(WITHIN_S, name)
