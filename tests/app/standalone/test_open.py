"""Tests ``kotobadb.open`` with real servers."""

import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from unittest.mock import Mock

import httpx
import neo4j
import pytest

import kotobadb
from cluster_core.common.versioning.data_format import (
    FORMAT_AT_START,
    FORMAT_VERSION,
    declared_format,
)
from kotoba_client import Client, Forbidden
from kotoba_client._sync import transport
from kotoba_server.standalone.folder import SharedFolder
from tests.app.standalone.observed import descendants, is_running, servers_of
from tests.formats.folder import opened, unpack
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

PLUGIN = """
from kotoba_plugin import function

@function
def double(number: int) -> int:
    return 2 * number
"""


def count(db):
    return db.cypher("MATCH (n) RETURN count(n)").rows[0][0]


def assert_needs_the_key(db):
    for auth in (None, ("neo4j", "wrong")):
        answer = httpx.post(f"{db.http_url}/v1/cypher", json={"statement": "RETURN 1"}, auth=auth)
        assert answer.status_code == 401
        with (
            neo4j.GraphDatabase.driver(db.bolt_url, auth=auth) as driver,
            pytest.raises(neo4j.exceptions.AuthError),
        ):
            driver.verify_connectivity()


@contextmanager
def other_process(folder, program):
    program = f"import kotobadb, os, sys\ndb = kotobadb.open({folder and str(folder)!r})\n{program}"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-c", program], start_new_session=True, **pipes) as run:
        yield run


async def test_openers_share_a_private_server_and_leave_a_folder_that_moves(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KOTOBA_PEERS", "not an address")
    folder = tmp_path / ("グラフ 'a' " + "long" * 40)
    with kotobadb.open(folder, import_dir="files") as first:
        first.cypher("CREATE ()")
        assert_needs_the_key(first)
        assert "nothing_may_fail" not in str(first.request("GET", "/v1/issues"))
        assert not any(path.stat().st_mode & 0o077 for path in (folder, *folder.rglob("*")))
        with pytest.raises(kotobadb.OpenFailed, match="with lock_waits='hold', not 'yield'"):
            kotobadb.open(folder, lock_waits="yield")
        second = kotobadb.open(folder.name, import_dir=tmp_path / "files", partition_count="1")
        servers = servers_of(folder)
    with second, neo4j.GraphDatabase.driver(second.bolt_url, auth=second.auth) as driver:
        driver.execute_query("CREATE ()")
        assert servers_of(folder) == servers != []
        assert second.auth[1] not in repr(second)
    assert servers_of(folder) == []
    assert sum(path.stat().st_size for path in folder.rglob("*")) < 20_000_000
    with pytest.raises(kotobadb.OpenFailed, match="was closed"):
        count(first)
    with kotobadb.open(folder.rename(tmp_path / "moved")) as moved:
        assert count(moved) == 2


def test_a_graph_in_memory_leaves_no_file_and_has_users_and_databases(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with kotobadb.open() as db:
        assert_needs_the_key(db)
        db.cypher("CREATE DATABASE sales WAIT")
        db.cypher("CREATE USER guest SET PASSWORD 'long enough' CHANGE NOT REQUIRED")
        db.cypher("GRANT ROLE reader TO guest")
        db.cypher("USE sales CREATE ()")
        with Client(db.http_url, user="guest", password="long enough", database="sales") as guest:
            assert (count(db), count(guest)) == (0, 1)
            with pytest.raises(Forbidden):
                guest.cypher("CREATE ()")
    assert not any(tmp_path.iterdir())


def test_a_graph_in_memory_ends_with_its_killed_opener():
    with other_process(None, "print(db.http_url, flush=True); input()") as opener:
        port = httpx.URL(opener.stdout.readline().strip()).port
        opener.kill()

    def is_closed():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port))

    eventually(is_closed, 60)


def test_the_server_outlives_an_interrupt_and_its_first_opener(tmp_path):
    with other_process(tmp_path, "print(flush=True); input()") as first:
        first.stdout.readline()
        servers = servers_of(tmp_path)
        with other_process(tmp_path, "print(flush=True); input()") as last:
            last.stdout.readline()
            os.killpg(first.pid, signal.SIGINT)
            assert first.communicate() == ("", None), "the server holds none of its pipes"
            assert servers_of(tmp_path) == servers
            last.kill()
    eventually(lambda: not servers_of(tmp_path), 60, "the stop")


