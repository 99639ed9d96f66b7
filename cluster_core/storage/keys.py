"""Key layout of all column families.

Every key of a replica starts with its 2-byte group id, so a replica is one contiguous range per
family: a snapshot is a range scan, and a removal is one range delete. One byte for the table
follows. Keys of MVCC tables end in the inverted timestamp of the write (``~ts``), so the newest
version sorts first. A version with an empty value is a tombstone.

========  =====================================  ==========================================
table     key after the group                    value
========  =====================================  ==========================================
ENTITY    id                              ~ts    record of the entity (``graph/model/records.py``)
OUT       source · label · 0 · far · edge ~ts    1: the edge leads from ``source`` to ``far``
IN        target · label · 0 · far · edge ~ts    1: the edge leads from ``far`` to ``target``
VERSION   version digest                         id of the entity; later versions than the first,
                                                 whose digest is the entity's
LABEL     kind · label · 0 · id           ~ts    1: the entity has the label
PROPERTY  index · kind · value · id       ~ts    1: the entity has the value (graph/indexes/)
UNIQUE    unique key                      ~ts    digest of the vertex that owns it
                                                 (``graph/indexes/unique.py``)
INDEX     index                                  index definition (``graph/indexes/definitions.py``)
PLACEMENT group                                  in the meta group: a table of that group's replicas
                                                 (``topology/placement/table.py``)
CHANGE    timestamp · id                         change (``graph/evaluation/parts.py``)
DEDUPE    request                                fingerprint + result (``txn/idempotency.py``)
ANSWER    batch · operation                      the same, of one operation of a batch
ASKED     timestamp · request or operation       empty: indexes those two by time, while
                                                 history is pinned
INTENT    transaction id                         intent
RECORD    transaction id                         transaction record
REFUSAL   transaction id                         begin timestamp
STATE     name                                   applied index and the like
CATALOG   database · table · key                 in the meta group: the INDEX and STATE tables of
                                                 a database other than the default
========  =====================================  ==========================================

An entity's id is the first 8 bytes of its digest; the full digest can be derived from the record.
The functions accept either and truncate it.

A table's letter is never reused. The rules for adding tables and fields are in
``docs/internals/formats.md``.

Keys are built on the hot path, so these functions work on bytes only.
"""

from collections.abc import Iterable
from functools import lru_cache
from struct import Struct
from typing import Final

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import (
    ID_BYTES,
    META_GROUP,
    Digest,
    EntityId,
    GroupId,
    Name,
    Timestamp,
)

_GROUP: Final = Struct(">H").pack
_U32: Final = Struct(">I").pack
_U64: Final = Struct(">Q").pack
_unpack_u64: Final = Struct(">Q").unpack_from

TIMESTAMP_MAX: Final = (1 << 64) - 1

GROUP_BYTES: Final = 2
TABLE_PREFIX_BYTES: Final = GROUP_BYTES + 1
TIMESTAMP_BYTES: Final = 8
LABEL_END: Final = b"\0"
"""Field sizes and the label terminator, for the vectorized code in ``jobs/ingest/``."""

ENTITY: Final = b"E"
OUT: Final = b"O"
IN: Final = b"I"
VERSION: Final = b"V"
LABEL: Final = b"N"
PROPERTY: Final = b"P"
UNIQUE: Final = b"U"
INDEX: Final = b"X"
CHANGE: Final = b"C"
DEDUPE: Final = b"D"
ANSWER: Final = b"B"
ASKED: Final = b"W"
INTENT: Final = b"K"
RECORD: Final = b"T"
REFUSAL: Final = b"R"
PLACEMENT: Final = b"A"
STATE: Final = b"S"
CATALOG: Final = b"F"

VERSIONED: Final = (ENTITY, IN, LABEL, OUT, PROPERTY, UNIQUE)
"""The tables whose keys end in an inverted timestamp."""

_KINDS: Final = (b"\0", b"\1", b"\2")

