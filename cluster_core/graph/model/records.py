"""Record format: the stored value of an ENTITY key (``storage/keys.py``), one entity version.

Most versions are first versions. For these, only the variable parts of the block are stored. The
block is cut and rejoined as bytes and never re-encoded, so a CID stays valid even if the encoder
changes::

    first, vertex   form (1) · digest after the id (24) · nonce (16)                         · rest
    first, edge     form (1) · nonce (16) · source (32) · target (32)                        · rest
                    where rest is the length of the labels (2) · labels · properties
    any other       form (1) · version (32) · entity (32) · created_at (8) · block

An edge's digest is not stored, because its block can be rejoined and hashed in 1 µs. A vertex may
be large, so its digest is stored.

The timestamp of a version is in its key. ``created_at`` 0 means the timestamp of this version, as
for all first versions, because a creation is evaluated before its commit timestamp is known. Later
versions carry the resolved time. An empty value is the tombstone of a deleted entity.
"""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from hashlib import sha256
from itertools import repeat
from struct import Struct
from typing import Final

from cbor2 import loads

from cluster_core.common.types import ID_BYTES, Digest, EntityId, Name, Timestamp, id_of
from cluster_core.errors import StorageFailed
from cluster_core.graph.model.blocks import (
    NODE_NONCE,
    NONCE_BYTES,
    decode_all_properties,
    decode_block,
    decode_properties,
    digest_of,
    encode_label,
    encode_properties,
    first_edge_block,
    first_node_block,
    linked_digest,
    next_edge_block,
    next_node_block,
)
from cluster_core.graph.model.entities import Edge, Entity, Vertex
from cluster_core.graph.model.values import Value

__all__ = [
    "BLOCK_OFFSET",
    "DIGEST_BYTES",
    "EDGE",
    "EDGE_FIXED",
    "EDGE_RECORD_HEAD",
    "KIND_MASK",
    "LABELS_LENGTH",
    "VERTEX",
    "VERTEX_BLOCK",
    "VERTEX_RECORD_HEAD",
    "all_properties",
    "decode_record",
    "decode_records",
    "edge_columns",
    "edge_ends",
    "edge_form",
    "encode_record",
    "first_record",
    "first_version",
    "is_first_version",
    "is_named",
    "next_record",
    "record_block",
    "record_created_at",
    "record_entity",
    "record_kind",
    "record_labels",
    "record_nonce",
    "record_properties",
    "record_version",
    "split_edge",
    "stripped",
    "vertex_form",
]

VERTEX: Final = 1
EDGE: Final = 2

_WHOLE: Final = 4
"""Flag in the form byte of a record that stores its whole block."""
_TOGETHER_BYTES_MAX: Final = 256 << 10
_FORMS: Final = tuple(bytes((form,)) for form in range(8))

_WHOLE_HEAD: Final = Struct(">B32s32sQ")
_VERSION: Final = slice(1, 33)
_ENTITY: Final = slice(33, 65)
_CREATED_AT: Final = 65
BLOCK_OFFSET: Final = _WHOLE_HEAD.size

_U16: Final = Struct(">H")
_U64: Final = Struct(">Q")

DIGEST_BYTES: Final = 32
KIND_MASK: Final = 0b11
"""The bits of a record's first byte that hold ``VERTEX`` or ``EDGE``."""
LABELS_LENGTH: Final = _U16
VERTEX_RECORD_HEAD: Final = (1, DIGEST_BYTES - ID_BYTES, NONCE_BYTES, LABELS_LENGTH.size)
EDGE_RECORD_HEAD: Final = (1, NONCE_BYTES, DIGEST_BYTES, DIGEST_BYTES, LABELS_LENGTH.size)
"""Sizes of the fields before the labels in a first version. ``jobs/ingest/`` uses them too."""

