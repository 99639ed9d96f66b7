"""Tests programs written for Neo4j against real servers with API keys and TLS."""

import itertools
import random
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event
from typing import Final

import pytest
from neo4j import Driver, GraphDatabase, ManagedTransaction, TrustCustomCAs
from neo4j.exceptions import DatabaseError, IncompleteCommit, ServiceUnavailable

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run
from tests.documents import ROOT
from tests.routing import wait_routed
from tests.seeds import reported_seed
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

KEY: Final = "k" * 64
ACCOUNTS: Final = 20
PATIENCE_S: Final = 60.0


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("bolt")


@pytest.fixture(scope="module")
def cluster(folder: Path) -> Iterator[LocalCluster]:
    (folder / "admin.key").write_text(KEY)
    make_certificates(folder / "certs", [NodeSpec(f"node{n}", (HOST,)) for n in (1, 2, 3)])
    options = {"admin_key_file": folder / "admin.key"}
    with LocalCluster(
        folder=folder, certs=folder / "certs", options=options, bolt_port=free_run(3)
    ) as nodes:
        wait_routed(nodes, PATIENCE_S, KEY)
        yield nodes


@pytest.fixture
def driver(cluster: LocalCluster, folder: Path) -> Iterator[Driver]:
    with GraphDatabase.driver(
        f"neo4j://{cluster.nodes['node1'].bolt_address}",
        auth=("neo4j", KEY),
        encrypted=True,
        trusted_certificates=TrustCustomCAs(str(folder / "certs" / "ca.crt")),
        initial_retry_delay=0.05,
        max_transaction_retry_time=PATIENCE_S,
    ) as opened:
        yield opened


def test_a_driver_is_routed_to_all_servers_and_requires_tls(
    cluster: LocalCluster, driver: Driver
) -> None:
    with driver.session() as a, driver.session() as b, driver.session() as c:
        transactions = [session.begin_transaction() for session in (a, b, c)]
        reached = {str(one.run("RETURN 1").consume().server.address) for one in transactions}
    assert reached == {node.bolt_address for node in cluster.nodes.values()}
    plain = GraphDatabase.driver(f"bolt://{reached.pop()}", auth=("neo4j", KEY))
    with plain, pytest.raises(ServiceUnavailable):
        plain.verify_connectivity()


def test_the_driver_for_javascript_connects_unchanged(cluster: LocalCluster, folder: Path) -> None:
    program = (Path(__file__).parent / "program.js").read_text()
    node = ROOT / ".venv" / "clients" / "bin" / "node"
    url = f"neo4j+s://{cluster.nodes['node2'].bolt_address}"
    subprocess.run(
        [node, "--input-type=module", "--eval", program, url, KEY],
        cwd=ROOT / "clients" / "typescript",  # it has the driver
        env={"NODE_EXTRA_CA_CERTS": str(folder / "certs" / "ca.crt")},
        check=True,
        timeout=PATIENCE_S,
    )


def transfer(transaction: ManagedTransaction, number: int, source: int, target: int) -> None:
    """Reads, reckons by itself, and writes: right only where transactions are serializable."""
    for account, change in ((source, -1), (target, 1)):
        found = transaction.run("MATCH (a:Account {id: $id}) RETURN a.balance", id=account)
        balance = found.single(strict=True)[0] + change
        transaction.run("MATCH (a:Account {id: $id}) SET a.balance = $b", id=account, b=balance)
    transaction.run(
        "MATCH (a:Account {id: $source}), (b:Account {id: $target}) "
        "CREATE (a)-[:PAID {number: $number}]->(b)",
        number=number,
        source=source,
        target=target,
    )


def test_bank_transfers_are_neither_lost_nor_duplicated_when_a_server_is_killed(
    cluster: LocalCluster, driver: Driver
) -> None:
    driver.execute_query("CREATE CONSTRAINT FOR (a:Account) REQUIRE a.id IS UNIQUE")
    driver.execute_query(
        "UNWIND range(1, $n) AS id CREATE (:Account {id: id, balance: 0})", n=ACCOUNTS
    )
    numbers, done, in_doubt, over = itertools.count(), set[int](), set[int](), Event()
    seed = reported_seed()

    def work() -> None:
        while not over.is_set():
            number = next(numbers)
            accounts = random.Random(seed + number).sample(range(1, ACCOUNTS + 1), 2)
            try:
                with driver.session() as session:
                    session.execute_write(transfer, number, *accounts)
                done.add(number)
            except IncompleteCommit, DatabaseError:
                in_doubt.add(number)

    def go_on() -> None:
        before = len(done)
        eventually(lambda: len(done) > before + 20 or any(w.done() for w in workers), PATIENCE_S)

    with ThreadPoolExecutor() as pool:
        workers = [pool.submit(work) for _ in range(4)]
        try:
            go_on()
            cluster.kill("node1")  # the only one that the program was told of
            go_on()
            cluster.start("node1")
            cluster.wait_ready(PATIENCE_S)
            go_on()
        finally:
            over.set()
    for worker in workers:
        worker.result()

    paid = [
        number for (number,) in driver.execute_query("MATCH ()-[p:PAID]->() RETURN p.number")[0]
    ]
    assert len(paid) == len(set(paid))
    assert done <= set(paid) <= done | in_doubt
    assert len(in_doubt) <= 2 * len(workers)
    wrong = driver.execute_query(
        "MATCH (a:Account) "
        "WHERE a.balance <> size([(a)<-[:PAID]-() | 1]) - size([(a)-[:PAID]->() | 1]) RETURN a"
    )
    assert wrong.records == []
