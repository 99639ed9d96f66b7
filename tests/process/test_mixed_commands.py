"""Compares commands, bulk loads and column caches with those of the previous release."""

import json
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import httpx
import pytest

from cluster_core.coordinator.derived.version_source import LARGE_GRAPH_VERSIONS
from cluster_core.jobs.archive.record_pages import decode_record_page
from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.app.importer.wrapped_files import IMPORTS
from tests.documents import ROOT
from tests.fuzz.runs import KEY
from tests.oracle.regressions.operations import differences
from tests.previous_release import python_path, start_from
from tests.process.test_mixed_releases import PATIENCE_S, assert_clean_logs
from tests.process.test_mixed_releases import previous_release as previous_release  # noqa: PLC0414
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]

PASSWORD = "correct horse"
ACCOUNTS = (
    "CREATE DATABASE blue WAIT",
    "CREATE ROLE limited",
    "GRANT ACCESS ON DATABASE blue TO limited",
    "GRANT MATCH {*} ON GRAPH blue TO limited",
    f"CREATE USER clerk SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED",
    f"CREATE USER root SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED",
    "GRANT ROLE limited TO clerk",
    "GRANT ROLE admin TO root",
)
GRAPH = (
    "MATCH (n) OPTIONAL MATCH (n)-[r]->(m)"
    " RETURN labels(n), properties(n), type(r), properties(r), properties(m)"
)
SHORT_PAGES = """
import runpy
from cluster_core.coordinator.derived import version_source

async def serve_and_log(source, peer, request, serve=version_source.VersionSource._serve):
    page = await serve(source, peer, request)
    if page.after and "node1" in peer:
        print("a short page of", "changes" if request.since else "a snapshot", flush=True)
    return page

version_source._PAGE_TIMEOUT_SHARE = -1
version_source.VersionSource._serve = serve_and_log
runpy.run_module("kotoba_server", run_name="__main__")
"""
"""A server whose pages of versions are all overdue. It logs those for node1."""
HELD_BUILDS = """
import asyncio, os, runpy
from cluster_core.columns.lifecycle.builder import Builder

async def finish_later(builder, finish=Builder.finish):
    while os.path.exists({hold!r}):
        await asyncio.sleep(0.05)
    return await finish(builder)

Builder.finish = finish_later
runpy.run_module("kotoba_server", run_name="__main__")
"""
"""A server whose builds of the column cache cannot end while the file ``hold`` exists."""
INTERRUPTED_IMPORT = """
import os, sys
from importlib.metadata import entry_points
from kotoba_server.importer import ledger

owner = ledger.Chunks
finish, calls = owner.finish, iter([True, False])
owner.finish = lambda *arguments: finish(*arguments) if next(calls) else os._exit(9)
entry_points(group="console_scripts")["kotoba"].load()()
"""
"""A command that dies when the cluster has written its second chunk, before that is recorded."""


def kotoba(source, cluster, *arguments, check=True):
    """Run the command line of a source tree, and return its exit code, stdout and stderr."""
    command = ["env", python_path(source)]
    command += [f"KOTOBA_PASSWORD={PASSWORD}", Path(sys.executable).with_name("kotoba")]
    command += [f"--url={cluster.urls[0]}", *arguments]
    done = subprocess.run(command, cwd=cluster.folder, capture_output=True, text=True, check=False)
    assert not (check and done.returncode), done.stderr
    return done.returncode, done.stdout, done.stderr


def outcomes(source, cluster, database):
    """Return the exports of a database, and the output of a failing script and of a deletion."""
    found, as_root = {}, (source, cluster, "--user=root")
    for user in ("root", "clerk"):
        options = (f"--user={user}", f"--database={database}")
        kotoba(source, cluster, *options, "export", "--nodes=nodes.csv")
        found[user] = (cluster.folder / "nodes.csv").read_text().splitlines()
        (cluster.folder / "nodes.csv").unlink()
    script = "CREATE (:Old)-[:R]->(:Old);\nCREATE ROLE limited;\nCREATE (:Old)"
    found["exit code"], _, error = kotoba(*as_root, "cypher", script, check=False)
    assert "limited" in error
    found["script"] = error
    _, summary, _ = kotoba(*as_root, "delete", "--label=Old", "--yes")
    return found | {"deletion": re.sub(r"\d+:\d\d", "0:00", summary)}


