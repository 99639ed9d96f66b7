"""Tests of unique keys and changes of their ownership."""

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import partition_of
from cluster_core.errors import AlreadyExists, Conflict, InvalidRequest, KeyMoved
from cluster_core.graph.evaluation.decompose_transaction import (
    FetchedState,
    PlacedOperation,
    decompose_transaction,
)
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    MergeEdge,
    MergeNode,
    NodeKey,
    check_keyed_operation,
    keyed_operation_fingerprint,
    node_creation,
    node_update,
)
from cluster_core.graph.evaluation.parts import ChangeKey, KeepKey
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState
from cluster_core.graph.indexes.unique import (
    partition_of_key,
    unique_indexes,
    unique_key,
    unique_keys,
)
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.values import Value
from cluster_core.graph.requests.operations import CreateNode, DeleteNode, UpdateNode
from tests.cluster_core.graph.small_graph import SmallGraph

LIMITS = LimitConfig()
EMAIL = IndexDefinition(1, "Person", "email", IndexState.READY, 1, ("email",))
NUMBER = IndexDefinition(2, "Person", "country", IndexState.BUILDING, 1, ("country", "number"))
GONE = IndexDefinition(3, "Person", "name", IndexState.GONE, 1, ("name",))
INDEXES = unique_indexes([EMAIL, NUMBER, GONE])
LONG = "a" * 2_000


def graph_with_index() -> SmallGraph:
    graph = SmallGraph()
    for view in graph.views:
        view.unique_indexes = unique_indexes([EMAIL])
    return graph


@pytest.mark.parametrize(
    ("one", "other", "same"),
    [
        (1, 1.0, True),
        (1, True, False),
        (1, "1", False),
        ("Ann", "ann", False),
        (LONG + "b", LONG + "c", False),
        ([1, 2], [1, 2.0], True),
        ([1, 2], [12], False),
    ],
)
def test_equal_values_make_one_key(one: Value, other: Value, same: bool) -> None:
    assert (unique_key(1, [one]) == unique_key(1, [other])) is same
    assert unique_key(1, [one]) != unique_key(2, [one])


@pytest.mark.parametrize("value", [None, [1, None]])
def test_null_makes_no_key(value: Value) -> None:
    assert unique_key(1, [value]) is None


def test_a_vertex_has_a_key_for_each_index_whose_properties_it_has() -> None:
    everything: dict[str, Value] = {"email": "a", "country": "CH", "number": 7, "name": "Ann"}
    assert len(unique_keys(INDEXES, ["Person", "Other"], everything)) == 2
    assert len(unique_keys(INDEXES, ["Person"], {"email": "a", "country": "CH"})) == 1
    assert not unique_keys(INDEXES, ["Other"], everything)


def test_a_duplicate_vertex_is_refused_and_the_owner_of_the_key_is_named() -> None:
    graph = graph_with_index()
    first = graph.node("Person", email="a")
    with pytest.raises(AlreadyExists) as refused:
        graph.node("Person", email="a")
    assert refused.value.extra["existing"] == cid_text(first)
    graph.execute(UpdateNode(first, {"email": "b"}))
    graph.node("Person", email="a")
    graph.execute(DeleteNode(first))
    graph.node("Person", email="b")


def test_a_write_with_outdated_unique_keys_is_decomposed_again() -> None:
    graph = SmallGraph()
    parts = graph.parts(CreateNode(("Person",), {"email": "a"}))
    for view in graph.views:
        view.unique_indexes = unique_indexes([EMAIL])
    with pytest.raises(Conflict):
        graph.run(parts)


def test_a_write_by_key_detects_that_the_key_moved() -> None:
    graph = graph_with_index()
    ann = graph.node("Person", email="a")
    key = unique_key(EMAIL.id, ["a"])
    assert key is not None
    home = partition_of_key(key, graph.partitions)
    graph.run([(home, KeepKey(key, ann))])
    graph.execute(UpdateNode(ann, {"email": "b"}))
    with pytest.raises(KeyMoved):
        graph.run([(home, KeepKey(key, ann))])


def test_two_vertices_swap_their_keys_in_one_transaction() -> None:
    graph = graph_with_index()
    ann, bob = (graph.node("Person", email=email) for email in "ab")
    swap = [
        PlacedOperation(index, partition_of(one, 4), UpdateNode(one, {"email": email}))
        for index, (one, email) in enumerate([(ann, "b"), (bob, "a")])
    ]
    shown = {
        view.group: FetchedState(
            [(key, view.newest(key)) for key in view.versions], [], dict(view.unique_indexes)
        )
        for view in graph.views
    }
    parts = decompose_transaction(swap, shown, graph.partitions, LIMITS)
    changes = [part for _, _, part in parts if isinstance(part, ChangeKey)]
    assert {(change.givers, change.taker) for change in changes} == {((ann,), bob), ((bob,), ann)}


def test_a_merge_creates_or_updates_the_expected_fields() -> None:
    merge = MergeNode(
        label="Person",
        key={"email": "a"},
        labels=("Customer",),
        properties={"name": "Ann", "visits": 1},
        on_create={"visits": 0},
    )
    made = node_creation(merge)
    assert made.labels == ("Person", "Customer")
    assert made.properties == {"name": "Ann", "visits": 0, "email": "a"}
    changed = node_update(merge, b"d" * 32)
    assert (changed.properties, changed.labels) == ({"name": "Ann", "visits": 1}, None)
    assert changed.added == ("Customer",)


@pytest.mark.parametrize(
    ("operation", "where"),
    [
        (MergeNode(label="Person", key={}), "key"),
        (MergeNode(label="Person", key={"email": None}), "key.email"),
        (MergeNode(label="P", key={"a": 1}, properties={"a": 2}), "properties.a"),
        (MergeNode(label="P", key={"a": 1}, on_create={"a": True}), "on_create.a"),
        (MergeNode(label="", key={"a": 1}), "labels.0"),
    ],
)
def test_a_merge_that_contradicts_itself_is_refused(operation: MergeNode, where: str) -> None:
    with pytest.raises(InvalidRequest) as refused:
        check_keyed_operation(FindingOperation(operation), LIMITS)
    assert where in [problem["where"] for problem in refused.value.extra["errors"]]


def test_distinct_keyed_requests_have_distinct_fingerprints() -> None:
    ann = NodeKey("Person", {"email": "a"})
    asked = [
        FindingOperation(MergeNode(label="Person", key={"email": "a"})),
        FindingOperation(MergeNode(label="Person", key={"email": "b"})),
        FindingOperation(MergeEdge(label="KNOWS"), {"source_cid": ann, "target_cid": ann}),
        FindingOperation(UpdateNode(b"", {"n": 1}), {"cid": ann}),
        FindingOperation(UpdateNode(b"", {"n": True}), {"cid": ann}),
    ]
    assert len(set(map(keyed_operation_fingerprint, asked))) == len(asked)
