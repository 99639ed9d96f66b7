"""The oracle of ``WriteSetBuilder``: it takes one entity at a time, and parses each block."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import (
    ID_BYTES,
    Digest,
    EntityId,
    GroupId,
    Partition,
    Timestamp,
    group_of,
    partition_of_group,
)
from cluster_core.errors import AlreadyExists, NameTaken
from cluster_core.graph.evaluation.parts import Change, ChangeKey, WriteSet, between_lock
from cluster_core.graph.evaluation.write_set_builder import BYTES_PER_ENTITY, index_ids
from cluster_core.graph.indexes.definitions import PRESENT, Indexes, entry_changes, entry_keys
from cluster_core.graph.indexes.unique import (
    NO_UNIQUE_INDEXES,
    UniqueIndexes,
    UniqueKey,
    edge_owner,
    lock_of,
    unique_keys,
)
from cluster_core.graph.model.entities import Edge, Entity, Vertex
from cluster_core.graph.model.records import EDGE, VERTEX, first_record, next_record
from cluster_core.graph.model.values import Value
from cluster_core.storage import keys

__all__ = ["ReferenceBuilder"]

_TOMBSTONE: Final = b""

_Open = tuple[WriteSet, GroupId, bytes]
"""A write set that has room, its group, and the prefix of that group's ENTITY keys."""