_DIGEST_REST: Final = slice(1, 33 - ID_BYTES)
_REST: Final = (0, sum(VERTEX_RECORD_HEAD[:-1]), sum(EDGE_RECORD_HEAD[:-1]))
"""Offset of the labels' length field, by kind."""
_SOURCE: Final = slice(1 + NONCE_BYTES, 33 + NONCE_BYTES)
_TARGET: Final = slice(33 + NONCE_BYTES, 65 + NONCE_BYTES)
_SOURCE_ID: Final = slice(_SOURCE.start, _SOURCE.start + ID_BYTES)
_TARGET_ID: Final = slice(_TARGET.start, _TARGET.start + ID_BYTES)
_EDGE_PARTS: Final = Struct(f">B{NONCE_BYTES}s32s32sH")
_EDGE_LABEL: Final = _EDGE_PARTS.size

_LABELS_BYTES_MAX: Final = (1 << 16) - 1
_NO_PROPERTIES: Final = b"\xfe"
_SHORT_LIST_MAX: Final = 0x98
"""Largest first byte of a CBOR list with fewer than 256 items. Configured limits may allow more."""


def _constants() -> tuple[bytes, ...]:
    """Extract the constant segments of first blocks from two sample blocks."""
    nonce, source, target = b"\xf1" * NONCE_BYTES, b"\xf2" * 32, b"\xf3" * 32
    node_head, tail = first_node_block([], {}, nonce).split(nonce)
    labels, properties = tail[:-1].rsplit(b"\x80", 1)  # an empty list, then the empty map
    edge_head, tail = first_edge_block("", source, target, {}, nonce).split(nonce)
    edge_head, nonce_name = edge_head.rsplit(b"\x60", 1)  # an empty string
    source_name, tail = tail.split(source)
    target_name, tail = tail.split(target)
    assert tail[:-1] == properties
    return node_head, labels, properties, edge_head, nonce_name, source_name, target_name


(
    _NODE_HEAD,
    _LABELS_NAME,
    _PROPERTIES_NAME,
    _EDGE_HEAD,
    _NONCE_NAME,
    _SOURCE_NAME,
    _TARGET_NAME,
) = _constants()
_NODE_PLACES: Final = (NODE_NONCE.start, NODE_NONCE.stop, NODE_NONCE.stop + len(_LABELS_NAME))
_EDGE_NAMES: Final = (_NONCE_NAME, _SOURCE_NAME, _TARGET_NAME, _PROPERTIES_NAME)
_EDGE_MIDDLE: Final = Struct("{}s16s{}s32s{}s32s{}s".format(*map(len, _EDGE_NAMES)))
"""An edge's first block between label and properties: nonce, source and target amid their names."""
_LINK_NAMES: Final = next_node_block([], {}, b"\xf1" * 32, b"\xf1" * 32).split(b"\xf1" * 32)[:2]
_LATER_VERTEX: Final = re.compile(
    b".{32}".join(map(re.escape, (*_LINK_NAMES, _LABELS_NAME))), re.DOTALL
).match
"""Matches a vertex's later block up to its labels."""
_MARK: Final = b"\xf1" * DIGEST_BYTES
_LATER_EDGE_HEAD, _LATER_EDGE_LINKS = (
    re.compile(b"(.{32})".join(map(re.escape, part.split(_MARK))), re.DOTALL).match
    for part in next_edge_block("", _MARK, _MARK, {}, _MARK, _MARK)[:-1].split(encode_label(""))
)
"""These match an edge's later block up to its label, and from there to its properties."""
EDGE_FIXED: Final = (_EDGE_HEAD, *_EDGE_NAMES)
"""The constant bytes before label, nonce, source, target and properties in an edge's first
block.
"""
VERTEX_BLOCK: Final = re.compile(
    b"%b(.{16})%b(.{1,258}?)%b(.*)"
    % (*map(re.escape, (_NODE_HEAD, _LABELS_NAME, _PROPERTIES_NAME)),),
    re.DOTALL,
).match
"""Splits bytes that look like a vertex's first block. Labels and properties are not validated."""


# Writing


def first_record(kind: int, digest: Digest, block: bytes) -> bytes:
    """Encode the record of a new entity. A block of unexpected shape is stored whole."""
    cut = _cut_node(digest, block) if kind == VERTEX else _cut_edge(block)
    return cut or next_record(kind, digest, digest, 0, block)


def next_record(
    kind: int, entity: Digest, version: Digest, created_at: Timestamp, block: bytes
) -> bytes:
    """Encode the record of a later version."""
    return _WHOLE_HEAD.pack(_WHOLE | kind, version, entity, created_at) + block


