"""Write set construction: turns a statement's net changes into the writes of each partition.

A statement has read every record that it changes, so its server can compute the final keys and
values without asking a leader. Each write set lists the assumptions of that computation, which the
leader checks (``evaluate_write_set.py``). The writes and locks equal those that ``decompose.py``
and ``evaluate.py`` produce for the same operations.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice
from operator import attrgetter, itemgetter
from typing import Final

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import (
    ID_BYTES,
    Digest,
    EntityId,
    GroupId,
    Partition,
    Timestamp,
    group_of,
)
from cluster_core.errors import AlreadyExists, NameTaken
from cluster_core.graph.evaluation.parts import Change, ChangeKey, WriteSet, between_lock
from cluster_core.graph.indexes.definitions import PRESENT, Indexes, entry_changes, entry_keys
from cluster_core.graph.indexes.unique import (
    NO_UNIQUE_INDEXES,
    KeyMemo,
    UniqueIndexes,
    UniqueKey,
    edge_owner,
    keys_of_each,
    lock_of,
    unique_keys,
)
from cluster_core.graph.model.entities import Edge, Entity, Vertex
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.graph.model.values import Value
from cluster_core.storage import keys

__all__ = ["WriteSetBuilder", "index_ids"]

ENTITIES_MAX: Final = 250
"""Entities, edge halves and unique keys in one write set. A leader never splits a write set."""

BYTES_PER_ENTITY: Final = 2_048
"""A record takes the room of one more entity for each so many bytes."""

_TOMBSTONE: Final = b""
_TABLES: Final = (keys.ENTITY, keys.OUT, keys.IN)

_DIGEST: Final = attrgetter("digest")
_KEY: Final = attrgetter("key")
_SOURCE: Final = attrgetter("source")
_TARGET: Final = attrgetter("target")
_WITHOUT_ID: Final = itemgetter(slice(-ID_BYTES))


class _Open(msgspec.Struct):
    """The last write set of a partition, with the key prefixes that its entities share."""

    write_set: WriteSet
    group: GroupId
    entities: bytes
    outs: bytes
    ins: bytes
    """The prefixes of ENTITY, OUT and IN keys."""
    room: int
    labelled: dict[tuple[int, tuple[str, ...]], list[bytes] | None] = {}
    """By kind and labels, the prefixes of the label entries; None if a property is indexed too."""


def index_ids(label: str, indexes: Indexes, *unique: UniqueIndexes) -> list[int]:
    """Return the ids of the indexes that a write to an entity with ``label`` must maintain."""
    ids = [index for _, index in indexes[label]] if label in indexes else []
    return ids + [index for some in unique for index, _ in some.get(label, ())]


class WriteSetBuilder:
    """Collects the write sets of a statement whose snapshot is ``since``.

    Entities come in batches of one kind, each with its record. The write sets do not depend on how
    the batches are cut.

    Each entity is given at most once. A new vertex must precede its edges, and a deleted vertex
    must follow them.
    """

    def __init__(
        self,
        since: Timestamp,
        indexes: Indexes,
        unique_indexes: UniqueIndexes,
        partitions: Partitions,
        entities_max: int = ENTITIES_MAX,
        edge_indexes: UniqueIndexes = NO_UNIQUE_INDEXES,
        *,
        key_memo: KeyMemo | None = None,
    ) -> None:
        self.write_sets: Final[list[tuple[Partition, WriteSet]]] = []
        """Complete once :meth:`finish` is exhausted."""
        self._since = since
        self._indexes = indexes
        self._unique_indexes = unique_indexes
        self._edge_indexes = edge_indexes
        self._partitions = partitions
        self._key_memo = key_memo
        self._entities_max = min(entities_max, ENTITIES_MAX)
        self._open: dict[Partition, _Open] = {}
        self._created: set[bytes] = set()
        self._deleted_halves: defaultdict[EntityId, int] = defaultdict(int)
        self._givers: defaultdict[UniqueKey, list[Digest]] = defaultdict(list)
        self._takers: dict[UniqueKey, Digest] = {}

    def create_vertices(self, vertices: Sequence[Vertex], records: Sequence[bytes]) -> None:
        """Raises NameTaken, or AlreadyExists if two vertices take the same unique key."""
        homes = self._partitions.of_each(map(_DIGEST, vertices))
        taken = keys_of_each(self._unique_indexes, vertices, self._key_memo)
        for vertex, record, home, unique in zip(vertices, records, homes, taken, strict=True):
            digest, labels = vertex.digest, vertex.labels
            into = self._create(home, VERTEX, vertex, labels, record).write_set
            into.changes.append(Change("create_node", digest, vertex.version, labels))
            for key in unique:
                if key:
                    self._take(key, digest)

    def create_edges(self, edges: Sequence[Edge], records: Sequence[bytes]) -> None:
        """Raises NameTaken, or AlreadyExists if two edges take the same unique key."""
        homes = self._partitions.of_each(chain(map(_SOURCE, edges), map(_TARGET, edges)))
        created, fars = self._created, homes[len(edges) :]
        for edge, record, home, far in zip(edges, records, homes, fars, strict=False):
            label, name = edge.label, edge.digest[:ID_BYTES]
            source, target = edge.source[:ID_BYTES], edge.target[:ID_BYTES]
            middle = label.encode() + keys.LABEL_END
            opened = self._create(home, EDGE, edge, labels := (label,), record)
            into = opened.write_set
            into.changes.append(Change("create_edge", edge.digest, edge.version, labels))
            into.writes.append((opened.outs + source + middle + target + name, PRESENT))
            into.shared_locks.extend(
                (source, target, between_lock(label, edge.source, edge.target))
            )
            if (key := opened.entities + source) not in created:
                into.live.append(key)

            opened = self._make_room(far)
            into = opened.write_set
            into.writes.append((opened.ins + target + middle + source + name, PRESENT))
            into.exclusive_locks.append(name)
            into.shared_locks.extend((source, target))
            if (key := opened.entities + target) not in created:
                into.live.append(key)
            if label in self._edge_indexes:
                self._move(edge_owner(name, source), [], self._keys_of_edge(edge))

    def _create(
        self, home: Partition, kind: int, entity: Entity, labels: tuple[str, ...], record: bytes
    ) -> _Open:
        opened, name = self._make_room(home, len(record)), entity.digest[:ID_BYTES]
        into, key = opened.write_set, opened.entities + name
        if key in self._created:
            raise NameTaken("two new entities have the same id; try other nonces")
        self._created.add(key)
        into.free.append(key)
        into.exclusive_locks.append(name)
        into.writes.append((key, record))
        if prefixes := opened.labelled.get((kind, labels)):
            for prefix in prefixes:
                into.writes.append((prefix + name, PRESENT))
        else:
            for entry in self._entries(opened, kind, name, labels, entity.properties):
                into.writes.append((entry, PRESENT))
        if entity.version != entity.digest:
            into.pointers.append((keys.version(opened.group, entity.version), name))
        return opened

    def update_all(
        self, stored: Sequence[Entity], updated: Sequence[Entity], records: Sequence[bytes]
    ) -> None:
        """Raises AlreadyExists if two entities take the same unique key."""
        homes = self._partitions.of_each(
            map(_DIGEST if type(stored[0]) is Vertex else _SOURCE, stored)
        )
        for before, after, record, home in zip(stored, updated, records, homes, strict=True):
            digest, name = before.digest, before.digest[:ID_BYTES]
            opened = self._make_room(home, len(record))
            into, key = opened.write_set, opened.entities + name
            if isinstance(before, Vertex):
                assert isinstance(after, Vertex)
                kind, old, new = VERTEX, before.labels, after.labels
                into.changes.append(Change("update_node", digest, after.version, new, old))
                if old != new or not self._keeps_keys(before, after):
                    self._move(digest, self._keys_of(before), self._keys_of(after))
            else:
                kind, old, new = EDGE, (before.label,), (before.label,)
                into.changes.append(Change("update_edge", digest, after.version, new, old))
                into.shared_locks.extend((before.source[:ID_BYTES], before.target[:ID_BYTES]))
                if before.label in self._edge_indexes:
                    held, wanted = self._keys_of_edge(before), self._keys_of_edge(after)
                    self._move(edge_owner(name, before.source), held, wanted)
            into.unchanged.append(key)
            into.write_locks.append(name)
            into.writes.append((key, record))
            into.pointers.append((keys.version(opened.group, after.version), name))
            if old != new or not opened.labelled.get((kind, old)):
                left = self._entries(opened, kind, name, old, before.properties)
                came = self._entries(opened, kind, name, new, after.properties)
                if left != came:
                    into.writes.extend(entry_changes(left, came))

    def delete_edge(self, name: EntityId, label: str, source: EntityId, target: EntityId) -> None:
        """Delete an edge whose record need not have been read."""
        opened = self._make_room(self._partitions.of(source))
        into, group = opened.write_set, opened.group
        into.deleted_edges.append(opened.entities + name)
        into.writes.append((keys.out_edge(group, source, label, target, name), _TOMBSTONE))
        into.exclusive_locks.append(name)
        into.shared_locks.extend((source, target))

        opened = self._make_room(self._partitions.of(target))
        into, group = opened.write_set, opened.group
        into.writes.append((keys.in_edge(group, target, label, source, name), _TOMBSTONE))
        into.exclusive_locks.append(name)
        into.shared_locks.append(target)
        self._deleted_halves[source] += 1
        self._deleted_halves[target] += 1

    def delete_vertex(self, vertex: Vertex) -> None:
        """Delete a vertex. All edges that it had in the snapshot must have been deleted."""
        name, labels = vertex.digest[:ID_BYTES], vertex.labels
        opened = self._make_room(self._partitions.of(name))
        into, key = opened.write_set, opened.entities + name
        into.unchanged.append(key)
        into.degrees.append((name, self._deleted_halves.pop(name, 0)))
        into.exclusive_locks.append(name)
        into.writes.append((key, _TOMBSTONE))
        for entry in self._entries(opened, VERTEX, name, labels, vertex.properties):
            into.writes.append((entry, _TOMBSTONE))
        into.changes.append(Change("delete_node", vertex.digest, None, labels, labels))
        for unique_key in self._keys_of(vertex):
            self._givers[unique_key].append(vertex.digest)

    def displace(self, key: UniqueKey, owner: bytes) -> None:
        """Take ``key`` from an edge that the statement has read, and that no longer has it."""
        if key in self._takers and owner not in self._givers[key]:
            self._givers[key].append(owner)

    def finish(self, batch_size: int) -> Iterator[int]:
        """Add the net change of each unique key. Yields the size of each batch, for a pause."""
        givers = self._givers
        taken = (ChangeKey(key, (*givers.pop(key, ()),), by) for key, by in self._takers.items())
        while batch := list(islice(taken, batch_size)):
            yield self._change_keys(batch)
        freed = map(ChangeKey, givers, map(tuple, givers.values()))
        while batch := list(islice(freed, batch_size)):
            yield self._change_keys(batch)

    def _change_keys(self, changes: list[ChangeKey]) -> int:
        locks = list(map(lock_of, map(_KEY, changes)))
        for change, lock, home in zip(changes, locks, self._partitions.of_each(locks), strict=True):
            into = self._make_room(home).write_set
            into.key_changes.append(change)
            into.exclusive_locks.append(lock)
        return len(changes)

    def _keys_of(self, vertex: Vertex) -> list[UniqueKey]:
        if not self._unique_indexes:
            return []
        return sorted(unique_keys(self._unique_indexes, vertex.labels, vertex.properties))

    def _keeps_keys(self, before: Vertex, after: Vertex) -> bool:
        """Return True if no value under a unique index was replaced. The labels are equal."""
        for label in before.labels:
            for _, names in self._unique_indexes.get(label, ()):
                for name in names:
                    if before.properties.get(name) is not after.properties.get(name):
                        return False
        return True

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
        opened: _Open,
        kind: int,
        name: EntityId,
        labels: tuple[str, ...],
        properties: Mapping[str, Value],
    ) -> list[bytes]:
        """Return an entity's index entries, and record which indexes the write set assumes."""
        entries = entry_keys(opened.group, kind, name, labels, properties, self._indexes)
        if (kind, labels) not in opened.labelled:
            for label in labels:
                opened.write_set.indexes[label] = index_ids(
                    label, self._indexes, self._unique_indexes, self._edge_indexes
                )
            are_labels = len(entries) == len(labels)
            opened.labelled[kind, labels] = list(map(_WITHOUT_ID, entries)) if are_labels else None
        return entries

    def _make_room(self, partition: Partition, record_bytes: int = 0) -> _Open:
        """Return the write set of a partition that takes one more entity, edge half or key."""
        opened = self._open.get(partition)
        if opened is None or opened.room <= 0:
            write_set, group = WriteSet(self._since), group_of(partition)
            entities, outs, ins = [keys.table_prefix(group, it) for it in _TABLES]
            opened = _Open(write_set, group, entities, outs, ins, self._entities_max)
            self._open[partition] = opened
            self.write_sets.append((partition, write_set))
        opened.room -= 1 + record_bytes // BYTES_PER_ENTITY
        return opened