def test_commands_of_either_release_have_the_same_outcomes(previous_release, tmp_path):
    (tmp_path / "key").write_text(KEY)
    options = {"partition_count": 1, "admin_key_file": tmp_path / "key"}
    cluster = LocalCluster(1, folder=tmp_path / "cluster", options=options)
    _, current = start_from(previous_release, cluster)

    def first_record_page():
        url = f"{cluster.urls[0]}/v1/databases/blue/archive?partition=0&records=nodes"
        response = httpx.get(url, auth=("root", PASSWORD), timeout=PATIENCE_S, trust_env=False)
        return response.is_success and decode_record_page(response.content)

    with cluster:
        cluster.wait_settled(PATIENCE_S)
        with Client(cluster.urls[0], api_key=KEY) as db:
            for statement in ACCOUNTS:
                db.cypher(statement)
        with Client(cluster.urls[0], api_key=KEY, database="blue") as db:
            for _ in range(4):
                db.cypher("UNWIND range(1, 50) AS n CREATE ({n: n, t: $t})", {"t": "x" * 8_000})
        expected = outcomes(previous_release, cluster, "blue")
        assert len(expected["root"]) == len(expected["clerk"]) == 201
        assert outcomes(ROOT, cluster, "blue") == expected
        cluster.nodes["node1"].command = current["node1"]
        cluster.restart("node1")
        cluster.wait_ready(PATIENCE_S)
        assert eventually(first_record_page, PATIENCE_S).cursor
        with Client(cluster.urls[0], api_key=KEY) as db:
            db.cypher("CREATE ALIAS shop FOR DATABASE blue")
        assert outcomes(ROOT, cluster, "shop") == expected
        assert outcomes(previous_release, cluster, "shop") == expected


def test_an_import_of_wrapped_properties_stores_what_it_did(previous_release, tmp_path):
    cluster = LocalCluster(1, folder=tmp_path / "cluster", options={"partition_count": 1})

    def stored(source, db, case):
        for name, content in case.files.items():
            (cluster.folder / name).write_text(content)
        kotoba(source, cluster, "import", "--again", *case.arguments)
        rows = db.cypher(GRAPH).rows
        db.cypher("MATCH (n) DETACH DELETE n")
        return sorted(json.dumps(row, sort_keys=True) for row in rows)

    with cluster, Client(cluster.urls[0]) as db:
        cluster.wait_settled(PATIENCE_S)
        for name, case in IMPORTS.items():
            assert stored(ROOT, db, case) == stored(previous_release, db, case) != [], name


@pytest.mark.parametrize(
    ("options", "last"),
    [([], ["3", "3.10"]), (["--bulk"], ["3", "3.10"]), (["--infer-types"], [3, 3.1])],
)
def test_an_import_of_the_previous_release_is_finished_with_its_types(
    previous_release, tmp_path, options, last
):
    cluster = LocalCluster(1, folder=tmp_path / "cluster", options={"partition_count": 1})
    arguments = ["import", "--nodes=P=a.csv", "--edges=R=e.csv", "--create-missing-nodes"]
    arguments += ["--chunk=1", "--connections=1", *options]
    with cluster, Client(cluster.urls[0]) as db:
        cluster.wait_settled(PATIENCE_S)
        (cluster.folder / "a.csv").write_text("id,python\n1,\n2,3.9\n3,3.10\n")
        (cluster.folder / "e.csv").write_text("source,target\n1,3\n2,4\n")
        command = ["env", python_path(previous_release), sys.executable, "-c", INTERRUPTED_IMPORT]
        command += [f"--url={cluster.urls[0]}", *arguments]
        assert subprocess.run(command, cwd=cluster.folder, check=False).returncode == 9
        if "--infer-types" in options:
            code, _, said = kotoba(ROOT, cluster, *arguments, check=False)
            assert (code, "the kotoba command of that release" in said) == (2, True)
        kotoba(previous_release if "--infer-types" in options else ROOT, cluster, *arguments)
        nodes = db.cypher("MATCH (n) RETURN n.id, n.python ORDER BY n.id").rows
        assert [node[0] for node in nodes] == list(map(type(last[0]), "1234"))
        assert (list(nodes[2]), db.find_edges().count()) == (last, 2)