def encode_record(entity: Entity, block: bytes) -> bytes:
    """Encode the record of a version whose ``block`` was just built by ``blocks.py``.

    The labels then determine where the block is cut, so it need not be parsed.
    """
    digest = entity.digest
    if isinstance(entity, Vertex):
        kind, (labels, properties_at) = VERTEX, _vertex_layout(entity.labels)
    else:
        kind, (labels, properties_at) = EDGE, _edge_layout(entity.label)
    if entity.version != digest or not labels:
        return _WHOLE_HEAD.pack(_WHOLE | kind, entity.version, digest, entity.created_at) + block
    if isinstance(entity, Vertex):
        head = _FORMS[VERTEX] + digest[ID_BYTES:] + block[NODE_NONCE]
    else:
        _, nonce, _, source, _, target, _ = _EDGE_MIDDLE.unpack_from(
            block, properties_at - _EDGE_MIDDLE.size
        )
        head = _FORMS[EDGE] + nonce + source + target
    return head + labels + block[properties_at:]


@lru_cache(maxsize=256)
def _vertex_layout(labels: tuple[str, ...]) -> tuple[bytes, int]:
    """Return the labels as a first record has them, with their length, and the offset of the
    properties in the block. The labels are empty if the block must be stored whole.
    """
    block = first_node_block(labels, {}, bytes(NONCE_BYTES))
    return _cut_node(_MARK, block)[_REST[VERTEX] : -1], len(block) - 1


@lru_cache(maxsize=256)
def _edge_layout(label: str) -> tuple[bytes, int]:
    """Like :func:`_vertex_layout`, for edges."""
    block = first_edge_block(label, _MARK, _MARK, {}, bytes(NONCE_BYTES))
    return _cut_edge(block)[_REST[EDGE] : -1], len(block) - 1


def edge_form(label: bytes) -> bytes:
    """Return a ``%`` template for the first blocks of edges with this encoded label.

    Its arguments are the nonce, source, target and encoded properties.
    """
    return _form(_EDGE_HEAD + label + _NONCE_NAME, _SOURCE_NAME, _TARGET_NAME, _PROPERTIES_NAME)


def vertex_form(labels: bytes) -> bytes:
    """Like :func:`edge_form`, for vertices. The arguments are the nonce and encoded properties."""
    return _form(_NODE_HEAD, _LABELS_NAME + labels + _PROPERTIES_NAME)


def _form(*fixed: bytes) -> bytes:
    return b"".join(part.replace(b"%", b"%%") + b"%b" for part in fixed)


def _cut_node(digest: Digest, block: bytes) -> bytes:
    """Return the compact record, or ``b""`` if the block has an unexpected shape."""
    nonce, name, labels = _NODE_PLACES
    if not block.startswith(_NODE_HEAD) or block[name:labels] != _LABELS_NAME:
        return b""
    if block[labels] > _SHORT_LIST_MAX:
        return b""
    end = _end_of_texts(block, labels)
    properties = end + len(_PROPERTIES_NAME)
    if end - labels > _LABELS_BYTES_MAX or block[end:properties] != _PROPERTIES_NAME:
        return b""
    return b"".join(
        (
            _FORMS[VERTEX],
            digest[ID_BYTES:],
            block[nonce:name],
            LABELS_LENGTH.pack(end - labels),
            block[labels:end],
            block[properties:],
        )
    )


def _cut_edge(block: bytes) -> bytes:
    label = len(_EDGE_HEAD)
    if not block.startswith(_EDGE_HEAD):
        return b""
    end = _end_of_text(block, label)
    properties = end + _EDGE_MIDDLE.size
    if end - label > _LABELS_BYTES_MAX or len(block) < properties:
        return b""
    middle = _EDGE_MIDDLE.unpack_from(block, end)
    if middle[::2] != _EDGE_NAMES:
        return b""
    head = _EDGE_PARTS.pack(EDGE, middle[1], middle[3], middle[5], end - label)
    return head + block[label:end] + block[properties:]


