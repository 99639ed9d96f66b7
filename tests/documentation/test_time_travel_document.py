"""Tests time-travel.md on three servers, and then with a restricted user in a second database."""

from contextlib import closing

import pytest
from neo4j import GraphDatabase, Query

from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run
from tests.app.query_log.logged_server import PASSWORD, new_user
from tests.documents import ROOT, programs_of, run_program

pytestmark = [pytest.mark.process, pytest.mark.slow]

SETUP = (
    *map(new_user, ("root", "bob")),
    "CREATE ROLE analyst",
    "DENY TRAVERSE ON GRAPH * NODES Secret TO analyst",
    "DENY READ {salary} ON GRAPH * TO analyst",
    "GRANT ROLE analyst, reader TO bob",
    "CREATE DATABASE shop WAIT",
    "USE shop UNWIND ['Ada', 'Eve'] AS name CREATE (:Person {name: name, salary: 1})",
)

UNDO_AGAIN = "    undo(run, before, after)\n"
GRAPH = """
    MATCH (n) OPTIONAL MATCH (n)-[r]->(m)
    RETURN n.name, n:Customer, n:Vip, type(r), r.count, m.name ORDER BY n.name"""


def test_a_driver_reads_deleted_data_at_any_server(tmp_path):
    port = free_run(3)
    with closing(LocalCluster(3, options={"partition_count": 3}, bolt_port=port)) as cluster:
        cluster.start()
        cluster.wait_settled(120)
        ((program, printed),) = programs_of(ROOT / "docs/use/time-travel.md")
        assert run_program(program + UNDO_AGAIN, tmp_path, {7687: port}) == printed * 2

        with GraphDatabase.driver(f"bolt://{HOST}:{port}", auth=("root", PASSWORD)) as driver:
            assert [record.values() for record in driver.execute_query(GRAPH).records] == [
                ["Ada", True, True, "REFERRED", None, "Bob"],
                ["Bob", True, False, "BOUGHT", 2, "Tea"],
                ["Eve", True, False, "KNOWS", None, "Ada"],
                ["Tea", False, False, None, None, None],
            ]
            for statement in SETUP:
                driver.execute_query(statement)
            (bookmark,) = driver.execute_query_bookmark_manager.get_bookmarks()
            driver.execute_query("USE shop MATCH (n {name: 'Eve'}) SET n:Secret")
            driver.execute_query("USE shop MATCH (n) DELETE n")
        past = {"kotoba.as_of": bookmark.removeprefix("kotoba:")}
        read = "MATCH (n:Person) RETURN n.name, n.salary ORDER BY n.name"
        for node in cluster.nodes.values():
            for user, rows in ("root", [["Ada", 1], ["Eve", 1]]), ("bob", [["Ada", None]]):
                url = f"bolt://{node.bolt_address}"
                with GraphDatabase.driver(url, auth=(user, PASSWORD)) as driver:
                    for text, database in (read, "shop"), (f"USE shop {read}", None):
                        result = driver.execute_query(Query(text, past), database_=database)
                        assert [record.values() for record in result.records] == rows
