"""Content-addressed blocks: each version of an entity as canonical DAG-CBOR, named by SHA-256.

The CID of an entity is that of its first block::

    {"kind": "node", "nonce": 16 bytes, "labels": [sorted], "properties": {…}}
    {"kind": "edge", "nonce": 16 bytes, "label": "…", "source": link, "target": link,
     "properties": {…}}

A later block has no nonce. It has ``entity``, a link to the first block, and ``prev``, a link to
its predecessor, so the history is a hash chain. A deletion has no block. Blocks contain no
timestamp, so every server computes the same CID for the same request.

cbor2 encodes and decodes a block in 3 to 5 µs. Its numbers, strings and lists match DAG-CBOR,
except that -0.0 must become 0.0 so that equal numbers have equal bytes. This module also orders map
keys and encodes links. Links are a distinct type: user bytes that happen to parse as a CID stay
bytes, so a link cannot be forged. A temporal value is a map from its type to its text, ``{"date":
"1984-10-11"}``, and a point is ``{"point": [SRID, x, y]}``, with ``z`` in three dimensions.
A vector is ``{"vector": ["FLOAT32", packed coordinates]}``, and a UUID ``{"uuid": 16 bytes}``.
DAG-CBOR forbids NaN and infinities, so they are maps too: ``{"float": "NaN"}``. So wherever a value
stands, a map has one key, and that key is the name of a type.

Every creation needs a first block, so these are concatenated from constant pieces. If the
properties are only strings, numbers, booleans and lists of floats, libipld produces the same bytes
several times faster.
"""

import re
from collections.abc import Container, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from hashlib import sha256
from itertools import repeat
from math import isfinite
from operator import add
from struct import Struct
from types import NoneType
from typing import Any, Final

from cbor2 import CBORTag, dumps, loads
from libipld import decode_dag_cbor, encode_dag_cbor

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest
from cluster_core.graph.model.cid import PREFIX
from cluster_core.graph.model.float_lists import is_float_list, is_vector
from cluster_core.graph.model.non_finite import NON_FINITE, has_non_finite, non_finite_name
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import TEMPORAL_TYPES, Temporal, from_stored_text
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Link, Scalar, Value
from cluster_core.graph.model.vectors import VectorValue

__all__ = [
    "NODE_NONCE",
    "NONCE_BYTES",
    "decode_all_properties",
    "decode_block",
    "decode_items",
    "decode_properties",
    "digest_of",
    "encode_columns",
    "encode_content",
    "encode_label",
    "encode_labels",
    "encode_properties",
    "first_edge_block",
    "first_node_block",
    "link_of",
    "linked_digest",
    "may_hold_vector_or_uuid",
    "next_block",
    "next_edge_block",
    "next_node_block",
    "steer",
    "typed_values_max",
]

NONCE_BYTES: Final = 16

LINK_TAG: Final = 42
"""In DAG-CBOR, a link is this tag on a zero byte followed by the CID."""

_LINK_HEAD: Final = dumps(CBORTag(LINK_TAG, b"\0" + PREFIX + bytes(32)))[:-32]
_PREV_HEAD: Final = b"\x64prev" + _LINK_HEAD
_ENTITY_HEAD: Final = b"\x66entity" + _LINK_HEAD
_SOURCE_HEAD: Final = b"\x66source" + _LINK_HEAD
_TARGET_HEAD: Final = b"\x66target" + _LINK_HEAD

_LABELS_CACHED: Final = 256
_SIMPLE: Final = frozenset((str, int, bool))
_NEGATIVE_ZERO: Final = dumps(-0.0)
_read_id: Final = Struct(">Q").unpack_from

NODE_NONCE: Final = slice(18, 18 + NONCE_BYTES)
"""Position of the nonce in a vertex's first block. Canonical maps put shorter keys first, so only
the map header (1), ``kind`` and its value (10), the key (6) and a length (1) precede it.
"""


def digest_of(block: bytes) -> Digest:
    return sha256(block).digest()


