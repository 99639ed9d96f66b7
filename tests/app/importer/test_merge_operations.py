"""Tests of the conversion of rows to merge operations."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cluster_core.graph.model.cid import parse_cid
from kotoba_server.importer.ledger import Counts, Ledger, RowError
from kotoba_server.importer.loading.merge_operations import Merges
from kotoba_server.importer.model.columns import parse_column
from kotoba_server.importer.model.rows import BadRow, EdgeRow, NodeRow, Row
from kotoba_server.importer.planning.merge_keys import Keys
from tests.app.importer.fake_node import cid_of

ANN = {"email": "ann@example.org", "name": "Ann"}


@pytest.fixture
def ledger(tmp_path: Path) -> Iterator[Ledger]:
    one = Ledger(tmp_path / "state")
    for name in ("a.csv", "b.csv"):
        one.files.open(name.encode(), name, 1_000)
    yield one
    one.close()


def keys(**names: str) -> Keys:
    """``Plate="country,number:int"``."""
    return {
        label: [parse_column(name) for name in told.split(",")] for label, told in names.items()
    }


@pytest.fixture
def merges(ledger: Ledger) -> Merges:
    of_nodes = keys(Person="email", Plate="country,number", User="id:int")
    return Merges(ledger, of_nodes, keys(WROTE="role"))


def node(line: int, properties: dict[str, Any], *labels: str, name: str | None = None) -> NodeRow:
    key = None if name is None else ("", name)
    return NodeRow(line, key, list(labels or ("Person",)), properties)


def edge(
    line: int,
    label: str = "KNOWS",
    space: str = "Person",
    ends: tuple[str, str] = ("a@x", "b@x"),
    **properties: Any,
) -> EdgeRow:
    return EdgeRow(line, (space, ends[0]), (space, ends[1]), label, properties)


def failure(made: object) -> tuple[int, str, str]:
    assert isinstance(made, RowError)
    return made


def test_a_node_is_merged_by_its_key(merges: Merges) -> None:
    row = node(2, {**ANN, "nick": None}, "Admin", "Person", "Tall")
    assert merges.operation(1, row) == {
        "op": "merge_node",
        "label": "Person",
        "key": {"email": "ann@example.org"},
        "labels": ["Admin", "Tall"],
        "properties": {"name": "Ann", "nick": None},
    }


def test_a_key_of_several_properties(merges: Merges) -> None:
    first = node(2, {"country": "DE", "number": 1, "colour": "red"}, "Plate")
    made = merges.operation(1, first)
    assert isinstance(made, dict)
    assert made["key"] == {"country": "DE", "number": 1}
    other = node(3, {"country": "DE", "number": 2}, "Plate")
    assert isinstance(merges.operation(1, other), dict)
    same = node(4, {"country": "DE", "number": 1.0}, "Plate")
    told = "line 2 has the same country 'DE', number 1.0"
    assert failure(merges.operation(1, same)) == (4, "repeated_key", told)


def test_a_duplicate_key_error_names_both_lines(merges: Merges) -> None:
    assert isinstance(merges.operation(1, node(2, ANN)), dict)
    told = "line 2 has the same email 'ann@example.org'"
    assert failure(merges.operation(1, node(7, ANN))) == (7, "repeated_key", told)
    told = "line 2 of a.csv has the same email 'ann@example.org'"
    assert failure(merges.operation(2, node(5, ANN))) == (5, "repeated_key", told)
    assert isinstance(merges.operation(1, node(2, ANN)), dict), "the first is sent once more"


def test_a_duplicate_import_id_error_names_both_lines(merges: Merges) -> None:
    merges.operation(1, node(2, ANN, name="p1"))
    made = merges.operation(1, node(3, {"email": "bob@example.org"}, name="p1"))
    assert failure(made) == (3, "repeated_key", "line 2 already has the ID 'p1'")


@pytest.mark.parametrize(
    ("row", "code", "said"),
    [
        (node(2, {"name": "Ann"}), "missing_key", "the key email is empty"),
        (node(2, {"email": None}), "missing_key", "the key email is empty"),
        (node(2, {"email": ["a", None]}), "missing_key", "a list that contains null"),
        (node(2, {"country": "DE"}, "Plate"), "missing_key", "the key number is empty"),
        (node(2, {"email": {"a": 1}}), "unreadable", "email"),
        (node(2, ANN, "Cat", "Dog"), "missing_key", r"\(labels: Cat, Dog\)"),
        (BadRow(2, "no CSV"), "unreadable", "no CSV"),
        (edge(2, space=""), "unknown_key", "no node has the ID 'a@x'"),
        (edge(2, space="Plate"), "unknown_key", "no node has the ID 'a@x' in the ID space Plate"),
        (edge(2, space="User"), "unreadable", "'a@x' is not a 64-bit integer"),
        (edge(2, "WROTE"), "missing_key", "the key role is empty"),
    ],
)
def test_rows_that_cannot_be_merged_are_rejected(
    merges: Merges, row: Row, code: str, said: str
) -> None:
    line, found, why = failure(merges.operation(1, row))
    assert (line, found) == (2, code)
    assert re.search(said, why)


def test_edge_endpoints_are_referenced_by_key(merges: Merges) -> None:
    assert merges.operation(1, edge(2, since=2020)) == {
        "op": "merge_edge",
        "label": "KNOWS",
        "source_cid": {"label": "Person", "key": {"email": "a@x"}},
        "target_cid": {"label": "Person", "key": {"email": "b@x"}},
        "properties": {"since": 2020},
    }
    made = merges.operation(1, edge(3, space="User", ends=("7", "8")))
    assert isinstance(made, dict)
    assert made["source_cid"] == {"label": "User", "key": {"id": 7}}


def test_edge_endpoints_are_referenced_by_import_id(merges: Merges, ledger: Ledger) -> None:
    names = [cid_of("ann"), cid_of("bob")]
    for line, cid in enumerate(names):
        merges.operation(1, node(line, {"email": str(line)}, name=f"p{line}"))
        ledger.chunks.finish(1, line, Counts(1, 1), [(("", f"p{line}"), parse_cid(cid))], [])
    made = merges.operation(2, edge(2, space="", ends=("p0", "p1")))
    assert isinstance(made, dict)
    assert [made["source_cid"], made["target_cid"]] == names


def test_merging_does_not_duplicate_an_edge(merges: Merges) -> None:
    assert isinstance(merges.operation(1, edge(2, since=1)), dict)
    told = "line 2 has a KNOWS edge with the same ends; --edge-key distinguishes parallel edges"
    assert failure(merges.operation(1, edge(3, since=2))) == (3, "repeated_key", told)
    assert isinstance(merges.operation(1, edge(4, ends=("b@x", "a@x"))), dict)


def test_keyed_edges_are_merged_once_per_key_value(merges: Merges) -> None:
    made = merges.operation(1, edge(2, "WROTE", role="author", year=1974))
    assert isinstance(made, dict)
    assert (made["key"], made["properties"]) == ({"role": "author"}, {"year": 1974})
    assert isinstance(merges.operation(1, edge(3, "WROTE", role="editor")), dict)
    told = "line 2 has a WROTE edge with the same ends and role 'author'"
    again = merges.operation(1, edge(4, "WROTE", role="author"))
    assert failure(again) == (4, "repeated_key", told)
