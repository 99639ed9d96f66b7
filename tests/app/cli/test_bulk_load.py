"""Tests of ``kotoba import --bulk`` and ``kotoba restore`` against a real server."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import patch

import httpx
import pytest

from cluster_core.common.hlc import parse_timestamp
from cluster_core.coordinator.derived.version_source import LARGE_GRAPH_VERSIONS
from cluster_core.graph.model.blocks import first_node_block
from cluster_core.jobs.archive.segments import Segment, encode_page
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.cluster_core.jobs.archive.examples import created, vertex

pytestmark = pytest.mark.process

PEOPLE = """\
:ID,name,mail,born:date
p1,Alice,a@x,1990-01-31
p2,Bob,b@x,never
p3,Alice,c@x,
p4,Dora,c@x,
p1,Eve,e@x,
p5,Fay,a@x,
p6,Fay,f@x,
"""
KNOWS = ":START_ID,:END_ID,since:int\np1,p4,2020\np1,p3,2021\np6,p6,\n"


@pytest.fixture
def url(tmp_path: Path) -> Iterator[str]:
    with LocalCluster(1, folder=tmp_path / "data", options={"partition_count": 4}) as cluster:
        cluster.wait_ready(60)
        yield cluster.urls[0]


def kotoba(url: str, *arguments: str) -> int:
    return run(client_app, "kotoba", ["--url", url, *arguments])


def found(url: str, kind: str) -> list[dict[str, Any]]:
    answer = httpx.post(f"{url}/v1/query", json={"query": {"kind": kind}})
    rows: list[dict[str, Any]] = answer.raise_for_status().json()["rows"]
    return rows


@pytest.mark.slow
def test_a_bad_row_fails_alone_in_chunks_that_are_validated_in_bulk(
    url: str, tmp_path: Path
) -> None:
    people, knows = tmp_path / "people.csv", tmp_path / "knows.csv"
    names = [f"p{number}" for number in range(40)]
    names[25] = "p2"
    texts = ["x" * (2 << 20) if number == 33 else "x" for number in range(40)]
    people.write_text("\n".join([":ID,text", *map(",".join, zip(names, texts, strict=True)), ""]))
    knows.write_text(":START_ID,:END_ID\n" + "".join(f"p0,p{number}\n" for number in range(40)))
    load = ["import", "--bulk", f"--nodes=Person={people}", f"--edges=KNOWS={knows}"]
    assert kotoba(url, *load, "--chunk=4") == 3
    errors = (tmp_path / "people.csv.kotoba-state.errors.ndjson").read_text().splitlines()
    assert [(error["line"], error["code"]) for error in map(json.loads, errors)] == [
        (27, "repeated_key"),
        (35, "too_large"),
        (27, "unknown_key"),
        (35, "unknown_key"),
    ]
    assert [len(found(url, kind)) for kind in ("find_nodes", "find_edges")] == [38, 38]


@pytest.mark.slow
def test_an_initial_load_can_be_interrupted_aborted_and_completed(
    url: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    people, knows = tmp_path / "people.csv", tmp_path / "knows.csv"
    people.write_text(PEOPLE)
    knows.write_text(KNOWS)
    for name in ("name", "mail"):
        index = {"label": "Person", "property": name, "unique": True}
        httpx.post(f"{url}/v1/indexes", json=index).raise_for_status()
    load = ["import", "--bulk", f"--nodes=Person={people}", f"--edges=KNOWS={knows}"]
    stumbling = [*load, "--chunk=2", "--connections=1", "--errors-max=1"]
    assert kotoba(url, *stumbling) == 1
    refused = httpx.post(f"{url}/v1/operations", json={"op": "create_node"})
    assert (refused.status_code, refused.json()["mode"]) == (503, "restoring")
    with patch("kotoba_server.cli.commands.restore.watch", side_effect=CommandFailed("Ctrl-C")):
        assert kotoba(url, "restore", "--watch") == 1
    assert "if kotoba import --bulk has stopped, run it again" in capsys.readouterr().err
    assert kotoba(url, "restore", "--give-up") == 0
    assert found(url, "find_nodes") == []
    assert kotoba(url, "import", f"--nodes=Person={people}") == 2
    assert kotoba(url, *stumbling) == 1
    assert kotoba(url, *load) == 3
    errors = (tmp_path / "people.csv.kotoba-state.errors.ndjson").read_text().splitlines()
    assert [(error["line"], error["code"]) for error in map(json.loads, errors)] == [
        (3, "unreadable"),
        (4, "already_exists"),
        (6, "repeated_key"),
        (7, "already_exists"),
        (3, "unknown_key"),
    ]
    names = sorted(json.dumps(row).split('"name": "')[1][:3] for row in found(url, "find_nodes"))
    assert names == ["Ali", "Dor", "Fay"]
    assert len(found(url, "find_edges")) == 2
    capsys.readouterr()
    assert kotoba(url, *load) == 3
    assert "nothing was left to do" in capsys.readouterr().out
    knows.write_text(":START_ID,:END_ID\np4,p6\n")
    assert kotoba(url, "import", f"--state={people}.kotoba-state", f"--edges=KNOWS={knows}") == 0
    assert kotoba(url, *load, "--again") == 1
    assert "this cluster has nodes" in capsys.readouterr().err
    assert (tmp_path / "people.csv.kotoba-state.errors.ndjson").exists()
    knows.write_text(":START_ID,:END_ID\np6,p4\n")  # the state still knows them
    assert kotoba(url, "import", f"--state={people}.kotoba-state", f"--edges=KNOWS={knows}") == 0


@pytest.mark.slow
def test_a_bulk_load_restarts_from_a_corrected_file(
    url: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    people = tmp_path / "people.csv"
    people.write_text(":ID,age:int\np1,one\np2,two\n")
    load = ["import", "--bulk", f"--nodes=Person={people}", "--errors-max=1"]
    assert kotoba(url, *load) == 1
    assert "stays closed; --again restarts it" in " ".join(capsys.readouterr().err.split())
    people.write_text(":ID,age:int\np1,1\np2,2\n")
    assert kotoba(url, *load) == 2
    assert "restart with --again" in " ".join(capsys.readouterr().err.split())
    other = [*load, f"--state={tmp_path / 'other'}", "--again"]
    assert kotoba(url, *other) == 1, "it is not this one's to give up"
    assert kotoba(url, *load, "--again") == 0
    assert len(found(url, "find_nodes")) == 2


@pytest.mark.slow
def test_uploaded_segments_must_match_their_checksum(
    url: str, capsys: pytest.CaptureFixture[str]
) -> None:
    as_of = parse_timestamp(httpx.put(f"{url}/v1/loads/mine").json()["as_of"])

    def send(name: str, page: bytes) -> httpx.Response:
        zstd = {"content-type": "application/zstd"}
        while True:
            answer = httpx.put(f"{url}/v1/loads/{name}/pages", content=page, headers=zstd)
            if answer.status_code != 503:
                return answer

    _, page = encode_page(Segment([vertex("Alice", as_of)]))
    assert send("mine", page).json() == send("mine", page).json() == {"rows": 1}
    assert send("other", page).status_code == 404
    head = first_node_block(["A"], {}, bytes(16))[:-1]
    odd = (b"\xa0junk", b"\xa2\x61b\1\x61a\1", b"\xa1\x60\1", b"\xa1\x61\0\1")
    rows = [vertex("Bob", as_of + 1), *(created(head + properties, as_of) for properties in odd)]
    for bad in (page[:-1], *(encode_page(Segment([row]))[1] for row in rows)):
        assert send("mine", bad).json()["code"] == "backup_damaged"
    assert httpx.put(f"{url}/v1/loads/other").status_code == 409
    assert httpx.post(f"{url}/v1/loads/mine/finish", json={"sum": "0" * 64}).status_code == 202
    assert kotoba(url, "restore", "--watch") == 1
    assert "stays closed: the checksum" in capsys.readouterr().err
    assert send("mine", page).status_code == 422
    assert kotoba(url, "restore", "--force") == 0
    assert len(found(url, "find_nodes")) == 1
    assert kotoba(url, "restore", "--force") == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("database", "cache_bytes", "builds"),
    [
        ("shop", 64 << 20, {1}),
        pytest.param("neo4j", 64 << 20, {1}, marks=pytest.mark.full),
        pytest.param("neo4j", 0, {0}, marks=pytest.mark.full),
        pytest.param("neo4j", 1_000, {0, 1}, marks=pytest.mark.full),
    ],
)
def test_a_bulk_load_of_a_large_graph_ends_after_the_first_build_of_the_cache(
    tmp_path: Path, database: str, cache_bytes: int, builds: set[int]
) -> None:
    people = tmp_path / "people.csv"
    people.write_text("\n".join([":ID", *map(str, range(LARGE_GRAPH_VERSIONS * 5 // 4)), ""]))
    options = {"partition_count": 2, "column_cache_bytes_max": cache_bytes}
    with LocalCluster(1, folder=tmp_path / "data", options=options) as cluster:
        cluster.wait_ready(60)
        url = cluster.urls[0]
        assert kotoba(url, "databases", "create", "shop") == 0
        assert kotoba(url, "--database", database, "import", "--bulk", f"--nodes=P={people}") == 0
        metrics = httpx.get(f"{url}/metrics").text
        (count,) = re.findall(r"^kotoba_column_cache_builds_total\S* (\S+)", metrics, re.MULTILINE)
        assert float(count) in builds


@pytest.mark.slow
def test_a_clone_that_grows_large_reports_no_build_of_the_cache(url: str, tmp_path: Path) -> None:
    people = tmp_path / "people.csv"
    people.write_text("n:int\n" + "0\n" * (LARGE_GRAPH_VERSIONS * 5 // 4))
    assert kotoba(url, "databases", "clone", "neo4j", "copy") == 0
    assert kotoba(url, "--database", "copy", "import", f"--nodes=P={people}") == 0
    assert httpx.get(f"{url}/v1/databases/copy/restore").json()["cache_percent"] is None
