"""Bound tree: the binder's output, a logical description of a statement.

Variables are replaced by row slots. Each variable has its own slot in the whole statement and is
assigned once, so later stages see no shadowing or renaming. Patterns are query graphs with
predicates.
"""

from dataclasses import dataclass, field
from typing import Literal, NamedTuple, TypeAlias, cast

from cluster_core.cypher.parser.clauses import Change, SortKey
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Direction,
    Expression,
    PathMode,
    Selector,
    Slot,
)
from cluster_core.cypher.procedures import Procedure
from cluster_core.files.files import CsvFormat

Assignment = tuple[int, Expression]
Independence = Literal["always", "if the subjects differ"]
"""When the rows of a ``SET`` cannot affect each other, except by the order of one item's writes."""


@dataclass(slots=True)
class Link:
    """A relationship of a pattern, from left to right; with a ``length``, a list of them."""

    slot: int
    left: int
    right: int
    direction: Direction
    types: tuple[str, ...] | None
    length: tuple[int, int | None] | None = None
    each: list[Assignment] = field(default_factory=list)
    """Predicates on each relationship of a variable-length link, with the slot that each reads."""
    shortest: Literal["one", "all"] | None = None
    clause: int = 0
    """Identifies the clause. Two links of one clause never match the same relationship."""
    selector: bool = False
    """``shortest`` is a path selector, which also matches a cycle back to the start node."""
    body: Graph | None = None
    """One repetition of a quantified path pattern. ``slot`` then lists the relationships of all
    repetitions, and ``length`` counts relationships.
    """
    groups: dict[int, int] = field(default_factory=dict)
    """For each element of ``body``, the slot of its group variable."""
    mode: PathMode = "trail"
    """A variable-length link of another mode has a ``body``. A condition of the graph tests a
    whole acyclic path; the mode only prunes the search.
    """


@dataclass(slots=True)
class NamedPath:
    slot: int
    first: int
    links: list[int]
    group: tuple[int, int] | None = None
    """For a group variable, which lists one element of each repetition instead of a path: that
    element's position among the nodes and relationships of a repetition, and the repetition's
    length.
    """


@dataclass(frozen=True, slots=True)
class Hint:
    """A preferred starting point: by an index on ``properties``, or without any, by a scan."""

    slot: int
    label: str
    properties: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class SemiJoin:
    """A match of a query graph is needed only if one of these patterns of subqueries has one."""

    patterns: list[Graph]
    reads: set[int]
    """The slots that they read but do not bind."""
    proves: Expression | None
    """The condition that such a match makes true, if that cannot fail."""


@dataclass(slots=True)
class Graph:
    """Query graph: the patterns of one ``MATCH``, with its ``WHERE``."""

    nodes: list[int] = field(default_factory=list)
    links: list[Link] = field(default_factory=list)
    paths: list[NamedPath] = field(default_factory=list)
    conditions: list[Expression] = field(default_factory=list)
    """A conjunction, which includes the labels and properties written in the patterns."""
    declares: set[int] = field(default_factory=set)
    """The slots that this graph binds. Earlier clauses have bound all others."""
    post_filters: list[Expression] = field(default_factory=list)
    """The ``conditions`` that apply only after a path selector has chosen its paths."""
    selector: Selector | None = None
    """Selects among the matches of ``links``, which then form one path, in order. A selector that
    needs only the shortest paths of one link is in :attr:`Link.shortest` instead.
    """
    hints: list[Hint] = field(default_factory=list)
    semi_joins: list[SemiJoin] = field(default_factory=list)
    live: frozenset[int] | None = None
    """If duplicate rows do not matter, the slots bound so far that later clauses read."""

    @property
    def link_conditions(self) -> list[Expression]:
        """The conditions on each step of the variable-length links."""
        each = [condition for link in self.links for _, condition in link.each]
        return each + [it for link in self.links if link.body for it in link.body.conditions]


@dataclass(slots=True)
class NewNode:
    slot: int
    labels: list[str]
    properties: Expression | None
    dynamic: list[Expression] = field(default_factory=list)
    """The expressions of ``:$(…)``, which give further labels."""


