"""Change reader on the primary: builds the segments of one replication window.

Most partitions have few changes in a window, or none. Local replicas share segments and are read
with few yields: on a busy server each yield costs a whole loop iteration and adds to the lag.
"""

from typing import Final

from cluster_core.catalog.database_table import DatabaseInfo
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.errors import Unavailable
from cluster_core.jobs.archive.manifests import Span
from cluster_core.jobs.archive.segments import SegmentBuilder, encode_page
from cluster_core.jobs.backup.backups import Backups
from cluster_core.jobs.backup.pins import collected
from cluster_core.jobs.backup.scanner import BackupScanner
from cluster_core.jobs.standby.protocol import Place
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica

__all__ = ["Changes"]

ANSWER_BYTES: Final = 256 << 10
"""Segments from other servers are added to a response until it reaches this size."""

LOOKED_PER_TURN: Final = 200
"""About 3 ms of work."""


class Changes:
    """Reads windows. A full local segment, of ``page_rows`` rows, ends a response."""

    def __init__(
        self,
        host: ReplicationHost,
        closed: ClosedTimestamps,
        engine: Engine,
        backups: Backups,
        *,
        page_rows: int,
    ) -> None:
        self._host = host
        self._closed = closed
        self._engine = engine
        self._backups = backups
        self._page_rows = page_rows
        self._looked = 0

    async def pages(
        self, database: DatabaseInfo, span: Span, place: Place, deadline: float
    ) -> tuple[list[bytes], Place | None]:
        """Return the segments from ``place`` on, and the place to continue from.

        Raises Unavailable if the end of ``span`` is not closed, and HistoryCollected.
        """
        pages: list[bytes] = []
        draft, (partition, cursor), size = SegmentBuilder(self._page_rows), place, 0
        partitions = database.partitions
        while partition < partitions.count and not draft.is_full and size < ANSWER_BYTES:
            replica = self._host.replicas.get(partitions.groups[partition])
            if replica is not None and self._closed.of(replica.group).timestamp >= span.upto:
                rest = await self._read_here(replica, partitions, span, cursor, draft)
            else:
                page = await self._backups.page(
                    partition,
                    span.after,
                    span.upto,
                    cursor,
                    deadline,
                    by_time=True,
                    database=database.id,
                )
                rest, size = page.cursor, size + len(page.packed)
                pages += [] if page.is_empty else [page.packed]
            partition, cursor = (partition + 1, b"") if rest is None else (partition, rest)
        if draft.page:
            pages.append(encode_page(draft.page)[1])
        return pages, (partition, cursor) if partition < partitions.count else None

    async def _read_here(
        self,
        replica: Replica,
        partitions: Partitions,
        span: Span,
        cursor: bytes,
        draft: SegmentBuilder,
    ) -> bytes | None:
        """Read a local replica into ``draft``. Returns the next cursor, or None at the end."""
        _require_kept(replica, span)
        if replica.applied_timestamp <= (span.after or 0):
            return None  # timestamps ascend along a log
        relative = partitions.groups.index(replica.group)
        scanning = BackupScanner(self._engine, partitions, relative, span, 0)
        for found in scanning.by_time(cursor):
            draft.add(found.rows, found.requests)
            if draft.is_full:
                return found.position
            self._looked += 1
            if not self._looked % LOOKED_PER_TURN:
                await give_way()
                _require_kept(replica, span)
        return None


def _require_kept(replica: Replica, span: Span) -> None:
    """Check before each time slice that the replica was not replaced or garbage-collected."""
    if replica.failed is not None:
        raise Unavailable("a replica was removed while it was being read")
    if replica.kept_since > (span.after or 0):
        raise collected(replica.kept_since)
