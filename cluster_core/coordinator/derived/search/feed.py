"""Version feed: reads the changes of a search index from a snapshot or from the change log.

An index serves a timestamp only once every partition has been read up to it, and is dropped when
history may have changed outside the change log: when a mode changes, or a replica has diverged.

Unlike the column cache, it outlives a replica that is moved or replaced by a Raft snapshot, because
searches cannot do without it. The new replica has the same history, unless the old one diverged.
"""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from hashlib import sha256
from typing import Any, Final

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Partition, Timestamp, id_of
from cluster_core.coordinator.derived.version_source import (
    ChangeCursor,
    PartitionState,
    VersionPage,
    VersionSource,
)
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.read.queries import Queries
from cluster_core.graph.evaluation.footprint import ReadScope
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.graph.model.blocks import encode_properties
from cluster_core.graph.model.records import (
    EDGE,
    VERTEX,
    edge_ends,
    record_kind,
    record_labels,
    record_properties,
)
from cluster_core.replication.router import Router
from cluster_core.scan.host import ReadPoint
from cluster_core.search.rows import DIGEST_BYTES, Change
from cluster_core.search.structure import Structure
from cluster_core.storage import keys

__all__ = ["VersionFeed"]

SNAPSHOT_TIMEOUT_S: Final = 1.0
_SLICE_US: Final = 2_000


class VersionFeed:
    """The source of all search indexes of one server."""

    def __init__(
        self,
        source: VersionSource,
        queries: Queries,
        router: Router,
        epoch: Callable[[], int],
        quarantine_changes: Callable[[], int],
        divergences: Callable[[], int],
    ) -> None:
        self.divergences: Final = divergences
        """The cluster's divergence count, which is a part of the epoch."""
        self._source = source
        self._queries = queries
        self._router = router
        self._epoch = epoch
        self._quarantine_changes = quarantine_changes

    @property
    def has_seen_divergence(self) -> bool:
        """True if some replica has been in quarantine since this server started."""
        return self._quarantine_changes() > 0

    async def now(self) -> ReadPoint:
        """Take a current snapshot. Raises a KotobaError."""
        snapshot, _ = await self._queries.lasting(Freshness(), None, within(SNAPSHOT_TIMEOUT_S))
        return snapshot.point

    def start(self) -> ChangeCursor:
        """Return the cursor of an index that has read nothing."""
        return ChangeCursor(self._router, self._epoch)

    async def snapshot(
        self,
        index: IndexDefinition,
        structure: Structure[Any, Any],
        partitions: list[Partition],
        point: ReadPoint,
        cursor: ChangeCursor,
    ) -> AsyncGenerator[tuple[list[Change], float]]:
        """Yield the entries at ``point``, with the share read so far. Raises a KotobaError."""
        pages = self._source.snapshot(partitions, point, cursor, scope=_scope_of(index))
        async with aclosing(pages):
            async for page in pages:
                changes = await _changes_of(index, structure, page)
                yield changes, (len(cursor.states) + page.partial) / len(partitions)
                if page.after:
                    await give_way()

    async def changes(
        self,
        index: IndexDefinition,
        structure: Structure[Any, Any],
        partitions: list[Partition],
        point: ReadPoint,
        since: Timestamp,
        states: dict[Partition, PartitionState],
    ) -> AsyncGenerator[list[Change]]:
        """Yield the changes above ``since``, up to ``point``.

        Finished partitions are entered in ``states``. Raises a KotobaError.
        """
        for server, some in self._source.by_server(partitions, point).items():
            pages = self._source.pages(server, some, point, since, states, scope=_scope_of(index))
            async with aclosing(pages):
                async for page in pages:
                    yield await _changes_of(index, structure, page)
                    if page.after:
                        await give_way()


def _scope_of(index: IndexDefinition) -> ReadScope:
    assert index.search is not None
    return ReadScope(EDGE if index.for_relationships else VERTEX, index.search.labels)


async def _changes_of(
    index: IndexDefinition, structure: Structure[Any, Any], page: VersionPage
) -> list[Change]:
    kind, labels = (scope := _scope_of(index)).kind, frozenset(scope.labels)
    changes, time_slice = list[Change](), TimeSlice(_SLICE_US)
    deletions = set(page.deletions)
    for at, (key, record) in enumerate(zip(page.keys, page.records, strict=True)):
        entity, timestamp = keys.split_version(key)
        if not record or record_kind(record) != kind:
            continue
        is_indexed = at not in deletions and not labels.isdisjoint(record_labels(record))
        identity = keys.entity_id(entity) + b"".join(map(id_of, edge_ends(record)[:1]))
        properties = record_properties(record, index.composite) if is_indexed else {}
        indexed = {name: properties[name] for name in index.composite if name in properties}
        if not indexed or (entry := structure.entry_of(indexed)) is None:
            changes.append(Change(identity, timestamp))
        else:
            content = encode_properties(indexed)
            digest = sha256(content).digest()[:DIGEST_BYTES]
            changes.append(Change(identity, timestamp, digest, entry, len(content)))
        await time_slice.spend(20 + len(record) // 64 if is_indexed else 2)
    return changes