def test_a_killed_server_returns_with_its_settings_and_if_possible_its_ports(tmp_path):
    def kill():
        os.kill(*servers_of(tmp_path), signal.SIGKILL)
        eventually(lambda: not servers_of(tmp_path), 60)

    with kotobadb.open(tmp_path, lock_waits="yield"), kotobadb.open(tmp_path) as db:
        db.cypher("CREATE ()")
        urls = db.http_url, db.bolt_url
        kill()
        assert (count(db), db.http_url, db.bolt_url) == (1, *urls)
        kotobadb.open(tmp_path, lock_waits="yield").close()
        kill()
        with eventually(lambda: listener_at(urls[0]), 60) as stranger:
            assert count(db) == 1
            stranger.setblocking(False)
            with pytest.raises(BlockingIOError):  # it was never sent the key
                stranger.accept()


@pytest.mark.parametrize("is_in_memory", [False, True])
def test_closing_leaves_no_process_and_no_zombie(tmp_path, monkeypatch, is_in_memory):
    wait = subprocess.Popen.wait

    def wait_late(process, timeout=None):
        if process.returncode is None:
            os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        time.sleep(0.2)
        return wait(process, timeout)

    monkeypatch.setattr(subprocess.Popen, "wait", wait_late)
    (plugins := tmp_path / "plugins").mkdir(0o700)
    (plugins / "lab.py").write_text(PLUGIN)
    before = descendants()
    folder = None if is_in_memory else tmp_path / "graph"
    with kotobadb.open(folder, plugins_dir=plugins) as first:
        assert first.cypher("RETURN lab.double(2)").value() == 4
        last = first if is_in_memory else kotobadb.open(folder)
        started = descendants() - before
    last.close()
    assert len(started) > 1
    assert descendants() == before
    eventually(lambda: not any(map(is_running, started)), 60, "the end of the plugins' workers")


def test_only_a_new_connection_looks_for_the_server(tmp_path, monkeypatch):
    with kotobadb.open(tmp_path) as db:
        count(db)
        monkeypatch.setattr(SharedFolder, "open", Mock(side_effect=AssertionError))
        assert count(db) == 0
        monkeypatch.undo()


def test_a_stranger_that_takes_the_port_after_the_check_is_sent_nothing(tmp_path, monkeypatch):
    connect, strangers = transport.connect, []

    def kill_and_connect(origin, tls):
        if not strangers:
            os.kill(*servers_of(tmp_path), signal.SIGKILL)
            strangers.append(eventually(lambda: listener_at(f"http://x:{origin.port}"), 60))
            eventually(lambda: not servers_of(tmp_path), 60)
        return connect(origin, tls)

    monkeypatch.setattr(transport, "connect", kill_and_connect)
    with kotobadb.open(tmp_path) as db:
        assert count(db) == 0
    with strangers[0] as stranger, stranger.accept()[0] as connection:
        assert connection.recv(1) == b""


def test_a_server_whose_liveness_file_is_deleted_is_replaced(tmp_path):
    with kotobadb.open(tmp_path) as db:
        db.cypher("CREATE ()")
        (tmp_path / "IN_USE").unlink()
        eventually(lambda: not servers_of(tmp_path), 60, "the exit")
        db.cypher("CREATE ()")
        assert count(db) == 2
    assert "IN_USE was deleted" in (tmp_path / "kotoba-open/server.log").read_text()


def listener_at(url):
    try:
        return socket.create_server(("127.0.0.1", httpx.URL(url).port))
    except OSError:
        return None


def test_forked_children_get_their_own_answers(tmp_path):
    program = """
import multiprocessing
def echo(number): return db.cypher("RETURN $n", {"n": number}).rows[0][0]
echo(0)
with multiprocessing.get_context("fork").Pool(3) as pool:
    print(pool.map(echo, range(60), 1) == [*range(60)], echo(7))
"""
    with other_process(tmp_path, program) as parent:
        assert parent.communicate()[0] == "True 7\n"
    assert servers_of(tmp_path) == []


def test_the_server_of_a_deleted_folder_leaves_its_successor_alone(tmp_path):
    folder = tmp_path / "graph"
    with kotobadb.open(folder) as old:
        old.cypher("CREATE ()")
        shutil.rmtree(folder.rename(tmp_path / "deleted"))
        with kotobadb.open(folder) as new:
            with pytest.raises(kotobadb.OpenFailed, match="moved or deleted"):
                count(old)
            assert (count(new), servers_of(tmp_path / "deleted")) == (0, [])


