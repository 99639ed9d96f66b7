"""Entity vectors: nodes and relationships, by their numbers in the column cache."""

from abc import abstractmethod
from collections.abc import Collection
from typing import Final

from cluster_core.columns.primitives.arrays import Array, gather
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.table import Table
from cluster_core.cypher.runtime.vectors.flat import Coded
from cluster_core.cypher.semantics.sizes import ITEM_BYTES
from cluster_core.cypher.values import Datum, Node, Relationship

__all__ = ["Entities", "Nodes", "Relationships"]


class Entities(Coded):
    """Nodes or relationships, by their numbers in the column cache."""

    __slots__ = ("_rows", "view")

    def __init__(self, numbers: Array, view: GraphView) -> None:
        super().__init__(numbers)
        self.view: Final = view
        self._rows: Array | None = None

    def with_codes(self, codes: Array) -> Entities:
        return type(self)(codes, self.view)

    @property
    @abstractmethod
    def table(self) -> Table: ...

    @property
    def domain(self) -> object:
        return self.table

    def weight_max(self, depth: int = 0) -> float:
        return ITEM_BYTES

    def rows(self) -> Array:
        """Return the rows of the visible versions, for reading their labels or properties."""
        if self._rows is None:
            self._rows = self.view.rows(self.table, self.codes)
        return self._rows

    def in_snapshot(self, keys: Collection[str] | None = None) -> Entities | None:
        """Return the same entities without an overlay or a policy, to read some keys or all.

        Return None if they may differ there.
        """
        if (snapshot := self.view.snapshot) is self.view:
            return self
        is_changed = self.view.alters(self.table, self.codes, keys)
        return None if is_changed else type(self)(self.codes, snapshot)

    def _completed(self, values: list[Datum]) -> list[Datum]:
        """Put in the nulls, and the objects that have the transaction's changes."""
        for index, element in self.view.own_elements(self.table, self.codes):
            values[index] = element
        for index in (self.codes == 0).nonzero()[0].tolist():
            values[index] = None
        return values


class Nodes(Entities):
    __slots__ = ()

    @property
    def table(self) -> Table:
        return self.view.vertices

    def values(self) -> list[Datum]:
        return self._completed(list(map(Node, self.table.ids(self.codes))))


class Relationships(Entities):
    __slots__ = ()

    @property
    def table(self) -> Table:
        return self.view.edges

    def ends(self, *, sources: bool) -> Nodes:
        generation = self.view.generation
        ends = generation.source if sources else generation.target
        return Nodes(gather(ends, self.codes), self.view)

    def types(self) -> list[Datum]:
        names = self.table.kinds.names
        kinds = self.table.kind.take(self.codes).tolist()
        return [names[kind][0] if kind else None for kind in kinds]

    def values(self) -> list[Datum]:
        sources, targets = self.ends(sources=True).values(), self.ends(sources=False).values()
        ids = self.table.ids(self.codes)
        return self._completed(list(map(Relationship, ids, self.types(), sources, targets)))
