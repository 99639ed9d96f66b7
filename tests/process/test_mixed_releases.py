"""Tests clusters that mix this release with the previous one, under load and faults."""

import asyncio
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import httpx
import neo4j
import pytest
from prometheus_client.parser import text_string_to_metric_families

from cluster_core.common.release import VERSION
from cluster_core.common.versioning.data_format import FORMAT_VERSION
from cluster_core.topology.membership.handshake import SPOKEN, SUPPORTED_UPGRADE
from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.prerequisites import missing
from tests.previous_release import (
    PREVIOUS,
    PREVIOUS_CLUSTER_VERSION,
    PREVIOUS_REPORTS,
    CommitMissing,
    extract,
    start_from,
)
from tests.process.batch_writes import BatchWrites
from tests.process.contended_writes import SLOTS, ContendedWrites
from tests.process.list_append import ListAppend
from tests.process.recorded import Recorder
from tests.seeds import reported_seed
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

PATIENCE_S = 120.0
OPTIONS = {
    "partition_count": 8,
    "consistency_check_interval_ms": 1_000,
    "consistency_check_share": 0.2,
}
"""Replicas compare their checksums every second, also across releases."""
UNRETRIED_ROUNDS = 10


def source_of(commit, folder):
    try:
        return extract(commit, folder)
    except CommitMissing:
        missing("git-history", commit)


@pytest.fixture
def previous_release(tmp_path):
    return source_of(PREVIOUS, tmp_path / "previous")


def cluster_versions(cluster):
    answers = (httpx.get(f"{url}/v1/status", timeout=60, trust_env=False) for url in cluster.urls)
    return {answer.raise_for_status().json()["upgrade"]["cluster_version"] for answer in answers}


def until_the_version_rises(cluster):
    eventually(lambda: cluster_versions(cluster) == {SPOKEN.newest}, PATIENCE_S, "the new version")


def assert_clean_logs(cluster):
    for node in cluster.nodes.values():
        log = node.log.read_text()
        assert not any(
            word in log for word in ("Traceback", "is refused", "cannot be read", " differ")
        ), log


async def until(condition, what):
    deadline = time.monotonic() + PATIENCE_S
    while not await condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        await asyncio.sleep(0.1)


class Edges:
    """Creates pairs of nodes with an edge, in transactions that span partitions."""

    def __init__(self, http, urls):
        self.acknowledged = set()
        self._http = http
        self._urls = urls

    async def run(self, recorder):
        chance = random.Random(recorder.seed)
        operations = [
            {"op": "create_node", "ref": "a"},
            {"op": "create_node", "ref": "b"},
            {"op": "create_edge", "label": "L", "source_cid": "$a", "target_cid": "$b"},
        ]
        while not recorder.stopping:
            await asyncio.sleep(0.05)
            url = f"{chance.choice(self._urls)}/v1/transactions"
            try:
                answer = await self._http.post(url, json={"operations": operations})
            except httpx.TransportError:
                continue
            assert answer.status_code in (200, 409, 503, 504), answer.text
            if answer.is_success:
                self.acknowledged.add(answer.json()["results"][2]["cid"])


async def local_contents(http, url):
    """Return every entity in the replicas of one server, by CID."""
    entities = {}
    for kind in ("find_nodes", "find_edges"):
        body = {"query": {"kind": kind, "limit": 10_000}, "consistency": "eventual"}
        while True:
            page = (await http.post(f"{url}/v1/query", json=body)).raise_for_status().json()
            entities |= {row["cid"]: row for row in page["rows"]}
            if page["cursor"] is None:
                break
            body["query"]["cursor"] = page["cursor"]
    return entities


async def scraped_versions(http, urls):
    """Return the versions that the alert ``KotobaVersionsDiffer`` counts."""
    pages = [(await http.get(f"{url}/metrics")).raise_for_status().text for url in urls]
    return {
        sample.labels["version"]
        for page in pages
        for family in text_string_to_metric_families(page)
        for sample in family.samples
        if sample.name == "kotoba_node_info"
    }