def test_an_error_at_start_reaches_the_caller(tmp_path):
    folder = tmp_path / "graph"
    (tmp_path / "broken.py").write_text("import no_such_library")
    with pytest.raises(kotobadb.OpenFailed, match=r"(?s)plugins_dir: .*no_such_library"):
        kotobadb.open(folder, plugins_dir=tmp_path)
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        pytest.raises(kotobadb.OpenFailed, match=r"bolt_address: .* in use"),
    ):
        kotobadb.open(folder, bolt_address=f"127.0.0.1:{taken.getsockname()[1]}")
    with kotobadb.open(folder) as db:
        assert count(db) == 0


def test_an_older_servers_folder_opens_with_a_warning(tmp_path):
    with pytest.warns(kotobadb.FormatUpgradeWarning):
        db = kotobadb.open(unpack("format-10", tmp_path))
    with db:
        assert count(db) > 0


def test_a_folder_of_the_previous_release_is_upgraded_before_the_first_statement(tmp_path):
    with pytest.warns(kotobadb.FormatUpgradeWarning):
        db = kotobadb.open(unpack(f"format-{FORMAT_AT_START}", tmp_path))
    with db:
        upgrade = db.request("GET", "/v1/status")["upgrade"]
    assert upgrade["cluster_version"] == upgrade["supported_version"]
    assert declared_format(tmp_path) == FORMAT_VERSION


async def test_the_key_guards_an_open_cluster_without_being_stored(tmp_path):
    async with opened(tmp_path):
        pass
    with kotobadb.open(tmp_path) as db:
        assert_needs_the_key(db)
        assert db.request("GET", "/v1/keys")["keys"] == []


def test_threads_share_a_server_and_wait_for_no_suspended_opener(tmp_path):
    with ThreadPoolExecutor(4) as pool:
        openers = [*pool.map(kotobadb.open, [tmp_path] * 4)]
        assert len(servers_of(tmp_path)) == 1
        with SharedFolder(tmp_path).mutex():
            assert [*pool.map(count, openers, timeout=60)] == [0] * 4
        [*pool.map(kotobadb.Database.close, openers)]
    assert servers_of(tmp_path) == []


def test_a_writable_folder_of_another_user_opens_with_a_private_key(tmp_path, monkeypatch):
    tmp_path.chmod(0o777)
    monkeypatch.setattr("pathlib.Path.chmod", Mock(side_effect=PermissionError))
    with kotobadb.open(tmp_path):
        assert (tmp_path / "admin-key").stat().st_mode & 0o077 == 0


def test_git_leaves_out_the_key_and_a_clone_still_opens(tmp_path):
    def git(*arguments):
        identity = "-c", "user.name=test", "-c", "user.email=test@example.org"
        subprocess.run(["git", *identity, *arguments], cwd=tmp_path, check=True)

    with kotobadb.open(tmp_path / "graph") as db:
        db.cypher("CREATE ()")
    git("init", "--quiet")
    git("add", "graph")
    git("commit", "--quiet", "--message", "Add a graph")
    git("clone", "--quiet", ".", "clone")
    assert not (tmp_path / "clone/graph/admin-key").exists()
    with kotobadb.open(tmp_path / "clone/graph") as clone:
        assert count(clone) == 1
        assert clone.auth != db.auth


def test_the_programs_tracing_does_not_concern_the_server(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(
        "import sys; sys.modules['opentelemetry.sdk'] = None"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "unused")
    with kotobadb.open() as db:
        assert count(db) == 0


def test_the_server_ends_if_it_cannot_watch_its_folder(tmp_path):
    (loop := tmp_path / "loop").symlink_to("server")
    with other_process(tmp_path / "graph", "print(flush=True); input()") as opener:
        opener.stdout.readline()
        loop.replace(tmp_path / "graph/kotoba-open/server")
        opener.kill()
    eventually(lambda: not servers_of(tmp_path / "graph"), 60, "the stop")


def test_a_command_does_not_read_the_key_of_another_cluster(tmp_path, monkeypatch):
    monkeypatch.setenv("KOTOBA_KEY_FILE", "absent")
    monkeypatch.setenv("KOTOBA_USER", "stranger")
    program = "from kotoba_server.cli import client; client()"
    command = [sys.executable, "-c", program, "cypher", f"--folder={tmp_path}", "RETURN 6 * 7"]
    assert b"42" in subprocess.check_output(command, stdin=subprocess.DEVNULL)
