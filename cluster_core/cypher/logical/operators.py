"""Logical operators. Each consumes the rows of the one before it in its branch.

================  ============================================================================
Operator          In relational terms
================  ============================================================================
``Match``         Join with a query graph; if ``optional``, a left outer join
``Filter``        Selection
``Projection``    Map or aggregate, then distinct, sort and limit; each part may be absent
``Unwind``        Unnest
``CallSubquery``  Apply (a lateral join), over the union of its branches
``Deduplicate``   Distinct, which may leave duplicates
================  ============================================================================

Writes, procedure calls and ``LOAD CSV`` are the bound tree's clauses, which no rule moves.

Slots are assigned once, so there are no scopes: a slot stays readable until a projection groups
its rows by other slots. Only such a projection needs to list the slots that it passes on.
"""

from dataclasses import dataclass
from typing import Final, TypeAlias

from cluster_core.cypher.binder.bound_tree import (
    CallSubquery,
    Clause,
    Deduplicate,
    Filter,
    Match,
    Projection,
    Query,
    Unwind,
)
from cluster_core.cypher.parser.expressions import Expression

__all__ = [
    "FIRST_POSITION",
    "CallSubquery",
    "Deduplicate",
    "Filter",
    "Frozen",
    "Labelled",
    "Match",
    "Operator",
    "PartPositions",
    "Prefilter",
    "Projection",
    "Query",
    "Unchanged",
    "Unwind",
]

Operator: TypeAlias = Clause

FIRST_POSITION: Final = "first position"
"""An aggregate that ignores duplicates, as ``min`` does (``write_order/positions.py``)."""


@dataclass(slots=True)
class Prefilter(Expression):
    """An early copy of a condition that a later operator tests. It is true where that raises."""

    PARTS = ("condition",)
    condition: Expression


@dataclass(slots=True)
class Frozen(Expression):
    """A value whose elements are copies that no write changes. They may be read, not written."""

    PARTS = ("value",)
    value: Expression
    is_deep: bool = True
    """The elements in lists, maps and paths are copied too."""


@dataclass(slots=True)
class Unchanged(Expression):
    """True only if ``value`` has had no write since ``copy`` was made, even of an equal value."""

    PARTS = ("value", "copy")
    value: Expression
    copy: Expression
    """A ``Frozen`` value."""


@dataclass(slots=True)
class Labelled(Expression):
    """``value`` if it is a node with one of ``labels``, or else null.

    Unlike a label test, it never fails, and makes its clause depend on no write.
    """

    PARTS = ("value",)
    value: Expression
    labels: frozenset[str]


@dataclass(slots=True)
class PartPositions(Expression):
    """The position of each of ``items``, from the parts in ``lists`` (``write_order/``)."""

    PARTS = ("items", "lists")
    items: Expression
    lists: list[Expression]
    are_unsorted: bool
    """The items of one part are tied. Otherwise the parts are."""