def _end_of_texts(block: bytes, at: int) -> int:
    """Return the end offset of a short CBOR list of strings."""
    count = block[at] & 0x1F
    at += 1
    if count == 24:
        count = block[at]
        at += 1
    for _ in range(count):
        at = _end_of_text(block, at)
    return at


def _end_of_text(block: bytes, at: int) -> int:
    """Return the end offset of a CBOR string shorter than 64 KiB."""
    length = block[at] & 0x1F
    if length < 24:
        return at + 1 + length
    if length == 24:
        return at + 2 + block[at + 1]
    size: int = _U16.unpack_from(block, at + 1)[0]
    return at + 3 + size


# Reading


def record_kind(record: bytes) -> int:
    """Return ``VERTEX`` or ``EDGE``."""
    return record[0] & KIND_MASK


def is_named(name: Name, record: bytes) -> bool:
    """Return True if ``record``, found under the id of ``name``, belongs to that entity.

    A tombstone never matches.
    """
    if not record or len(name) == ID_BYTES:
        return bool(record)
    if record[0] == VERTEX:  # hot path: both ends of every new edge
        return record[_DIGEST_REST] == name[ID_BYTES:]
    return record_entity(id_of(name), record) == name


def is_first_version(record: bytes) -> bool:
    """Return True if ``record`` is an entity's first version. A tombstone is not."""
    if not record or not record[0] & _WHOLE:
        return bool(record)
    return record[_VERSION] == record[_ENTITY]


def record_entity(entity: EntityId, record: bytes) -> Digest:
    """Return the full digest of an entity, given its id and any of its versions."""
    return record[_ENTITY] if record[0] & _WHOLE else _first_digest(entity, record)


def record_version(entity: EntityId, record: bytes) -> Digest:
    return record[_VERSION] if record[0] & _WHOLE else _first_digest(entity, record)


def _first_digest(entity: EntityId, record: bytes) -> Digest:
    if record[0] == VERTEX:
        return entity + record[_DIGEST_REST]
    digest = digest_of(record_block(record))
    if not digest.startswith(entity):
        raise StorageFailed("a record on this server's disk is damaged", private=entity.hex())
    return digest


def first_version(entity: EntityId, record: bytes) -> tuple[Digest, bytes] | None:
    """Return the digest and the block of a compact record; None if it is whole or corrupt."""
    form = record[0]
    if not VERTEX <= form <= EDGE or len(record) < _REST[form] + 2:
        return None
    digest = sha256(block := record_block(record)).digest()
    known = entity if form == EDGE else entity + record[_DIGEST_REST]
    return (digest, block) if digest.startswith(known) else None


def record_created_at(record: bytes, timestamp: Timestamp) -> Timestamp:
    """Return the entity's creation time. ``timestamp`` is the one in the record's key."""
    if not record[0] & _WHOLE:
        return timestamp
    created_at: Timestamp = _U64.unpack_from(record, _CREATED_AT)[0]
    return created_at or timestamp


def record_nonce(record: bytes) -> bytes:
    """Return the nonce of a first version."""
    if record[0] & _WHOLE:
        return bytes(decode_block(record[BLOCK_OFFSET:])["nonce"])
    start = _DIGEST_REST.stop if record[0] == VERTEX else 1
    return record[start : start + NONCE_BYTES]


def record_block(record: bytes) -> bytes:
    """Return the block, byte for byte as it was written."""
    form = record[0]
    if form & _WHOLE:
        return record[BLOCK_OFFSET:]
    if form == VERTEX:
        labels, properties = _rest(record)
        nonce = record[_DIGEST_REST.stop : _REST[VERTEX]]
        parts = (_NODE_HEAD, nonce, _LABELS_NAME, labels, _PROPERTIES_NAME, properties)
        return b"".join(parts)
    _, nonce, source, target, size = _EDGE_PARTS.unpack_from(record)
    return b"".join(
        (
            _EDGE_HEAD,
            record[_EDGE_LABEL : _EDGE_LABEL + size],
            _NONCE_NAME,
            nonce,
            _SOURCE_NAME,
            source,
            _TARGET_NAME,
            target,
            _PROPERTIES_NAME,
            record[_EDGE_LABEL + size :],
        )
    )