def link_of(digest: Digest) -> Link:
    return Link(PREFIX + digest)


def linked_digest(link: Link) -> Digest:
    """Return the digest in a link to a block of this database."""
    assert link.cid[:4] == PREFIX
    return link.cid[4:]


def present(properties: dict[str, Value]) -> dict[str, Value]:
    """Return ``properties`` without nulls. At the top level, null means absent."""
    if None not in properties.values():
        return properties
    return {name: value for name, value in properties.items() if value is not None}


def first_node_block(labels: Iterable[str], properties: dict[str, Value], nonce: bytes) -> bytes:
    assert len(nonce) == NONCE_BYTES
    return b"".join(
        (
            b"\xa4\x64kind\x64node\x65nonce\x50",
            nonce,
            b"\x66labels",
            encode_labels(labels),
            b"\x6aproperties",
            encode_properties(properties),
        )
    )


def steer(block: bytes, wanted: Container[int], partitions: Partitions) -> tuple[bytes, Digest]:
    """Vary the end of the nonce until a vertex's first block hashes into a ``wanted`` partition.

    Returns the block and its digest. An attempt takes 0.6 µs, nearly all of it hashing.
    """
    tried, last = bytearray(block), NODE_NONCE.stop - 1
    first, count = partitions.first, partitions.count
    for turn in range(1 << 24):
        for byte in range(256):
            tried[last] = byte
            digest = sha256(tried).digest()
            if first + _read_id(digest)[0] % count in wanted:
                return bytes(tried), digest
        tried[last - 3 : last] = turn.to_bytes(3, "big")
    raise AssertionError("there is no such partition")


def first_edge_block(
    label: str, source: Digest, target: Digest, properties: dict[str, Value], nonce: bytes
) -> bytes:
    assert len(nonce) == NONCE_BYTES
    return b"".join(
        (
            b"\xa6\x64kind\x64edge\x65label",
            encode_label(label),
            b"\x65nonce\x50",
            nonce,
            _SOURCE_HEAD,
            source,
            _TARGET_HEAD,
            target,
            b"\x6aproperties",
            encode_properties(properties),
        )
    )


@lru_cache(maxsize=_LABELS_CACHED)
def encode_label(label: str) -> bytes:
    return encode_dag_cbor(label)


def encode_labels(labels: Iterable[str]) -> bytes:
    """Encode labels as a block stores them: sorted and without duplicates."""
    return _encode_labels(tuple(labels))


@lru_cache(maxsize=_LABELS_CACHED)
def _encode_labels(labels: tuple[str, ...]) -> bytes:
    return encode_dag_cbor(sorted(set(labels)))


def encode_properties(properties: dict[str, Value]) -> bytes:
    """Encode properties as a first block stores them: without nulls."""
    values = properties.values()
    if (are_simple := _SIMPLE.issuperset(map(type, values))) or all(map(_is_common, values)):
        try:
            encoded = encode_dag_cbor(properties)
            if are_simple or encoded.find(_NEGATIVE_ZERO) < 0:
                return encoded
        except ValueError:
            pass  # NaN or an infinity, or an invalid value, which validation reports
    return encode_content(present(properties))


def _is_common(value: Any) -> bool:
    """Return True if libipld encodes ``value`` as a block does, except for -0.0, or raises."""
    return type(value) in _SIMPLE or type(value) is float or is_vector(value)


def encode_columns(columns: Mapping[str, Sequence[Any]], count: int) -> list[bytes]:
    """Apply :func:`encode_properties` to ``count`` rows given as columns; None means absent."""
    parts: list[Iterable[bytes]] = []
    sizes = [len(columns)] * count
    for name in _ordered(dict.fromkeys(columns)):
        values, named = columns[name], encode_dag_cbor(name)
        kinds = set(map(type, values))
        encode = encode_dag_cbor if kinds - {NoneType} <= _SIMPLE else encode_content
        if NoneType in kinds:
            parts.append([b"" if value is None else named + encode(value) for value in values])
            sizes = [size - (value is None) for size, value in zip(sizes, values, strict=True)]
        else:
            parts += ([named] * count, map(encode, values))
    heads = {size: _map_head(size) for size in set(sizes)}
    return list(map(b"".join, zip([heads[size] for size in sizes], *parts, strict=True)))


