"""Overlay tables: a generation with the uncommitted changes of one transaction as further rows.

Each change is an *own row*, numbered from the shared table's capacity, and it hides all shared
versions of its entity. These classes are shallow copies of the shared objects, and never write to
them. Rows that the generation gets after the copy are above the transaction's snapshot.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

import numpy as np

from cluster_core.columns.files.pages import zeroed
from cluster_core.columns.generation import Generation
from cluster_core.columns.primitives.arrays import Array, Postings, Takes, distinct, gather
from cluster_core.columns.tables.table import Kind, Kinds, Table
from cluster_core.common.types import ID_BYTES, EntityId, Timestamp
from cluster_core.graph.model.values import Value

__all__ = ["Change", "OverlayGeneration", "OverlayTable"]


class Change(NamedTuple):
    """The uncommitted state of a vertex or an edge."""

    id: EntityId
    """That of a new entity is temporary, and has another length."""
    kind: Kind
    ends: tuple[EntityId, ...]
    properties: Mapping[str, Value] | None
    """None if the entity is deleted."""
    stored: Mapping[str, Value]
    """Its properties in the snapshot."""
    element: object
    """The transaction's object for the entity."""


class _Extended:
    """A shared array, which ``own`` continues from the row ``begin``. It is read like a Paged."""

    def __init__(self, shared: Takes, begin: int, own: Array) -> None:
        self._shared, self._begin, self._own = shared, begin, own

    def take(self, rows: Array) -> Array:
        if not len(self._own) or rows.max(initial=0) < self._begin:
            return self._shared.take(rows)
        is_own = rows >= self._begin
        values = self._shared.take(np.where(is_own, 0, rows))
        values[is_own] = self._own.take(rows[is_own] - self._begin)
        return values

    def item(self, row: int) -> int:
        return int(self.take(np.array([row]))[0])


def _sparse(length: int) -> Array:
    """Return zeros that take neither time nor memory until they are written."""
    return np.frombuffer(zeroed(4 * length), np.int32)


class OverlayTable(Table):
    """``shared`` with room for ``count`` changes. It has no payloads: its view reads the values."""

    def __init__(self, shared: Table, count: int) -> None:
        self._shared, self.own_begin = shared, shared.capacity
        self.changes: list[Change] = []
        self.numbers, self._kinds = np.zeros((2, count), np.int64)
        self._ids = np.zeros(count, np.uint64)
        self._own_rows = _sparse(self.own_begin + count)
        vars(self).update(
            vars(shared),
            end=self.own_begin + count,
            capacity=self.own_begin + count,
            kinds=Kinds(shared.kinds.names),
            left=set(shared.left),
            relabelled=dict(shared.relabelled),
            has_updates=True,
            id=_Extended(shared.id, self.own_begin, self._ids),
            kind=_Extended(shared.kind, self.own_begin, self._kinds),
            first=_Extended(shared.first, self.own_begin, self.numbers),
            begin=_Extended(shared.begin, self.own_begin, np.zeros(count, np.int64)),
        )

    def add(self, changes: list[Change], numbers: Array) -> Array:
        """Add changes of the entities ``numbers``, with 0 for a new one. Return their places."""
        places = np.arange(len(self.changes), len(self.changes) + len(changes))
        self.changes += changes
        self.numbers[places] = numbers = np.where(numbers, numbers, places + self.own_begin)
        self._own_rows[numbers] = places + self.own_begin
        self._ids[places] = np.array([int.from_bytes(change.id) for change in changes], np.uint64)
        self._kinds[places] = kinds = np.array(list(map(self._kind_of, changes)))
        before = self.kind.take(numbers)
        has_left = (numbers < self.base_end) & (kinds != before)
        self.left.update(before[has_left].tolist())
        self.relabelled |= dict.fromkeys(numbers[has_left & (kinds != 0)].tolist())
        return places

    def _kind_of(self, change: Change) -> int:
        return 0 if change.properties is None else self.kinds.code_of(change.kind)

    @property
    def shared(self) -> Table:
        return self._shared

    def without_own(self, rows: Array) -> Array:
        """Replace own rows, or the numbers of new entities, by 0."""
        has_own = self.changes and rows.max(initial=0) >= self.own_begin
        return np.where(rows < self.own_begin, rows, 0) if has_own else rows

    def find_changes(self, numbers: Array) -> tuple[Array, Array]:
        """Return the indexes of the changed among ``numbers``, and the places of their changes."""
        rows = self._own_rows.take(numbers if self.changes else numbers[:0])
        chosen = (rows != 0).nonzero()[0]
        return chosen, gather(rows, chosen) - self.own_begin

    def has_deleted(self, numbers: Array) -> bool:
        return not (self._kinds.all() or self._kinds.take(self.find_changes(numbers)[1]).all())

    def rows_at(self, numbers: Array, timestamp: Timestamp) -> Array:
        rows = self._shared.rows_at(self.without_own(numbers), timestamp)
        chosen, places = self.find_changes(numbers)
        if len(chosen):
            rows = rows.copy()
            rows[chosen] = places + self.own_begin
        return rows

    def exist_at(self, numbers: Array, timestamp: Timestamp) -> Array:
        exist = self._shared.exist_at(self.without_own(numbers), timestamp)
        chosen, places = self.find_changes(numbers)
        exist[chosen] = self._kinds.take(places) != 0
        return exist

    def new(self) -> Array:
        """Return the entities that the transaction has created, and not deleted."""
        numbers: Array = self.numbers[(self.numbers >= self.own_begin) & (self._kinds != 0)]
        return numbers

    def created(self, since: int) -> Array:
        return np.concatenate([self._shared.created(since), self.new()])

    def versioned(self) -> Array:
        return distinct(np.concatenate([self._shared.versioned(), self.numbers]))

    def ids(self, numbers: Array) -> list[EntityId]:
        ids = super().ids(numbers)
        for index in (numbers >= self.own_begin).nonzero()[0].tolist():
            ids[index] = self.changes[numbers[index] - self.own_begin].id
        return ids


