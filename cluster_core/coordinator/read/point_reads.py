"""The most frequent read, without a task: the present of a vertex where nothing is in the way.

It is the first try of :meth:`Reads.entity`, and no more: the partition's moment, the log applied up
to it, the newest record. Whatever would take a second thought (an intent, a version that is newer
than the moment, no such vertex, any error) is left to that, which begins anew.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from cluster_core.common.deadlines import Expiry
from cluster_core.common.types import Digest, Timestamp, group_of, id_of, partition_of
from cluster_core.coordinator.read.read_index import ReadIndex, ReadIndexBatcher
from cluster_core.graph.entities import Entity
from cluster_core.graph.records import VERTEX, decode_record, is_named, record_kind
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica

__all__ = ["PointReads", "ReadCallback", "Stored"]


class Stored(NamedTuple):
    """A version of a vertex, not decoded: who has shown an equal one need not."""

    digest: Digest
    written: Timestamp
    record: bytes

    def entity(self) -> Entity:
        return decode_record(id_of(self.digest), self.written, self.record)


ReadCallback = Callable[[Stored | None, Timestamp], None]
"""Hears what was read and at which time, once and in a later turn; None: ask the usual way."""


class PointReads:
    """See the module."""

    def __init__(
        self, host: ReplicationHost, moments: ReadIndexBatcher, expiry: Expiry, partition_count: int
    ) -> None:
        self._host = host
        self._moments = moments
        self._expiry = expiry
        self._partition_count = partition_count

    def read(self, digest: Digest, deadline: float, tell: ReadCallback) -> bool:
        """False where it is not worth a try, and nobody will be told. Raises Unavailable."""
        replica = self._host.replicas.get(group_of(partition_of(digest, self._partition_count)))
        if replica is None or replica.intents:
            return False
        moment = self._expiry.watch(self._moments.of(replica.group), deadline)
        moment.add_done_callback(partial(self._confirmed, replica, digest, deadline, tell))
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
        moment = asked.result()
        if replica.applied >= moment.index:
            tell(self._stored(replica, digest, moment.timestamp), moment.timestamp)
            return

        def reached(applied: asyncio.Future[Any]) -> None:
            has_failed = applied.exception() is not None
            found = None if has_failed else self._stored(replica, digest, moment.timestamp)
            tell(found, moment.timestamp)

        self._expiry.watch(replica.reached(moment.index), deadline).add_done_callback(reached)

    def _stored(self, replica: Replica, digest: Digest, at: Timestamp) -> Stored | None:
        if replica.intents or replica.failed is not None or replica.mode.name != "open":
            return None
        try:
            written, record = self._host.record_cache.record(replica.group, digest) or (0, b"")
            is_vertex = is_named(digest, record) and record_kind(record) == VERTEX
        except Exception:  # somebody has to be told; the usual way says what it is
            return None
        return Stored(digest, written, record) if is_vertex and written <= at else None