def _rest(record: bytes) -> tuple[bytes, bytes]:
    """Return the encoded labels and properties of a first version."""
    begin = _REST[record[0]]
    end = begin + 2 + record[begin] * 256 + record[begin + 1]
    return record[begin + 2 : end], record[end:]


def _later_rest(record: bytes) -> tuple[bytes, bytes] | None:
    """Like :func:`_rest` for a vertex's later version. None if the block has another shape."""
    head = _LATER_VERTEX(record, BLOCK_OFFSET)
    if head is None or record[labels := head.end()] > _SHORT_LIST_MAX:
        return None
    end = _end_of_texts(record, labels)
    if not record.startswith(_PROPERTIES_NAME, end):
        return None
    return record[labels:end], record[end + len(_PROPERTIES_NAME) :]


def _later_edge(record: bytes) -> tuple[bytes, Digest, Digest, bytes] | None:
    """Return the encoded label, the ends and the encoded properties of an edge's later version.

    None if the block has another shape.
    """
    if (head := _LATER_EDGE_HEAD(record, BLOCK_OFFSET)) is None:
        return None
    end = _end_of_text(record, head.end())
    if (links := _LATER_EDGE_LINKS(record, end)) is None:
        return None
    return record[head.end() : end], links[2], links[3], record[links.end() :]


def record_labels(record: bytes) -> tuple[str, ...]:
    """Return the labels of a record. An edge has exactly one."""
    if record[0] & _WHOLE:
        if rest := _later_rest(record) or _later_edge(record):
            return _decoded_labels(rest[0])
        content = decode_block(record[BLOCK_OFFSET:])
        return tuple(content["labels"]) if record_kind(record) == VERTEX else (content["label"],)
    return _decoded_labels(_rest(record)[0])


@lru_cache(maxsize=256)
def _decoded_labels(encoded: bytes) -> tuple[str, ...]:
    """Cached, because a graph has few label sets: 0.1 µs instead of 1 µs."""
    labels = loads(encoded)
    return (labels,) if type(labels) is str else tuple(labels)


def record_properties(record: bytes, wanted: Iterable[str] | None = None) -> dict[str, Value]:
    """Decode the properties. With ``wanted``, the others may be left out."""
    if not record[0] & _WHOLE:
        return decode_properties(_rest(record)[1], wanted)
    if rest := _later_rest(record) or _later_edge(record):
        return decode_properties(rest[-1], wanted)
    properties: dict[str, Value] = decode_block(record[BLOCK_OFFSET:])["properties"]
    return properties


def all_properties(
    records: list[bytes], wanted: Sequence[str] | None = None
) -> Iterable[dict[str, Value]]:
    """Like :func:`record_properties` for each record.

    Small records are returned as a list, and their first versions are decoded together in half the
    time. Large ones are decoded on demand.
    """
    if sum(map(len, records)) > _TOGETHER_BYTES_MAX:
        return map(record_properties, records, repeat(wanted))
    firsts = decode_all_properties(
        [
            it[at + 2 + it[at] * 256 + it[at + 1] :]
            for it in records
            if it[0] < _WHOLE
            for at in (_REST[it[0]],)
        ],
        wanted,
    )
    if len(firsts) == len(records):
        return firsts
    each = iter(firsts)
    return [next(each) if it[0] < _WHOLE else record_properties(it, wanted) for it in records]


def edge_ends(record: bytes) -> tuple[Digest, ...]:
    """Return the source and target of an edge's record, or ``()`` for any other record."""
    if not record or record_kind(record) != EDGE:
        return ()
    if not record[0] & _WHOLE:
        return record[_SOURCE], record[_TARGET]
    if edge := _later_edge(record):
        return edge[1:3]
    content = decode_block(record[BLOCK_OFFSET:])
    return linked_digest(content["source"]), linked_digest(content["target"])


def edge_columns(records: Sequence[bytes]) -> tuple[list[Digest], list[Digest], list[str]]:
    """Return the sources, targets and labels of edges. First versions are only sliced."""
    sources, targets, labels = [], [], []
    for record in records:
        if record[0] == EDGE:
            _, _, source, target, size = _EDGE_PARTS.unpack_from(record)
            (label,) = _decoded_labels(record[_EDGE_LABEL : _EDGE_LABEL + size])
        else:
            (source, target), (label,) = edge_ends(record), record_labels(record)
        sources.append(source)
        targets.append(target)
        labels.append(label)
    return sources, targets, labels


