"""An alias is switched on three servers, and no transaction sees both of its targets."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import httpx
import neo4j
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.process.test_restore import run as run_command
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]

PATIENCE_S = 120.0
AUTH = ("root", "correct horse")
TARGETS = ("db0", "db1", "db2", "db3")
NAME = "MATCH (n:Own) RETURN n.name"
WRITE = "MATCH (n:Own) CREATE (:Row {tag: $tag}) RETURN n.name AS name"
BATCHES = f"UNWIND [1, 2] AS i CALL () {{ {WRITE} }} IN TRANSACTIONS OF 1 ROW RETURN name"


def connect(cluster, server="node1", scheme="neo4j"):
    return neo4j.GraphDatabase.driver(f"{scheme}://{cluster.nodes[server].bolt_address}", auth=AUTH)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    with LocalCluster(
        3, bolt_port=free_run(3), folder=folder, options={"partition_count": 1}
    ) as three:
        three.wait_settled(PATIENCE_S)
        with connect(three, scheme="bolt") as driver:
            create = "CREATE USER root SET PASSWORD $p CHANGE NOT REQUIRED SET HOME DATABASE app"
            driver.execute_query(create, p=AUTH[1])
            for name in TARGETS:
                driver.execute_query(f"CREATE DATABASE {name}")
                driver.execute_query(f"USE {name} CREATE (:Own {{name: '{name}'}})")
        yield three


@pytest.fixture
def admin(cluster):
    with connect(cluster) as driver, driver.session(database="system") as session:
        session.run("CREATE OR REPLACE ALIAS app FOR DATABASE db0").consume()
        yield session


def switch(admin, target):
    admin.run("ALTER ALIAS app SET DATABASE TARGET $target", target=target).consume()


def twice(transaction, statement, tag):
    return [transaction.run(statement, tag=tag).single()[0] for _ in range(2)]


def test_drivers_read_and_write_through_a_switch(cluster, admin):
    """Each client keeps one session, with its bookmarks, its routing table and its home."""
    clients = [
        ("node1", "neo4j", "app", NAME),
        ("node2", "neo4j", "app", WRITE),
        ("node3", "neo4j", None, WRITE),
        ("node1", "bolt", None, NAME),
        ("node2", "bolt", "neo4j", f"USE app {WRITE}"),
        ("node3", "bolt", "app", BATCHES),
    ]
    seen, written, stop = {"db0"}, {}, threading.Event()
    used = [[] for _ in clients]

    def work(client, server, scheme, database, statement):
        with (
            connect(cluster, server, scheme) as driver,
            driver.session(database=database) as session,
        ):
            execute = session.execute_read if statement == NAME else session.execute_write
            while not stop.is_set():
                tag, newest = f"{client}-{len(used[client])}", max(seen.copy())
                if statement == BATCHES:
                    first, second = session.run(statement, tag=tag).value()
                else:
                    first, second = execute(twice, statement, tag)
                assert first == second >= newest
                seen.add(first)
                used[client].append(first)
                if statement != NAME:
                    written[tag] = first

    def have_arrived():
        for worker in filter(lambda worker: worker.done(), workers):
            worker.result()
        return all(targets.count(max(seen)) >= 5 for targets in used)

    with ThreadPoolExecutor(len(clients)) as pool:
        workers = [pool.submit(work, number, *client) for number, client in enumerate(clients)]
        try:
            for target in TARGETS:
                switch(admin, target)
                seen.add(target)
                eventually(have_arrived, PATIENCE_S, f"all clients on {target}")
        finally:
            stop.set()
    assert have_arrived()
    for target in TARGETS:
        stored = admin.run(f"USE {target} MATCH (r:Row) RETURN r.tag, count(*)").values()
        assert dict(stored) == {tag: 2 for tag in written if written[tag] == target}


@pytest.mark.parametrize("commits", [True, False])
@pytest.mark.parametrize("api", ["db/app/tx", "db/app/query/v2/tx", "v1/databases/app/cypher"])
def test_an_http_transaction_keeps_its_target_on_every_server(cluster, admin, api, commits):
    urls = itertools.cycle(cluster.urls)

    def send(path, body=None, method="POST"):
        url = f"{next(urls)}/{api}{path}"
        reply = httpx.request(method, url, json=body, auth=AUTH, timeout=60, trust_env=False)
        assert reply.is_success, reply.text
        assert "Neo.ClientError" not in reply.text
        return reply

    body = {"statement": NAME}
    if api.startswith("v1"):
        body["transaction"] = send("/transactions", {}).json()["id"]
        run, own = "", f"/transactions/{body['transaction']}"
    elif "v2" in api:
        run = own = "/" + send("", body).json()["transaction"]["id"]
    else:
        body = {"statements": [body]}
        run = own = "/" + send("", body).headers["location"].rpartition("/")[2]
    switch(admin, "db1")
    for _ in cluster.urls:
        assert '["db0"]' in send(run, body).text
    if commits:
        send(f"{own}/commit", {} if api.startswith("v1") else body)
    else:
        send(own, method="DELETE")
    assert "db0" not in admin.run("SHOW TRANSACTIONS YIELD database").value()


def test_the_source_of_a_clone_may_be_an_alias(cluster, admin, monkeypatch):
    monkeypatch.setenv("KOTOBA_USER", AUTH[0])
    monkeypatch.setenv("KOTOBA_PASSWORD", AUTH[1])
    assert "cloning db0" in run_command(cluster, "databases", "clone", "APP", "copy")
    assert admin.run(f"USE copy {NAME}").value() == ["db0"]


def test_transaction_privileges_hold_for_the_target_on_another_server(cluster, admin):
    def run(server, user, path="", **body):
        url, auth = f"{cluster.urls[server]}/v1/databases/app/cypher{path}", (user, AUTH[1])
        return httpx.post(url, json=body, auth=auth, timeout=60, trust_env=False).json()

    def owners(command):
        statement = f"{command} YIELD username ORDER BY username RETURN collect(username)"
        return run(2, "ops", statement=statement)["rows"][0][0]

    for user in ("ada", "bob", "ops"):
        admin.run("CREATE USER $u SET PASSWORD $p CHANGE NOT REQUIRED", u=user, p=AUTH[1]).consume()
    for command in (
        "CREATE ROLE ops",
        "GRANT ROLE ops TO ops",
        "GRANT ACCESS ON DATABASE app TO PUBLIC",
        "GRANT TRANSACTION (ada, bob) ON DATABASE app TO ops",
        "DENY TERMINATE TRANSACTION (ada) ON DATABASE app TO ops",
    ):
        admin.run(command).consume()
    for server in range(3):
        run(server, "root", statement=NAME)  # the alias makes it catch up with those commands
    clients = ((0, "ada"), (1, "bob"), (1, "root"))
    ids = [run(server, user, "/transactions")["id"] for server, user in clients]
    assert owners(f"SHOW TRANSACTIONS {ids}") == ["ada", "bob"]
    assert owners(f"TERMINATE TRANSACTIONS {ids}") == ["bob"]
    errors = [
        run(server, user, f"/transactions/{transaction}/commit").get("code")
        for (server, user), transaction in zip(clients, ids, strict=True)
    ]
    assert errors == [None, "terminated", None]