LOG: Final = b"L"
"""Raft family: log entries, ``group · L · index``."""
LOG_START: Final = b"M"
"""Raft family: index and term of the entry before the log's first, ``group · M``."""
HARD_STATE: Final = b"H"
"""Raft family: term and vote, ``group · H``."""
COLLECTED: Final = b"G"
"""Raft family: the threshold below which MVCC garbage collection has run on this server, ``group ·
G``. Not replicated.
"""
JOURNAL: Final = b"J"
"""Raft family: keys that may have garbage from a time on (``replication/gc_journal.py``), ``group ·
J · timestamp · log index · first key without its group``. Not replicated, but sent in snapshots, so
no other family may use the letter.
"""
JOURNAL_MARKER: Final = b"C"
"""Raft family: present if that journal is complete, ``group · C``. Not replicated."""

STAGED: Final = b"Y"
"""Raft family: a staged incoming snapshot, ``group · Y · 0`` and ``group · Y · 1 · chunk``. Not
replicated.
"""
REPLICA_RECORD: Final = b"R"
"""Raft family: the ids of the local replica and of the last removed one, ``group · R``. Not
replicated.
"""

DISTRUSTED: Final = b"Q"
"""Raft family: the checkpoint at which this replica failed a consistency check, ``group · Q``. Kept
until the replica is replaced. Not replicated.
"""

GATHERED: Final = b"Z"
"""The only table of the GATHERED family, and the last of a group: chunks of sorted pairs, ``group ·
Z · first key without its group · index of the entry · number in it``.
"""

NODE_SCOPE: Final = b"\xff\xff"
"""Raft family: the prefix of server-wide keys (store id, bootstrap record, clock ceiling)."""


def group_prefix(group: GroupId) -> bytes:
    return _GROUP(group)


def table_prefix(group: GroupId, table: bytes) -> bytes:
    return _GROUP(group) + table


def in_partitions(partitions: Partitions, table: bytes, names: Iterable[Name]) -> list[bytes]:
    """The :func:`table_prefix` in the partition of each name."""
    prefixes, count, number_of = _prefixes(partitions, table), partitions.count, int.from_bytes
    return [prefixes[number_of(name[:ID_BYTES]) % count] for name in names]


@lru_cache(maxsize=2_048)
def _prefixes(partitions: Partitions, table: bytes) -> list[bytes]:
    return [table_prefix(group, table) for group in partitions.groups]


def after(prefix: bytes) -> bytes:
    """The smallest key that is greater than every key with ``prefix``."""
    trimmed = prefix.rstrip(b"\xff")
    return trimmed[:-1] + bytes((trimmed[-1] + 1,)) if trimmed else b"\xff" * 64


def entity(group: GroupId, name: Name) -> bytes:
    return _GROUP(group) + ENTITY + name[:ID_BYTES]


def is_entity(key: bytes) -> bool:
    return key[2:3] == ENTITY


def entity_id(key: bytes) -> EntityId:
    """The id in an ENTITY key, with or without timestamp."""
    return key[3:ADJACENCY_PREFIX]


unpack_entity: Final = Struct(f">3x{ID_BYTES}sQ").unpack
"""Splits an ENTITY key into the id and the inverted timestamp."""

ALL_VERSIONS: Final = b"\xff" * 9
"""Appended to a user key, this sorts after all its versions."""

ADJACENCY_PREFIX: Final = 3 + ID_BYTES
"""The length of the prefix (group, table, id) that a vertex's OUT keys, or IN keys, share."""


UNIQUE_KEY_BYTES: Final = 3 + 4 + 32
"""The length of a UNIQUE key (group, table, index id, hash) without its timestamp."""


def out_prefix(group: GroupId, source: Name, label: str | None = None) -> bytes:
    """All out-edges of ``source``, or those with ``label``."""
    prefix = _GROUP(group) + OUT + source[:ID_BYTES]
    return prefix if label is None else prefix + label.encode() + b"\0"