async def version_issues(http, url):
    issues = (await http.get(f"{url}/v1/issues")).raise_for_status().json()["issues"]
    assert "--lock-waits" not in str(issues), "the releases' defaults raise a warning"
    return [issue["summary"] for issue in issues if issue["code"] == "versions_differ"]


@pytest.mark.timeout(900)
async def test_a_rolling_upgrade_with_a_rollback_loses_nothing(previous_release, tmp_path):
    cluster = LocalCluster(3, folder=tmp_path, options=OPTIONS)
    previous, current = start_from(previous_release, cluster)
    recorder = Recorder(cluster.urls, reported_seed())
    http = httpx.AsyncClient(timeout=60, trust_env=False)
    edges = Edges(http, cluster.urls)

    async def serve_some_load():
        writes, pairs = recorder.acknowledged + 40, len(edges.acknowledged) + 10

        async def has_progressed():
            return recorder.acknowledged >= writes and len(edges.acknowledged) >= pairs

        await until(has_progressed, "writes")

    async def switch(name, commands, stop):
        await asyncio.to_thread(stop, name)
        cluster.nodes[name].command = commands[name]
        cluster.start(name)
        await asyncio.to_thread(cluster.wait_ready, PATIENCE_S)
        await serve_some_load()

    async def both_releases_report_the_mix():
        expected = f"{VERSION} at node1; {PREVIOUS_REPORTS} at node2 and node3"
        reports = [await version_issues(http, url) for url in cluster.urls]
        return all(expected in "".join(summaries) for summaries in reports)

    async def replicas_agree():
        first, *others = [await local_contents(http, url) for url in cluster.urls]
        return edges.acknowledged <= first.keys() and all(other == first for other in others)

    async with http:
        with cluster:
            await asyncio.to_thread(cluster.wait_ready, PATIENCE_S)
            async with asyncio.TaskGroup() as load:
                load.create_task(recorder.run(3))
                load.create_task(edges.run(recorder))
                await serve_some_load()
                await switch("node1", current, cluster.stop)
                assert await scraped_versions(http, cluster.urls) == {PREVIOUS_REPORTS, VERSION}
                await until(both_releases_report_the_mix, "the issue versions_differ")
                await switch("node2", current, cluster.kill)
                await switch("node1", previous, cluster.kill)
                await switch("node3", current, cluster.stop)
                held_back = await asyncio.to_thread(cluster_versions, cluster)
                assert held_back == {PREVIOUS_CLUSTER_VERSION}
                await switch("node1", current, cluster.stop)
                await asyncio.to_thread(until_the_version_rises, cluster)
                await serve_some_load()
                recorder.stopping = True
            assert await scraped_versions(http, cluster.urls) == {VERSION}
            for url in cluster.urls:
                assert await version_issues(http, url) == []
                await recorder.read_all(url)
            await until(replicas_agree, "equal replicas with every acknowledged edge")
            await asyncio.to_thread(cluster.stop, "node1")
            cluster.nodes["node1"].command = previous["node1"]
            cluster.start("node1")
            if SPOKEN.newest == PREVIOUS_CLUSTER_VERSION:  # the format is still the same
                await asyncio.to_thread(cluster.wait_ready, PATIENCE_S)
                await until(replicas_agree, "equal replicas after the rollback")
            else:
                assert await asyncio.to_thread(cluster.nodes["node1"].process.wait, PATIENCE_S) != 0
                refusal = cluster.nodes["node1"].log_tail()
                assert f"the data folder has format {FORMAT_VERSION}" in refusal
                assert f"start {VERSION} or a later version" in refusal
    recorder.verdict()
    assert_clean_logs(cluster)


