"""Predicate pushdown: moves each conjunct to the earliest query graph that can evaluate it.

A conjunct crosses the operators that bind none of its slots, and projections by substitution. It
enters every branch of a subquery whose columns it tests. It stops at a barrier or a window.

Further down, it meets rows that never reach the place where it was written. So one that may raise
stays there, and a :class:`Prefilter` of it moves instead.
"""

from dataclasses import replace
from typing import Final

from cluster_core.cypher.binder.bound_tree import Graph
from cluster_core.cypher.binder.expressions import slots_of, substituted
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.logical.analysis import (
    DISTANCE_MAX,
    is_barrier,
    nested_in,
    pins_rows,
    slots_bound,
    slots_read,
    writes,
)
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.fallibility import COMPARISONS, can_raise, is_trivial
from cluster_core.cypher.logical.operators import (
    CallSubquery,
    Filter,
    Match,
    Operator,
    Prefilter,
    Projection,
)
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Connective,
    Expression,
    HasLabels,
    MapOf,
    MapProjection,
    Property,
    Slot,
    Unary,
)
from cluster_core.cypher.values import Kind

__all__ = ["push_predicates"]

_LOOKUPS: Final = ("id", "elementid")
"""A lookup evaluates its key even if no node has the labels."""
_STEPS_MAX: Final = 2_000
"""The operators that the conjuncts of one branch may visit, and the terms that are copied."""


def push_predicates(operators: list[Operator], context: Context) -> list[Operator]:
    pushdown = _Pushdown(context)
    result: list[Operator] = []
    for operator in operators:
        match operator:
            case Filter(conditions) if not is_barrier(operator):
                if _merge_with_scan(conditions, result, context.info):
                    continue
                operator.conditions = pushdown.remaining(conditions, result)
                if not operator.conditions:
                    continue
            case Match(graph, optional=False) if result and not is_barrier(operator):
                graph.conditions = [
                    condition
                    for condition in graph.conditions
                    if not _is_on_input(condition, graph) or pushdown.remaining([condition], result)
                ]
        result.append(operator)
        pushdown.follows_write |= writes(operator)
    return result


class _Pushdown:
    def __init__(self, context: Context) -> None:
        self.follows_write = context.follows_write
        self._info = context.info
        self._steps = 0
        self._pinned: dict[int, bool] = {}
        """``pins_rows`` by the identity of the operator."""

    def remaining(self, conditions: list[Expression], earlier: list[Operator]) -> list[Expression]:
        """Push ``conditions`` into ``earlier``, and return those that must still follow it."""
        kept: list[Expression] = []
        for condition in conditions:
            may_raise = self.follows_write or can_raise(condition, self._info, as_condition=True)
            if nested_in([condition]) and (may_raise or kept):
                kept.append(condition)  # too costly to run twice, or ahead of another
                continue
            pushed = Prefilter(condition, start=condition.start) if may_raise else condition
            if not self._place(pushed, earlier, len(earlier) - 1, DISTANCE_MAX) or may_raise:
                kept.append(condition)
        return kept

    def _place(self, condition: Expression, branch: list[Operator], index: int, reach: int) -> bool:
        """Apply a condition within or before ``branch[index]``, if that is valid and saves work."""
        self._steps += 1
        if index < 0 or not reach or self._steps > _STEPS_MAX or self._pins(branch[index]):
            return False
        operator = branch[index]
        on_input = _on_input(condition, operator, self._info)
        if on_input is not None and self._place(on_input, branch, index - 1, reach - 1):
            return True
        if isinstance(operator, Match) and not operator.optional:
            return _add_to_graph(condition, operator.graph, self._info)
        if on_input is None:
            return isinstance(operator, CallSubquery) and self._enter(
                condition, operator, reach - 1
            )
        if isinstance(operator, Filter) or (isinstance(operator, Projection) and operator.is_map):
            return False
        branch.insert(index, Filter([on_input]))
        return True

    def _pins(self, operator: Operator) -> bool:
        if id(operator) not in self._pinned:
            self._pinned[id(operator)] = pins_rows(operator)
        return self._pinned[id(operator)]

    def _enter(self, condition: Expression, call: CallSubquery, reach: int) -> bool:
        """Push a condition on its columns into a subquery, unless that adds to its correlation."""
        query, others = call.query, slots_of(condition) - slots_bound(call)
        copied = (len(query.branches) - 1) * len(list(condition.walk()))
        self._steps += copied + sum(map(len, query.branches))
        if self._steps > _STEPS_MAX or call.optional or nested_in([condition]):
            return False
        if others and others - slots_read(call):
            return False
        if query.distinct and len(query.branches) > 1 and _splits_groups(condition, self._info):
            return False
        unfiltered = [
            branch
            for branch in query.branches
            if not self._place(condition, branch, len(branch) - 1, reach)
        ]
        if len(unfiltered) == len(query.branches):
            return False
        for branch in unfiltered:
            branch.append(Filter([condition]))
        return True


