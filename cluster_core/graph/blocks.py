"""Blocks: every version of every entity as canonical DAG-CBOR, named by its sha2-256.

The first block of an entity, whose CID is the entity's own::

    {"kind": "node", "nonce": 16 bytes, "labels": [sorted], "properties": {…}}
    {"kind": "edge", "nonce": 16 bytes, "label": "…", "source": link, "target": link,
     "properties": {…}}

Each later one has no nonce but ``entity``, the link to the first block, and ``prev``, the link to
its predecessor: the history is a hash chain. A deletion has no block. Blocks hold no clock, so that
every node makes the same CID of the same request.

cbor2 writes and reads them, in 3 to 5 µs each. Its numbers, texts and lists are those of DAG-CBOR,
but for -0.0, which is 0.0 there: equal numbers have equal bytes. What is left to us besides is the
order of names, and links, which are a type of their own: bytes of a user that happen to parse as a
CID stay bytes, and nobody can forge a link. A temporal value is a map of its type to its text,
``{"date": "1984-10-11"}``: no other value is a map.

First blocks are made for every creation. They are joined from pieces, and properties that are only
texts, integers and booleans are written by libipld: the same bytes in 1.5 µs.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Mapping, Sequence
from hashlib import sha256
from struct import Struct
from types import NoneType
from typing import Any, Final

from cbor2 import CBORTag, dumps, loads
from libipld import encode_dag_cbor

from cluster_core.common.types import Digest
from cluster_core.graph.cid import PREFIX
from cluster_core.graph.temporal import TEMPORAL_TYPES, Temporal, from_stored_text
from cluster_core.graph.values import Link, Value

__all__ = [
    "NODE_NONCE",
    "NONCE_BYTES",
    "decode_block",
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
    "next_block",
    "steer",
]

NONCE_BYTES: Final = 16

LINK_TAG: Final = 42
"""DAG-CBOR: a link is this tag on the bytes of a CID, behind a zero."""

_LINK_HEAD: Final = dumps(CBORTag(LINK_TAG, b"\0" + PREFIX + bytes(32)))[:-32]
_SOURCE_HEAD: Final = b"\x66source" + _LINK_HEAD
_TARGET_HEAD: Final = b"\x66target" + _LINK_HEAD

_SIMPLE: Final = frozenset((str, int, bool))
_read_id: Final = Struct(">Q").unpack_from

NODE_NONCE: Final = slice(18, 18 + NONCE_BYTES)
"""Where the nonce lies in a first block of a vertex. Canonical maps put shorter names first, so
only the map's head (1), ``kind`` with its value (10), the name (6) and a length (1) precede it."""


def digest_of(block: bytes) -> Digest:
    """What names ``block``: its sha2-256."""
    return sha256(block).digest()


def link_of(digest: Digest) -> Link:
    """The link to our block with ``digest``."""
    return Link(PREFIX + digest)


def linked_digest(link: Link) -> Digest:
    """The digest in a link to one of our blocks."""
    assert link.cid[:4] == PREFIX
    return link.cid[4:]


def present(properties: dict[str, Value]) -> dict[str, Value]:
    """``properties`` without those that are null: at the top level null means absent."""
    if None not in properties.values():
        return properties
    return {name: value for name, value in properties.items() if value is not None}


def first_node_block(labels: Iterable[str], properties: dict[str, Value], nonce: bytes) -> bytes:
    """The block that creates a vertex."""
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


def steer(block: bytes, partitions: Container[int], partition_count: int) -> tuple[bytes, Digest]:
    """The first block of a vertex, with the end of its nonce such that it lives in one of
    ``partitions``; and its digest. 0.6 µs a try, nearly all of it the hash."""
    tried, last = bytearray(block), NODE_NONCE.stop - 1
    for turn in range(1 << 24):
        for byte in range(256):
            tried[last] = byte
            digest = sha256(tried).digest()
            if _read_id(digest)[0] % partition_count in partitions:
                return bytes(tried), digest
        tried[last - 3 : last] = turn.to_bytes(3, "big")
    raise AssertionError("there is no such partition")


def first_edge_block(
    label: str, source: Digest, target: Digest, properties: dict[str, Value], nonce: bytes
) -> bytes:
    """The block that creates an edge."""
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