@pytest.mark.parametrize(
    ("commit", "problem"),
    [
        pytest.param("56c57f4", "node2 runs 0.8.0, a release before 0.9.0", id="0.8.0"),
        pytest.param("451635f", "node2 runs a release before 0.9.0", id="0.7.0"),
    ],
)
@pytest.mark.timeout(900)
def test_an_older_release_is_refused_and_upgrades_after_a_full_stop(commit, problem, tmp_path):
    cluster = LocalCluster(3, folder=tmp_path, options={"partition_count": 2})
    _, current = start_from(source_of(commit, tmp_path / "older"), cluster)
    upgraded, older = cluster.nodes["node1"], cluster.nodes["node2"]

    def is_refused():
        issues = httpx.get(f"{cluster.urls[0]}/v1/issues", timeout=60, trust_env=False).text
        return problem in issues and SUPPORTED_UPGRADE in older.log.read_text()

    with cluster:
        cluster.wait_settled(PATIENCE_S)
        cluster.stop("node1")
        upgraded.command = current["node1"]
        cluster.start("node1")
        refusal = f"{problem}, and is refused. {SUPPORTED_UPGRADE}"
        eventually(lambda: refusal in upgraded.log.read_text(), PATIENCE_S, "the refusal")
        eventually(is_refused, PATIENCE_S, "the refusal on both sides")
        with Client(*cluster.urls[1:]) as client:
            client.cypher("CREATE (:Written {beside: 'the refused server'})")
        for name in cluster.nodes:
            cluster.stop(name)
        for name, node in cluster.nodes.items():
            node.command = current[name]
            cluster.start(name)
        cluster.wait_ready(PATIENCE_S)
        until_the_version_rises(cluster)
        with Client(cluster.urls[0]) as client:
            assert client.cypher("MATCH (n:Written) RETURN count(n)").rows == [[1]]


@pytest.mark.full
@pytest.mark.timeout(900)
def test_mixed_releases_are_strictly_serializable_under_faults(previous_release, tmp_path):
    """Each release is the majority in turn, and then the upgrade ends under load."""
    cluster = LocalCluster(3, folder=tmp_path, options=OPTIONS, bolt_port=free_run(3))
    _, current = start_from(previous_release, cluster)
    addresses = {name: node.bolt_address for name, node in cluster.nodes.items()}
    workload, batches = ListAppend(addresses, reported_seed()), BatchWrites(addresses)

    def commit_at(servers):
        before, batches_before = workload.commits(), batches.commits()

        def have_committed():
            appends, batched = workload.commits() - before, batches.commits() - batches_before
            return all(appends[name] >= 4 and batched[name] for name in servers)

        eventually(have_committed, PATIENCE_S, f"commits at {sorted(servers)}")

    def survive(fault, repair, name):
        fault(name)
        try:
            commit_at(addresses.keys() - {name})
        finally:
            repair(name)
        cluster.wait_ready(PATIENCE_S)
        commit_at(addresses)

    def upgrade(name):
        cluster.nodes[name].command = current[name]
        survive(cluster.kill, cluster.start, name)

    def survive_faults_of(*names):
        for name in names:
            survive(cluster.pause, cluster.resume, name)
            survive(cluster.kill, cluster.start, name)

    with cluster:
        cluster.wait_settled(PATIENCE_S)
        with batches.running(), workload.running():
            for name in ("node1", "node2"):
                upgrade(name)
                survive_faults_of(name, "node3")
            assert cluster_versions(cluster) == {PREVIOUS_CLUSTER_VERSION}
            upgrade("node3")
            until_the_version_rises(cluster)
            survive_faults_of("node1")
        batches.verify_and_delete()
        workload.verify()
    assert_clean_logs(cluster)


