"""A statement that was checked: what it asks for, without a word on how.

Variables have become slots of the row. Each has its own in the whole statement and is given a value
once, so nothing is shadowed or renamed any more. Patterns have become graphs with conditions.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from cluster_core.cypher.parser.clauses import Change, SortKey
from cluster_core.cypher.parser.expressions import Call, Direction, Expression
from cluster_core.cypher.procedures import Procedure

Assignment = tuple[int, Expression]


@dataclass(slots=True)
class Link:
    """A relationship of a pattern, or with a ``length`` a list of them, from left to right."""

    slot: int
    left: int
    right: int
    direction: Direction
    types: tuple[str, ...] | None
    length: tuple[int, int | None] | None = None
    each: list[Assignment] = field(default_factory=list)
    """With a length: conditions for every relationship, and the slots in which they expect it."""
    shortest: Literal["one", "all"] | None = None
    clause: int = 0
    """No two links of one clause share a relationship."""
    selector: bool = False
    """``shortest`` is a path selector, which also matches a cycle back to the start node."""


@dataclass(slots=True)
class NamedPath:
    slot: int
    first: int
    links: list[int]


@dataclass(slots=True)
class Graph:
    """The patterns of one ``MATCH``, with its ``WHERE``."""

    nodes: list[int] = field(default_factory=list)
    links: list[Link] = field(default_factory=list)
    paths: list[NamedPath] = field(default_factory=list)
    conditions: list[Expression] = field(default_factory=list)
    """All must be true. Labels and properties of the patterns are among them."""
    declares: set[int] = field(default_factory=set)
    """All other slots have their values from before."""
    post_filters: list[Expression] = field(default_factory=list)
    """The ``conditions`` that apply only after a path selector has chosen its paths."""


@dataclass(slots=True)
class NewNode:
    slot: int
    labels: list[str]
    properties: Expression | None


@dataclass(slots=True)
class NewRelationship:
    slot: int
    type: str
    source: int
    target: int
    properties: Expression | None


@dataclass(slots=True)
class Clause:
    pass


@dataclass(slots=True)
class Query:
    branches: list[list[Clause]]
    distinct: bool
    columns: dict[str, int]
    """Empty without ``RETURN``."""
    writes: bool


@dataclass(slots=True)
class Nested(Expression):
    """A query inside an expression; of its rows there is the first column, or only their number."""

    PARTS = ("imports",)
    kind: str
    """``EXISTS``, ``COUNT``, ``COLLECT``, or ``FIRST``, which is null without a row."""
    query: Query
    imports: list[Expression]
    """The slots from outside that it uses."""


@dataclass(slots=True)
class IdComparison(Expression):
    """``id(subject) <operator> value``; with ``is_alias``, the subject is a variable that holds
    the result of ``id()``."""

    PARTS = ("subject", "value")
    operator: str
    subject: Expression
    value: Expression
    is_alias: bool = False


@dataclass(slots=True)
class Match(Clause):
    graph: Graph
    optional: bool = False


@dataclass(slots=True)
class Unwind(Clause):
    source: Expression
    slot: int


@dataclass(slots=True)
class Projection(Clause):
    """Its steps, in their order."""

    values: list[Assignment] = field(default_factory=list)
    """With aggregates these are the keys of the groups."""
    aggregates: list[tuple[int, Call]] = field(default_factory=list)
    results: list[Assignment] = field(default_factory=list)
    """What is computed from keys and aggregates."""
    distinct: bool = False
    order: list[SortKey] = field(default_factory=list)
    skip: Expression | None = None
    limit: Expression | None = None
    where: Expression | None = None


@dataclass(slots=True)
class Create(Clause):
    elements: list[NewNode | NewRelationship]
    paths: list[NamedPath]


@dataclass(slots=True)
class Update(Clause):
    changes: list[Change]


@dataclass(slots=True)
class Merge(Clause):
    graph: Graph
    create: Create
    on_create: list[Change]
    on_match: list[Change]


@dataclass(slots=True)
class Delete(Clause):
    targets: list[Expression]
    detach: bool


@dataclass(slots=True)
class Foreach(Clause):
    source: Expression
    slot: int
    clauses: list[Clause]


@dataclass(slots=True)
class CallSubquery(Clause):
    query: Query
    optional: bool
    rows_per_transaction: Expression | None


@dataclass(slots=True)
class CallProcedure(Clause):
    procedure: Procedure
    arguments: list[Expression]
    yields: list[tuple[int, int]]
    """A slot, and which of the procedure's outputs goes there."""
    where: Expression | None
    optional: bool
