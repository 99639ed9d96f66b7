"""Query host interface: the services that the read layer needs from its server."""

from collections.abc import Collection, Iterable, Sequence, Set
from typing import Protocol

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Engine
from cluster_core.common.types import EntityId, Name, NodeId, Timestamp
from cluster_core.graph.evaluation.footprint import ReadScope
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.storage.cache import RecordCache

__all__ = ["QueryHost", "ReadAgain", "ReadPoint"]


class ReadPoint(msgspec.Struct, frozen=True, array_like=True):
    """The snapshot that a query reads, identical on every server that works for it.

    ``applied`` maps each strongly read partition to the log index that a replica must have applied
    before it serves ``timestamp``. ``eventual`` reads set ``skip_intents`` and do not wait for
    undecided transactions.
    """

    timestamp: Timestamp
    applied: dict[int, int] = {}
    skip_intents: bool = False


class ReadAgain(Exception):
    """Read restart: a strong read met a later commit, and must be retried at its timestamp."""

    def __init__(self, timestamp: Timestamp) -> None:
        super().__init__(f"read again at {timestamp}")
        self.timestamp = timestamp


class QueryHost(Protocol):
    """The server, as seen by a query. All calls are made on the event loop's thread."""

    @property
    def node_id(self) -> NodeId: ...

    @property
    def partitions(self) -> Partitions: ...

    @property
    def engine(self) -> Engine: ...

    @property
    def record_cache(self) -> RecordCache: ...

    def steady_s(self) -> float:
        """Return monotonic seconds from the ``Clock`` port."""
        ...

    def indexes(self, labels: Sequence[str], /) -> Sequence[IndexDefinition]:
        """Return the property indexes on ``labels`` that are known to be READY everywhere."""
        ...

    def count_index_read(self, index: int, /) -> None:
        """Count a lookup in the index with this id, for ``SHOW INDEXES``."""
        ...

    def serving_nodes(self, partitions: Iterable[int], point: ReadPoint) -> dict[int, NodeId]:
        """Choose a server with a replica of each partition, preferring this one if it may serve.

        Raises NoLeader if ``point`` was made for a local replica that has since moved.
        """
        ...

    async def run_remote(self, node: NodeId, task: bytes) -> bytes:
        """Run :func:`~cluster_core.scan.local.run_task_bytes` on the server ``node``.

        Raises the KotobaError raised there, or one for an unreachable server.
        """
        ...

    def unsettled(self, partitions: Iterable[int], point: ReadPoint) -> list[int]:
        """Return the ``partitions`` in which a read may have to wait.

        All others have applied what ``point`` requires and have no intents; a later intent will be
        above the read's timestamp.
        """
        ...

    async def wait_applied(self, partition: int, index: int) -> None:
        """Return when the local replica of ``partition`` has applied ``index``."""
        ...

    def require_histories(self, partitions: Iterable[int], timestamp: Timestamp) -> list[object]:
        """Check that the local replicas can serve ``timestamp``, and return their identities.

        Raises NoLeader without a local replica, and HistoryCollected if the versions are no longer
        kept. Call it again after reading, because garbage collection may overtake the read. A
        different object then means that the replica was replaced by a snapshot, or moved away and
        back.
        """
        ...

    def horizon(self, partition: int) -> Timestamp:
        """Return the local replica's GC threshold. Versions visible only below it may be gone."""
        ...

    def detaching(self, partition: int) -> Set[EntityId]:
        """Return the vertices, of any partition, whose edges here an undecided intent locks.

        The existence of such an edge is known only once the vertex is settled in this partition.
        The set is usually empty.
        """
        ...

    async def settle(
        self,
        partition: int,
        timestamp: Timestamp,
        names: Collection[Name] | None,
        *,
        scope: ReadScope | None = None,
        skip_detach_locks: bool = False,
    ) -> None:
        """Wait for the intents, prepared at or below ``timestamp``, that could change a read.

        - Records (only ``names``): those that hold more than a SHARED lock on one of them.
        - A scan (only ``scope``): those whose footprint overlaps it, except the lock of a hub that
          is known to have no edge of its types.
        - Adjacency lists (both): those with such a footprint and any lock on one of the vertices.
        - Neither: all that write. ``skip_detach_locks`` skips the intents of :meth:`detaching` that
          write nothing themselves; it is for callers that settle the ends of each edge.

        Raises :class:`ReadAgain` if the read is strong and an intent committed above ``timestamp``.
        """
        ...
