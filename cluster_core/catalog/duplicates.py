"""Twins: two vertices with the same values in a unique index that is being built.

Each partition remembers some of the last pass over its vertices, for whoever must tell them apart.
"""

from __future__ import annotations

from typing import Final

import msgspec

from cluster_core.common.types import Digest, GroupId
from cluster_core.storage import keys

__all__ = ["TWINS_MAX", "Twin", "decode_twins", "encode_twins", "twins_key"]

TWINS_MAX: Final = 10
"""Pairs that a partition remembers."""

Twin = tuple[Digest, Digest]
"""A vertex without its key, and the one that owns it."""

encode_twins: Final = msgspec.msgpack.Encoder().encode
decode_twins: Final = msgspec.msgpack.Decoder(list[Twin]).decode


def twins_key(group: GroupId, index: int) -> bytes:
    return keys.state(group, b"twins-" + index.to_bytes(4, "big"))
