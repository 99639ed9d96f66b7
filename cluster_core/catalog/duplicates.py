"""Duplicate records: pairs of vertices that violate a unique index under construction.

Each partition stores a sample from its last backfill pass, so that users can resolve them.
"""

from __future__ import annotations

from typing import Final

import msgspec

from cluster_core.common.types import Digest, GroupId
from cluster_core.storage import keys

__all__ = ["TWINS_MAX", "Twin", "decode_twins", "encode_twins", "twins_key"]

TWINS_MAX: Final = 10
"""The most pairs that a partition stores."""

Twin = tuple[Digest, Digest]
"""A vertex that could not get its unique key, and the vertex that owns the key."""

encode_twins: Final = msgspec.msgpack.Encoder().encode
decode_twins: Final = msgspec.msgpack.Decoder(list[Twin]).decode


def twins_key(group: GroupId, index: int) -> bytes:
    return keys.state(group, b"twins-" + index.to_bytes(4, "big"))
