"""Tests of the decomposition of operations into parts."""

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import Digest, id_of
from cluster_core.errors import InternalError, TooLarge
from cluster_core.graph.evaluation.decompose import decompose
from cluster_core.graph.evaluation.parts import (
    ChangeEdge,
    ChangeVertex,
    DropEdge,
    DropEdgeIn,
    DropVertex,
    HoldEdges,
    PutEdge,
    PutEdgeIn,
    PutVertex,
)
from cluster_core.graph.model.values import Value
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    UpdateEdge,
    UpdateNode,
)
from tests.cluster_core.graph.small_graph import SmallGraph


def two_apart(graph: SmallGraph) -> tuple[Digest, Digest]:
    """Two vertices in different partitions."""
    first = graph.node("A")
    while True:
        second = graph.node("B")
        if graph.view_of(first) is not graph.view_of(second):
            return first, second


def two_together(graph: SmallGraph) -> tuple[Digest, Digest]:
    """Two vertices in one partition."""
    first = graph.node("A")
    while True:
        second = graph.node("B")
        if graph.view_of(first) is graph.view_of(second):
            return first, second


def test_a_new_vertex_is_one_part_in_the_partition_of_its_digest() -> None:
    graph = SmallGraph()
    ((partition, part),) = graph.parts(CreateNode(("B", "A", "B"), {"x": 1}))
    assert isinstance(part, PutVertex)
    assert partition == graph.partitions.of(part.digest)
    assert part.labels == ("A", "B")


def test_a_new_edge_has_a_half_at_each_end() -> None:
    graph = SmallGraph()
    source, target = two_apart(graph)
    (home, out_half), (other, in_half) = graph.parts(CreateEdge("L", source, target))
    assert (home, other) == tuple(graph.partitions.of(v) for v in (source, target))
    assert isinstance(out_half, PutEdge)
    assert isinstance(in_half, PutEdgeIn)
    assert in_half == PutEdgeIn(out_half.digest, "L", source, target)


def test_an_edge_within_one_partition_has_both_halves_there() -> None:
    graph = SmallGraph()
    source, target = two_together(graph)
    assert len({partition for partition, _ in graph.parts(CreateEdge("L", source, target))}) == 1


def test_a_repeated_edge_creation_has_only_the_source_half() -> None:
    graph = SmallGraph()
    source, target = two_apart(graph)
    operation, nonce = CreateEdge("L", source, target), bytes(16)
    assert len(graph.parts(operation, nonce=nonce)) == 2
    graph.execute(operation, nonce=nonce)
    ((_, part),) = graph.parts(operation, nonce=nonce)
    assert isinstance(part, PutEdge)


def test_an_update_is_one_part_in_the_home_partition() -> None:
    graph = SmallGraph()
    source, target = two_apart(graph)
    edge = graph.edge(source, "L", target)
    ((_, part),) = graph.parts(UpdateNode(source, {"x": 1}, ("C",), target))
    assert part == ChangeVertex(source, {"x": 1}, ("C",), target)
    ((home, part),) = graph.parts(UpdateEdge(edge, {"x": 1}), at=source)
    assert part == ChangeEdge(edge, {"x": 1})
    assert home == graph.partitions.of(source)


def test_an_edge_deletion_looks_up_its_target() -> None:
    graph = SmallGraph()
    source, target = two_apart(graph)
    edge = graph.edge(source, "L", target)
    assert [part for _, part in graph.parts(DeleteEdge(edge, source, edge))] == [
        DropEdge(edge, "L", source, target, edge),
        DropEdgeIn(edge, "L", source, target),
    ]


@pytest.mark.parametrize("gone", ["unknown", "deleted", "a vertex"])
def test_deleting_a_missing_edge_is_left_to_evaluation(gone: str) -> None:
    graph = SmallGraph()
    source, target = two_apart(graph)
    digest = {"unknown": b"x" * 32, "a vertex": source}.get(gone)
    if digest is None:
        digest = graph.edge(source, "L", target)
        graph.execute(DeleteEdge(digest, source))
    assert [part for _, part in graph.parts(DeleteEdge(digest, source))] == [DropEdge(digest)]


