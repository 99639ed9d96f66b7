"""Pagination cursors: the position of the next page, bound to a snapshot and a query.

A cursor is the base64url text of ``timestamp (8) · fingerprint (8) · position``. The fingerprint
covers the query without its cursor and limit, so a cursor cannot continue another query. Cursors
are neither secret nor signed: a forged one reads only what a query may read.

The position of a scan has a partition number, and would skip rows under another partition count.
Its fingerprint therefore ends with the count.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from hashlib import sha256
from struct import Struct
from typing import Final

import msgspec

from cluster_core.common.types import Timestamp
from cluster_core.errors import HistoryLost, InvalidRequest
from cluster_core.graph.model.values import encode_message
from cluster_core.scan.plan import FindEdges, FindNodes, Neighbours, Query

__all__ = ["Paged", "cursor_timestamp", "encode_cursor", "position_of"]

Paged = FindNodes | FindEdges | Neighbours

_HEAD: Final = Struct(">Q8s")
_COUNT_BYTES: Final = 2


def encode_cursor(query: Paged, timestamp: Timestamp, position: bytes, count: int = 0) -> str:
    """The cursor that continues ``query`` after ``position`` in the snapshot at ``timestamp``.

    ``count`` is the partition count to which ``position`` refers, if any.
    """
    raw = _HEAD.pack(timestamp, _fingerprint(query, count)) + position
    return urlsafe_b64encode(raw).rstrip(b"=").decode()


def cursor_timestamp(query: Query) -> Timestamp | None:
    """Return the snapshot timestamp in the query's cursor, or None without a cursor.

    Raises InvalidRequest if the cursor is malformed or belongs to another query.
    """
    if not isinstance(query, Paged) or query.cursor is None:
        return None
    return _decode(query, query.cursor)[0]


def position_of(query: Paged, timestamp: Timestamp, count: int = 0) -> bytes | None:
    """Return the page's start position, None for the first page. The snapshot must match.

    Raises HistoryLost if the position refers to another partition count than ``count``.
    """
    if query.cursor is None:
        return None
    pinned, position, its_count = _decode(query, query.cursor)
    if pinned != timestamp:
        raise _invalid("belongs to another point in time than the one asked for")
    if count and its_count not in (0, count):
        raise HistoryLost("the partition count has changed since the page before; start again")
    return position


def _decode(query: Paged, cursor: str) -> tuple[Timestamp, bytes, int]:
    try:
        raw = urlsafe_b64decode(cursor + "=" * (-len(cursor) % 4))
    except ValueError:
        raw = b""
    if len(raw) <= _HEAD.size:
        raise _invalid("not a cursor of this database")
    timestamp, fingerprint = _HEAD.unpack_from(raw)
    count = (
        0 if fingerprint == _fingerprint(query, 0) else int.from_bytes(fingerprint[-_COUNT_BYTES:])
    )
    if fingerprint != _fingerprint(query, count):
        raise _invalid("the cursor of another query")
    return timestamp, raw[_HEAD.size :], count


def _fingerprint(query: Paged, count: int) -> bytes:
    bare = msgspec.structs.replace(query, cursor=None, limit=1)
    digest = sha256(encode_message(bare)).digest()
    return digest[-8:-_COUNT_BYTES] + count.to_bytes(_COUNT_BYTES) if count else digest[:8]


def _invalid(why: str) -> InvalidRequest:
    return InvalidRequest(f"cursor: {why}", errors=[{"where": "cursor", "why": why}])
