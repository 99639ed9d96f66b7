"""Abstract syntax tree of statements: queries, clauses, subqueries and schema commands."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal

from cluster_core.cypher.parser.expressions import (
    Expression,
    Parameter,
    PathPattern,
    Placed,
    Variable,
)
from cluster_core.graph.indexes.kinds import kind_named


@dataclass(slots=True)
class Clause(Placed):
    pass


@dataclass(slots=True)
class Query(Placed):
    """One list of clauses, or the ``UNION`` of several."""

    branches: list[list[Clause]]
    distinct: bool = False
    version: str | None = field(default=None, compare=False, kw_only=True)
    """The number after ``CYPHER``, if this is the whole statement."""


@dataclass(slots=True)
class Subquery(Expression):
    """A subquery expression. It is defined here because it contains clauses."""

    kind: str
    """``EXISTS``, ``COUNT`` or ``COLLECT``."""
    query: Query


@dataclass(slots=True)
class Hint(Placed):
    """``USING INDEX``, ``USING SCAN`` or ``USING JOIN``."""

    kind: Literal["index", "scan", "join"]
    variables: list[Variable]
    label: str = ""
    properties: tuple[str, ...] = ()


@dataclass(slots=True)
class Search(Placed):
    """``SEARCH element IN (kind INDEX index FOR query … LIMIT limit) SCORE AS score``"""

    element: Variable
    kind: Literal["vector", "fulltext"]
    index: Expression
    query: Expression
    options: Expression
    """For a vector, a list of conjuncts, each a list of a property's name, an operator and a value.
    For a text, a map that may have ``analyzer``.
    """
    skip: Expression | None
    limit: Expression
    score: Variable | None


@dataclass(slots=True)
class Match(Clause):
    patterns: list[PathPattern]
    where: Expression | None
    optional: bool = False
    hints: Sequence[Hint] = ()
    search: Search | None = None


@dataclass(slots=True)
class Part(Clause):
    """A query in braces, or an operand of ``NEXT``. Only its columns stay in scope."""

    query: Query


@dataclass(slots=True)
class When(Clause):
    """A conditional query. If there is one more query than conditions, that is the ``ELSE``."""

    conditions: list[Expression]
    queries: list[Query]


@dataclass(slots=True)
class Let(Clause):
    values: list[tuple[Variable, Expression]]


@dataclass(slots=True)
class Filter(Clause):
    condition: Expression


@dataclass(slots=True)
class Unwind(Clause):
    source: Expression
    variable: Variable


@dataclass(slots=True)
class LoadCsv(Clause):
    url: Expression
    variable: Variable
    has_headers: bool
    delimiter: str


@dataclass(slots=True)
class Item(Placed):
    expression: Expression
    name: str
    """The alias; without one, the variable's name or the source text."""
    named: bool
    """True if the item has an alias, is a variable, or ``is_implicit``."""
    is_implicit: bool = False
    """The item is a map projection that is named after its variable."""
    alias_start: int = field(default=0, compare=False, repr=False, kw_only=True)


@dataclass(slots=True)
class SortKey:
    expression: Expression
    descending: bool


@dataclass(slots=True)
class Projection(Clause):
    """``RETURN`` if it is ``final``, else ``WITH``."""

    final: bool
    distinct: bool
    everything: bool
    items: list[Item]
    order: list[SortKey]
    skip: Expression | None
    limit: Expression | None
    where: Expression | None
    group_by: list[Expression] | None = None
    """None if the grouping keys are implicit."""


@dataclass(slots=True)
class Finish(Clause):
    pass


@dataclass(slots=True)
class Create(Clause):
    patterns: list[PathPattern]


@dataclass(slots=True)
class SetProperty:
    """``REMOVE n.key`` is read as ``SET n.key = null``."""

    subject: Expression
    key: Expression
    value: Expression


@dataclass(slots=True)
class SetProperties:
    subject: Expression
    value: Expression
    replace: bool


@dataclass(slots=True)
class SetLabels:
    subject: Expression
    labels: list[str]
    present: bool
    dynamic: list[Expression] = field(default_factory=list)
    """The expressions of ``:$(…)``, which give further labels."""


Change = SetProperty | SetProperties | SetLabels


@dataclass(slots=True)
class Update(Clause):
    """``SET`` or ``REMOVE``."""

    changes: list[Change]


@dataclass(slots=True)
class Merge(Clause):
    pattern: PathPattern
    on_create: list[Change]
    on_match: list[Change]


@dataclass(slots=True)
class Delete(Clause):
    targets: list[Expression]
    detach: bool


@dataclass(slots=True)
class Foreach(Clause):
    variable: Variable
    source: Expression
    clauses: list[Clause]


@dataclass(slots=True)
class Batching:
    """The options of ``IN TRANSACTIONS``."""

    rows: Expression
    concurrency: Expression | None
    """None for ``CONCURRENT`` without a number."""
    on_error: str = "FAIL"
    status: Variable | None = None
    retry_s: Expression | None = None
    """The duration of ``ON ERROR RETRY``, after which ``on_error`` applies."""
    disjoint_by: list[Expression] | Literal["AUTO"] = field(default_factory=list)


@dataclass(slots=True)
class CallSubquery(Clause):
    query: Query
    imports: list[Variable] | Literal["*"] | None
    """The variables in ``CALL (…) {``. None without parentheses: a leading ``WITH`` imports."""
    optional: bool
    batching: Batching | None


@dataclass(slots=True)
class CallProcedure(Clause):
    name: str
    arguments: list[Expression] | None
    """None without parentheses: the arguments are then the parameters of the same names."""
    yields: list[tuple[str, Variable]] | Literal["*"] | None
    where: Expression | None
    optional: bool = False


@dataclass(slots=True)
class Command(Clause):
    """A ``SHOW`` or ``TERMINATE`` command. It produces rows that later clauses can process."""

    subject: str
    arguments: list[Expression]
    projection: Projection
    """Its ``YIELD`` and ``WHERE``."""
    has_yield: bool


@dataclass(slots=True)
class CreateIndex(Placed):
    """``CREATE INDEX`` or ``CREATE CONSTRAINT``. The fields are those of ``store.Index``."""

    name: str | Parameter | None
    kind: str
    label: str
    for_relationships: bool
    if_not_exists: bool
    properties: list[str] = field(default_factory=list)
    property_type: str = ""
    options: Expression | None = None
    labels: list[str] = field(default_factory=list)
    """The labels or types of a search index, whose ``label`` is empty."""
    filter_properties: list[str] = field(default_factory=list)
    """The properties after ``WITH`` of a vector index, which ``SEARCH`` can filter by."""

    @property
    def is_constraint(self) -> bool:
        return kind_named(self.kind).is_constraint


@dataclass(slots=True)
class DropIndex(Placed):
    name: str | Parameter
    is_constraint: bool
    if_exists: bool


@dataclass(slots=True)
class Administration(Placed):
    """A command that changes users, roles, privileges or databases."""

    name: str
    """Such as ``CREATE USER``."""
    arguments: dict[str, Expression]
    """Besides those of the command, ``waits`` is present after ``WAIT``."""


@dataclass(slots=True)
class Statement:
    body: Query | CreateIndex | DropIndex | Administration
    mode: Literal["run", "explain", "profile"]
    use: str | None = None
    """The database in a leading ``USE``, in lower case."""
    inner_use: str | None = None
    """That in any later one."""
    runtime_start: int | None = None
    """The offset of an option that asks for the pipelined or the parallel runtime."""