def test_the_previous_release_reads_a_load_job_and_short_pages(previous_release, tmp_path):
    options = {"partition_count": 3, "replication_factor": 2}
    cluster = LocalCluster(3, folder=tmp_path / "cluster", options=options)
    _, current = start_from(previous_release, cluster)
    upgraded = ("node2", "node3")
    for name in upgraded:
        arguments = current[name][current[name].index("kotoba_server") + 1 :]
        cluster.nodes[name].command = [sys.executable, "-c", SHORT_PAGES, *arguments]

    def rows_of(statement):
        url, body = f"{cluster.urls[0]}/v1/cypher", {"statement": statement}
        response = httpx.post(url, json=body, timeout=PATIENCE_S, trust_env=False)
        return response.raise_for_status().json()["rows"]

    def has_read(kind, total):
        assert rows_of("MATCH (a:A) RETURN sum(a.n)") == [[total]]
        logs = (cluster.nodes[name].log.read_text() for name in upgraded)
        return any(f"a short page of {kind}" in log for log in logs)

    def job_at(url):
        return httpx.get(f"{url}/v1/restore", timeout=PATIENCE_S, trust_env=False).json()

    with cluster:
        cluster.wait_settled(PATIENCE_S)
        if cluster.wait_leader(PATIENCE_S) == "node1":  # the leader writes the job
            cluster.stop("node1")
            eventually(lambda: cluster.wait_leader(PATIENCE_S) in upgraded, PATIENCE_S)
            cluster.start("node1")
            cluster.wait_ready(PATIENCE_S)
        (cluster.folder / "a.csv").write_text("n:int\n" + "0\n0\n3\n" * 100)
        kotoba(previous_release, cluster, "import", "--bulk", "--nodes=A=a.csv")
        eventually(lambda: not any(differences(*map(job_at, cluster.urls[:2]))), PATIENCE_S)
        assert job_at(cluster.urls[0])["nodes"] == 300
        eventually(lambda: has_read("a snapshot", 300), PATIENCE_S)
        rows_of("MATCH (a:A {n: 0}) SET a.n = 1")  # also in the partition that node1 lacks
        eventually(lambda: has_read("changes", 500), PATIENCE_S)
        assert has_read("changes", 500)
        assert_clean_logs(cluster)


def test_a_restore_still_ends_before_the_build_of_its_cache(previous_release, tmp_path):
    (backups := tmp_path / "backups").mkdir()
    options = {"partition_count": 2, "backup_targets": str(backups)}
    cluster = LocalCluster(3, folder=tmp_path / "cluster", options=options)
    holds = [tmp_path / name for name in cluster.nodes]
    for hold, node in zip(holds, cluster.nodes.values(), strict=True):
        arguments = node.command[node.command.index("kotoba_server") + 1 :]
        node.command = [sys.executable, "-c", HELD_BUILDS.format(hold=str(hold)), *arguments]

    def percent(server):
        url = f"{cluster.urls[server]}/v1/databases/new/restore"
        return httpx.get(url, timeout=PATIENCE_S, trust_env=False).json()["cache_percent"]

    with cluster, ThreadPoolExecutor() as threads:
        cluster.wait_settled(PATIENCE_S)
        (cluster.folder / "a.csv").write_text("n:int\n" + "0\n" * (LARGE_GRAPH_VERSIONS * 5 // 4))
        kotoba(ROOT, cluster, "import", "--bulk", "--nodes=A=a.csv")
        kotoba(ROOT, cluster, "backup", backups)
        for hold in holds:
            hold.touch()
        try:
            restore = "restore", backups, "--from=neo4j"
            _, expected, _ = kotoba(previous_release, cluster, "--database=old", *restore)
            assert kotoba(ROOT, cluster, "--database=new", *restore)[1] == expected
            eventually(lambda: all(map(percent, range(3))), PATIENCE_S)
            status = cluster, "--database=new", "restore"
            _, opened, advice = kotoba(ROOT, *status, "--watch")
            assert "--database new restore --watch-cache shows the time left" in advice
            for hold in holds[1:]:
                hold.unlink()
            eventually(lambda: percent(1) is percent(2) is None, PATIENCE_S)
            watching = threads.submit(kotoba, ROOT, *status, "--watch-cache")
            assert kotoba(previous_release, *status, "--watch")[1] == opened
            assert not wait([watching], timeout=3).done  # only the addressed server counts
        finally:
            for hold in holds:
                hold.unlink(missing_ok=True)
        assert watching.result()[1] == opened
        assert percent(0) is None
        assert_clean_logs(cluster)