@pytest.mark.full
@pytest.mark.timeout(900)
async def test_a_database_created_during_an_upgrade_outlasts_it(previous_release, tmp_path):
    cluster = LocalCluster(3, folder=tmp_path, options=OPTIONS)
    _, current = start_from(previous_release, cluster)
    recorder = Recorder(cluster.urls, reported_seed())
    http = httpx.AsyncClient(timeout=60, trust_env=False)

    async def serve_some_load():
        writes = recorder.acknowledged + 40

        async def has_progressed():
            return recorder.acknowledged >= writes

        await until(has_progressed, "writes")

    async def restart(name, stop):
        await asyncio.to_thread(stop, name)
        cluster.nodes[name].command = current[name]
        cluster.start(name)
        await asyncio.to_thread(cluster.wait_ready, PATIENCE_S)
        await serve_some_load()

    def create(url):
        return http.post(f"{url}/v1/databases", json={"name": "shop", "partition_count": 2})

    async def run(url, database, statement):
        path = f"{url}/v1/databases/{database}/cypher"
        return (await http.post(path, json={"statement": statement})).raise_for_status().json()

    async def count_orders(database):
        statement = "MATCH (o:Order) RETURN count(o)"
        return [(await run(url, database, statement))["rows"] for url in cluster.urls]

    async with http:
        with cluster:
            await asyncio.to_thread(cluster.wait_ready, PATIENCE_S)
            async with asyncio.TaskGroup() as load:
                load.create_task(recorder.run(3))
                await serve_some_load()
                await restart("node1", cluster.stop)
                (await create(cluster.urls[0])).raise_for_status()
                for url in cluster.urls:
                    await run(url, "shop", "CREATE (:Order)")
                for name in ("node2", "node3"):
                    await restart(name, cluster.stop)
                await asyncio.to_thread(until_the_version_rises, cluster)
                await restart("node1", cluster.kill)
                recorder.stopping = True
            assert await count_orders("shop") == [[[3]]] * 3
            assert await count_orders("neo4j") == [[[0]]] * 3
            for url in cluster.urls:
                await recorder.read_all(url)
    recorder.verdict()
    assert_clean_logs(cluster)


@contextmanager
def open_transaction(workload, server, **metadata):
    with (
        workload.session(server) as session,
        session.begin_transaction(metadata, timeout=5 * PATIENCE_S) as transaction,
    ):
        yield transaction


def deposit(runner, account):
    """Add 1 to an account, and return its balance."""
    statement = "MATCH (a:Account {id: $id}) SET a.balance = a.balance + 1 RETURN a.balance"
    return runner.run(statement, id=account).single(strict=True).value()


def read_counter(transaction):
    """The workload keeps incrementing it."""
    return transaction.run("MATCH (n:Counter) RETURN n.v").single(strict=True).value()


def assert_no_retry_is_needed(workload, servers, account):
    """A client at each server loads the account before any changes it.

    At the serializable level, only one of them could commit in each round.
    """
    have_loaded = threading.Barrier(len(servers), timeout=PATIENCE_S)

    def load_and_deposit(server):
        with open_transaction(workload, server) as transaction:
            transaction.run("MATCH (a:Account {id: $id}) RETURN a", id=account).single(strict=True)
            have_loaded.wait()
            balance = deposit(transaction, account)
            transaction.commit()
        return balance

    with ThreadPoolExecutor(len(servers)) as pool:
        rounds = [sorted(pool.map(load_and_deposit, servers)) for _ in range(UNRETRIED_ROUNDS)]
    balances = [balance for results in rounds for balance in results]
    assert balances == list(range(1, UNRETRIED_ROUNDS * len(servers) + 1))


def assert_label_wide_updates_commit(session):
    """The workload replaces nodes of the first label, and inserts into the second."""

    def update(label):
        statement = f"MATCH (n:{label}) SET n.migrated = true RETURN count(*)"
        return session.run(neo4j.Query(statement, timeout=PATIENCE_S)).single().value()

    assert update("Target") == SLOTS
    [earlier] = session.run("MATCH (n:Indexed) RETURN count(*)").value()
    updated = update("Indexed")
    assert updated >= earlier > 0
    assert session.run("MATCH (n:Indexed {migrated: true}) RETURN count(*)").value() == [updated]