def encode_label(label: str) -> bytes:
    return encode_dag_cbor(label)


def encode_labels(labels: Iterable[str]) -> bytes:
    """As a block has them: each once, in order."""
    return encode_dag_cbor(sorted(set(labels)))


def encode_properties(properties: dict[str, Value]) -> bytes:
    """As a first block has them: without those that are null."""
    if _SIMPLE.issuperset(map(type, properties.values())):
        try:
            return encode_dag_cbor(properties)
        except ValueError:
            pass  # no values: whoever checks them says why
    return encode_content(present(properties))


def encode_columns(columns: Mapping[str, Sequence[Any]], count: int) -> list[bytes]:
    """:func:`encode_properties` of ``count`` rows: each column has a value for each, or None."""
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
    """It is that number, with another type in its first byte."""
    number = dumps(size)
    return bytes((number[0] | 0xA0,)) + number[1:]


def next_block(content: dict[str, Any], entity: Digest, prev: Digest) -> bytes:
    """The block of a later version: ``content`` is its predecessor's, with the changes made."""
    version = {name: item for name, item in content.items() if name != "nonce"}
    version["entity"] = link_of(entity)
    version["prev"] = link_of(prev)
    return encode_content(version)


def encode_content(content: Any) -> bytes:
    """Canonical DAG-CBOR: equal bytes mean equal contents, types included."""
    return dumps(_ordered(content))


def _ordered(content: Any) -> Any:
    """With the names of each map as DAG-CBOR has them, shorter ones first, then by their bytes;
    without -0.0; and with links as tags, which takes a fraction of what a hook of the encoder
    would."""
    if type(content) is dict:
        names = sorted(content)  # texts have the order of their bytes
        names.sort(key=len if "".join(names).isascii() else _byte_length)
        ordered = {}
        for name in names:  # a third faster than a comprehension, and made for every creation
            item = content[name]
            ordered[name] = _ordered(item) if type(item) in _CHANGED else item
        return ordered
    if type(content) is list:
        # Long ones have nothing but numbers, as a rule: one look at all of them.
        if 0.0 in content or not _NESTED.isdisjoint(map(type, content)):
            return [_ordered(item) if type(item) in _CHANGED else item for item in content]
        return content
    if type(content) is float:
        return content + 0.0  # which makes 0.0 of -0.0, and nothing else of anything else
    if type(content) is Link:
        return CBORTag(LINK_TAG, b"\0" + content.cid)
    return {content.name: str(content)} if isinstance(content, Temporal) else content


_NESTED: Final = frozenset((dict, list, Link, *TEMPORAL_TYPES.values()))
_CHANGED: Final = _NESTED | {float}


def _byte_length(name: str) -> int:
    return len(name.encode())


def decode_block(block: bytes) -> dict[str, Any]:
    """The content of a block that this module wrote; links are :class:`Link`."""
    content: Any = loads(block, tag_hook=_read_link)
    if _ONE_KEY in block and _may_be_temporal(block):
        _read_temporals(content.get("properties", {}))
    return content  # type: ignore[no-any-return]  # every block is a map with text keys


def decode_properties(encoded: bytes) -> dict[str, Value]:
    """The inverse of :func:`encode_properties`."""
    properties: dict[str, Any] = loads(encoded, tag_hook=_read_link)
    if _ONE_KEY in encoded and _may_be_temporal(encoded):
        _read_temporals(properties)
    return properties


_ONE_KEY: Final = 0xA1
_may_be_temporal: Final = re.compile(rb"\xa1[\x64-\x6d](?:date|time|local|duration)").search
"""A look at the bytes is some tenths of a microsecond; one at all items of all lists is not."""


def _read_temporals(properties: dict[str, Any]) -> None:
    for name, value in properties.items():
        if type(value) is dict:
            properties[name] = _temporal(value)
        elif type(value) is list:
            properties[name] = [_temporal(item) if type(item) is dict else item for item in value]


def _temporal(written: dict[str, str]) -> Temporal:
    name, text = next(iter(written.items()))
    return from_stored_text(name, text)


def _read_link(tag: CBORTag, _: bool) -> Link:
    assert tag.tag == LINK_TAG
    return Link(tag.value[1:])
