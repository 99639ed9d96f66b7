"""Simplification: brings conditions into the few forms that the other rules and the planner know.

A filter keeps only the rows for which its condition is true, so a normal form has to agree with the
text only on that. ``NOT`` moves inwards; ``CASE``, ``coalesce`` and comparisons with a boolean
become connectives; a quantifier over a known list is unrolled; and what is the same for every row
is folded (``assumptions.py``). ``NOT x < y`` stays, since it differs from ``x >= y`` for NaN.

A condition that may raise stays as it is, and only the searchable parts of its normal form are
added, as prefilters if they may raise too.
"""

from dataclasses import replace
from typing import Final

from cluster_core.cypher.binder.bound_tree import Graph, Nested
from cluster_core.cypher.binder.expressions import conjuncts, slots_of, substituted
from cluster_core.cypher.binder.type_inference import kind
from cluster_core.cypher.logical.analysis import is_barrier, nested_in, writes
from cluster_core.cypher.logical.assumptions import ITEMS_MAX, UNKNOWN
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.fallibility import COMPARISONS, can_raise
from cluster_core.cypher.logical.operators import Filter, Match, Operator, Prefilter, Projection
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Case,
    Connective,
    Constant,
    Expression,
    HasLabels,
    ListOf,
    Property,
    Quantifier,
    Slot,
    Subscript,
    Unary,
)
from cluster_core.cypher.values import Kind

__all__ = ["simplify"]

_OPPOSITES: Final = {"=": "<>", "<>": "=", "IS NULL": "IS NOT NULL", "IS NOT NULL": "IS NULL"}
_TERMS_MAX: Final = 400
"""A longer condition stays as it is, and so does a part whose normal form would make it longer."""


def simplify(operators: list[Operator], context: Context) -> list[Operator]:
    simplifier, result = _Simplifier(context), []
    for operator in operators:
        match operator:
            case Match(graph) if not graph.post_filters:
                simplifier.note_ends(graph)
                graph.conditions = simplifier.conditions(graph.conditions, operator)
                if operator.optional:
                    simplifier.ends.clear()  # a null relationship has no ends
            case Filter(conditions):
                operator.conditions = simplifier.conditions(conditions, operator)
                if not operator.conditions:
                    continue
            case Projection(values):
                for slot, value in values:
                    if slot not in context.query.columns.values():
                        context.known.define(slot, value)
                if operator.is_grouping:
                    simplifier.ends.clear()
        simplifier.follows_write |= writes(operator)
        result.append(operator)
    return result


