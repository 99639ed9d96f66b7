"""Duplicate records: pairs of vertices that violate a unique index under construction.

Each partition stores a sample from its last backfill pass, so that users can resolve them.
"""

from collections.abc import Iterator
from typing import Final

import msgspec

from cluster_core.common.types import Digest, GroupId
from cluster_core.graph.indexes.definitions import IndexState
from cluster_core.replication.evaluation import Evaluation
from cluster_core.storage import keys

__all__ = [
    "DUPLICATES_MAX",
    "Duplicate",
    "decode_duplicates",
    "duplicates_key",
    "encode_duplicates",
    "stored_duplicates",
]

DUPLICATES_MAX: Final = 10
"""The most pairs that a partition stores."""

_PREFIX: Final = b"twins-"

Duplicate = tuple[Digest, Digest]
"""A vertex that could not get its unique key, and the vertex that owns the key."""

encode_duplicates: Final = msgspec.msgpack.Encoder().encode
decode_duplicates: Final = msgspec.msgpack.Decoder(list[Duplicate]).decode


def duplicates_key(group: GroupId, index: int) -> bytes:
    return keys.state(group, _PREFIX + index.to_bytes(4, "big"))


def stored_duplicates(evaluation: Evaluation) -> Iterator[tuple[int, Duplicate]]:
    """Yield the duplicates of the indexes that a partition is building, each with its index id."""
    prefix = keys.state(evaluation.group, _PREFIX)
    for key, value in evaluation.stored(prefix, keys.after(prefix)):
        index = evaluation.definition(int.from_bytes(key[len(prefix) :], "big"))
        if index is not None and index.state is IndexState.BUILDING:
            yield from ((index.id, pair) for pair in decode_duplicates(value))