def in_prefix(group: GroupId, target: Name, label: str | None = None) -> bytes:
    """All in-edges of ``target``, or those with ``label``."""
    prefix = _GROUP(group) + IN + target[:ID_BYTES]
    return prefix if label is None else prefix + label.encode() + b"\0"


def out_edge(group: GroupId, source: Name, label: str, target: Name, edge: Name) -> bytes:
    return out_prefix(group, source, label) + target[:ID_BYTES] + edge[:ID_BYTES]


def in_edge(group: GroupId, target: Name, label: str, source: Name, edge: Name) -> bytes:
    return in_prefix(group, target, label) + source[:ID_BYTES] + edge[:ID_BYTES]


def between(group: GroupId, source: Name, label: str, target: Name) -> bytes:
    """All edges with ``label`` from ``source`` to ``target``."""
    return out_prefix(group, source, label) + target[:ID_BYTES]


def between_each(
    partitions: Partitions, pairs: Iterable[tuple[EntityId, EntityId]], label: str
) -> list[bytes]:
    """Like :func:`between` for each source and target."""
    prefixes, count, number_of = _prefixes(partitions, OUT), partitions.count, int.from_bytes
    middle = label.encode() + LABEL_END
    return [prefixes[number_of(near) % count] + near + middle + far for near, far in pairs]


def split_adjacency(user_key: bytes) -> tuple[str, EntityId, EntityId]:
    """Label, far end and edge of an OUT or IN key without its timestamp."""
    far = len(user_key) - 2 * ID_BYTES
    return (
        user_key[ADJACENCY_PREFIX : far - 1].decode(),
        user_key[far:-ID_BYTES],
        user_key[far + ID_BYTES :],
    )


@lru_cache(maxsize=4096)
def label_prefix(group: GroupId, kind: int, label: str) -> bytes:
    """The prefix of all entities of ``kind`` (``VERTEX`` or ``EDGE``) with ``label``.

    Cached, because every new vertex needs it: that saves 0.3 of 0.6 us.
    """
    return labels_prefix(group, kind) + label.encode() + b"\0"


def labels_prefix(group: GroupId, kind: int) -> bytes:
    """The prefix of all label entries of ``kind``. Label, NUL and id follow it."""
    return _GROUP(group) + LABEL + _KINDS[kind]


def labelled(group: GroupId, kind: int, label: str, name: Name) -> bytes:
    return label_prefix(group, kind, label) + name[:ID_BYTES]


def index_prefix(group: GroupId, index: int) -> bytes:
    """All entries of one property index."""
    return _GROUP(group) + PROPERTY + _U32(index)


def values_prefix(group: GroupId, index: int, kind: int) -> bytes:
    """The entries of one property index for vertices, or for edges."""
    return _GROUP(group) + PROPERTY + _U32(index) + _KINDS[kind]


def valued(group: GroupId, index: int, kind: int, value: bytes, name: Name) -> bytes:
    return _GROUP(group) + PROPERTY + _U32(index) + _KINDS[kind] + value + name[:ID_BYTES]


def unique(group: GroupId, key: bytes) -> bytes:
    """The entry of a unique key. Given only an index id, the prefix of all its entries."""
    return _GROUP(group) + UNIQUE + key


def index_definition(group: GroupId, index: int, database: int = 0) -> bytes:
    return (catalog_prefix(group, database) if database else _GROUP(group)) + INDEX + _U32(index)


def catalog_prefix(group: GroupId, database: int) -> bytes:
    """The prefix, up to the table, of the INDEX and STATE keys of ``database`` in ``group``."""
    return _GROUP(group) + CATALOG + _U32(database) if database else _GROUP(group)


def split_catalog(key: bytes) -> tuple[int, bytes]:
    """The database of a key of the meta group, and the key from its table on."""
    if key[GROUP_BYTES:TABLE_PREFIX_BYTES] != CATALOG:
        return 0, key[GROUP_BYTES:]
    return int.from_bytes(key[3:7], "big"), key[7:]