class OverlayGeneration(Generation):
    """``shared`` with overlay tables. Add all vertices, and then the edges."""

    def __init__(self, shared: Generation, vertices: OverlayTable, edges: OverlayTable) -> None:
        self._shared, self._vertices, self._edges = shared, vertices, edges
        self._own_vertices: dict[EntityId, int] = {}
        self._own_ends = np.zeros((2, len(edges.numbers)), np.int64)
        self._is_own_end = _sparse(vertices.capacity)
        self._postings: dict[tuple[int | None, bool], Postings] = {}
        vars(self).update(
            vars(shared),
            vertices=vertices,
            edges=edges,
            looped=set(shared.looped),
            source=_Extended(shared.source, edges.own_begin, self._own_ends[0]),
            target=_Extended(shared.target, edges.own_begin, self._own_ends[1]),
        )

    def add_vertices(self, changes: list[Change], numbers: Array) -> None:
        numbers = self._vertices.numbers.take(self._vertices.add(changes, numbers))
        self._own_vertices.update(
            zip((change.id for change in changes), numbers.tolist(), strict=True)
        )

    def add_edges(self, changes: list[Change], numbers: Array, ends: Array) -> None:
        places = self._edges.add(changes, numbers)
        self._own_ends[:, places], self._is_own_end[ends] = ends, 1
        loops = places[ends[0] == ends[1]] + self._edges.own_begin
        self.looped.update(self._edges.kind.take(loops).tolist())

    def numbers_of(self, ids: Iterable[EntityId]) -> Array:
        listed = list(ids)
        new = {index: name for index, name in enumerate(listed) if len(name) != ID_BYTES}
        for index in new:
            listed[index] = bytes(ID_BYTES)
        numbers = self._shared.numbers_of(listed)
        numbers[list(new)] = [self._own_vertices.get(name, 0) for name in new.values()]
        return numbers

    def have_new_edges(self, vertices: Array) -> Array:
        mask: Array = self._shared.have_new_edges(self._vertices.without_own(vertices))
        mask |= self._is_own_end.take(vertices) != 0
        return mask

    def new_edges(self, kind: int | None, outward: bool) -> Postings:
        if (postings := self._postings.get((kind, outward))) is None:
            shared = self._shared.new_edges(kind, outward)
            postings = self._with_edges(shared, self._edges.new(), kind, outward)
            self._postings[kind, outward] = postings
        return postings
