"""Uniqueness of relationships as one transaction sees it: its snapshot plus its own changes.

This gives a statement its own violation, and tells a write set which stale owners it may displace
(``graph/evaluation/edge_keys.py``). The owners' records enter the read set, so the commit fails if
one of them has taken its key again since the snapshot.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import ID_BYTES, Digest, id_of
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.cypher.values import Element, Relationship, identity_of
from cluster_core.graph.evaluation.edge_keys import duplicate_edge
from cluster_core.graph.indexes.unique import (
    NO_UNIQUE_INDEXES,
    UniqueIndexes,
    UniqueKey,
    edge_indexes,
    index_of,
    unique_keys,
)
from cluster_core.graph.model.entities import Edge
from cluster_core.graph.model.records import EDGE

__all__ = ["EdgeUniqueness"]

_EDGES_PER_TURN: Final = 500


class EdgeUniqueness:
    """Tracks the unique keys of the relationships that one transaction has changed."""

    def __init__(
        self,
        snapshot_reader: SnapshotReader,
        changes: WriteBuffer,
        catalog: IndexTable,
        digest_of: Callable[[Element], Digest],
    ) -> None:
        self.stale_owners: Final[dict[UniqueKey, bytes]] = {}
        """The owners, in the snapshot, of the checked keys that those owners no longer have."""
        self._snapshot_reader = snapshot_reader
        self._changes = changes
        self._catalog = catalog
        self._digest_of = digest_of
        self._claims: dict[UniqueKey, Relationship] = {}
        """The last changed relationship that had each key. It may have lost the key since."""

    async def check(self, elements: Iterable[Element]) -> UniqueIndexes:
        """Raise ConstraintViolated if one of ``elements`` is a duplicate relationship.

        Returns the indexes on their types.
        """
        if not self._catalog.cache().unique_on_edges:
            return NO_UNIQUE_INDEXES
        edges = [one for one in elements if type(one) is Relationship]
        definitions = {one.id: one for one in self._catalog.cache().on({it.type for it in edges})}
        indexes = edge_indexes(definitions.values())
        async for some in in_slices(edges if indexes else (), _EDGES_PER_TURN):
            for key, existing in await self._duplicates(some, indexes):
                index = definitions.pop(index_of(key), None)
                # The local catalog may be stale.
                if index and await self._catalog.current(index, self._snapshot_reader.deadline):
                    raise duplicate_edge(existing, index, self._claims[key].properties)
        return indexes

    async def _duplicates(
        self, edges: Sequence[Relationship], indexes: UniqueIndexes
    ) -> list[tuple[UniqueKey, Digest]]:
        """Return the keys of ``edges`` that another relationship has too, each with that one."""
        duplicates: list[tuple[UniqueKey, Digest]] = []
        unclaimed: list[UniqueKey] = []
        for edge in edges:
            for key in sorted(_keys_of(edge, indexes)):
                holder, self._claims[key] = self._claims.get(key), edge
                if holder is not None and holder is not edge and key in _keys_of(holder, indexes):
                    duplicates.append((key, self._digest_of(holder)))
                else:
                    unclaimed.append(key)
        found = await self._snapshot_reader.peek_owners(unclaimed) if unclaimed else []
        owners = {
            key: owner
            for key, owner in zip(unclaimed, found, strict=True)
            if owner and owner != identity_of(self._claims[key])
        }
        names, sources = (
            list(map(id_of, owners.values())),
            [it[ID_BYTES:] for it in owners.values()],
        )
        stored = await self._snapshot_reader.unfiltered_entities(EDGE, names, sources)
        for (key, owner), record in zip(owners.items(), stored, strict=True):
            if isinstance(record, Edge) and key in self._current_keys(owner, record, indexes):
                duplicates.append((key, record.digest))
            else:
                self.stale_owners[key] = owner
        return duplicates

    def _current_keys(self, owner: bytes, record: Edge, indexes: UniqueIndexes) -> set[UniqueKey]:
        """Return the keys that an edge of the snapshot has after the transaction's changes."""
        if isinstance(changed := self._changes.unmasked.get(owner), Relationship):
            return _keys_of(changed, indexes)
        if not self._changes.deleted_hubs.isdisjoint(map(id_of, (record.source, record.target))):
            return set()
        return unique_keys(indexes, (record.label,), record.properties)


def _keys_of(edge: Relationship, indexes: UniqueIndexes) -> set[UniqueKey]:
    return set() if edge.deleted else unique_keys(indexes, (edge.type,), edge.properties or {})