class ReferenceBuilder:
    def __init__(
        self,
        since: Timestamp,
        indexes: Indexes,
        unique_indexes: UniqueIndexes,
        partitions: Partitions,
        entities_max: int,
        edge_indexes: UniqueIndexes = NO_UNIQUE_INDEXES,
    ) -> None:
        self.write_sets: Final[list[tuple[Partition, WriteSet]]] = []
        """Complete once :meth:`finish` is exhausted."""
        self._since = since
        self._indexes = indexes
        self._unique_indexes = unique_indexes
        self._edge_indexes = edge_indexes
        self._partitions = partitions
        self._entities_max = entities_max
        self._open: dict[Partition, _Open] = {}
        self._room = dict.fromkeys(partitions, 0)
        self._created: set[bytes] = set()
        self._deleted_halves: defaultdict[EntityId, int] = defaultdict(int)
        self._givers: defaultdict[UniqueKey, list[Digest]] = defaultdict(list)
        self._takers: dict[UniqueKey, Digest] = {}

    def add(self, before: Entity | None, after: Entity, block: bytes) -> None:
        """Add a new entity, or the new version of a stored one if it has one."""
        if after is before:
            return
        kind = VERTEX if isinstance(after, Vertex) else EDGE
        if after.version == after.digest:
            record = first_record(kind, after.digest, block)
        else:
            record = next_record(kind, after.digest, after.version, after.created_at, block)
        if before is not None:
            self.update(before, after, record)
        elif isinstance(after, Vertex):
            self.create_vertex(after, record)
        else:
            self.create_edge(after, record)

    def create_vertex(self, vertex: Vertex, record: bytes) -> None:
        """Raises NameTaken, or AlreadyExists if another vertex takes one of its unique keys."""
        digest, labels = vertex.digest, vertex.labels
        into, _, _ = self._create(digest[:ID_BYTES], VERTEX, vertex, labels, record)
        into.changes.append(Change("create_node", digest, vertex.version, labels))
        for key in self._keys_of(vertex):
            self._take(key, digest)

    def create_edge(self, edge: Edge, record: bytes) -> None:
        """Raises NameTaken, or AlreadyExists if another edge takes one of its unique keys."""
        label, name = edge.label, edge.digest[:ID_BYTES]
        source, target = edge.source[:ID_BYTES], edge.target[:ID_BYTES]
        into, group, entities = self._create(source, EDGE, edge, (label,), record)
        into.changes.append(Change("create_edge", edge.digest, edge.version, (label,)))
        into.writes.append((keys.out_edge(group, source, label, target, name), PRESENT))
        into.shared_locks.extend((source, target, between_lock(label, edge.source, edge.target)))
        if (key := entities + source) not in self._created:
            into.live.append(key)

        into, group, entities = self._beside(target)
        into.writes.append((keys.in_edge(group, target, label, source, name), PRESENT))
        into.exclusive_locks.append(name)
        into.shared_locks.extend((source, target))
        if (key := entities + target) not in self._created:
            into.live.append(key)
        if label in self._edge_indexes:
            self._move(edge_owner(name, source), [], self._keys_of_edge(edge))

    def _create(
        self,
        home: EntityId,
        kind: int,
        entity: Entity,
        labels: tuple[str, ...],
        record: bytes,
    ) -> _Open:
        into, group, entities = opened = self._beside(home)
        name = entity.digest[:ID_BYTES]
        key = entities + name
        if key in self._created:
            raise NameTaken("two new entities have the same id; try other nonces")
        self._created.add(key)
        self._room[partition_of_group(group)] -= len(record) // BYTES_PER_ENTITY
        into.free.append(key)
        into.exclusive_locks.append(name)
        into.writes.append((key, record))
        for entry in self._entries(into, group, kind, name, labels, entity.properties):
            into.writes.append((entry, PRESENT))
        if entity.version != entity.digest:
            into.pointers.append((keys.version(group, entity.version), name))
        return opened

    def update(self, before: Entity, after: Entity, record: bytes) -> None:
        """Raises AlreadyExists if another entity takes one of the new unique keys."""
        digest, name = before.digest, before.digest[:ID_BYTES]
        if isinstance(before, Vertex):
            assert isinstance(after, Vertex)
            kind, (into, group, entities) = VERTEX, self._beside(name)
            change = Change("update_node", digest, after.version, after.labels, before.labels)
            self._move_keys(before, after)
        else:
            kind, (into, group, entities) = EDGE, self._beside(before.source)
            change = Change("update_edge", digest, after.version, (before.label,), (before.label,))
            into.shared_locks.extend((before.source[:ID_BYTES], before.target[:ID_BYTES]))
            if before.label in self._edge_indexes:
                held, wanted = self._keys_of_edge(before), self._keys_of_edge(after)
                self._move(edge_owner(name, before.source), held, wanted)
        key = entities + name
        into.unchanged.append(key)
        self._room[partition_of_group(group)] -= len(record) // BYTES_PER_ENTITY
        into.write_locks.append(name)
        into.writes.append((key, record))
        into.pointers.append((keys.version(group, after.version), name))
        into.changes.append(change)
        old = self._entries(into, group, kind, name, change.before, before.properties)
        new = self._entries(into, group, kind, name, change.labels, after.properties)
        if old != new:
            into.writes.extend(entry_changes(old, new))

    def delete_edge(self, name: EntityId, label: str, source: EntityId, target: EntityId) -> None:
        """Delete an edge whose record need not have been read."""
        into, group, entities = self._beside(source)
        into.deleted_edges.append(entities + name)
        into.writes.append((keys.out_edge(group, source, label, target, name), _TOMBSTONE))
        into.exclusive_locks.append(name)
        into.shared_locks.extend((source, target))

        into, group, _ = self._beside(target)
        into.writes.append((keys.in_edge(group, target, label, source, name), _TOMBSTONE))
        into.exclusive_locks.append(name)
        into.shared_locks.append(target)
        self._deleted_halves[source] += 1
        self._deleted_halves[target] += 1

    def delete_vertex(self, vertex: Vertex) -> None:
        """Delete a vertex. All edges that it had in the snapshot must have been deleted."""
        name, labels = vertex.digest[:ID_BYTES], vertex.labels
        into, group, entities = self._beside(name)
        key = entities + name
        into.unchanged.append(key)
        into.degrees.append((name, self._deleted_halves.pop(name, 0)))
        into.exclusive_locks.append(name)
        into.writes.append((key, _TOMBSTONE))
        for entry in self._entries(into, group, VERTEX, name, labels, vertex.properties):
            into.writes.append((entry, _TOMBSTONE))
        into.changes.append(Change("delete_node", vertex.digest, None, labels, labels))
        for unique_key in self._keys_of(vertex):
            self._givers[unique_key].append(vertex.digest)

    def displace(self, key: UniqueKey, owner: bytes) -> None:
        """Take ``key`` from an edge that the statement has read, and that no longer has it."""
        if key in self._takers and owner not in self._givers[key]:
            self._givers[key].append(owner)

    def finish(self) -> Iterator[None]:
        """Add the net change of each unique key. Yields after each, so the caller can pause."""
        for key, taker in self._takers.items():
            self._change_key(ChangeKey(key, tuple(self._givers.pop(key, ())), taker))
            yield
        for key, givers in self._givers.items():
            self._change_key(ChangeKey(key, tuple(givers)))
            yield

    def _change_key(self, change: ChangeKey) -> None:
        into, _, _ = self._beside(lock := lock_of(change.key))
        into.key_changes.append(change)
        into.exclusive_locks.append(lock)

    def _keys_of(self, vertex: Vertex) -> list[UniqueKey]:
        if not self._unique_indexes:
            return []
        return sorted(unique_keys(self._unique_indexes, vertex.labels, vertex.properties))

    def _move_keys(self, before: Vertex, after: Vertex) -> None:
        if before.labels == after.labels and all(
            before.properties.get(name) is after.properties.get(name)
            for label in before.labels
            for _, names in self._unique_indexes.get(label, ())
            for name in names
        ):
            return
        self._move(before.digest, self._keys_of(before), self._keys_of(after))

    def _keys_of_edge(self, edge: Entity) -> list[UniqueKey]:
        assert isinstance(edge, Edge)
        return sorted(unique_keys(self._edge_indexes, (edge.label,), edge.properties))

    def _move(self, owner: bytes, old: list[UniqueKey], new: list[UniqueKey]) -> None:
        for key in old:
            if key not in new:
                self._givers[key].append(owner)
        for key in new:
            if key not in old:
                self._take(key, owner)

    def _take(self, key: UniqueKey, owner: bytes) -> None:
        if self._takers.setdefault(key, owner) != owner:
            raise AlreadyExists("this transaction gives two nodes the same values of a unique key")

    def _entries(
        self,
        into: WriteSet,
        group: GroupId,
        kind: int,
        name: EntityId,
        labels: tuple[str, ...],
        properties: Mapping[str, Value],
    ) -> list[bytes]:
        """Return an entity's index entries, and record in ``into`` which indexes were assumed."""
        for label in labels:
            if label not in into.indexes:
                into.indexes[label] = index_ids(
                    label, self._indexes, self._unique_indexes, self._edge_indexes
                )
        return entry_keys(group, kind, name, labels, properties, self._indexes)

    def _beside(self, name: bytes) -> _Open:
        """Make room for one more entity in the partition of a vertex, or of a unique key's lock."""
        partition = self._partitions.of(name)
        if self._room[partition] <= 0:
            self._room[partition] = self._entities_max
            write_set, group = WriteSet(self._since), group_of(partition)
            self._open[partition] = (write_set, group, keys.table_prefix(group, keys.ENTITY))
            self.write_sets.append((partition, write_set))
        self._room[partition] -= 1
        return self._open[partition]
