"""Messages of a gather (``gathers.py``). A server registers them without numpy."""

from typing import Final

import msgspec

from cluster_core.common.scheduling.deadlines import Milliseconds
from cluster_core.common.types import ID_BYTES, Partition
from cluster_core.replication.messaging.methods import Method
from cluster_core.scan.host import ReadPoint
from cluster_core.storage import keys

__all__ = ["GATHER", "GatherRequest", "GatherResponse"]


class GatherRequest(msgspec.Struct, array_like=True, frozen=True):
    """Asks for a property of entities that exist at ``point``, or with None for their keys."""

    point: ReadPoint
    ids: bytes
    """The ids, joined."""
    partitions: list[Partition]
    """The partition of each entity."""
    types: list[str]
    """The types that occur among edges. It is empty for vertices."""
    ends: bytes
    """The ids of the source and the target of each edge, joined."""
    name: str | None
    is_brief: bool
    """Values that no column keeps are replaced by empty bytes."""
    also_decoded: list[str]
    """The other properties that the statement reads. A record is decoded once for them all."""
    timeout_ms: Milliseconds

    def __post_init__(self) -> None:
        if len(self.ids) != ID_BYTES * len(self.partitions):
            raise ValueError("each id needs a partition")
        if len(self.ends) != (2 * len(self.ids) if self.types else 0):
            raise ValueError("each edge needs two ends")
        if not self.point.applied.keys() >= set(self.partitions):
            raise ValueError("the partitions are not those of the snapshot")
        if not 0 <= self.point.timestamp < keys.TIMESTAMP_MAX:
            raise ValueError("the timestamp is out of range")


class GatherResponse(msgspec.Struct, array_like=True, frozen=True):
    runs: list[bytes]
    """Encoded lists of values. Together they cover a non-empty prefix of the entities."""


GATHER: Final = Method("gather", GatherRequest, GatherResponse, cancellable=True, read_only=True)