def split_edge(record: bytes) -> tuple[str, bytes, bytes]:
    """Return an edge's label, the ids of its source and target joined, and its encoded properties.

    A first version is only sliced, in half a microsecond.
    """
    if record[0] & _WHOLE:
        if edge := _later_edge(record):
            label, source, target, properties = edge
            return _decoded_labels(label)[0], id_of(source) + id_of(target), properties
        ends = b"".join(map(id_of, edge_ends(record)))
        return record_labels(record)[0], ends, encode_properties(record_properties(record))
    end = _EDGE_LABEL + record[_EDGE_LABEL - 2] * 256 + record[_EDGE_LABEL - 1]
    ends = record[_SOURCE_ID] + record[_TARGET_ID]
    return _decoded_labels(record[_EDGE_LABEL:end])[0], ends, record[end:]


def stripped(record: bytes) -> bytes:
    """Return a record with only the labels, and a vertex's digest or an edge's ends.

    It has the form of a first version, with a byte that is no CBOR value for its properties. A
    tombstone, and a record of unexpected shape, stay as they are.
    """
    if not record:
        return record
    if (form := record[0]) < _WHOLE:
        at = _REST[form]
        return record[: at + 2 + record[at] * 256 + record[at + 1]] + _NO_PROPERTIES
    if form & KIND_MASK == VERTEX:
        labels = rest[0] if (rest := _later_rest(record)) else b""
        head = _FORMS[VERTEX] + record[_ENTITY][ID_BYTES:] + bytes(NONCE_BYTES)
    else:
        labels = encode_label(record_labels(record)[0])
        head = b"".join((_FORMS[EDGE], bytes(NONCE_BYTES), *edge_ends(record)))
    if not 0 < len(labels) <= _LABELS_BYTES_MAX:
        return record
    return head + LABELS_LENGTH.pack(len(labels)) + labels + _NO_PROPERTIES


def decode_record(
    entity: EntityId,
    timestamp: Timestamp,
    record: bytes,
    properties: dict[str, Value] | None = None,
) -> Entity:
    """Decode the version written at ``timestamp``. The record must not be a tombstone.

    ``properties`` are those of the record, if they have been decoded already.
    """
    form = record[0]
    if form & _WHOLE:
        return _decode_whole(timestamp, record)
    at = _REST[form] + 2
    end = at + record[at - 2] * 256 + record[at - 1]
    labels = _decoded_labels(record[at:end])
    if properties is None:
        properties = decode_properties(record[end:])
    if form == VERTEX:
        digest = entity + record[_DIGEST_REST]
        return Vertex(digest, digest, labels, properties, timestamp, timestamp)
    digest, source, target = _first_digest(entity, record), record[_SOURCE], record[_TARGET]
    return Edge(digest, digest, labels[0], source, target, properties, timestamp, timestamp)


def decode_records(
    entities: Iterable[EntityId], timestamps: Iterable[Timestamp], records: list[bytes]
) -> list[Entity]:
    """Like :func:`decode_record` for each record, but faster."""
    if len(records) < 2 or max(records)[0] >= _WHOLE:  # those decode their whole block anyway
        return list(map(decode_record, entities, timestamps, records))
    return list(map(decode_record, entities, timestamps, records, all_properties(records)))


def _decode_whole(timestamp: Timestamp, record: bytes) -> Entity:
    form, version, digest, created_at = _WHOLE_HEAD.unpack_from(record)
    created_at = created_at or timestamp
    if rest := _later_rest(record):
        labels = _decoded_labels(rest[0])
        return Vertex(digest, version, labels, decode_properties(rest[1]), created_at, timestamp)
    content = decode_block(record[BLOCK_OFFSET:])
    properties = content["properties"]
    if form & KIND_MASK == VERTEX:
        return Vertex(digest, version, tuple(content["labels"]), properties, created_at, timestamp)
    source, target = linked_digest(content["source"]), linked_digest(content["target"])
    label = content["label"]
    return Edge(digest, version, label, source, target, properties, created_at, timestamp)
