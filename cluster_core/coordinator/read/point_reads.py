"""Point-read fast path: a linearizable read of one vertex with callbacks instead of a task.

It covers only the common case of :meth:`Reads.entity`: get the ReadIndex, wait until it is applied,
and read the newest record. An intent, a version above the read timestamp, a missing vertex or any
error makes the caller start again on the general path.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from cluster_core.common.scheduling.deadlines import Expiry
from cluster_core.common.types import Digest, Timestamp, id_of
from cluster_core.coordinator.read.read_index import ReadIndex, ReadIndexBatcher
from cluster_core.graph.model.entities import Entity
from cluster_core.graph.model.records import VERTEX, decode_record, is_named, record_kind
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router

__all__ = ["PointReads", "ReadCallback", "Stored"]


class Stored(NamedTuple):
    """An undecoded vertex version."""

    digest: Digest
    written: Timestamp
    record: bytes

    def entity(self) -> Entity:
        return decode_record(id_of(self.digest), self.written, self.record)


ReadCallback = Callable[[Stored | None, Timestamp], None]
"""Called once, in a later turn, with the result and its timestamp, or None for the general path."""


class PointReads:
    """Serves the point-read fast path from the local replicas."""

    def __init__(self, router: Router, read_indexes: ReadIndexBatcher, expiry: Expiry) -> None:
        self._replicas = router.replicas
        self._host = router.host
        self._read_indexes = read_indexes
        self._expiry = expiry
        self._partitions = router.partitions

    def read(self, digest: Digest, deadline: float, tell: ReadCallback) -> bool:
        """Start a read, or return False without calling ``tell``. Raises Unavailable."""
        replica = self._replicas.get(self._partitions.group_of(digest))
        if replica is None or replica.intents:
            return False
        read_index = self._expiry.watch(self._read_indexes.of(replica.group), deadline)
        read_index.add_done_callback(partial(self._confirmed, replica, digest, deadline, tell))
        return True

    def _confirmed(
        self,
        replica: Replica,
        digest: Digest,
        deadline: float,
        tell: ReadCallback,
        asked: asyncio.Future[ReadIndex],
    ) -> None:
        if asked.exception() is not None:
            tell(None, 0)
            return
        read_index = asked.result()
        if replica.applied >= read_index.index:
            tell(self._stored(replica, digest, read_index.timestamp), read_index.timestamp)
            return

        def reached(applied: asyncio.Future[Any]) -> None:
            has_failed = applied.exception() is not None
            found = None if has_failed else self._stored(replica, digest, read_index.timestamp)
            tell(found, read_index.timestamp)

        self._expiry.watch(replica.reached(read_index.index), deadline).add_done_callback(reached)

    def _stored(self, replica: Replica, digest: Digest, at: Timestamp) -> Stored | None:
        if replica.intents or replica.failed is not None or replica.mode.name != "open":
            return None
        try:
            written, record = self._host.record_cache.record(replica.group, digest) or (0, b"")
            is_vertex = is_named(digest, record) and record_kind(record) == VERTEX
        except Exception:  # the callback must run; the general path reports the error
            return None
        return Stored(digest, written, record) if is_vertex and written <= at else None