class _Simplifier:
    def __init__(self, context: Context) -> None:
        self.follows_write = context.follows_write
        self.ends: Final[dict[int, tuple[int, int]]] = {}
        """The source and the target of each directed relationship, while they are readable."""
        self._info, self._known = context.info, context.known
        self._terms = 0

    def note_ends(self, graph: Graph) -> None:
        for link in graph.links:
            if link.length is None and link.direction != "both" and link.slot in graph.declares:
                ends = link.left, link.right
                self.ends[link.slot] = ends if link.direction == "out" else (ends[1], ends[0])

    def conditions(self, conditions: list[Expression], operator: Operator) -> list[Expression]:
        result: list[Expression] = []
        for condition in conditions:
            self._terms = sum(1 for _ in condition.walk())
            is_kept = self._terms > _TERMS_MAX or self._known.is_fixed(condition)
            normal = condition if is_kept else self._normalize(condition, True)
            result += [condition] if normal is condition else self._replacements(condition, normal)
        if result == conditions or is_barrier(operator):
            return conditions
        self._info.has_choices = True
        for condition in result:
            if isinstance(condition, HasLabels):
                self._info.labels.update(condition.labels.names("all") or ())
        return result

    def _replacements(self, condition: Expression, normal: Expression) -> list[Expression]:
        """Return the conjuncts that take the place of ``condition``, given its normal form."""
        parts = [part for part in conjuncts(normal) if part != Constant(True)]
        if not any(map(self._may_raise, (condition, *parts))):
            return parts
        if any(part is normal for part in condition.walk()) and _reference_count(
            normal
        ) == _reference_count(condition):
            condition = normal  # only constants are gone, so it raises for the same rows
        added = (part for part in parts if part is not condition and not nested_in([part]))
        useful = filter(_is_searchable, added)
        return [*(Prefilter(part) if self._may_raise(part) else part for part in useful), condition]

    def _may_raise(self, condition: Expression) -> bool:
        return self.follows_write or can_raise(condition, self._info, as_condition=True)

    def _normalize(self, condition: Expression, truth: bool) -> Expression:
        """Return a condition that is true exactly if ``condition`` has that ``truth``."""
        if self._known.is_fixed(condition):
            if (outcome := self._known.truth(condition)) is not UNKNOWN:
                return Constant(outcome is truth)
        elif (normal := self._simplify_root(condition, truth)) is not None:
            return normal
        match condition := self._simplify_value(condition):
            case _ if truth:
                return condition
            case Binary(operator) | Unary(operator) if operator in _OPPOSITES:
                return replace(condition, operator=_OPPOSITES[operator], end=0)
        return Unary("NOT", condition, start=condition.start)

    def _simplify_root(self, condition: Expression, truth: bool) -> Expression | None:
        """Apply the identity of the outermost operator. Return None if there is none."""
        match condition:
            case Unary("NOT"):
                return self._simplify_not(condition, truth)
            case Connective("AND" | "OR"):
                return self._simplify_connective(condition, truth)
            case Binary("=" | "<>"):
                return self._simplify_equality(condition, truth)
            case Call("coalesce", [tested, default]):
                return self._simplify_coalesce(tested, default, truth)
            case Case():
                return self._simplify_case(condition, truth)
            case Quantifier("all" | "any" | "none"):
                return self._simplify_quantifier(condition, truth)
        return None

    def _simplify_not(self, negation: Unary, truth: bool) -> Expression:
        """``NOT NOT p`` → ``p``, and ``NOT x = y`` → ``x <> y``"""
        normal = self._normalize(negation.operand, not truth)
        return negation if truth and normal == negation else normal

    def _simplify_connective(self, connective: Connective, truth: bool) -> Expression:
        """De Morgan's laws: ``NOT (p OR q)`` → ``NOT p AND NOT q``"""
        parts = [self._normalize(operand, truth) for operand in connective.operands]
        if truth and all(new is old for new, old in zip(parts, connective.operands, strict=True)):
            return connective
        return _connective(parts, needs_all=(connective.operator == "AND") == truth)

    def _simplify_equality(self, equality: Binary, truth: bool) -> Expression | None:
        """``p = true`` → ``p``, and ``p = false`` → ``NOT p``"""
        for tested, other in ((equality.left, equality.right), (equality.right, equality.left)):
            is_test = not self._known.is_fixed(tested) and self._is_boolean(tested)
            if is_test and type(given := self._known.truth(other)) is bool:
                return self._normalize(tested, (given == truth) == (equality.operator == "="))
        return None

    def _simplify_coalesce(
        self, tested: Expression, default: Expression, truth: bool
    ) -> Expression | None:
        """``coalesce(p, false)`` → ``p``"""
        if self._is_boolean(tested) and self._known.truth(default) in (None, not truth):
            return self._normalize(tested, truth)
        return None

    def _simplify_quantifier(self, loop: Quantifier, truth: bool) -> Expression | None:
        """``any(x IN [a, b] WHERE x.k = 1)`` → ``a.k = 1 OR b.k = 1``"""
        if (tests := self._unroll(loop)) is None:
            return None
        parts = [self._normalize(test, truth != (loop.name == "none")) for test in tests]
        return _connective(parts, needs_all=(loop.name == "any") != truth)

    def _is_boolean(self, expression: Expression) -> bool:
        """Return True if its value is a boolean or null."""
        match expression:
            case Case():
                return all(
                    self._is_boolean(result) for _, result in self._reachable_branches(expression)
                )
            case Call("coalesce", arguments):
                return all(map(self._is_boolean, arguments))
        if self._known.is_fixed(expression):
            return self._known.truth(expression) is not UNKNOWN
        return kind(expression, self._info) is Kind.BOOLEAN

    def _simplify_case(self, case: Case, truth: bool) -> Expression | None:
        """``CASE WHEN p THEN q ELSE false END`` → ``p AND q``"""
        if case.subject is not None:  # each test gets a copy of it
            tests = sum(1 for test in case.conditions for _ in test.walk())
            self._terms += tests * sum(1 for _ in case.subject.walk())
        if self._terms > _TERMS_MAX:
            return None
        (condition, result), *others = self._reachable_branches(case)
        if not others:
            return self._normalize(result, truth)
        if all(self._normalize(other, truth) == Constant(False) for _, other in others):
            return _connective(
                [self._normalize(condition, True), self._normalize(result, truth)], needs_all=True
            )
        return None

    def _reachable_branches(self, case: Case) -> list[tuple[Expression, Expression]]:
        """Return the conditions and results that a row may reach. The last condition is true."""
        branches: list[tuple[Expression, Expression]] = []
        for test, result in zip(case.conditions, case.results, strict=True):
            subject = case.subject
            condition = (
                test if subject is None else case.condition_for(_without_source(test), subject)
            )
            if (outcome := self._known.truth(condition)) is True:
                return [*branches, (Constant(True), result)]
            if outcome is UNKNOWN:
                branches.append((condition, result))
        return [*branches, (Constant(True), case.otherwise or Constant(None))]

    def _items_of(self, loop: Quantifier, own: Slot) -> list[Expression] | None:
        """Return the items of a list that is worth unrolling: elements, property names, or
        values that hold a property name, as ``f`` does in ``n[f.key] = f.value``."""
        source = loop.source
        if isinstance(source, ListOf) and slots_of(source):
            return source.items
        keys = [part.index for part in loop.condition.walk() if isinstance(part, Subscript)]
        if own in keys:
            names = self._known.names(source)
            return None if names is None else list(map(Constant, names))
        holds_name = any(own.index in slots_of(key) for key in keys)
        if not holds_name or (length := self._known.length(source)) is None:
            return None
        return [Subscript(source, Constant(index), start=source.start) for index in range(length)]

    def _unroll(self, loop: Quantifier) -> list[Expression] | None:
        """Return the condition of a quantifier for each item of its list."""
        own = loop.variable
        assert isinstance(own, Slot)
        if (items := self._items_of(loop, own)) is None:
            return None
        parts = list(loop.condition.walk())
        self._terms += len(parts) * sum(1 for item in items for _ in item.walk())
        if len(items) > ITEMS_MAX or self._terms > _TERMS_MAX or nested_in([loop]):
            return None
        tests = [substituted(_without_source(loop.condition), {own.index: item}) for item in items]
        return None if None in tests else [test for test in tests if test]

    def _simplify_value(self, value: Expression) -> Expression:
        """Return an equal expression; the same object if nothing is simplified."""
        if isinstance(value, Nested) or not slots_of(value):
            return value
        match value:
            case Subscript(subject, index) if slots_of(subject):
                may_be_keyed = kind(subject, self._info) & (Kind.ELEMENT | Kind.MAP)
                if may_be_keyed and (name := self._known.name(index)) is not None:
                    return Property(self._simplify_value(subject), name, start=value.start)
            case Call("startnode" | "endnode" as name, [Slot(slot)]) if slot in self.ends:
                return Slot(self.ends[slot][name == "endnode"], start=value.start)
            case Call("coalesce", [given, *_]):
                if self._known.truth(Unary("IS NOT NULL", given)) is True:
                    return given
            case Case() if len(branches := self._reachable_branches(value)) == 1:
                return self._simplify_value(branches[0][1])
        simpler = {id(part): self._simplify_value(part) for part in value.parts()}
        if all(simpler[id(part)] is part for part in value.parts()):
            return value
        return replace(value.rebuilt(lambda part: simpler[id(part)]), end=0)


def _connective(parts: list[Expression], *, needs_all: bool) -> Expression:
    """``p AND true`` → ``p``, ``p AND false`` → ``false``, and likewise for ``OR``"""
    if (decisive := Constant(not needs_all)) in parts:
        return decisive
    parts = [part for part in parts if part != Constant(needs_all)] or [Constant(needs_all)]
    if len(parts) == 1:
        return parts[0]
    return Connective("AND" if needs_all else "OR", parts, start=parts[0].start)


def _without_source(expression: Expression) -> Expression:
    """Return a copy that ``EXPLAIN`` does not take from the text, for a substitution."""
    if not expression.PARTS:
        return expression
    return replace(expression.rebuilt(_without_source), end=0)


def _reference_count(expression: Expression) -> int:
    return sum(isinstance(part, Slot | Nested) for part in expression.walk())


def _is_searchable(condition: Expression) -> bool:
    match condition:
        case Connective("AND" | "OR" as operator, operands):
            return (any if operator == "AND" else all)(map(_is_searchable, operands))
        case Binary(operator):
            return operator in COMPARISONS and operator != "<>" and bool(slots_of(condition))
    return isinstance(condition, HasLabels) or getattr(condition, "operator", "") == "IS NOT NULL"