@dataclass(slots=True)
class NewRelationship:
    slot: int
    type: str
    source: int
    target: int
    properties: Expression | None
    dynamic: list[Expression] = field(default_factory=list)
    """The expression of ``:$(…)``, if there is one; ``type`` is then empty."""


class GroupMember(NamedTuple):
    """The place of a clause in a write group (``write_order/write_groups.py``)."""

    key: int
    """A slot that identifies the group."""
    position: Slot
    """The position of the clause's input row."""
    is_first: bool


@dataclass(slots=True)
class _Clause:
    group: GroupMember | None = field(default=None, compare=False, repr=False, kw_only=True)
    start: int = field(default=0, compare=False, repr=False, kw_only=True)
    """The offset in the text, if the clause is written there as a pattern, a write or a call."""


@dataclass(slots=True)
class Query:
    branches: list[list[Clause]]
    distinct: bool
    columns: dict[str, int]
    """Empty without ``RETURN``."""
    writes: bool


@dataclass(slots=True)
class Nested(Expression):
    """A subquery expression. It uses only the first column of the rows, or their number."""

    PARTS = ("imports",)
    kind: str
    """``EXISTS``, ``COUNT``, ``COLLECT``, or ``FIRST``, which is null without a row."""
    query: Query
    imports: list[Expression]
    """The slots of the enclosing query that the subquery reads."""
    join_node: int | None = None
    """If it is one pattern that imports nothing but one of its nodes, that node."""

    @property
    def function_call(self) -> CallProcedure | None:
        """The call, if this stands for a function that runs as a procedure."""
        match self.kind, self.query.branches:
            case "FIRST", [[CallProcedure() as call]]:
                return call
        return None

    @property
    def plugin_call(self) -> CallProcedure | None:
        call = self.function_call
        return call if call and call.procedure.is_plugin_function else None


@dataclass(slots=True)
class IdComparison(Binary):
    """A comparison of ``id()`` with another value (``ids.py``).

    Where ids are integers, it also accepts the CID. Where they are CIDs, a number is an error.
    A rule keeps this meaning by copying the comparison with ``replace`` or ``rebuilt``.
    """

    id_side: Literal["left", "right"]
    is_alias: bool
    """The statement has a variable in place of the call, so the CID is not accepted."""


@dataclass(slots=True)
class IdTest(Expression):
    """The executable form of an :class:`IdComparison`: ``id(subject) <operator> value``. With
    ``is_alias``, the subject is the id itself."""

    PARTS = ("subject", "value")
    operator: str
    subject: Expression
    value: Expression
    is_alias: bool = False


@dataclass(slots=True)
class Match(_Clause):
    graph: Graph
    optional: bool = False
    continues_match: bool = False
    """In the text it directly follows another ``MATCH``, and neither is optional."""


@dataclass(slots=True)
class Unwind(_Clause):
    source: Expression
    slot: int


@dataclass(slots=True)
class LoadCsv(_Clause):
    url: Expression
    format: CsvFormat
    slot: int
    number_slot: int
    path_slot: int


@dataclass(slots=True)
class Projection(_Clause):
    """``WITH`` or ``RETURN``. The fields are in evaluation order."""

    values: list[Assignment] = field(default_factory=list)
    """The projected values; with aggregates, the grouping keys."""
    aggregates: list[tuple[int, Call]] = field(default_factory=list)
    results: list[Assignment] = field(default_factory=list)
    """Values computed from the grouping keys and aggregates."""
    distinct: bool = False
    order: list[SortKey] = field(default_factory=list)
    skip: Expression | None = None
    limit: Expression | None = None
    keeps_skipped: bool = False
    """It yields the rows that ``skip`` counts too, as it sees only a piece of the input."""
    ties: list[int] = field(default_factory=list)
    """The slots that it sorts by after ``order``, for stable pages (``logical/paging.py``)."""
    segment: int | None = None
    """The slot that may number segments of the input, which ascend by the first of ``ties``."""
    is_first_page: bool = False
    """No ``SKIP`` asks for the order of ``ties``, so it is worth only a little work."""
    row_number: int | None = None
    """The slot in which it numbers its rows."""
    peers: list[Expression] = field(default_factory=list)
    """Consecutive rows in which these are equal get the same ``row_number``."""
    minimizes: bool = field(default=False, compare=False)
    """Among rows that are otherwise duplicates, only the one with the least ``values`` matters."""

    @property
    def is_grouping(self) -> bool:
        return self.distinct or bool(self.aggregates)

    @property
    def is_map(self) -> bool:
        """It only computes values for each row."""
        return self == Projection(self.values)

    @property
    def has_window(self) -> bool:
        return self.skip is not None or self.limit is not None

    @property
    def computed(self) -> list[Assignment]:
        """The ``values`` that it does not merely pass on."""
        return [
            (slot, value)
            for slot, value in self.values
            if not (isinstance(value, Slot) and value.index == slot)
        ]


