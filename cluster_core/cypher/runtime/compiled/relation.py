"""Relation: the rows at one point of a generated function, as a variable for each slot.

An operator that drops, repeats or sorts rows computes their indexes, and every column that is still
read takes them. A projected property cannot fail, so it is read only where it is used, which is
usually after the top-k.
"""

from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

import numpy as np

from cluster_core.cypher.runtime.compiled import relational
from cluster_core.cypher.runtime.compiled.source import Name, Source, Unsupported
from cluster_core.cypher.runtime.context import BATCH

__all__ = ["EDGES", "TAGS", "VERTICES", "Column", "Relation"]

VERTICES: Final = Name("reader.view.vertices")
EDGES: Final = Name("reader.view.edges")
TAGS: Final = Name("None")
"""Stands for the table of a subquery's tags, which are the indexes of its input rows."""


class Column(NamedTuple):
    """The place of a slot in the generated code."""

    variable: Name
    table: Name | None = None
    """Set if the variable holds an array of numbers, and not values."""
    read: Name | None = None
    """Set if the column is a property of those entities, which has not been read."""

    @property
    def is_entity(self) -> bool:
        return self.table in (VERTICES, EDGES) and self.read is None


@dataclass
class Relation:
    source: Source
    count: Name
    """The variable with the number of rows."""
    slots: dict[int, Column] = field(default_factory=dict)
    has_nulls: bool = False
    """An entity may be null, which has the number 0."""
    is_split: bool = False
    """The operators pass these rows in several batches, one for each branch of a union."""

    def copy(self) -> Relation:
        return replace(self, slots=dict(self.slots))

    def slot(self, slot: int) -> Column:
        if slot not in self.slots:
            raise Unsupported
        return self.slots[slot]

    def numbers(self, slot: int, table: Name) -> Name:
        if (column := self.slot(slot)).read or column.table != table:
            raise Unsupported
        return column.variable

    def values(self, column: Column) -> Name:
        variable, table, read = column
        if table is None:
            return variable
        if table == TAGS:
            return self.source.assign("{}.tolist()", variable)
        if read is None:
            return self.source.assign("reader.elements({}, {})", table, variable)
        values = self.source.assign("await reader.property({}, {}, {})", table, variable, read)
        self.slots |= {slot: Column(values) for slot, own in self.slots.items() if own == column}
        return values

    def keys(self, column: Column) -> Name:
        """Like :meth:`values`, for a consumer that only tells them apart."""
        if not column.is_entity:
            return self.values(column)
        keys = self.source.assign("{}.tolist()", column.variable)
        return self.source.assign("[key or None for key in {}]", keys) if self.has_nulls else keys

    def select(self, indexes: Name) -> None:
        """Continue with the rows at ``indexes``. At run time, None stands for all rows."""
        source, moved = self.source, dict[Name, Name]()
        for slot, column in self.slots.items():
            if column.variable not in moved:
                take = source.constant(np.ndarray.take if column.table else relational.taken)
                moved[column.variable] = source.assign(
                    "{0} if {1} is None else {2}({0}, {1})",
                    *(column.variable, indexes, take),
                    is_pure=True,
                )
            self.slots[slot] = column._replace(variable=moved[column.variable])
        self.count = source.assign(
            "{0} if {1} is None else len({1})", self.count, indexes, is_pure=True
        )

    def append(self, other: Relation) -> None:
        """Add the rows of ``other``. A slot that only one of the two has is null in the other."""
        source, slots = self.source, {}
        for slot, known in (self.slots | other.slots).items():
            first, second = (part.slots.get(slot) or part.nulls(known) for part in (self, other))
            if first.table and (first.table, first.read) == (second.table, second.read):
                inputs = source.constant(np.concatenate), first.variable, second.variable
                numbers = source.assign("{}(({}, {}))", *inputs, is_pure=True)
                slots[slot] = first._replace(variable=numbers)
            else:
                values = self.values(first), other.values(second)
                slots[slot] = Column(source.assign("{} + {}", *values, is_pure=True))
        self.slots, self.count = slots, source.assign("{} + {}", self.count, other.count)
        source.call(relational.require_at_most, self.count, source.constant(BATCH))
        self.has_nulls = True

    def nulls(self, like: Column) -> Column:
        source = self.source
        if like.table is None:
            return Column(source.assign("[None] * {}", self.count, is_pure=True))
        zeros = source.assign("{}({}, 'i8')", source.constant(np.zeros), self.count, is_pure=True)
        return like._replace(variable=zeros)