def assert_a_lock_blocks(workload, server, account):
    """Check that a second deposit is shown as blocked by the first, and then builds on it."""

    def deposit_second():
        with open_transaction(workload, server, role="waiter") as waiter:
            balance = deposit(waiter, account)
            waiter.commit()
        return balance

    def is_blocked():
        assert not second.done(), f"the waiter has not waited, and returns {second.result()}"
        rows = observer.run("SHOW TRANSACTIONS YIELD transactionId, metaData, status")
        shown = {row["metaData"].get("role"): row for row in rows}
        expected = f"Blocked by: [{shown['holder']['transactionId']}]"
        return "waiter" in shown and shown["waiter"]["status"] == expected

    with (
        ThreadPoolExecutor(1) as pool,
        workload.session(server) as observer,
        open_transaction(workload, server, role="holder") as holder,
    ):
        first = deposit(holder, account)
        second = pool.submit(deposit_second)
        eventually(is_blocked, PATIENCE_S, "a blocked transaction")
        holder.commit()
        assert second.result() == first + 1


async def assert_no_dangling_relationship(urls):
    """Compare the stored entities, because a Cypher pattern may skip an edge without an end."""

    async def replicas_agree():
        replicas[:] = [await local_contents(http, url) for url in urls]
        return all(replica == replicas[0] for replica in replicas)

    replicas = []
    async with httpx.AsyncClient(timeout=60, trust_env=False) as http:
        await until(replicas_agree, "equal replicas")
    edges = [entity for entity in replicas[0].values() if "source_cid" in entity]
    ends = {edge[end] for edge in edges for end in ("source_cid", "target_cid")}
    assert ends
    assert ends <= replicas[0].keys()


@pytest.mark.full
@pytest.mark.timeout(900)
def test_contended_writes_go_on_through_a_rolling_upgrade(previous_release, tmp_path):
    """Writers of both releases commit throughout an upgrade that turns on read committed.

    A serializable transaction that is open during the last restart keeps its snapshot, and commits.
    Afterwards the workload mixes the levels, since its auto-commit statements are serializable.
    """
    cluster = LocalCluster(3, folder=tmp_path, options=OPTIONS, bolt_port=free_run(3))
    _, current = start_from(previous_release, cluster)
    addresses = {name: node.bolt_address for name, node in cluster.nodes.items()}
    workload = ContendedWrites(addresses, reported_seed())

    def commit_at(servers):
        before = workload.commits()
        goals = {client: count + 5 for client, count in before.items() if client[0] in servers}

        def have_committed():
            commits = workload.commits()
            return all(commits[client] >= goal for client, goal in goals.items())

        eventually(have_committed, PATIENCE_S, f"commits of every client at {sorted(servers)}")

    def upgrade(name, *options):
        assert cluster_versions(cluster) == {PREVIOUS_CLUSTER_VERSION}
        cluster.stop(name)
        commit_at(addresses.keys() - {name})
        cluster.nodes[name].command = [*current[name], "--isolation=read-committed", *options]
        cluster.start(name)
        cluster.wait_ready(PATIENCE_S)
        commit_at(addresses)

    with cluster:
        cluster.wait_settled(PATIENCE_S)
        with workload.session("node1") as session:
            session.run("CREATE INDEX FOR (a:Account) ON (a.id)").consume()
            session.run("UNWIND range(1, 4) AS i CREATE (:Account {id: i, balance: 0})").consume()
        with workload.running():
            commit_at(addresses)
            upgrade("node1")
            upgrade("node2", "--lock-waits=yield")  # whose commits outlast a change of leader
            serializable = {"kotoba.isolation": "serializable"}
            with (
                open_transaction(workload, "node2", **serializable) as only_commits,
                open_transaction(workload, "node2", **serializable) as writes_again,
                open_transaction(workload, "node1", **serializable) as reads_again,
            ):
                assert deposit(only_commits, 1) == deposit(writes_again, 2) == 1
                counter = read_counter(reads_again)
                upgrade("node3")
                until_the_version_rises(cluster)
                commit_at(addresses)
                assert read_counter(reads_again) == counter
                reads_again.commit()
                only_commits.commit()
                assert deposit(writes_again, 2) == 2
                writes_again.commit()
            cluster.wait_settled(PATIENCE_S)  # a change of leader would end the locks
            with workload.session("node3") as session:
                assert_label_wide_updates_commit(session)
            assert_a_lock_blocks(workload, "node1", account=3)
            assert_no_retry_is_needed(workload, addresses, account=4)
            commit_at(addresses)
        workload.verify()
        with workload.session("node3") as session:
            balances = session.run("MATCH (a:Account) RETURN a.id, a.balance").values()
        assert sorted(balances) == [[1, 1], [2, 2], [3, 2], [4, UNRETRIED_ROUNDS * len(addresses)]]
        asyncio.run(assert_no_dangling_relationship(cluster.urls))
    assert_clean_logs(cluster)