@dataclass(slots=True)
class Filter(_Clause):
    """The ``WHERE`` of a ``WITH``, as a conjunction."""

    conditions: list[Expression]


@dataclass(slots=True)
class Create(_Clause):
    elements: list[NewNode | NewRelationship]
    paths: list[NamedPath]


@dataclass(slots=True)
class Update(_Clause):
    changes: list[Change]


@dataclass(slots=True)
class Merge(_Clause):
    graph: Graph
    create: Create
    on_create: list[Change]
    on_match: list[Change]


@dataclass(slots=True)
class Delete(_Clause):
    targets: list[Expression]
    detach: bool


@dataclass(slots=True)
class Foreach(_Clause):
    source: Expression
    slot: int
    clauses: list[Clause]


@dataclass(slots=True)
class Batching:
    """The options of ``IN TRANSACTIONS``."""

    rows: Expression
    concurrency: Expression | None
    on_error: str
    status: int | None
    retry_s: Expression | None
    disjoint_keys: list[Expression]
    infers_keys: bool
    """The subquery evaluates such a key too, and reports its errors under ``on_error``."""
    later_slots: list[int] | None = None
    """The slots whose values later clauses inspect. None if those clauses must wait for the last
    batch anyway, because they search the graph or could end the input early.
    """


class NameTest(NamedTuple):
    """Passes if in no row one of ``values`` is, lists or has as a key one of ``names``."""

    values: list[Expression]
    names: frozenset[str]


@dataclass(slots=True)
class CallSubquery(_Clause):
    query: Query
    optional: bool
    batching: Batching | None
    is_inline: bool = False
    """A union of ``rules/separate_aggregation.py``, which runs for whole batches of rows."""
    is_call_loop: bool = False
    """A loop of ``write_order/lazy_calls.py``. Its rows go on even if it has no columns."""
    choice: NameTest | None = None
    """If set, all rows take the first of two branches if they pass, and else the second."""


@dataclass(slots=True)
class CallProcedure(_Clause):
    procedure: Procedure
    arguments: list[Expression]
    yields: list[tuple[int, int]]
    """Pairs of a slot and the index of the procedure output that it receives."""
    where: Expression | None
    optional: bool
    streams: bool = False
    """Although it writes, it passes on each row at once. Only a loop has such a call."""
    is_search: bool = False
    """It runs a ``SEARCH``. A last argument beyond the procedure's own is a subquery for the
    candidates, and ``where`` then tests a hit for being one (``binder/search.py``)."""

    @property
    def candidates(self) -> Nested | None:
        has_extra = self.is_search and len(self.arguments) > len(self.procedure.takes)
        return cast("Nested", self.arguments[-1]) if has_extra else None


@dataclass(slots=True)
class Deduplicate(_Clause):
    """May drop a row that has the same ``slots`` as an earlier one. Only rewrite rules add it."""

    slots: list[int]


Write: TypeAlias = Create | Merge | Update | Delete
Clause: TypeAlias = (
    Match
    | Filter
    | Projection
    | Unwind
    | Deduplicate
    | LoadCsv
    | CallSubquery
    | CallProcedure
    | Foreach
    | Write
)
"""A closed union. An analysis without a safe default ends its ``match`` with ``assert_never``, so
the type checker lists the places that a new member needs."""
