"""Tests of the NDJSON and CAR exporter."""

import io
import os
from hashlib import sha256
from pathlib import Path
from typing import Any

import libipld
import pytest

from cluster_core.graph.model.blocks import (
    digest_of,
    first_edge_block,
    first_node_block,
    next_block,
)
from cluster_core.graph.model.car import BadBlock, CarWriter
from cluster_core.graph.model.cid import cid_bytes, cid_text
from cluster_core.graph.model.values import Link
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.exports import exporter
from kotoba_server.cli.exports.atomic_files import replacing
from kotoba_server.cli.exports.exporter import Exported, Exporter
from kotoba_server.connection.api import Api
from kotoba_server.importer.progress import Meter
from tests.app.importer.fake_node import FakeNode

ALICE = first_node_block(["Person"], {"name": "Alice"}, b"a" * 16)
ALICE_2 = next_block(
    {"kind": "node", "labels": ["Person"], "properties": {"name": "Alice", "age": 30}},
    digest_of(ALICE),
    digest_of(ALICE),
)
BOB = first_node_block(
    ["Person"], {"photo": b"\x00", "friend": Link(cid_bytes(digest_of(ALICE)))}, b"b" * 16
)
KNOWS = first_edge_block("KNOWS", digest_of(ALICE), digest_of(BOB), {}, b"k" * 16)


@pytest.fixture(autouse=True)
def _impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kotoba_client.routing.PAUSE_S", 0.001)


def text_of(block: bytes) -> str:
    return cid_text(digest_of(block))


def page(rows: list[dict[str, Any]], cursor: str | None = None, **more: Any) -> dict[str, Any]:
    found = {"rows": rows, "cursor": cursor, "truncated": cursor is not None, "bound": "limit"}
    return found | {"timestamp": "7.00000"} | more


def pages_of_a_graph() -> list[dict[str, Any]]:
    alice = {"cid": text_of(ALICE), "version": text_of(ALICE_2), "properties": {"name": "Alice"}}
    bob = {"cid": text_of(BOB), "version": text_of(BOB), "properties": {}}
    knows = {
        "cid": text_of(KNOWS),
        "version": text_of(KNOWS),
        "source_cid": text_of(ALICE),
        "target_cid": text_of(BOB),
    }
    return [page([alice], "next"), page([bob]), page([knows])]


@pytest.fixture
def graph(node: FakeNode) -> FakeNode:
    node.answers = pages_of_a_graph()
    node.blocks = {text_of(block): block for block in (ALICE, ALICE_2, BOB, KNOWS)}
    return node


async def export(node: FakeNode, **streams: Any) -> Exported:
    async with Api(node.url, patience_s=1.0) as api:
        given = {"nodes": None, "edges": None, "car": None} | streams
        return await Exporter(api, Meter(None), connections=3).export(**given)


async def test_all_pages_come_from_one_snapshot(graph: FakeNode) -> None:
    nodes, edges = [], []
    done = await export(graph, nodes=nodes.extend, edges=edges.extend)
    assert (done.nodes, done.edges, done.timestamp) == (2, 1, "7.00000")
    assert [(one["query"].get("cursor"), one.get("as_of")) for one in graph.queries] == [
        (None, None),
        ("next", None),
        (None, "7.00000"),
    ]
    assert [node["cid"] for node in nodes] == [text_of(ALICE), text_of(BOB)]
    assert len(edges) == 1


async def test_an_archive_holds_every_version_and_other_tools_read_it(graph: FakeNode) -> None:
    car = io.BytesIO()
    done = await export(graph, car=car)
    header, blocks = libipld.decode_car(car.getvalue())
    assert header["version"] == 1
    assert set(blocks) >= {_cid(b) for b in (ALICE, ALICE_2, BOB, KNOWS)}
    (root,) = header["roots"]
    manifest = blocks[root]
    assert manifest["counts"] == {"nodes": 2, "edges": 1, "blocks": len(blocks)}
    assert done.blocks == len(blocks) == 4 + 2 + 1
    assert manifest["timestamp"] == "7.00000"
    assert manifest["cluster"] == "c1"
    (index,) = manifest["nodes"]
    pages: Any = blocks[index]
    assert pages == [_cid(ALICE_2), _cid(BOB)]
    # All of it is reached from the root.
    seen: set[libipld.CID] = set()
    todo = [root]
    while todo:
        cid = todo.pop()
        if cid not in seen:
            seen.add(cid)
            todo += [link for link in _links(blocks[cid]) if link in blocks]
    assert seen == set(blocks)


def _cid(block: bytes) -> libipld.CID:
    return libipld.CID(cid_bytes(digest_of(block)))


