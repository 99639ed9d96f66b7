"""Restricted view: the column cache without the data that a read policy hides.

A policy depends only on labels and types, and rows are clustered by those. So it is a mask of
kinds, and a scan skips the hidden ranges. A hidden property reads row 0, which is null. An edge
also needs both its ends; adjacency lists without the hidden edges are derived once for each mask,
so that joins and degrees need no check for each edge.

No fragment is sent for such a view, since other servers do not know its policy.
"""

from collections.abc import (
    AsyncGenerator,
    Callable,
    Collection,
    Hashable,
    Iterable,
    Iterator,
    Sequence,
)
from contextlib import aclosing
from copy import copy
from functools import cached_property, partial
from hashlib import sha256
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, Postings, compute, gather
from cluster_core.columns.reads.layered import LayeredView
from cluster_core.columns.reads.traversal import Traversal
from cluster_core.columns.reads.view import Gathered, GraphView
from cluster_core.columns.tables.adjacency import Adjacency
from cluster_core.columns.tables.table import Kind, Table
from cluster_core.columns.tables.value_index import IndexPart, ValueIndex
from cluster_core.common.security.read_policy import ElementPolicy, ReadPolicy
from cluster_core.common.types import Partition, Timestamp
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.model.masking import masked, masked_properties
from cluster_core.graph.model.values import Value

__all__ = ["RestrictedView", "is_hidden_later"]

_FILTERING_BYTES: Final = 32
"""The memory for an edge while the hidden ones are removed from its adjacency."""
FILTERING_COST_BYTES: Final = 100
"""The time of that for an edge, in the unit of ``GraphView.offered_bytes``."""
VERTICES_PER_TEST: Final = 200
"""A batch of edges pays for a mask of all vertices, if those are at most so many times more."""
_ROWS_PER_WORK: Final = 50


