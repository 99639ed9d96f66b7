"""The short way for *usual* rows: first versions that are small, with texts, numbers and booleans.

Nearly all rows of a large graph are such. The long way calls a dozen functions for each, and takes
four times as long. This one joins and cuts bytes by itself, so it repeats what
``graph/records.py`` and ``storage/keys.py`` lay down; a test holds both ways against each other.
What is not usual at one look is left to the long way, which also says what is wrong with it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Set
from functools import lru_cache
from hashlib import sha256
from struct import Struct
from typing import Any, Final, NamedTuple
from zlib import crc32

from libipld import decode_dag_cbor, encode_dag_cbor

from cluster_core.archive.rows import Row, is_label
from cluster_core.config import LimitConfig
from cluster_core.graph.derived import Pair
from cluster_core.graph.indexes import PRESENT
from cluster_core.graph.records import (
    EDGE,
    EDGE_BLOCK,
    EDGE_PARTS,
    VERTEX,
    VERTEX_BLOCK,
    edge_form,
    record_entity,
    record_labels,
)
from cluster_core.graph.values import are_simple
from cluster_core.node.restoring.job import Tally, sum_bytes
from cluster_core.node.restoring.runs import packed_end
from cluster_core.storage import keys
from cluster_core.storage.keys import ENTITY, IN, OUT, TIMESTAMP_MAX
from cluster_core.types import ID_BYTES, GroupId, group_of

__all__ = ["Packing", "count_usual"]

_ENCODED_BYTES_MAX: Final = 1 << 10
_CHARACTER_BYTES_MAX: Final = 4
_EDGE_LABEL: Final = EDGE_PARTS.size
_FIRST_GROUP: Final = group_of(0)
_read_id: Final = Struct(">Q").unpack_from
_edge_parts: Final = Struct("x16s32s32s").unpack_from
_INVERTED: Final = bytes(reversed(range(256)))
"""Makes a timestamp of the end of a key."""

_HEAD: Final = f">Hc{ID_BYTES}sQB"
"""The key of a record, and its first byte."""
_vertex_head: Final = Struct(f"{_HEAD}{32 - ID_BYTES}s16sH").pack
_edge_head: Final = Struct(f"{_HEAD}16s32s32sH").pack
_RECORD_END: Final = packed_end(keys.ADJACENCY_PREFIX + 8)


class _Label(NamedTuple):
    """Of edges. ``entry`` packs the key of one at an end, without group and time; ``pair`` all of
    it, and ``end``."""

    text: str
    named: bytes
    size: int
    """Encoded."""
    entry: Callable[..., bytes]
    pair: Callable[..., bytes]
    end: bytes
    block: bytes
    """With places for nonce, source, target and properties."""


@lru_cache(maxsize=256)
def _label(encoded: bytes) -> _Label | None:
    text = _decoded(encoded)
    if not is_label(text):
        return None
    named = text.encode()
    entry = f"c{ID_BYTES}s{len(named)}sx{ID_BYTES}s{ID_BYTES}s"
    key = Struct(f">H{entry}Q")
    end = PRESENT + packed_end(key.size)
    pair = Struct(f"{key.format}{len(end)}s")
    return _Label(text, named, len(encoded), Struct(entry).pack, pair.pack, end, edge_form(encoded))


@lru_cache(maxsize=256)
def _label_count(encoded: bytes) -> int | None:
    labels = _decoded(encoded)
    are_labels = type(labels) is list and all(map(is_label, labels))
    return len(labels) if are_labels and labels == sorted(set(labels)) else None


def _decoded(encoded: bytes) -> Any:
    """None unless it is small, and what this database would write."""
    try:
        content = decode_dag_cbor(encoded) if len(encoded) <= _ENCODED_BYTES_MAX else None
        return content if encode_dag_cbor(content) == encoded else None
    except Exception:  # whatever a decoder makes of bytes that were made to harm it
        return None


class Packing:
    """Adds to ``pairs`` those of usual rows, packed, for ``count`` partitions."""

    def __init__(self, count: int, limits: LimitConfig) -> None:
        self.pairs: list[bytes] = []
        self._count = count
        self._limits = limits
        self._simple: set[bytes] = set()
        """Properties that have passed."""

    def add(self, rows: list[Row]) -> list[Row]:
        """Those that are not usual."""
        size_max = self._limits.entity_bytes_max
        others = [row for row in rows if row.version != row.entity or len(row.block) > size_max]
        if others:
            rows = [row for row in rows if row.version == row.entity and len(row.block) <= size_max]
        return others + self._add_vertices(self._add_edges(rows))

    def _add_edges(self, rows: list[Row]) -> list[Row]:
        pairs, count, simple, others = self.pairs, self._count, self._simple, []
        known = b""
        for row in rows:
            if (found := EDGE_BLOCK(row.block)) is None:
                others.append(row)
                continue
            encoded, nonce, source, target, properties = found.groups()
            if encoded != known:
                if len(encoded) > self._limits.label_bytes_max or not (label := _label(encoded)):
                    others.append(row)
                    continue
                known, named, pair, end = encoded, label.named, label.pair, label.end
            if not (properties in simple or self._passes(properties)):
                others.append(row)
                continue
            name, time = row.entity, TIMESTAMP_MAX - row.written
            near = _read_id(source)[0] % count + _FIRST_GROUP
            far = _read_id(target)[0] % count + _FIRST_GROUP
            head = _edge_head(near, ENTITY, name, time, EDGE, nonce, source, target, len(encoded))
            pairs += (
                b"".join((head, encoded, properties, _RECORD_END)),
                pair(near, OUT, source, named, target, name, time, end),
                pair(far, IN, target, named, source, name, time, end),
            )
        return others

    def _add_vertices(self, rows: list[Row]) -> list[Row]:
        limits, others = self._limits, []
        for row in rows:
            if (found := VERTEX_BLOCK(row.block)) is None:
                others.append(row)
                continue
            nonce, labels, properties = found.groups()
            count = _label_count(labels) if len(labels) <= limits.label_bytes_max else None
            if count is None or count > limits.label_count_max or not self._passes(properties):
                others.append(row)
                continue
            name, time = row.entity, TIMESTAMP_MAX - row.written
            home, rest = _read_id(name)[0] % self._count + _FIRST_GROUP, name[ID_BYTES:]
            head = _vertex_head(home, ENTITY, name, time, VERTEX, rest, nonce, len(labels))
            self.pairs.append(b"".join((head, labels, properties, _RECORD_END)))
        return others

    def _passes(self, encoded: bytes) -> bool:
        """Whether these are simple properties, surely within the limits."""
        properties, limits = _decoded(encoded), self._limits
        if type(properties) is not dict or not are_simple(properties):
            return False
        if "" in properties or "\0" in "".join(properties):
            return False
        if len(properties) > limits.property_count_max or (
            len(encoded) > limits.property_name_bytes_max
            and _CHARACTER_BYTES_MAX * max(map(len, properties)) > limits.property_name_bytes_max
        ):
            return False
        self._simple.add(encoded)
        return True


@lru_cache(maxsize=4096)
def _labelled(group: GroupId, kind: int, label: str) -> tuple[bytes, bytes]:
    """What stands before id and time in the packed entry of a label, and behind them."""
    prefix = keys.label_prefix(group, kind, label)
    return prefix, PRESENT + packed_end(len(prefix) + ID_BYTES + 8)


def count_usual(
    group: GroupId, records: list[Pair], indexed: Set[str], pairs: list[bytes]
) -> tuple[Tally, list[Pair]]:
    """The tally of those stored records that are first versions without an ``indexed`` label, and
    the others. The packed entries of their labels are added to ``pairs``."""
    edges: defaultdict[bytes, list[Pair]] = defaultdict(list)
    rows: list[bytes] = []
    others = []
    for pair in records:
        key, record = pair
        if record[0] == EDGE:  # a label of more than 255 bytes is cut, and then is none
            edges[record[_EDGE_LABEL : _EDGE_LABEL + record[_EDGE_LABEL - 1]]].append(pair)
        elif record[0] == VERTEX and indexed.isdisjoint(labels := record_labels(record)):
            pairs += [key[3:].join(_labelled(group, VERTEX, text)) for text in labels]
            rows.append(record_entity(key[3:-8], record) * 2 + key[-8:].translate(_INVERTED) * 2)
        else:
            others.append(pair)
    vertices, balance = len(rows), 0
    for encoded, own in edges.items():
        label = _label(encoded)
        counted = None if label is None or label.text in indexed else _count_edges(label, own)
        if label is None or counted is None:
            others += own
            continue
        rows += counted[0]
        balance += counted[1]
        around = _labelled(group, EDGE, label.text)
        pairs += [key[3:].join(around) for key, _ in own]
    total = sum_bytes(sum(map(int.from_bytes, [sha256(row).digest() for row in rows])))
    tally = Tally(total=total, vertices=vertices, edges=len(rows) - vertices, balance=balance)
    return tally, others


def _count_edges(label: _Label, records: list[Pair]) -> tuple[list[bytes], int] | None:
    """What the hashes of their rows are of, and the checksums of their entries; None where a record
    is not what its key calls it."""
    named, entry, block, end = label.named, label.entry, label.block, _EDGE_LABEL + label.size
    rows, balance = [], 0
    for key, record in records:
        nonce, source, target = _edge_parts(record)
        name = sha256(block % (nonce, source, target, record[end:])).digest()
        if name[:ID_BYTES] != key[3:-8]:
            return None
        balance += crc32(entry(OUT, source, named, target, name))
        balance += crc32(entry(IN, target, named, source, name))
        rows.append(name * 2 + key[-8:].translate(_INVERTED) * 2)
    return rows, balance
