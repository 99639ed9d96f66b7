"""Duplicate records: pairs of vertices that violate a unique index under construction.

Each partition stores a sample from its last backfill pass, so that users can resolve them.
"""

from __future__ import annotations

from typing import Final

import msgspec

from cluster_core.common.types import Digest, GroupId
from cluster_core.storage import keys

__all__ = [
    "DUPLICATES_MAX",
    "Duplicate",
    "decode_duplicates",
    "duplicates_key",
    "encode_duplicates",
]

DUPLICATES_MAX: Final = 10
"""The most pairs that a partition stores."""

Duplicate = tuple[Digest, Digest]
"""A vertex that could not get its unique key, and the vertex that owns the key."""

encode_duplicates: Final = msgspec.msgpack.Encoder().encode
decode_duplicates: Final = msgspec.msgpack.Decoder(list[Duplicate]).decode


def duplicates_key(group: GroupId, index: int) -> bytes:
    return keys.state(group, b"twins-" + index.to_bytes(4, "big"))