def _links(content: Any) -> list[libipld.CID]:
    if isinstance(content, libipld.CID):
        return [content]
    inner = content.values() if isinstance(content, dict) else content
    return (
        [link for item in inner for link in _links(item)]
        if not isinstance(content, str | int | bytes)
        else []
    )


async def test_an_index_with_many_links_is_paginated(
    graph: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(exporter, "_INDEX_LINKS", 1)
    car = io.BytesIO()
    await export(graph, car=car)
    header, blocks = libipld.decode_car(car.getvalue())
    assert len(blocks[header["roots"][0]]["nodes"]) == 2


@pytest.mark.slow
@pytest.mark.parametrize("blocks_max", [1, 2])
async def test_an_archive_does_not_depend_on_how_its_blocks_arrive(
    graph: FakeNode, monkeypatch: pytest.MonkeyPatch, blocks_max: int
) -> None:
    whole, cut, apart = io.BytesIO(), io.BytesIO(), io.BytesIO()
    await export(graph, car=whole)
    graph.answers, graph.blocks_max = pages_of_a_graph(), blocks_max
    await export(graph, car=cut)
    graph.answers = pages_of_a_graph()
    monkeypatch.setattr(exporter, "_BLOCKS_ASKED", 1)
    await export(graph, car=apart)
    assert whole.getvalue() == cut.getvalue() == apart.getvalue()


async def test_garbage_collected_versions_are_counted(graph: FakeNode) -> None:
    del graph.blocks[text_of(ALICE)]
    done = await export(graph, car=io.BytesIO())
    assert (done.collected, done.blocks) == (1, 6)


def test_a_block_hash_mismatch_aborts_the_export_and_leaves_no_file(
    graph: FakeNode, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    graph.blocks[text_of(BOB)] = ALICE
    car = tmp_path / "graph.car"
    assert run(client_app, "kotoba", ["--url", graph.url, "export", f"--car={car}"]) == 1
    assert f"the block of {text_of(BOB)} does not match its CID" in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == []


def test_an_export_to_a_pipe_does_not_replace_the_pipe(graph: FakeNode, tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    assert run(client_app, "kotoba", ["--url", graph.url, "export", f"--nodes={pipe}"]) == 0
    assert os.read(reader, 1 << 16).count(b"\n") == 2
    os.close(reader)
    assert pipe.is_fifo()


def test_the_last_of_two_exports_to_one_file_wins_and_is_complete(tmp_path: Path) -> None:
    target, link = tmp_path / "nodes", tmp_path / "link"
    link.symlink_to(target)
    with replacing(str(target)) as slow:
        slow.write(b"slow ")
        with replacing(str(link)) as fast:
            fast.write(b"fast")
        assert target.read_bytes() == b"fast"
        slow.write(b"but whole")
    assert target.read_bytes() == b"slow but whole"
    assert sorted(tmp_path.iterdir()) == [link, target]
    assert link.is_symlink()


def test_a_missing_current_block_is_an_error(graph: FakeNode, tmp_path: Path) -> None:
    del graph.blocks[text_of(KNOWS)]
    car = tmp_path / "graph.car"
    assert run(client_app, "kotoba", ["--url", graph.url, "export", f"--car={car}"]) == 1


def test_a_truncated_response_is_an_error(
    node: FakeNode, capsys: pytest.CaptureFixture[str]
) -> None:
    node.answers = [page([], truncated=True, bound="scanned")]
    assert run(client_app, "kotoba", ["--url", node.url, "export", "--nodes=-"]) == 1
    assert "truncated a response (scanned)" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ([], "nothing to export"),
        (["--car=-"], "--car needs a file"),
        (["--nodes=a", "--edges=a"], "two exports into one file"),
        (["--format=cypher", "--nodes=a"], "kotoba export graph.cypher"),
        (["a.cypher", "--car=b"], "holds the whole graph, and nothing else"),
        (["--format=neo4j-admin", "-"], "several files"),
        (["--format=neo4j", "a"], "graphml, cypher, neo4j-admin, not 'neo4j'"),
    ],
)
def test_invalid_export_arguments_are_refused(
    arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(client_app, "kotoba", ["export", *arguments]) == 2
    assert said in capsys.readouterr().err


def test_a_large_block_has_a_multi_byte_length_prefix() -> None:
    stream = io.BytesIO(b"before")
    stream.seek(0, io.SEEK_END)
    car = CarWriter(stream)
    block = first_node_block([], {"text": "x" * 100_000}, b"n" * 16)
    car.add(digest_of(block), block)
    root = car.add_content({"a": 1})
    car.finish(root)
    header, blocks = libipld.decode_car(stream.getvalue().removeprefix(b"before"))
    assert header["roots"] == [libipld.CID(cid_bytes(root))]
    assert blocks[_cid(block)]["properties"]["text"] == "x" * 100_000
    with pytest.raises(BadBlock):
        car.add(sha256(b"other").digest(), block)