def _map_head(size: int) -> bytes:
    """A CBOR map header is the encoded size with a different major type."""
    number = dumps(size)
    return bytes((number[0] | 0xA0,)) + number[1:]


def next_block(content: dict[str, Any], entity: Digest, prev: Digest) -> bytes:
    """Encode a later version. ``content`` is the previous version with the changes applied."""
    version = {name: item for name, item in content.items() if name != "nonce"}
    version["entity"] = link_of(entity)
    version["prev"] = link_of(prev)
    return encode_content(version)


def next_node_block(
    labels: Iterable[str], properties: dict[str, Value], entity: Digest, prev: Digest
) -> bytes:
    """Like :func:`next_block` for a vertex, concatenated from constant pieces."""
    return b"".join(
        (
            b"\xa5\x64kind\x64node",
            _PREV_HEAD,
            prev,
            _ENTITY_HEAD,
            entity,
            b"\x66labels",
            encode_labels(labels),
            b"\x6aproperties",
            encode_properties(properties),
        )
    )


def next_edge_block(
    label: str,
    source: Digest,
    target: Digest,
    properties: dict[str, Value],
    entity: Digest,
    prev: Digest,
) -> bytes:
    """Like :func:`next_block` for an edge, concatenated from constant pieces."""
    return b"".join(
        (
            b"\xa7\x64kind\x64edge",
            _PREV_HEAD,
            prev,
            b"\x65label",
            encode_label(label),
            _ENTITY_HEAD,
            entity,
            _SOURCE_HEAD,
            source,
            _TARGET_HEAD,
            target,
            b"\x6aproperties",
            encode_properties(properties),
        )
    )


def encode_content(content: Any) -> bytes:
    """Encode as canonical DAG-CBOR: equal bytes mean equal content, types included."""
    return dumps(_ordered(content))


def _ordered(content: Any) -> Any:
    """Canonicalize for the encoder: sort map keys by length and then bytes, replace -0.0, and turn
    links into tags, which is much faster than an encoder hook.
    """
    if type(content) is dict:
        names = sorted(content)  # code point order equals UTF-8 byte order
        names.sort(key=len if "".join(names).isascii() else _byte_length)
        ordered = {}
        for name in names:  # hot path: a third faster than a comprehension
            item = content[name]
            ordered[name] = _ordered(item) if type(item) in _CHANGED else item
        return ordered
    if type(content) is list:
        if is_float_list(content) and isfinite(sum(content)):
            return content if all(content) else list(map(add, content, repeat(0.0)))
        # Long lists usually hold only numbers, so check the whole list at once.
        kinds = set(map(type, content))
        has_odd_float = float in kinds and (0.0 in content or has_non_finite(content))
        if has_odd_float or not _NESTED.isdisjoint(kinds):
            return [_ordered(item) if type(item) in _CHANGED else item for item in content]
        return content
    if type(content) is float:  # the addition turns -0.0 into 0.0 and changes nothing else
        return content + 0.0 if isfinite(content) else {"float": non_finite_name(content)}
    if type(content) is Link:
        return CBORTag(LINK_TAG, b"\0" + content.cid)
    if type(content) is Point:
        return {"point": list(content.order())}
    if type(content) is VectorValue:
        return {"vector": [content.coordinate_type, content.data]}
    if type(content) is UuidValue:
        return {"uuid": content.data}
    return {content.name: str(content)} if isinstance(content, Temporal) else content


_NESTED: Final = frozenset(
    (dict, list, Link, Point, VectorValue, UuidValue, *TEMPORAL_TYPES.values())
)
_CHANGED: Final = _NESTED | {float}


