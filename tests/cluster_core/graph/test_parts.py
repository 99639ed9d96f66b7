"""Tests of parts and the locks that they take."""

import pytest
from hypothesis import given

from cluster_core.common.types import id_of
from cluster_core.graph.evaluation.parts import (
    LARGE_DETACH,
    Change,
    ChangeEdge,
    ChangeVertex,
    DropEdge,
    DropEdgeIn,
    DropVertex,
    HoldEdges,
    LockKind,
    Part,
    PutEdge,
    PutEdgeIn,
    PutVertex,
    decode_change,
    encode_change,
    guards_of,
    locks_of,
)
from cluster_core.graph.model.values import Value, encode_message, message_decoder
from tests.cluster_core.graph.small_graph import SmallGraph
from tests.cluster_core.graph.strategies import digests, exact, labels, properties

decode_part = message_decoder(Part)

E, S, T = b"e" * 32, b"s" * 32, b"t" * 32
EDGE, SOURCE, TARGET = map(id_of, (E, S, T))

PARTS: list[Part] = [
    PutVertex(S, ("A",), b"block"),
    ChangeVertex(S, {"x": None}, (), T),
    DropVertex(S, T, b"adjacency"),
    DropVertex(S, chunked=True),
    HoldEdges(S),
    PutEdge(E, "L", S, T, b"block", known=True),
    PutEdgeIn(E, "L", S, T),
    ChangeEdge(E, {"x": b"\0"}, T),
    DropEdge(E, "L", S, T, None, detached=True),
    DropEdgeIn(E, "L", S, T),
]


@pytest.mark.parametrize("part", PARTS, ids=lambda part: type(part).__name__)
def test_a_part_round_trips_over_the_wire(part: Part) -> None:
    assert decode_part(encode_message(part)) == part


def test_many_parts_round_trip_together() -> None:
    assert message_decoder(list[Part])(encode_message(PARTS)) == PARTS


@given(digests, properties)
def test_the_values_of_a_change_round_trip_over_the_wire(
    digest: bytes, drawn: dict[str, Value]
) -> None:
    travelled = decode_part(encode_message(ChangeVertex(digest, drawn)))
    assert isinstance(travelled, ChangeVertex)
    assert exact(travelled.properties) == exact(drawn)


@given(digests, digests, labels, labels)
def test_a_change_round_trips_through_the_feed(
    entity: bytes, version: bytes, drawn: tuple[str, ...], before: tuple[str, ...]
) -> None:
    for change in (
        Change("create_node", entity, entity, drawn),
        Change("update_edge", entity, version, drawn, before),
        Change("delete_node", entity, None, drawn, before),
    ):
        assert decode_change(id_of(entity), encode_change(change)) == change


def test_a_new_edge_takes_shared_locks_on_its_endpoints_and_duplicate_key() -> None:
    edge = (EDGE, LockKind.EXCLUSIVE)
    *ends, between = locks_of(PutEdge(E, "L", S, T, b""))
    assert ends == [edge, (SOURCE, LockKind.SHARED)]
    assert between[1] is LockKind.SHARED
    assert locks_of(PutEdge(E, "L", S, T, b"", only=True))[-1] == (between[0], LockKind.EXCLUSIVE)
    assert locks_of(PutEdgeIn(E, "L", S, T)) == [edge, (TARGET, LockKind.SHARED)]


def test_an_edge_deletion_changes_the_adjacency_of_its_vertices() -> None:
    edge = (EDGE, LockKind.EXCLUSIVE)
    assert locks_of(DropEdge(E, "L", S, T)) == [edge, (SOURCE, LockKind.SHARED)]
    assert locks_of(DropEdgeIn(E, "L", S, T)) == [edge, (TARGET, LockKind.SHARED)]
    assert locks_of(DropEdge(E)) == [edge]


def test_a_chunked_deletion_locks_the_vertex_exclusively_in_every_partition() -> None:
    held = [(LARGE_DETACH, LockKind.EXCLUSIVE), (SOURCE, LockKind.EXCLUSIVE)]
    assert locks_of(DropVertex(S, chunked=True)) == held
    assert locks_of(HoldEdges(S)) == held


def test_depending_on_an_edge_locks_the_vertex_at_its_far_end() -> None:
    graph = SmallGraph()
    source, target = graph.node(), graph.node()
    edge = graph.edge(source, "L", target)
    home, away = graph.view_of(source), graph.view_of(target)
    assert guards_of([PutEdge(E, "L", S, T, b"")], home) == [(TARGET, LockKind.SHARED)]
    assert guards_of([PutEdgeIn(E, "L", S, T)], away) == [(SOURCE, LockKind.SHARED)]
    assert guards_of([DropEdge(E, "L", S, T)], home) == [(TARGET, LockKind.SHARED)]
    both = [(id_of(source), LockKind.SHARED), (id_of(target), LockKind.SHARED)]
    assert guards_of([ChangeEdge(edge, {})], home) == both
    assert guards_of([DropVertex(source)], home) == [(id_of(target), LockKind.SHARED)]
    assert guards_of([DropVertex(target)], away) == [(id_of(source), LockKind.SHARED)]
    assert guards_of([ChangeVertex(S, {}), DropVertex(S, chunked=True), HoldEdges(S)], home) == []


def test_vertex_creation_and_deletion_lock_exclusively_and_updates_write_lock() -> None:
    assert locks_of(PutVertex(S, (), b"")) == [(SOURCE, LockKind.EXCLUSIVE)]
    assert locks_of(DropVertex(S)) == [(SOURCE, LockKind.EXCLUSIVE)]
    assert locks_of(ChangeVertex(S, {})) == [(SOURCE, LockKind.WRITE)]
    assert locks_of(ChangeEdge(E, {})) == [(EDGE, LockKind.WRITE)]