def test_detaching_deletes_every_edge_at_both_of_its_ends_and_a_loop_once() -> None:
    graph = SmallGraph()
    vertex, other = two_apart(graph)
    out, into = graph.edge(vertex, "OUT", other), graph.edge(other, "IN", vertex)
    loop = graph.edge(vertex, "LOOP", vertex)
    home, away = (graph.partitions.of(v) for v in (vertex, other))
    (first, drop), *rest = graph.parts(DeleteNode(vertex, detach=True))
    assert first == home
    assert isinstance(drop, DropVertex)
    out, into, loop, near, far = map(id_of, (out, into, loop, vertex, other))
    expected = [
        (home, DropEdge(out, "OUT", vertex, far, detached=True)),
        (away, DropEdgeIn(out, "OUT", vertex, far)),
        (home, DropEdge(loop, "LOOP", vertex, near, detached=True)),
        (home, DropEdgeIn(loop, "LOOP", vertex, near)),
        (away, DropEdge(into, "IN", far, vertex, detached=True)),
        (home, DropEdgeIn(into, "IN", far, vertex)),
    ]
    assert sorted(map(repr, rest)) == sorted(map(repr, expected))


def test_detaching_has_a_bound() -> None:
    graph = SmallGraph(limits=LimitConfig(detach_edges_max=2))
    vertex, other = two_apart(graph)
    graph.edge(vertex, "L", other)
    graph.edge(other, "L", vertex)
    assert graph.parts(DeleteNode(vertex, detach=True))
    graph.edge(vertex, "L", other)
    with pytest.raises(TooLarge) as caught:
        graph.parts(DeleteNode(vertex, detach=True))
    assert caught.value.extra == {"limit": 2, "name": "detach_edges_max"}


def test_a_chunked_detach_locks_the_vertex_in_every_partition() -> None:
    graph = SmallGraph(limits=LimitConfig(detach_step_edges_max=2))
    vertex, other = two_apart(graph)
    for _ in range(3):
        graph.edge(vertex, "L", other)
    home = graph.partitions.of(vertex)
    (first, drop), *rest = graph.parts(DeleteNode(vertex, detach=True))
    assert (first, drop) == (home, DropVertex(vertex, chunked=True))
    others = [partition for partition in graph.partitions if partition != home]
    assert rest == [(partition, HoldEdges(vertex)) for partition in others]


def test_a_detach_among_other_operations_is_unchunked_or_refused() -> None:
    limits = LimitConfig(detach_step_edges_max=1, transaction_detach_edges_max=2)
    graph = SmallGraph(limits=limits)
    vertex, other = two_apart(graph)
    view, operation = graph.view_of(vertex), DeleteNode(vertex, detach=True)
    for _ in range(2):
        graph.edge(vertex, "L", other)
    parts = decompose(operation, view, None, graph.partitions, limits, in_transaction=True)
    assert len(parts) == 5
    graph.edge(vertex, "L", other)
    with pytest.raises(TooLarge, match="transaction_detach_edges_max") as caught:
        decompose(operation, view, None, graph.partitions, limits, in_transaction=True)
    assert caught.value.extra == {"limit": 2, "name": "transaction_detach_edges_max"}


@pytest.mark.parametrize("kind", ["node", "edge"])
def test_an_entity_that_is_too_large_is_refused(kind: str) -> None:
    graph = SmallGraph(limits=LimitConfig(entity_bytes_max=500))
    source, target = two_apart(graph)

    def creation(size: int) -> CreateNode | CreateEdge:
        blob: dict[str, Value] = {"x": b"x" * size}
        return CreateNode((), blob) if kind == "node" else CreateEdge("L", source, target, blob)

    graph.execute(creation(250))
    with pytest.raises(TooLarge) as caught:
        graph.execute(creation(500))
    assert caught.value.extra == {"limit": 500, "name": "entity_bytes_max"}


@pytest.mark.parametrize("nonce", [None, b"short", bytes(16)])
def test_a_creation_that_was_not_placed_here_is_refused(nonce: bytes | None) -> None:
    """Only another node says such a thing."""
    graph = SmallGraph()
    source, target = two_apart(graph)
    operation = CreateEdge("L", source, target)
    with pytest.raises(InternalError):
        decompose(operation, graph.view_of(target), nonce, graph.partitions, graph.limits)
