"""Predicate analysis for pushdown: the labels, values and CIDs required of each element."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final, Literal, NamedTuple

from cluster_core.cypher.binder.bound_tree import Graph, IdComparison, IdTest, Link, Nested
from cluster_core.cypher.binder.expressions import conjuncts, has_guard, is_random, slots_of
from cluster_core.cypher.binder.ids import id_test, is_id
from cluster_core.cypher.logical.operators import Prefilter
from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.expressions import Call, Expression, Property, Slot
from cluster_core.cypher.planner.point_ranges import regions_in
from cluster_core.cypher.values import Datum
from cluster_core.scan.plan import Operator

__all__ = ["Compared", "Condition", "Facts", "Identified", "JoinKey", "Pattern"]

_OPERATORS: Final[dict[str, Operator]] = {
    "=": "eq",
    "<": "lt",
    "<=": "le",
    ">": "gt",
    ">=": "ge",
    "IN": "in",
    "STARTS WITH": "starts_with",
    "CONTAINS": "contains",
    "ENDS WITH": "contains",  # a superset: the store's `contains` is always checked again
}
_MIRRORED: Final = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
_IMPLIED: Final = {"IS BEFORE": "<", "IS AFTER": ">", "IS SAME REPRESENTATION": "="}
_JOINED_LISTS_MAX: Final = 16
"""The lists of one ``OR`` that are concatenated. Each makes the expression one level deeper."""
_BRANCHES_MAX: Final = 16
_INFALLIBLE: Final = (
    Slot,
    Property,
    expressions.Constant,
    expressions.Parameter,
    expressions.ListOf,
    expressions.HasLabels,
    expressions.Unary,
    expressions.IsTyped,
    expressions.Connective,
    Prefilter,
)


@dataclass(eq=False, slots=True)
class Condition:
    expression: Expression
    needs: set[int]
    """The slots that it reads, among those that the pattern binds."""
    random: bool = False

    @property
    def may_fail(self) -> bool:
        """True if it computes something or relies on the type of a property, and so may raise."""
        if isinstance(self.expression, Prefilter):
            return False
        parts = list(self.expression.walk())
        typed = (operand for part in parts if _needs_types(part) for operand in part.parts())
        return not all(map(_is_infallible, parts)) or any(
            isinstance(operand, Property) and slots_of(operand) & self.needs
            for operand in (self.expression, *typed)
        )

    @property
    def is_simple(self) -> bool:
        """True if it computes only with constants, so whether it fails does not depend on a row."""
        computed = (part for part in self.expression.walk() if not _is_infallible(part))
        return not self.random and not any(
            isinstance(it, Nested) or slots_of(it) for it in computed
        )


def _needs_types(part: Expression) -> bool:
    if isinstance(part, expressions.Unary):
        return not part.operator.endswith("NULL")
    return isinstance(part, Property | expressions.Connective)


def _is_infallible(part: Expression) -> bool:
    if isinstance(part, expressions.Binary):
        return part.operator in _OPERATORS or part.operator == "<>"
    return isinstance(part, _INFALLIBLE) and not expressions.checks_operand(part)


class Compared(NamedTuple):
    """A comparison of a property with a value that does not depend on the same element."""

    property: str
    operator: Operator
    value: Expression | None
    needs: set[int]
    """The slots that the value reads."""
    condition: Condition
    bound_of: Callable[[Datum], Datum] | None = None
    """If set, the comparison is with this function of the value, in the order of the store."""


class Identified(NamedTuple):
    """A lookup by id: ``elementId(n) = …`` or ``elementId(n) IN …``."""

    value: Expression
    several: bool
    needs: set[int]
    condition: Condition
    by_id: bool = False
    """The function is ``id()``, so the values may be integer ids."""
    by_identity: bool = False
    """The condition is ``n = value`` instead, for a variable."""


class JoinKey(NamedTuple):
    """An ``=`` or ``IN`` between an expression of one element and an expression of other slots."""

    own: Expression
    value: Expression
    listed: Literal["own", "value"] | None
    """The side that is the list of an ``IN``."""
    needs: set[int]
    condition: Condition


@dataclass(slots=True)
class Facts:
    """The predicates on one element that an access path can use."""

    labels: dict[str, Condition] = field(default_factory=dict)
    compared: list[Compared] = field(default_factory=list)
    identified: list[Identified] = field(default_factory=list)
    keys: list[JoinKey] = field(default_factory=list)
    disjunctions: dict[Condition, list[Facts]] = field(default_factory=dict)
    """For a disjunction, what each of its alternatives requires of the element."""


class Pattern:
    """A query graph with its predicates analyzed for the optimizer."""

    def __init__(self, graph: Graph) -> None:
        self.graph = graph
        self.links = [replace(link, each=list(link.each)) for link in graph.links]
        self.conditions: list[Condition] = []
        self.facts: defaultdict[int, Facts] = defaultdict(Facts)
        self.pushed_into_expand: set[Condition] = set()
        """Node predicates pushed into an expansion. They remain as filters for zero-length
        paths.
        """
        self.post_filters: set[Condition] = set()
        post_filters = set(map(id, graph.post_filters))
        for expression in graph.conditions:
            if id(expression) in post_filters:
                self.post_filters.add(self.add(expression))
            elif not self._moved_into_link(expression):
                self.add(expression)
                if (implied := _implied_comparison(expression)) is not None:
                    self.add(implied)
        linked = {end for link in self.links for end in (link.left, link.right)}
        for node in graph.nodes:
            if node not in graph.declares and node not in linked:  # it may be null
                self.add(expressions.HasLabels(Slot(node), expressions.Labels("all", [])))

    def add(self, expression: Expression) -> Condition:
        needs = slots_of(expression) & self.graph.declares
        tested = expression.condition if isinstance(expression, Prefilter) else expression
        condition = Condition(tested, needs, is_random(expression))
        self.conditions.append(condition)
        if not condition.random:
            self._learn(condition)
        condition.expression = expression
        return condition

    def _learn_regions(self, condition: Condition) -> None:
        for region in regions_in(condition.expression):
            needs = slots_of(region.arguments)
            match region.subject:
                case Property(Slot(slot), key) if slot not in needs:
                    self.facts[slot].compared += (
                        Compared(key, "ge", region.arguments, needs, condition, region.first),
                        Compared(key, "le", region.arguments, needs, condition, region.last),
                    )

    def _learn(self, condition: Condition) -> None:
        self._learn_regions(condition)
        match condition.expression:
            case expressions.HasLabels(Slot(slot), labels):
                for label in labels.names("all") or ():
                    self.facts[slot].labels.setdefault(label, condition)
                if len(names := labels.names("any") or []) > 1:
                    each = (expressions.Labels("all", [name]) for name in names)
                    tests = [expressions.HasLabels(Slot(slot), label) for label in each]
                    self._learn_alternatives(tests, condition)
            case expressions.Unary("IS NOT NULL", Property(Slot(slot), key)):
                self.facts[slot].compared.append(Compared(key, "exists", None, set(), condition))
            case IdComparison() as comparison if _accepts_cid(comparison):
                self._learn_id_comparison(id_test(comparison), condition)
            case expressions.Binary() as comparison:
                for operator, subject, value in _readings(comparison):
                    self._learn_comparison(operator, subject, value, condition)
                if comparison.operator == "IN":
                    self._learn_key(comparison.right, comparison.left, "own", condition)
            case expressions.Quantifier("any", item, source, expressions.Binary("=") as test):
                for _, subject, value in _readings(test):
                    if value == item and isinstance(subject, Property) and subject.subject != item:
                        self._learn_comparison("IN", subject, source, condition)
            case expressions.Connective("OR") as disjunction:
                for subject, values in (memberships := list(_as_memberships(disjunction))):
                    self._learn_comparison("IN", subject, values, condition)
                if len(memberships) < len(condition.needs):
                    self._learn_alternatives(list(_alternatives(disjunction)), condition)

    def _learn_alternatives(self, alternatives: Sequence[Expression], condition: Condition) -> None:
        if len(alternatives) > _BRANCHES_MAX or not self._may_repeat(condition):
            return
        graphs = (
            Graph(conditions=conjuncts(part), declares=condition.needs) for part in alternatives
        )
        branches = [Pattern(graph).facts for graph in graphs]
        for slot in sorted(condition.needs.intersection(*branches)):
            self.facts[slot].disjunctions[condition] = [facts[slot] for facts in branches]

    def _learn_key(
        self,
        own: Expression,
        value: Expression,
        listed: Literal["own", "value"] | None,
        condition: Condition,
    ) -> None:
        if (needs := slots_of(value)) and len(slots := slots_of(own)) == 1:
            (slot,) = slots
            if slot not in needs and self._may_repeat(condition):
                self.facts[slot].keys.append(JoinKey(own, value, listed, needs, condition))

    def _may_repeat(self, condition: Condition) -> bool:
        """Return True if an access path may evaluate parts of ``condition`` before its filter."""
        parts = condition.expression.walk()
        return not (self._has_guard or any(isinstance(part, Nested) for part in parts))

    @cached_property
    def _has_guard(self) -> bool:
        return any(map(has_guard, self.graph.conditions))

    def _learn_id_comparison(self, comparison: IdTest, condition: Condition) -> None:
        subject, value, several = comparison.subject, comparison.value, comparison.operator == "IN"
        if not several and comparison.operator != "=":
            return
        needs = slots_of(value)
        if isinstance(subject, Slot) and subject.index not in needs:
            identified = Identified(value, several, needs, condition, by_id=True)
            self.facts[subject.index].identified.append(identified)
        if not several and isinstance(value, Property):  # it may hold the integer id or the CID
            forms = expressions.ListOf([Call(name, [subject]) for name in ("id", "elementid")])
            self._learn_comparison("IN", value, forms, condition)

    def _learn_comparison(
        self, operator: str, subject: Expression, value: Expression, condition: Condition
    ) -> None:
        if (needs := slots_of(value)) and operator in ("=", "IN"):
            self._learn_key(subject, value, "value" if operator == "IN" else None, condition)
        match subject:
            case Property(Slot(slot), key) if slot not in needs and operator in _OPERATORS:
                compared = Compared(key, _OPERATORS[operator], value, needs, condition)
                self.facts[slot].compared.append(compared)
            case Slot(slot) if operator == "=" and isinstance(value, Slot) and slot not in needs:
                identified = Identified(value, False, needs, condition, by_identity=True)
                self.facts[slot].identified.append(identified)
            case Call("elementid" | "id" as name, [Slot(slot)]) if slot not in needs:
                # id() equals another id() exactly; a property map is left to the filter.
                if operator in ("=", "IN") and (name == "elementid" or is_id(value)):
                    identified = Identified(value, operator == "IN", needs, condition, name == "id")
                    self.facts[slot].identified.append(identified)

    def _moved_into_link(self, expression: Expression) -> bool:
        """Push ``all(r IN relationships(p) WHERE …)`` into the variable-length expansion."""
        match expression:
            case Prefilter(expressions.Quantifier("all" | "none" as name, _, _, test) as loop):
                test = test if name == "all" else expressions.Unary("NOT", test)
                expression = replace(loop, name="all", condition=Prefilter(test))
        if not isinstance(expression, expressions.Quantifier) or expression.name not in (
            "all",
            "none",
        ):
            return False
        link, of_nodes = self._link_of(expression.source)
        assert isinstance(expression.variable, Slot)
        own = expression.variable.index
        if link is None or (slots_of(expression.condition) - {own}) & self.graph.declares:
            return False
        if link.body is not None:
            self._move_into_body(expression, link, link.body, of_nodes)
        elif of_nodes:  # the slot holds the relationship first, then each of its ends
            ends: list[Expression] = [Call(name, [Slot(own)]) for name in ("startnode", "endnode")]
            link.each.append((own, replace(expression, source=expressions.ListOf(ends))))
        elif expression.name == "all":
            link.each.append((own, expression.condition))
        else:
            link.each.append((own, expressions.Unary("NOT", expression.condition)))
        if of_nodes:  # a path without relationships still has a node
            if not link.shortest and self.graph.selector is None:
                expression = replace(expression, source=expressions.ListOf([Slot(link.left)]))
            self.pushed_into_expand.add(self.add(expression))
        return True

    def _move_into_body(
        self, quantifier: expressions.Quantifier, link: Link, body: Graph, of_nodes: bool
    ) -> None:
        members = [own for own, group in link.groups.items() if Slot(group) == quantifier.source]
        members = members or (body.nodes if of_nodes else [it.slot for it in body.links])
        each = [replace(quantifier, source=expressions.ListOf([Slot(it)])) for it in members]
        link.body = replace(body, conditions=[*body.conditions, *each])

    def _link_of(self, source: Expression) -> tuple[Link | None, bool]:
        """Return the variable-length link that ``source`` lists, and True if it lists nodes."""
        slots: list[int] = []
        match source:
            case Slot(slot):
                slots = [next((it.slot for it in self.links if slot in it.groups.values()), slot)]
            case Call("relationships" | "nodes", [Slot(slot)]):
                slots = next((path.links for path in self.graph.paths if path.slot == slot), [])
        links = (it for it in self.links if [it.slot] == slots and it.length is not None)
        return next(links, None), isinstance(source, Call) and source.name == "nodes"


def _accepts_cid(comparison: expressions.Binary) -> bool:
    return isinstance(comparison, IdComparison) and not id_test(comparison).is_alias


def _implied_comparison(test: Expression) -> Expression | None:
    """Return a comparison that an index can serve, and that holds if a chronological one does."""
    match test:
        case expressions.Binary(operator, left, right) if operator in _IMPLIED:
            has_subquery = any(isinstance(part, Nested) for part in test.walk())
            if not (has_subquery or is_random(test) or has_guard(test)):
                return expressions.Binary(_IMPLIED[operator], left, right, start=test.start)
    return None


def _readings(comparison: expressions.Binary) -> Iterator[tuple[str, Expression, Expression]]:
    yield comparison.operator, comparison.left, comparison.right
    if comparison.operator in _MIRRORED:
        yield _MIRRORED[comparison.operator], comparison.right, comparison.left


def _as_memberships(disjunction: Expression) -> Iterator[tuple[Property, Expression]]:
    """Yield ``(n.p, list)`` if ``disjunction`` is true exactly when ``n.p IN list`` is.

    Every alternative must compare that property by ``=`` or ``IN``.
    """
    alternatives = [list(_equalities(it)) for it in _alternatives(disjunction)]
    for _, subject, _ in alternatives[0]:
        chosen = [next((it for it in each if it[1] == subject), None) for each in alternatives]
        found = [it for it in chosen if it is not None]
        if len(found) == len(chosen) and (values := _joined(found)) is not None:
            yield subject, values


def _alternatives(expression: Expression) -> Iterator[Expression]:
    if isinstance(expression, expressions.Connective) and expression.operator == "OR":
        for operand in expression.operands:
            yield from _alternatives(operand)
    else:
        yield expression


def _equalities(expression: Expression) -> Iterator[tuple[str, Property, Expression]]:
    """Yield the readings of ``expression`` as a property that equals, or is in, a value."""
    if isinstance(expression, expressions.Binary) and not _accepts_cid(expression):
        for operator, subject, value in _readings(expression):
            if operator in ("=", "IN") and isinstance(subject, Property):
                yield operator, subject, value


def _joined(equalities: list[tuple[str, Property, Expression]]) -> Expression | None:
    """Return one list of all the values, or None if there are too many lists to join."""
    items: list[Expression] = []
    lists: list[Expression] = []
    for operator, _, value in equalities:
        if operator == "=":
            items.append(value)
        elif isinstance(value, expressions.ListOf):
            items += value.items
        else:  # like IN, `+` takes any other value than a list as one item
            lists.append(Call("coalesce", [value, expressions.ListOf([])]))
    if len(lists) > _JOINED_LISTS_MAX:
        return None
    joined: Expression = expressions.ListOf(items)
    for one in lists:
        joined = expressions.Binary("+", joined, one)
    return joined