def _merge_with_scan(
    conditions: list[Expression], earlier: list[Operator], info: StatementInfo
) -> bool:
    """A scan by labels has no partial matches, so the filter after it needs no prefilters."""
    match earlier[-1:]:
        case [Match(Graph([node], [], [], labels) as graph, optional=False)] if graph.declares:
            whole = Connective("AND", conditions)
            return (
                all(isinstance(test, HasLabels) and test.subject == Slot(node) for test in labels)
                and all(slots_of(condition) == {node} for condition in conditions)
                and not any(
                    isinstance(part, Call) and part.name in _LOOKUPS for part in whole.walk()
                )
                and all(_add_to_graph(condition, graph, info) for condition in conditions)
            )
    return False


def _is_on_input(condition: Expression, graph: Graph) -> bool:
    """Labels stay in their pattern, whose estimates need them."""
    if isinstance(condition, HasLabels | Prefilter) or nested_in([condition]):
        return False
    slots = slots_of(condition)
    return bool(slots) and slots.isdisjoint(graph.declares)


def _on_input(condition: Expression, operator: Operator, info: StatementInfo) -> Expression | None:
    """Return the condition on an operator's input that equals ``condition`` on its output."""
    bound = slots_of(condition) & slots_bound(operator)
    if not isinstance(operator, Projection):
        keeps_rows = isinstance(operator, Match) and operator.optional
        return None if bound or (not keeps_rows and nested_in([condition])) else condition
    if operator.is_grouping and (
        not operator.values or nested_in([condition]) or _splits_groups(condition, info)
    ):
        return None
    if bound:
        condition = _with_fields(condition, dict(operator.values), info)
        bound &= slots_of(condition)
    values = {
        slot: value for slot, value in operator.values if slot in bound and is_trivial(value, info)
    }
    if bound - values.keys():
        return None
    return substituted(condition, values) if bound else condition


def _with_fields(
    expression: Expression, values: dict[int, Expression], info: StatementInfo
) -> Expression:
    """Replace each field of a projected map by its value, if that is a mere lookup."""
    subject = expression
    while isinstance(subject, Property):
        subject = subject.subject
    if isinstance(subject, Slot) and subject is not expression and subject.index in values:
        value = _field(expression, values[subject.index])
        is_lookup = isinstance(value, Property) and is_trivial(value, info)
        return replace(value, end=0) if value is not None and is_lookup else expression
    return expression.rebuilt(lambda part: _with_fields(part, values, info))


def _field(lookup: Expression, root: Expression) -> Expression | None:
    """Return the value of a chain of properties that starts at ``root``, if the text shows it."""
    if not isinstance(lookup, Property):
        return root
    match _field(lookup.subject, root):
        case MapOf(keys, entries):
            return dict(zip(keys, entries, strict=True)).get(lookup.key)
        case MapProjection(subject, everything, keys, entries):
            default = replace(lookup, subject=subject) if everything else None
            value = dict(zip(keys, entries, strict=True)).get(lookup.key, default)
            is_null_with_map = isinstance(value, Property) and value.subject == subject
            return value if is_null_with_map else None
        case Call("properties", [subject]) | (Slot() as subject):
            return replace(lookup, subject=subject)
    return None


def _splits_groups(expression: Expression, info: StatementInfo) -> bool:
    """Return True if it may tell equivalent keys apart, as ``toString`` does for 1 and 1.0."""
    compares = isinstance(expression, Binary) and expression.operator in COMPARISONS
    if compares or isinstance(
        expression, Slot | Property | HasLabels | Unary | Connective | Prefilter
    ):
        return any(_splits_groups(part, info) for part in expression.parts())
    return any(info.kinds[slot] not in Kind.ELEMENT | Kind.PATH for slot in slots_of(expression))


def _add_to_graph(condition: Expression, graph: Graph, info: StatementInfo) -> bool:
    """A condition on the inside of a shortest path is refused: it would select another path."""
    slots, testable = slots_of(condition), graph.declares
    if graph.selector is not None:
        testable = {graph.links[0].left, graph.links[-1].right}
    elif any(link.shortest for link in graph.links):
        testable = set(graph.nodes)
    own = slots & graph.declares
    if own - testable or (not own and nested_in([condition])):
        return False
    match condition.condition if isinstance(condition, Prefilter) else condition:
        case Unary("IS NOT NULL", Slot()) if own:
            return True
        case HasLabels(_, labels):
            info.labels.update(labels.names("all") or ())
        case Connective("OR"):
            info.has_choices = True
    graph.conditions.append(condition)
    info.has_choices |= slots != own
    return True
