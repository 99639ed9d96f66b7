"""The RPC by which a sharded search asks a server about some partitions.

It imports no search library, because every database registers its handler when it is opened.
"""

from typing import Annotated, Final

import msgspec

from cluster_core.common.scheduling.deadlines import Milliseconds
from cluster_core.common.types import Partition
from cluster_core.graph.model.values import Value, encode_message, message_decoder
from cluster_core.replication.messaging.methods import Codec, Method
from cluster_core.scan.host import ReadPoint
from cluster_core.search.conditions import Condition
from cluster_core.storage.keys import TIMESTAMP_MAX

__all__ = ["SEARCH", "SearchAnswer", "SearchRequest"]

_Count = Annotated[int, msgspec.Meta(ge=0)]


class SearchRequest(msgspec.Struct, array_like=True, frozen=True):
    """Asks for the best ``limit`` hits, or with a limit of 0 for the query's statistics."""

    index: int
    point: ReadPoint
    partitions: list[Partition]
    query: Value
    analyzer: str | None
    hidden: list[bytes]
    """The identities of the entities that the transaction has changed."""
    limit: _Count
    totals: list[_Count]
    """The statistics of the whole index."""
    timeout_ms: Milliseconds
    where: list[Condition] = []
    secondary: list[_Count] = []
    expansions: list[dict[str, _Count]] = []
    """The rest of the statistics."""
    among: bytes | None = None
    """The concatenated identities of the only entities that can be hits."""

    def __post_init__(self) -> None:
        if not 0 <= self.point.timestamp < TIMESTAMP_MAX:
            raise ValueError("the timestamp is out of range")


class SearchAnswer(msgspec.Struct, array_like=True, frozen=True):
    partitions: list[Partition]
    """Those of the requested partitions that the server's index has. It answers for them only."""
    counts: list[_Count] = []
    identities: bytes = b""
    """Those of the hits, concatenated."""
    scores: list[float] = []
    secondary: list[_Count] = []
    expansions: list[dict[str, _Count]] = []

    @property
    def size_bytes(self) -> int:
        """The size of its ids and numbers, without framing."""
        counts = len(self.counts) + len(self.secondary) + sum(map(len, self.expansions))
        return len(self.identities) + 8 * (len(self.scores) + counts)


SEARCH: Final = Method(
    "search",
    Codec(encode_message, message_decoder(SearchRequest)),
    SearchAnswer,
    cancellable=True,
    probed=True,
    read_only=True,
)