def _byte_length(name: str) -> int:
    return len(name.encode())


def decode_block(block: bytes) -> dict[str, Any]:
    """Decode a block written by this module. Links become :class:`Link` objects."""
    content: Any = loads(block, tag_hook=_read_link)
    if _ONE_KEY in block and _may_be_typed(block):
        _read_typed(content.get("properties", {}))
    return content  # type: ignore[no-any-return]  # every block is a map with text keys


def decode_properties(encoded: bytes, wanted: Iterable[str] | None = None) -> dict[str, Value]:
    """The inverse of :func:`encode_properties`.

    libipld is several times faster than cbor2, but it has its own type for links, and refuses CBOR
    that is not canonical. With ``wanted``, the other properties may be left out, which saves
    parsing their temporal values.
    """
    properties: dict[str, Any]
    if encoded.find(_LINK_START) >= 0:  # faster than ``in``
        properties = loads(encoded, tag_hook=_read_link)
    else:
        try:
            properties = decode_dag_cbor(encoded)
        except ValueError:
            properties = loads(encoded, tag_hook=_read_link)
    if _ONE_KEY in encoded and _may_be_typed(encoded):
        if wanted is not None:
            properties = {name: properties[name] for name in wanted if name in properties}
        _read_typed(properties)
    return properties


def decode_all_properties(
    encoded: list[bytes], wanted: Sequence[str] | None = None
) -> list[dict[str, Value]]:
    """Like :func:`decode_properties` for each item. They are decoded as one CBOR array."""
    joined = b"".join(encoded)
    if len(encoded) > 1 and joined.find(_LINK_START) < 0 and not _may_be_typed(joined):
        with suppress(ValueError):
            return decode_items(joined, len(encoded))
    return list(map(decode_properties, encoded, repeat(wanted)))


def decode_items(joined: bytes, count: int) -> list[Any]:
    """Decode consecutive values that have neither links nor typed values. Raises ValueError."""
    head = dumps(count)  # an array's head differs from it only in the major type
    items: list[Any] = decode_dag_cbor(bytes((head[0] | _ARRAY,)) + head[1:] + joined)
    return items


_ARRAY: Final = 0x80
_LINK_START: Final = bytes((0xD8, LINK_TAG))
_ONE_KEY: Final = 0xA1
_may_be_typed: Final = re.compile(
    rb"\xa1[\x64-\x6d](?:date|time|local|duration|point|float|vector\x82|uuid\x50)"
).search
"""Searching the bytes takes under a microsecond, far less than inspecting every list item."""
may_hold_vector_or_uuid: Final = re.compile(rb"\xa1(?:\x66vector\x82|\x64uuid\x50)").search


def typed_values_max(encoded: bytes) -> int:
    """Return an upper bound on the values that are maps in ``encoded``."""
    return encoded.count(_ONE_KEY) if _ONE_KEY in encoded and _may_be_typed(encoded) else 0


def _read_typed(properties: dict[str, Any]) -> None:
    """Replace the maps among ``properties`` by the values that they stand for."""
    for name, value in properties.items():
        if type(value) is dict:
            properties[name] = _typed(value)
        elif type(value) is list and not is_float_list(value):
            properties[name] = [_typed(item) if type(item) is dict else item for item in value]


def _typed(written: dict[str, Any]) -> Scalar:
    name, content = next(iter(written.items()))
    if name == "float" and len(written) == 1:
        return NON_FINITE[content]
    value: Scalar
    if name == "point":
        value = Point(*content)
    elif name == "vector":
        value = VectorValue(*content)
    elif name == "uuid":
        value = UuidValue(content)
    else:
        return from_stored_text(name, content)
    if written != _ordered(value):
        raise ValueError(f"a stored {name} is not normalized")
    return value


def _read_link(tag: CBORTag, _: bool) -> Link:
    assert tag.tag == LINK_TAG
    return Link(tag.value[1:])