class RestrictedView(LayeredView):
    """``snapshot`` as ``policy`` shows it."""

    policy: ReadPolicy

    def __init__(self, snapshot: GraphView, policy: ReadPolicy) -> None:
        super().__init__(snapshot, snapshot.generation)
        self.policy = policy
        self._masks: dict[Hashable, Array] = {}
        self._hides_vertices = not self._shown(self.vertices)[1:].all()
        self.hides_edges = self._hides_vertices or not self._shown(self.edges)[1:].all()

    # Masks of kinds.

    def _policy_of(self, table: Table) -> ElementPolicy:
        return self.policy.nodes if table.of_vertices else self.policy.edges

    def _mask(self, table: Table, key: Hashable, test: Callable[[Kind], bool]) -> Array:
        """An advance may add kinds while the statement runs."""
        names = table.kinds.names
        if (mask := self._masks.get((table, key))) is None or len(mask) < len(names):
            mask = self._masks[table, key] = np.array([False, *map(test, names[1:])])
        return mask

    def _shown(self, table: Table) -> Array:
        return self._mask(table, (), self._policy_of(table).shows)

    def _hiding(self, table: Table, key: str | None) -> Array:
        """Return the kinds that hide a property, or with None any."""
        policy = self._policy_of(table)
        if key is None:
            return self._mask(table, key, lambda kind: not policy.shows_all_keys(kind))
        return self._mask(table, key, lambda kind: not policy.shows_key(kind, key))

    def alters(self, table: Table, numbers: Array, keys: Collection[str] | None) -> bool:
        kinds = table.kinds_at(numbers, self.timestamp)
        wanted: Collection[str | None] = (None,) if keys is None else keys
        return any(self._hiding(table, key).take(kinds).any() for key in wanted)

    # Elements.

    def exist(self, table: Table, numbers: Array) -> Array:
        found: Array = self._shown(table).take(table.kinds_at(numbers, self.timestamp))
        if self._may_lack_ends(table):
            found &= self._have_ends(numbers)
        return found

    def hides_some(self, table: Table, labels: Sequence[str]) -> bool:
        hidden = super().kinds_with(table, labels) & ~self._shown(table)
        return self._may_lack_ends(table) or bool(hidden.any())

    def _may_lack_ends(self, table: Table) -> bool:
        return table is self.edges and self._hides_vertices

    def _have_ends(self, edges: Array) -> Array:
        are_visible: Callable[[Array], Array] = partial(self.exist, self.vertices)
        if VERTICES_PER_TEST * len(edges) >= self.vertices.end:
            are_visible = self._visible_ends.take
        found: Array = are_visible(gather(self.generation.source, edges))
        found &= are_visible(gather(self.generation.target, edges))
        return found

    @cached_property
    def _visible_ends(self) -> Array:
        """A mask of the vertices. It may include deleted ones, which have no edges."""
        table = self.vertices
        mask = np.zeros(table.capacity, np.bool_)
        mask[: table.base_end] = self._shown_in_base(table).repeat(np.diff(table.bounds))
        mask[self._flipped] ^= True
        created = table.created(table.base_end)
        mask[created] = self.exist(table, created)
        return mask

    def _shown_in_base(self, table: Table) -> Array:
        return self._shown(table)[: len(table.bounds) - 1]

    def _with_ends(self, table: Table, batches: Iterator[Array]) -> Iterator[Array]:
        if not self._may_lack_ends(table):
            return batches
        return filter(len, (edges[self._have_ends(edges)] for edges in batches))

    def kinds_with(self, table: Table, labels: Iterable[str]) -> Array:
        mask: Array = super().kinds_with(table, labels) & self._shown(table)
        return mask

    def scan(
        self,
        table: Table,
        labels: Sequence[str],
        sizes: Iterator[int],
        partitions: Collection[Partition] | None = None,
    ) -> Iterator[Array]:
        return self._with_ends(table, super().scan(table, labels, sizes, partitions))

    async def ordered_scan(
        self,
        table: Table,
        labels: Sequence[str],
        sizes: Iterator[int],
        partitions: Collection[Partition] | None,
    ) -> Iterator[Array]:
        return self._with_ends(table, await super().ordered_scan(table, labels, sizes, partitions))

    def count(self, table: Table, labels: Sequence[str]) -> int:
        assert not self._may_lack_ends(table), "that takes time: use `counted`"
        return super().count(table, labels)

    async def counted(self, table: Table, labels: Sequence[str]) -> int:
        if not self._may_lack_ends(table):
            return self.count(table, labels)
        traversal = await Traversal.of(self, "out", tuple(labels) or None)
        count, rest = traversal.without_certain()
        if rest is not None:
            for sources in self.scan(self.vertices, (), self.sizes()):
                count += int((await rest.degrees(sources)).sum())
                await self.spend(len(sources) // _ROWS_PER_WORK)
        return count

    def current(self, table: Table, rows: Array) -> tuple[Array, Array]:
        numbers, is_current = super().current(table, rows)
        return numbers, is_current & self.exist(table, numbers)

    # Adjacency.

    async def without_hidden(
        self, lists: Adjacency, kind: int | None, outward: bool
    ) -> Adjacency | None:
        """The next change of labels may outdate the result, so a short statement does without."""
        flipped = self._flipped
        if len(flipped) and FILTERING_COST_BYTES * lists.count > self._snapshot.offered_bytes:
            return None
        masks = self._shown_in_base(self.vertices), self._shown_in_base(self.edges)
        (begin, end), sizes = self.edges.base_range(kind), np.diff(self.edges.bounds)

        def filtered(vertices: Array, sources: Array, targets: Array) -> Adjacency:
            has_type = masks[1].repeat(sizes)[begin:end]
            return lists.of_edges(has_type & vertices.take(sources) & vertices.take(targets))

        async def make() -> Adjacency:
            generation = self.generation
            generation.file.budget.make_room(_FILTERING_BYTES * (end - begin))
            ends = generation.source.between(begin, end), generation.target.between(begin, end)
            return await compute(end - begin, partial(filtered, self._visible_ends, *ends))

        visibility = *map(bytes, masks), sha256(flipped.tobytes()).digest()
        return await self.hold(("visible lists", kind, outward, visibility), make)

    @cached_property
    def _flipped(self) -> Array:
        """The vertices of the base that new labels have hidden or revealed."""
        table, shown = self.vertices, self._shown(self.vertices)
        numbers = np.fromiter(table.relabelled, np.int64)
        flipped: Array = numbers[shown.take(table.kind.take(numbers)) != self.exist(table, numbers)]
        return flipped

    # Properties.

    async def gather(self, table: Table, rows: Array, name: str) -> Gathered:
        if (hiding := self._hiding(table, name)).any():
            rows = np.where(hiding.take(table.kind.take(rows)), 0, rows)
        return await self._snapshot.gather(table, rows, name)

    async def values(
        self, table: Table, rows: Array, name: str | None
    ) -> AsyncGenerator[tuple[Array, list[Any]]]:
        shows_key = self._policy_of(table).shows_key

        def shown(value: Any, kind: Kind) -> Any:
            if name is None:
                return [key for key in value if shows_key(kind, key)]
            return value if shows_key(kind, name) else None

        async with aclosing(self._snapshot.values(table, rows, name)) as runs:
            async for run, values in runs:
                yield run, list(map(shown, values, _kinds_of(table, run)))

    async def properties(
        self, table: Table, rows: Array, wanted: tuple[str, ...] | None = None
    ) -> AsyncGenerator[tuple[Array, list[dict[str, Value]]]]:
        mask = partial(masked_properties, policy=self._policy_of(table))
        async with aclosing(self._snapshot.properties(table, rows, wanted)) as runs:
            async for run, decoded in runs:
                yield run, list(map(mask, decoded, _kinds_of(table, run)))

    async def records(self, numbers: Array, bytes_max: int) -> list[Vertex] | None:
        self.limit_batches(self.generation.batch_rows)
        if not self.exist(self.vertices, numbers).all():
            return None
        records = await self._snapshot.records(numbers, bytes_max)
        return records and [masked(record, self.policy.nodes) for record in records]

    async def index(
        self,
        table: Table,
        labels: tuple[str, ...],
        name: str,
        partitions: Collection[Partition] | None = None,
    ) -> ValueIndex:
        """The index still lists hidden elements, which :meth:`current` drops."""
        index = await self._snapshot.index(table, labels, name, partitions)
        hiding = self._hiding(table, name) & self.kinds_with(table, labels)
        if hiding.any():
            index, mask = copy(index), partial(_without_values, table, hiding)
            index.base = await compute(table.base_end, partial(mask, index.base))
            index.tail = await compute(table.end - table.base_end, partial(mask, index.tail))
        return index


def is_hidden_later(view: GraphView, policy: ReadPolicy, present: Timestamp) -> bool:
    """Return True if labels that changed up to ``present`` may hide a part of a past ``view``.

    A mask of kinds cannot express that, so the statement must read the store.
    """
    if view.generation.watermark < present:
        return True
    table, names = view.vertices, view.vertices.kinds.names
    rows = (table.begin[table.base_end : table.end] > view.timestamp).nonzero()[0] + table.base_end
    rows = rows[table.kind.take(rows) != table.kind.take(table.previous.take(rows))]
    before, after = table.kinds_at(table.first.take(rows), view.timestamp), table.kind.take(rows)
    is_relabelled = (before != after) & (before != 0) & (after != 0)
    pairs = np.unique((before.astype(np.int64) * len(names) + after)[is_relabelled])
    changes = (divmod(pair, len(names)) for pair in pairs.tolist())
    return any(policy.nodes.hides_more(names[old], names[new]) for old, new in changes)


def _kinds_of(table: Table, rows: Array) -> Iterator[Kind]:
    return map(table.kinds.names.__getitem__, table.kind.take(rows).tolist())


def _without_values(table: Table, hiding: Array, part: IndexPart) -> IndexPart:
    """List the rows of some kinds as lacking the property, in an order that reveals nothing."""
    numbers, strings, others = part
    has_number = ~hiding.take(table.kind.take(numbers.items))
    has_string = ~hiding.take(table.kind.take(strings.items))
    return IndexPart(
        Postings(numbers.keys[has_number], numbers.items[has_number]),
        Postings(strings.keys[has_string], strings.items[has_string]),
        np.sort(np.concatenate([others, numbers.items[~has_number]])),
    )
