"""Tests of the stored record format."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster_core.common.types import id_of
from cluster_core.errors import StorageFailed
from cluster_core.graph.model.blocks import (
    decode_block,
    digest_of,
    first_edge_block,
    first_node_block,
    next_block,
    next_edge_block,
    next_node_block,
)
from cluster_core.graph.model.entities import Edge, Entity, Vertex
from cluster_core.graph.model.records import (
    EDGE,
    VERTEX,
    decode_record,
    edge_ends,
    first_record,
    is_first_version,
    is_named,
    next_record,
    record_block,
    record_entity,
    record_labels,
    record_version,
)
from cluster_core.graph.model.values import Value, encode_message, message_decoder
from tests.cluster_core.graph.strategies import digests, exact, labels, names, properties

timestamps = st.integers(1, (1 << 64) - 1)
NONCE = bytes(16)
decode_entity = message_decoder(Entity)


@given(labels, properties, timestamps)
def test_a_new_vertex_round_trips_through_its_record(
    drawn_labels: tuple[str, ...], drawn: dict[str, Value], timestamp: int
) -> None:
    block = first_node_block(drawn_labels, drawn, NONCE)
    digest = digest_of(block)
    record = first_record(VERTEX, digest, block)
    assert len(record) < len(block) + 32, "it is cut"
    assert record_block(record) == block
    vertex = decode_record(id_of(digest), timestamp, record)
    assert isinstance(vertex, Vertex)
    assert (vertex.digest, vertex.version) == (digest, digest)
    assert vertex.labels == tuple(sorted(set(drawn_labels)))
    assert (vertex.created_at, vertex.updated_at) == (timestamp, timestamp)
    travelled = decode_entity(encode_message(vertex))
    assert exact(travelled.properties) == exact(vertex.properties)
    assert isinstance(travelled, Vertex)


@pytest.mark.slow
@given(names, digests, digests, properties, timestamps)
def test_a_new_edge_round_trips_through_its_record(
    label: str, source: bytes, target: bytes, drawn: dict[str, Value], timestamp: int
) -> None:
    block = first_edge_block(label, source, target, drawn, NONCE)
    digest = digest_of(block)
    record = first_record(EDGE, digest, block)
    assert len(record) < len(block) - 50, "it is cut"
    assert record_block(record) == block
    assert edge_ends(record) == (source, target)
    edge = decode_record(id_of(digest), timestamp, record)
    assert isinstance(edge, Edge)
    assert edge.digest == edge.version == digest
    assert (edge.label, edge.source, edge.target) == (label, source, target)
    assert decode_entity(encode_message(edge)) == edge


@pytest.mark.slow
@given(names, digests, digests, digests, properties, timestamps, timestamps)
def test_a_later_version_stores_its_entity_and_creation_time(
    label: str,
    entity: bytes,
    source: bytes,
    target: bytes,
    drawn: dict[str, Value],
    created_at: int,
    updated_at: int,
) -> None:
    content = decode_block(first_edge_block(label, source, target, drawn, NONCE))
    block = next_block(content, entity, entity)
    record = next_record(EDGE, entity, digest_of(block), created_at, block)
    assert record_block(record) == block
    edge = decode_record(id_of(entity), updated_at, record)
    assert isinstance(edge, Edge)
    assert (edge.digest, edge.version) == (entity, digest_of(block))
    assert (edge.label, edge.source, edge.target) == (label, source, target)
    assert edge_ends(record) == (source, target)
    assert (edge.created_at, edge.updated_at) == (created_at, updated_at)


@pytest.mark.parametrize("kind", [VERTEX, EDGE])
def test_a_block_that_another_encoder_wrote_is_stored_whole(kind: int) -> None:
    """Whatever becomes of cbor2: a CID names the bytes that were hashed."""
    if kind == VERTEX:
        block = first_node_block(("A",), {"x": 1}, NONCE)
        other = block.replace(b"\x66labels\x81\x61A", b"\x66labels\x98\x01\x61A")
    else:
        block = first_edge_block("A", bytes(32), bytes(32), {"x": 1}, NONCE)
        other = block.replace(b"\x65label\x61A", b"\x65label\x78\x01A")
    assert block != other
    digest = digest_of(other)
    record = first_record(kind, digest, other)
    assert record_block(record) == other
    assert record_entity(id_of(digest), record) == record_version(id_of(digest), record) == digest
    assert is_first_version(record)
    assert decode_record(id_of(digest), 7, record).created_at == 7


@pytest.mark.parametrize(("count", "length"), [(255, 256), (256, 3), (512, 3), (2_000, 250)])
def test_labels_written_under_a_higher_limit_are_kept(count: int, length: int) -> None:
    drawn = tuple(sorted("x" * length + str(number) for number in range(count)))
    block = first_node_block(drawn, {"a": 1}, NONCE)
    record = first_record(VERTEX, digest_of(block), block)
    assert record_block(record) == block
    assert record_labels(record) == drawn


def test_an_id_collision_is_detected_as_a_different_entity() -> None:
    block = first_node_block((), {}, NONCE)
    digest = digest_of(block)
    record = first_record(VERTEX, digest, block)
    assert is_named(digest, record)
    assert is_named(id_of(digest), record)
    assert not is_named(id_of(digest) + bytes(24), record)
    assert not is_named(id_of(digest), b"")


def test_a_damaged_edge_is_no_id_collision() -> None:
    """It would free its id, and be written over."""
    block = first_edge_block("A", bytes(32), bytes(32), {"x": 1}, NONCE)
    digest = digest_of(block)
    record = bytearray(first_record(EDGE, digest, block))
    record[5] ^= 1
    with pytest.raises(StorageFailed):
        is_named(digest, bytes(record))


@pytest.mark.slow
@given(labels, names, properties, st.lists(digests, min_size=4, max_size=4))
def test_later_versions_are_concatenated_and_sliced_as_the_codec_would(
    drawn_labels: tuple[str, ...], label: str, drawn: dict[str, Value], links: list[bytes]
) -> None:
    source, target, entity, prev = links
    content = decode_block(first_edge_block(label, source, target, drawn, NONCE))
    block = next_edge_block(label, source, target, drawn, entity, prev)
    assert block == next_block(content, entity, prev)

    content = decode_block(first_node_block(drawn_labels, drawn, NONCE))
    block = next_node_block(drawn_labels, drawn, entity, prev)
    assert block == next_block(content, entity, prev)
    record = next_record(VERTEX, entity, digest_of(block), 1, block)
    assert list(record_labels(record)) == content["labels"]
    assert exact(decode_record(id_of(entity), 2, record).properties) == exact(content["properties"])