def version(group: GroupId, digest: Digest) -> bytes:
    return _GROUP(group) + VERSION + digest


def change(group: GroupId, timestamp: Timestamp, name: Name) -> bytes:
    return _GROUP(group) + CHANGE + _U64(timestamp) + name[:ID_BYTES]


def change_time(key: bytes) -> Timestamp:
    return int.from_bytes(key[3:11], "big")


def dedupe(group: GroupId, request: bytes) -> bytes:
    return _GROUP(group) + DEDUPE + request


def answer(group: GroupId, operation: bytes) -> bytes:
    """The idempotency record of a batch operation. ``operation`` starts with the batch's name."""
    return _GROUP(group) + ANSWER + operation


def asked(group: GroupId, timestamp: Timestamp, name: bytes) -> bytes:
    return _GROUP(group) + ASKED + _U64(timestamp) + name


def intent(group: GroupId, transaction: bytes) -> bytes:
    return _GROUP(group) + INTENT + transaction


def record(group: GroupId, transaction: bytes) -> bytes:
    return _GROUP(group) + RECORD + transaction


def refusal(group: GroupId, transaction: bytes) -> bytes:
    return _GROUP(group) + REFUSAL + transaction


def state(group: GroupId, name: bytes, database: int = 0) -> bytes:
    return catalog_prefix(group, database) + STATE + name


def versioned(user_key: bytes, timestamp: Timestamp) -> bytes:
    """The key of the version of ``user_key`` that was written at ``timestamp``."""
    return user_key + _U64(TIMESTAMP_MAX - timestamp)


def split_version(key: bytes) -> tuple[bytes, Timestamp]:
    """The key without its timestamp, and the timestamp."""
    return key[:-8], TIMESTAMP_MAX - _unpack_u64(key, len(key) - 8)[0]


def placement(group: GroupId, of: GroupId) -> bytes:
    return _GROUP(group) + PLACEMENT + _GROUP(of)


DATABASE_ROWS: Final = _GROUP(META_GROUP) + STATE + b"databases/"
"""The prefix of the rows of databases (``catalog/database_table.py``)."""


def database_row(database: int) -> bytes:
    return DATABASE_ROWS + _U32(database)


def log_entry(group: GroupId, index: int) -> bytes:
    return _GROUP(group) + LOG + _U64(index)


def collected(group: GroupId) -> bytes:
    return _GROUP(group) + COLLECTED


def journal_entry(timestamp: Timestamp, index: int, first: bytes) -> bytes:
    return first[:2] + JOURNAL + _U64(timestamp) + _U64(index) + first[2:]


def journal_marker(group: GroupId) -> bytes:
    return _GROUP(group) + JOURNAL_MARKER


def log_start(group: GroupId) -> bytes:
    return _GROUP(group) + LOG_START


def hard_state(group: GroupId) -> bytes:
    return _GROUP(group) + HARD_STATE


def staged(group: GroupId) -> bytes:
    """The prefix of a staged snapshot."""
    return _GROUP(group) + STAGED


def staged_transfer(group: GroupId) -> bytes:
    return _GROUP(group) + STAGED + b"\0"


def staged_chunk(group: GroupId, number: int) -> bytes:
    return _GROUP(group) + STAGED + b"\1" + _U64(number)


def gathered(group: GroupId, first: bytes, index: int, number: int) -> bytes:
    return _GROUP(group) + GATHERED + first[2:] + _U64(index) + _U32(number)


def first_gathered(key: bytes) -> bytes:
    """The first key in the chunk that is stored under ``key``."""
    return key[:2] + key[3:-12]


def replica_record(group: GroupId) -> bytes:
    return _GROUP(group) + REPLICA_RECORD


def distrusted(group: GroupId) -> bytes:
    return _GROUP(group) + DISTRUSTED