@pytest.mark.full
@pytest.mark.timeout(900)
def test_releases_exchange_replicas_while_either_end_is_killed(previous_release, tmp_path):
    """Each release sends a snapshot to the other, as SST files."""
    slow = {"partition_count": 1, "snapshot_bytes_per_s": 1 << 20, "log_level": "debug"}
    cluster = LocalCluster(3, folder=tmp_path, options=OPTIONS | slow)
    previous, current = start_from(previous_release, cluster)
    random_text, written, senders = random.Random(reported_seed()), {}, ("node1", "node2")

    def logged(name, text):
        return cluster.nodes[name].log.read_text().count(f"group 1: {text}")

    def restart(name, commands):
        cluster.kill(name)
        cluster.nodes[name].command = commands[name]
        cluster.start(name)

    def write_more_than_a_log_keeps():
        with Client(*cluster.urls[:2]) as client:
            for _ in range(100):
                text = random_text.randbytes(15_000).hex()
                written[str(client.create_node(["Page"], {"text": text}).cid)] = text
                time.sleep(0.05)  # a log is kept for a follower that has just responded

    def next_sender(before):
        def begun():
            return [name for name in senders if logged(name, "a snapshot at") > before[name]]

        eventually(begun, PATIENCE_S, "a transfer")
        return begun()[0]

    async def local_texts():
        async with httpx.AsyncClient(timeout=60, trust_env=False) as http:
            rows = await local_contents(http, cluster.urls[2])
        return {cid: row["properties"]["text"] for cid, row in rows.items()}

    def transfer(sending, receiving):
        cluster.wait_settled(PATIENCE_S)
        cluster.kill("node3")
        write_more_than_a_log_keeps()
        installed = logged("node3", "installed")
        begun = {name: logged(name, "a snapshot at") for name in senders}
        restart("node3", receiving)
        sender = next_sender(begun)
        eventually(lambda: any(tmp_path.glob("node*/*.table")), PATIENCE_S, "an SST file")
        begun = {name: logged(name, "a snapshot at") for name in senders}
        restart(sender, sending)
        next_sender(begun)
        time.sleep(random_text.random())
        restart("node3", receiving)
        eventually(lambda: logged("node3", "installed") > installed, PATIENCE_S, "installation")
        restart("node3", receiving)
        cluster.wait_ready(PATIENCE_S)
        cluster.wait_settled(PATIENCE_S)
        assert asyncio.run(local_texts()) == written

    with cluster:
        cluster.wait_ready(PATIENCE_S)
        transfer(previous, current)
        for name, commands in (("node3", previous), ("node1", current), ("node2", current)):
            restart(name, commands)
        cluster.wait_ready(PATIENCE_S)
        transfer(current, previous)
        assert cluster_versions(cluster) == {PREVIOUS_CLUSTER_VERSION}
        restart("node3", current)
        cluster.wait_ready(PATIENCE_S)
        until_the_version_rises(cluster)
        transfer(current, current)
    assert not list(tmp_path.glob("node*/*.table"))
    assert_clean_logs(cluster)
