"""Archive rows (one version or deletion of an entity) and their order-independent checksums.

The checksum of a graph is the sum of the hashes of its live rows, modulo 2^256. It is independent
of order and partitioning, so it detects lost or duplicated rows in any layout, but not forgery. A
row carries the hash of the row it replaces, so new rows alone suffice to update a checksum. Bulk
loads use a second kind; see :class:`ChecksumKind`.
"""

from collections.abc import Iterable
from enum import Enum, auto
from hashlib import sha256
from struct import Struct
from typing import Any, Final, NamedTuple, NoReturn

import msgspec
from cbor2 import loads
from libipld import decode_dag_cbor

from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest, EntityId, Timestamp
from cluster_core.errors import BackupDamaged, InvalidRequest, TooLarge
from cluster_core.graph.model.blocks import (
    NONCE_BYTES,
    decode_block,
    decode_properties,
    first_edge_block,
    first_node_block,
    link_of,
    linked_digest,
)
from cluster_core.graph.model.cid import PREFIX, cid_text, is_cid
from cluster_core.graph.model.records import (
    EDGE,
    VERTEX,
    edge_ends,
    first_record,
    next_record,
    record_block,
    record_created_at,
    record_entity,
    record_labels,
    record_version,
)
from cluster_core.graph.model.values import Link, Value, are_simple, problem_of
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.graph.requests.validation import check_operation, check_size

__all__ = [
    "PLAIN_BYTES_MAX",
    "ChecksumKind",
    "Content",
    "Ends",
    "Row",
    "added",
    "are_properties",
    "bounded_content_of",
    "content_of",
    "hash_of",
    "home_of",
    "is_label",
    "record_of",
    "require_dag_cbor",
    "require_tame",
    "row_of",
    "sum_of",
    "sum_of_digests",
]

_MODULUS: Final = 1 << 256
_times: Final = Struct(">QQ").pack


class Ends(NamedTuple):
    """The label and endpoints of an edge."""

    label: str
    source: Digest
    target: Digest


class Row(msgspec.Struct, frozen=True, gc=False):
    """``entity`` has ``version`` from time ``written`` on. A version of None is a deletion."""

    entity: Digest
    version: Digest | None
    written: Timestamp
    created: Timestamp
    block: bytes = b""
    """The block of ``version``."""
    ends: Ends | None = None
    """Set only for a deleted edge, which has no block to read them from."""
    replaced: bytes | None = None
    """The hash of the live row that this one replaces."""


class Content(NamedTuple):
    """A row's decoded block. ``kind`` is ``VERTEX`` or ``EDGE``; only an edge has ends."""

    kind: int
    labels: tuple[str, ...]
    properties: dict[str, Value]
    ends: Ends | None


# From the store.


def row_of(
    entity: EntityId,
    written: Timestamp,
    record: bytes,
    before: tuple[Timestamp, bytes] | None = None,
) -> Row:
    """Build the row of a stored version. A tombstone requires ``before``, the version it
    replaces.
    """
    old = row_of(entity, *before) if before is not None and before[1] else None
    replaced = None if old is None else hash_of(old)
    if record:
        name, version = record_entity(entity, record), record_version(entity, record)
        created = record_created_at(record, written)
        return Row(name, version, written, created, record_block(record), None, replaced)
    assert before is not None
    assert old is not None
    vertices = edge_ends(before[1])
    ends = Ends(record_labels(before[1])[0], *vertices) if vertices else None
    return Row(old.entity, None, written, old.created, b"", ends, replaced)


# To the store.


def record_of(row: Row, kind: int) -> bytes:
    """Return the value of the row's ENTITY key, which is a tombstone for a deletion."""
    if row.version is None:
        return b""
    if row.version == row.entity:
        return first_record(kind, row.entity, row.block)
    return next_record(kind, row.entity, row.version, row.created, row.block)


def home_of(entity: Digest, ends: Ends | None, partitions: Partitions) -> int:
    """Return the partition that stores an entity's records. An edge is stored with its source."""
    return partitions.of(entity if ends is None else ends.source)


def content_of(row: Row) -> Content:
    """Decode and validate the block of a live row. A row that passes is safe to store and read.

    Raises BackupDamaged unless this database could have written the block for this entity.
    """
    try:
        content = _plain(row.block) if row.version == row.entity else None
        if content is None:
            require_tame(row.block)
            content = _checked(row, decode_block(row.block))
    except Exception:  # malicious input can make a decoder raise anything
        content = None
    if content is None or not all(map(is_label, content.properties)):  # names follow label rules
        raise BackupDamaged(f"the block of {cid_text(row.entity)} is not a valid node or edge")
    return content


def bounded_content_of(row: Row, limits: LimitConfig) -> Content:
    """Like :func:`content_of`, and also check that a write within ``limits`` could produce the row.

    The size is checked first: decoding the largest possible block would stall the event loop for a
    second.
    """
    try:
        check_size(row.block, limits)
        content = content_of(row)
        if len(row.block) > limits.label_bytes_max:  # smaller blocks cannot exceed a limit
            check_operation(CreateNode(content.labels, content.properties), limits)
    except (TooLarge, InvalidRequest) as error:
        why = f"{cid_text(row.entity)} exceeds the limits of a write: {error.detail[:200]}"
        raise BackupDamaged(why) from None
    return content


def require_dag_cbor(row: Row) -> None:
    """Reject a row that passed :func:`content_of` but that other IPLD tools would refuse."""
    try:
        decode_dag_cbor(row.block)
    except ValueError as error:
        why = f"the block of {cid_text(row.entity)} is not valid DAG-CBOR: {str(error)[:200]}"
        raise BackupDamaged(why) from None


