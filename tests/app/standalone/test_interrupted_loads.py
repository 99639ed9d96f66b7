"""Tests that a folder stays usable if a load loses its program, its server or its disk space."""

import os
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import kotobadb
from kotoba_client import StorageFull
from kotoba_server.standalone.abandoned_loads import PREFIX
from kotobadb._graph_load import load_tables
from kotobadb._tables import tables_of
from tests.app.standalone.observed import servers_of
from tests.app.standalone.test_load_graph import CHAIN, PEOPLE, restore_state
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

KILLED = """
import os, sys, kotobadb
def die(done, total):
    if not os.fork():  # a worker that outlives the program
        sys.stdin.read()
        os._exit(0)
    os.kill(os.getpid(), 9)
kotobadb.open(sys.argv[1]).load_graph({"Person": [{"id": 1}]}, progress=die)
"""


def counts(db):
    return db.cypher("RETURN COUNT { () }, COUNT { ()-->() }").rows[0]


def test_the_load_of_a_killed_program_is_given_up(tmp_path):
    command = [sys.executable, "-W", "ignore", "-c", KILLED, tmp_path]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as program:
        assert program.wait() == -signal.SIGKILL
        with kotobadb.open(tmp_path) as db:
            assert counts(db) == [0, 0]
            assert restore_state(db) in ("emptying", "given_up")
            assert db.load_graph({"Person": PEOPLE}, CHAIN).created == 11


def kill_server(folder):
    os.kill(*servers_of(folder), signal.SIGKILL)
    eventually(lambda: not servers_of(folder), 60)


def test_only_a_load_of_load_graph_is_given_up_by_the_next_server_or_load(tmp_path):
    def begin(name):
        db.request("PUT", f"/v1/loads/{name}")
        eventually(lambda: restore_state(db) == "loading", 60)

    with kotobadb.open(tmp_path) as db:
        begin("resumable")
        kill_server(tmp_path)
        assert restore_state(db) == "loading"
        db.request("DELETE", "/v1/restore")
        eventually(lambda: restore_state(db) == "given_up", 60)
        with db._connection.loading():
            begin(f"{PREFIX}1")
            kill_server(tmp_path)
        assert counts(db) == [0, 0]
        with db._connection.loading():  # the server cannot give it up
            begin(f"{PREFIX}2")
            tables = tables_of({"Person": PEOPLE}, CHAIN, "id", ("source", "target"))
            assert load_tables(db, db._connection, tables, progress=False).created == 11


def test_a_load_continues_after_its_server_is_killed(tmp_path):
    def kill(done, _):
        if done == len(PEOPLE):
            kill_server(tmp_path)

    with kotobadb.open(tmp_path) as db:
        assert db.load_graph({"Person": PEOPLE}, CHAIN, progress=kill).created == 11
        assert (restore_state(db), counts(db)) == ("done", [6, 5])


def test_concurrent_loads_store_each_relationship_once(tmp_path):
    with kotobadb.open(tmp_path) as db, ThreadPoolExecutor(3) as threads:
        results = threads.map(lambda _: db.load_graph({"Person": PEOPLE}, CHAIN), range(3))
        assert sorted(result.created for result in results) == [0, 0, 11]
        assert counts(db) == [6, 5]


def test_a_batch_that_may_not_fit_is_refused(tmp_path, monkeypatch):
    pages = [{"id": number, "text": "x" * 1000} for number in range(100)]
    usage = shutil.disk_usage(tmp_path)._replace(free=10 << 20)
    with kotobadb.open(tmp_path) as db:
        with monkeypatch.context() as patch:
            patch.setattr(shutil, "disk_usage", lambda _: usage)
            with pytest.raises(StorageFull, match="10 MiB free"):
                db.load_graph({"Page": pages})
            with pytest.raises(StorageFull, match="10 MiB free"):
                db.load_nodes(pages, "Page")
            assert counts(db) == [0, 0]
        assert db.load_graph({"Page": pages}).created == 100
