"""Tests of ``kotoba delete``: confirmation, retries and the summary."""

import json
from typing import Any

import pytest

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from tests.app.importer.fake_node import FakeNode

STEPS: list[dict[str, Any]] = [
    {"nodes": 1_000, "edges": 2_400, "left": 200, "cursor": "200.next"},
    {"nodes": 200, "edges": 0, "left": 0, "cursor": None},
]


def delete(node: FakeNode, *arguments: str) -> int:
    return run(client_app, "kotoba", ["--url", node.url, "delete", *arguments])


def test_deletion_steps_continue_through_transient_errors(
    node: FakeNode, capsys: pytest.CaptureFixture[str]
) -> None:
    node.count, node.steps = 1_200, list(STEPS)
    node.trouble = [None, (503, "no_leader"), (409, "conflict")]
    assert delete(node, "--label=Old Person", "--yes") == 0
    assert node.deletions == [
        "nodes?label=Old+Person&timeout_ms=20000",
        "nodes?label=Old+Person&timeout_ms=20000&cursor=200.next",
    ]
    said = capsys.readouterr().out
    assert said.startswith("deleted 1,200 nodes with the label Old Person and 2,400 edges in 0:0")


def test_a_count_below_the_confirmed_one_is_explained(
    node: FakeNode, capsys: pytest.CaptureFixture[str]
) -> None:
    node.count, node.steps = 1_500, list(STEPS)
    assert delete(node, "--all", "--yes") == 0
    output = capsys.readouterr()
    assert output.out.splitlines()[-1].startswith("deleted 1,200 nodes")
    assert "300 more are gone: a request whose response was lost" in output.err


def test_edges_can_be_deleted_without_their_nodes(
    node: FakeNode, capsys: pytest.CaptureFixture[str]
) -> None:
    node.count, node.steps = 5, [{"nodes": 0, "edges": 5, "left": 0, "cursor": None}]
    assert delete(node, "--edges=KNOWS", "--yes") == 0
    assert node.queries[0]["query"] == {"kind": "count", "of": "edges", "label": "KNOWS"}
    assert node.deletions == ["edges?label=KNOWS&timeout_ms=20000"]
    assert capsys.readouterr().out.startswith("deleted 5 edges with the label KNOWS in 0:0")


def test_the_summary_is_available_as_json(
    node: FakeNode, capsys: pytest.CaptureFixture[str]
) -> None:
    node.count, node.steps = 1_200, list(STEPS)
    assert delete(node, "--all", "--yes", "--json") == 0
    summary = json.loads(capsys.readouterr().out)
    assert (summary["nodes"], summary["edges"]) == (1_200, 2_400)
    assert node.deletions[0] == "nodes?all=true&timeout_ms=20000"


def test_nothing_is_deleted_without_confirmation(
    node: FakeNode, capsys: pytest.CaptureFixture[str]
) -> None:
    node.count = 1_200
    assert delete(node, "--all") == 2
    assert capsys.readouterr().err == (
        "kotoba: 1,200 nodes are to be deleted, with all their edges. Add --yes to go on\n"
    )
    assert not node.deletions


@pytest.mark.parametrize("arguments", [(), ("--all", "--label=Person"), ("--edges=A", "--all")])
def test_exactly_one_deletion_target_is_required(
    node: FakeNode, arguments: tuple[str, ...], capsys: pytest.CaptureFixture[str]
) -> None:
    assert delete(node, *arguments) == 2
    assert "give exactly one of --label LABEL, --edges LABEL and --all" in capsys.readouterr().err


@pytest.mark.parametrize("option", ["--label", "--edges"])
def test_an_empty_label_does_not_mean_all(node: FakeNode, option: str) -> None:
    node.count, node.steps = 1_200, list(STEPS)
    assert delete(node, option, "", "--yes") == 2
    assert not node.deletions


def test_a_zero_count_sends_no_unconfirmed_deletion(node: FakeNode) -> None:
    node.count, node.steps = 0, list(STEPS)
    assert delete(node, "--all") == 0
    assert not node.deletions