PLAIN_BYTES_MAX: Final = 1 << 10


def _plain(block: bytes) -> Content | None:
    """Fast path for a small first block with only strings, numbers and booleans.

    Most blocks qualify, and re-encoding one takes less than half the time of checking each part.
    None means that the caller must use the slow path.
    """
    try:
        found = decode_dag_cbor(block) if len(block) <= PLAIN_BYTES_MAX else {}
        properties, nonce = found["properties"], found["nonce"]
        if not are_simple(properties):
            return None
        if "labels" in found:
            content = Content(VERTEX, tuple(found["labels"]), properties, None)
            written = first_node_block(content.labels, properties, nonce)
        else:
            ends = Ends(found["label"], found["source"].hash.digest, found["target"].hash.digest)
            content = Content(EDGE, (ends.label,), properties, ends)
            written = first_edge_block(*ends, properties, nonce)
    except Exception:  # as in content_of
        return None
    return content if written == block and all(map(is_label, content.labels)) else None


def require_tame(encoded: bytes) -> None:
    """Raise CBORDecodeError for input that could cost other decoders much time or memory."""
    loads(encoded, semantic_decoders=_REFUSED_TAGS, max_depth=8, allow_indefinite=False)


def _refuse(*_: object) -> NoReturn:
    raise ValueError("unsupported CBOR tag")


_REFUSED_TAGS: Final = dict.fromkeys(
    (*range(6), 25, 28, 29, 30, *range(35, 38), 52, 54, 100, 256, 258, 260, 261, 1004, 43000),
    _refuse,
)
"""Tags that cbor2 expands to patterns, fractions, cycles and the like, at unbounded cost."""

_NAMES: Final = {
    "node": {"kind", "labels", "properties"},
    "edge": {"kind", "label", "source", "target", "properties"},
}


def _checked(row: Row, block: dict[str, Any]) -> Content | None:
    own = block.keys() ^ _NAMES[block["kind"]]
    if row.version == row.entity:
        nonce = block["nonce"]
        fits = own == {"nonce"} and type(nonce) is bytes and len(nonce) == NONCE_BYTES
    else:
        fits = own == {"entity", "prev"} and block["entity"] == link_of(row.entity)
        fits = fits and _is_ours(block["prev"])
    properties = block["properties"]
    if not (fits and all(map(_is_property, properties.items()))):
        return None
    if block["kind"] == "node":
        labels = block["labels"]
        if not (all(map(is_label, labels)) and labels == sorted(set(labels))):
            return None
        return Content(VERTEX, tuple(labels), properties, None)
    label, source, target = block["label"], block["source"], block["target"]
    if not (is_label(label) and _is_ours(source) and _is_ours(target)):
        return None
    ends = Ends(label, linked_digest(source), linked_digest(target))
    return Content(EDGE, (label,), properties, ends)


def is_label(label: object) -> bool:
    """Return True if ``label`` can be part of a key (``storage/mvcc.py``)."""
    return type(label) is str and bool(label) and "\0" not in label


def are_properties(encoded: bytes) -> bool:
    """Return True if this DAG-CBOR map contains only valid property values."""
    try:
        return all(map(_is_property, decode_properties(encoded).items()))
    except Exception:  # as in content_of
        return False


def _is_property(item: tuple[object, object]) -> bool:
    name, value = item
    if type(name) is not str or value is None or problem_of(value) is not None:
        return False
    return type(value) is not Link or is_cid(value.cid)


def _is_ours(link: object) -> bool:
    return type(link) is Link and len(link.cid) == 36 and link.cid.startswith(PREFIX)


# Checksums.


class ChecksumKind(Enum):
    """The two order-independent checksums. Both add one 32-byte term per live row, modulo 2^256.

    Both are part of released formats, so neither can replace the other. The kind itself is not
    stored: it follows from the kind of job.
    """

    ROW_HASHES = auto()
    """The term is :func:`hash_of` the row. Used by backups, restores and the initial copy of a
    standby; computed by :func:`sum_of`."""
    ENTITY_DIGESTS = auto()
    """The term is the entity's digest. Used by bulk loads, whose rows are all first versions with
    one timestamp, so a hash would add nothing; computed by :func:`sum_of_digests`."""

    @classmethod
    def of_ingest(cls, *, is_bulk_load: bool) -> ChecksumKind:
        """Return the kind that an ingest job is verified with."""
        return cls.ENTITY_DIGESTS if is_bulk_load else cls.ROW_HASHES

    def term(self, row: Row) -> bytes:
        """Return the term that a live row adds to the checksum."""
        return row.entity if self is ChecksumKind.ENTITY_DIGESTS else hash_of(row)


def hash_of(row: Row) -> bytes:
    """Hash a live row. Its ``replaced`` field is not included."""
    assert row.version is not None
    return sha256(row.entity + row.version + _times(row.written, row.created)).digest()


def sum_of(rows: Iterable[Row]) -> int:
    """Return the ``ROW_HASHES`` checksum of the live rows, minus that of the rows they replace."""
    total = 0
    for row in rows:
        if row.version is not None:  # hash_of, inlined: the call would cost 20 % more
            named = row.entity + row.version + _times(row.written, row.created)
            total += int.from_bytes(sha256(named).digest())
        if row.replaced is not None:
            total -= int.from_bytes(row.replaced, "big")
    return total % _MODULUS


def sum_of_digests(digests: Iterable[bytes]) -> int:
    """Add 32-byte terms. Given entity digests, this is the ``ENTITY_DIGESTS`` checksum."""
    return sum(map(int.from_bytes, digests)) % _MODULUS


def added(*sums: int) -> int:
    """Combine checksums."""
    return sum(sums) % _MODULUS
