"""Runs docs/use/expiry.md on three servers, in a second database, as a limited user."""

import re

import httpx
import pytest
from neo4j import GraphDatabase
from neo4j.exceptions import Forbidden

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.documents import ROOT, blocks_of
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.full]

KEY, PASSWORD = "k" * 64, "correct horse"
SETUP = (
    "CREATE DATABASE shop WAIT",
    "CREATE ROLE clerk",
    "GRANT ACCESS ON DATABASE shop TO clerk",
    "GRANT MATCH {*} ON GRAPH shop TO clerk",
    "GRANT WRITE ON GRAPH shop TO clerk",
    "GRANT INDEX MANAGEMENT ON DATABASE shop TO clerk",
    f"CREATE USER ann SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED",
    "GRANT ROLE clerk TO ann",
    "CREATE (:Session {seen: 0})",
)


@pytest.fixture
def cluster(tmp_path):
    (key := tmp_path / "admin.key").write_text(KEY)
    options = {"partition_count": 2, "admin_key_file": key, "expiry_interval_ms": 300}
    with LocalCluster(3, options=options, bolt_port=free_run(3)) as cluster:
        cluster.wait_settled()
        yield cluster


def deleted_by(server):
    text = httpx.get(f"{server.url}/metrics", headers={"Authorization": f"Bearer {KEY}"}).text
    return float(re.findall(r"(?m)^kotoba_expiry_deleted_total (.+)", text)[0])


def test_the_examples_delete_what_is_due_also_after_a_failover(cluster):
    sessions, valid, removal, ttl = blocks_of(ROOT / "docs/use/expiry.md", "cypher")
    address = f"neo4j://{cluster.nodes['node1'].bolt_address}"

    def run(script):
        statements = script.strip().removesuffix(";").split(";\n")
        return [driver.execute_query(text, database_="shop").records for text in statements]

    def only_ada_is_left():
        return [row[0] for row in run("MATCH (n) RETURN n.user")[0]] == ["ada"]

    with (
        Client(*cluster.urls, api_key=KEY) as admin,
        GraphDatabase.driver(address, auth=("ann", PASSWORD)) as driver,
    ):
        for statement in SETUP:
            admin.cypher(statement)
        run(sessions)
        assert [row[0] for row in run(valid)[0]] == ["ada"]
        eventually(only_ada_is_left, 60)
        (sweeper,) = eventually(lambda: [*filter(deleted_by, cluster.nodes.values())], 60)
        assert [(row["name"], row["error"]) for row in run(removal)[0]] == [("sessions", None)]
        run(ttl)
        cluster.kill(sweeper.node_id)
        run("CREATE (:TTL {ttl: timestamp()})")
        eventually(only_ada_is_left, 60)
        assert len(admin.cypher("MATCH (s:Session) RETURN s")) == 1

        for privilege in ("WRITE ON GRAPH", "INDEX MANAGEMENT ON DATABASE"):
            admin.cypher(f"REVOKE {privilege} shop FROM clerk")
            for call in ("set('sessions', duration('P1D'))", "remove('ttl')"):
                with pytest.raises(Forbidden, match=privilege):
                    run(f"CALL kotoba.expiry.{call}")
            assert [row["name"] for row in run("CALL kotoba.expiry.list()")[0]] == ["ttl"]
            admin.cypher(f"GRANT {privilege} shop TO clerk")
        admin.cypher("DENY TRAVERSE ON GRAPH shop NODES TTL TO clerk")
        with pytest.raises(Forbidden):
            run("CALL kotoba.expiry.list()")
