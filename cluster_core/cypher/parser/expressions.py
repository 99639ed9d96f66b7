"""Abstract syntax tree of expressions and patterns.

Equality of trees is structural and ignores source positions. The binder returns trees of the same
classes, with every :class:`Variable` replaced by a :class:`Slot`.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any, ClassVar, Literal, NamedTuple

from cluster_core.cypher.semantics.type_specs import TypeSpec
from cluster_core.cypher.values import Kind

Direction = Literal["out", "in", "both"]
PathMode = Literal["trail", "walk", "acyclic"]
"""A trail repeats no relationship, and an acyclic path no node. A walk may repeat both."""


@dataclass(slots=True)
class Placed:
    """A syntax element with a source span, ``text[start:end]``."""

    start: int = field(default=0, compare=False, repr=False, kw_only=True)
    end: int = field(default=0, compare=False, repr=False, kw_only=True)


@dataclass(slots=True)
class Expression(Placed):
    PARTS: ClassVar[tuple[str, ...]] = ()
    """The fields with subexpressions. Each holds one, None or a list."""

    def parts(self) -> Iterator[Expression]:
        for name in self.PARTS:
            part = getattr(self, name)
            if isinstance(part, list):
                yield from part
            elif part is not None:
                yield part

    def walk(self) -> Iterator[Expression]:
        """Yield this expression and all subexpressions, without entering subqueries."""
        waiting: list[Expression] = [self]
        while waiting:
            yield (expression := waiting.pop())
            if expression.PARTS:
                waiting.extend(expression.parts())

    def rebuilt[E: Expression](self: E, change: Callable[[Expression], Expression]) -> E:
        """Return a copy with ``change`` applied to each direct subexpression."""
        changed: dict[str, Any] = {}
        for name in self.PARTS:
            part = getattr(self, name)
            if isinstance(part, list):
                changed[name] = [change(each) for each in part]
            elif part is not None:
                changed[name] = change(part)
        return replace(self, **changed) if changed else self


@dataclass(slots=True, eq=False)
class Constant(Expression):
    value: bool | int | float | str | None
    lifted: Parameter | None = field(default=None, repr=False, kw_only=True)
    """The parameter that the binder puts in its place (``literals.py``)."""

    def __eq__(self, other: object) -> bool:
        # In Python, True, 1 and 1.0 are equal.
        return isinstance(other, Constant) and repr(self.value) == repr(other.value)

    __hash__ = None  # type: ignore[assignment]


class LiteralType(NamedTuple):
    """The type of a lifted literal. A list has that of its items too, and its rounded length."""

    kind: Kind
    item_kind: Kind = Kind.ANY
    length: int = 0


@dataclass(slots=True)
class Parameter(Expression):
    name: str
    literal: LiteralType | None = None


@dataclass(slots=True)
class Variable(Expression):
    name: str


@dataclass(slots=True)
class Slot(Expression):
    """A resolved variable: an index into the row."""

    index: int


@dataclass(slots=True)
class ListOf(Expression):
    PARTS = ("items",)
    items: list[Expression]
    lifted: Parameter | None = field(default=None, compare=False, repr=False, kw_only=True)


@dataclass(slots=True)
class MapOf(Expression):
    PARTS = ("values",)
    keys: list[str]
    values: list[Expression]


@dataclass(slots=True)
class MapProjection(Expression):
    """``n {.name, .*, age: 3}``; ``.name`` is read as ``name: n.name``."""

    PARTS = ("subject", "values")
    subject: Expression
    everything: bool
    keys: list[str]
    values: list[Expression]


@dataclass(slots=True)
class Property(Expression):
    PARTS = ("subject",)
    subject: Expression
    key: str
    null_if_deleted: bool = field(default=False, compare=False, repr=False, kw_only=True)
    """Set in a test for null. Elsewhere, reading a deleted element is an error."""


@dataclass(slots=True)
class Subscript(Expression):
    PARTS = ("subject", "index")
    subject: Expression
    index: Expression


@dataclass(slots=True)
class Slice(Expression):
    PARTS = ("subject", "low", "high")
    subject: Expression
    low: Expression | None
    high: Expression | None


@dataclass(slots=True)
class Labels:
    """A label expression: all, any or none of its terms. ``any`` without terms is ``%``."""

    operator: Literal["all", "any", "none"]
    terms: list[Labels | str]
    operator_start: int = field(default=0, compare=False, repr=False, kw_only=True)
    """The offset of its last operator, if the text has one."""

    def names(self, operator: str) -> list[str] | None:
        """Return the labels if this consists only of labels joined by ``operator``."""
        names = [term for term in self.terms if isinstance(term, str)]
        joined = self.operator == operator or (len(names) == 1 and self.operator != "none")
        return names if names and joined and len(names) == len(self.terms) else None

    def dynamic_terms(self) -> list[DynamicLabels]:
        return [
            it for term in self.terms if isinstance(term, Labels) for it in term.dynamic_terms()
        ]

    def blanked(self) -> Labels:
        """Return a copy with null as each dynamic value. A tree that held the values twice would
        double in size with each level of nesting."""
        return Labels(
            self.operator, [it if isinstance(it, str) else it.blanked() for it in self.terms]
        )

    def listed(self) -> tuple[list[str], list[Expression]] | None:
        """Return the names and the dynamic values if this lists labels, as ``:A:$(x)`` does."""
        names, dynamic = [it for it in self.terms if isinstance(it, str)], self.dynamic_terms()
        others = [it for it in self.terms if not isinstance(it, str | DynamicLabels)]
        if others or any(it.operator != "all" for it in (self, *dynamic)):
            return None
        return names, [it.value for it in dynamic]


@dataclass(slots=True)
class DynamicLabels(Labels):
    """``$all(value)``, which ``$(value)`` abbreviates, or ``$any(value)``. It has no terms."""

    value: Expression

    def dynamic_terms(self) -> list[DynamicLabels]:
        return [self]

    def blanked(self) -> Labels:
        return DynamicLabels(self.operator, [], Constant(None))


@dataclass(slots=True)
class HasLabels(Expression):
    PARTS = ("subject",)
    subject: Expression
    labels: Labels


@dataclass(slots=True)
class HasDynamicLabels(Expression):
    """A label predicate with dynamic terms."""

    PARTS = ("subject", "values")
    subject: Expression
    labels: Labels
    values: list[Expression]
    """The value of each of ``labels.dynamic_terms()``, whose own values are blank."""


def label_predicate(subject: Expression, labels: Labels) -> HasLabels | HasDynamicLabels:
    values = [term.value for term in labels.dynamic_terms()]
    if not values:
        return HasLabels(subject, labels)
    return HasDynamicLabels(subject, labels.blanked(), values)


@dataclass(slots=True)
class Unary(Expression):
    PARTS = ("operand",)
    operator: str
    """``-``, ``+``, ``NOT``, ``IS NULL`` or ``IS NOT NULL``. ``PATH`` and ``MAP`` build their value
    from a list of elements or of pairs, and ``SCALAR`` raises an error for a compound value."""
    operand: Expression


def checks_operand(expression: Expression) -> bool:
    """Return True for the unary operators that can fail for an operand of any static type."""
    return isinstance(expression, Unary) and expression.operator in ("PATH", "MAP", "SCALAR")


@dataclass(slots=True)
class IsTyped(Expression):
    """``operand IS :: type``"""

    PARTS = ("operand",)
    operand: Expression
    type: TypeSpec


@dataclass(slots=True)
class IsNormalized(Expression):
    """``operand IS NFC NORMALIZED``"""

    PARTS = ("operand",)
    operand: Expression
    form: str


@dataclass(slots=True)
class Binary(Expression):
    PARTS = ("left", "right")
    operator: str
    left: Expression
    right: Expression


@dataclass(slots=True)
class Connective(Expression):
    """``AND``, ``OR`` or ``XOR`` with any number of operands, so a long chain stays flat."""

    PARTS = ("operands",)
    operator: str
    operands: list[Expression]


@dataclass(slots=True)
class Call(Expression):
    """A function or aggregate call. ``count(*)`` is ``count`` without arguments."""

    PARTS = ("arguments",)
    name: str
    """In lower case."""
    arguments: list[Expression]
    distinct: bool = False
    spelling: str = field(default="", compare=False, repr=False, kw_only=True)
    """The name as the statement has it."""


@dataclass(slots=True)
class CaseSubject(Expression):
    """The value of the subject of a ``CASE``, as the first operand of each of its tests."""


@dataclass(slots=True)
class Case(Expression):
    """After a subject, ``WHEN 1, > 5`` is read as ``WHEN subject = 1 OR subject > 5``."""

    PARTS = ("subject", "conditions", "results", "otherwise")
    subject: Expression | None
    conditions: list[Expression]
    results: list[Expression]
    otherwise: Expression | None

    @staticmethod
    def condition_for(test: Expression, subject: Expression) -> Expression:
        """Substitute ``subject`` in one of the tests. A right operand may have its own."""
        if isinstance(test, Binary):
            return replace(test, left=subject)
        if isinstance(test, CaseSubject):
            return subject
        return test.rebuilt(lambda part: Case.condition_for(part, subject))


@dataclass(slots=True)
class Comprehension(Expression):
    """``[x IN list WHERE condition | result]``"""

    PARTS = ("variable", "source", "condition", "result")
    variable: Expression
    source: Expression
    condition: Expression | None
    result: Expression | None


@dataclass(slots=True)
class Quantifier(Expression):
    PARTS = ("variable", "source", "condition")
    name: str
    """``all``, ``any``, ``none`` or ``single``."""
    variable: Expression
    source: Expression
    condition: Expression


@dataclass(slots=True)
class Reduce(Expression):
    PARTS = ("accumulator", "initial", "variable", "source", "step")
    accumulator: Expression
    initial: Expression
    variable: Expression
    source: Expression
    step: Expression


@dataclass(slots=True)
class ElementPattern(Placed):
    variable: Variable | None
    labels: Labels | None
    properties: Expression | None
    """A map, or a parameter."""
    where: Expression | None


@dataclass(slots=True)
class NodePattern(ElementPattern):
    pass


@dataclass(slots=True)
class RelationshipPattern(ElementPattern):
    direction: Direction
    length: tuple[int, int | None] | None
    """The minimum and maximum length of a variable-length pattern."""


@dataclass(slots=True)
class QuantifiedPattern(RelationshipPattern):
    """``((a)-->(b) WHERE …){1,3}``, in the place of a relationship between two node patterns.

    Its ``length`` counts repetitions of ``body``.
    """

    body: PathPattern


@dataclass(frozen=True, slots=True)
class Selector:
    """A path selector: keeps the ``count`` shortest paths between each pair of end nodes."""

    count: int | str | None
    """A number or the name of a parameter; None for ``ALL``."""
    groups: bool = False
    """``count`` is a number of lengths, and all paths of those lengths are kept."""


@dataclass(slots=True)
class PathPattern(Placed):
    variable: Variable | None
    nodes: list[NodePattern]
    relationships: list[RelationshipPattern]
    shortest: Literal["one", "all"] | None = None
    """Set by the functions ``shortestPath`` and ``allShortestPaths``."""
    selector: Selector | None = None
    inner_variable: Variable | None = None
    """The ``p`` of ``(p = … WHERE …)``."""
    where: Expression | None = None
    """A condition inside the pattern's parentheses. It applies before the selector."""
    mode: PathMode = "trail"


@dataclass(slots=True)
class PatternPredicate(Expression):
    pattern: PathPattern


@dataclass(slots=True)
class ShortestPath(Expression):
    """``shortestPath(…)`` or ``allShortestPaths(…)`` outside of ``MATCH``."""

    pattern: PathPattern


@dataclass(slots=True)
class PatternComprehension(Expression):
    pattern: PathPattern
    condition: Expression | None
    result: Expression
