"""Element filters: tell from one node or relationship alone whether a statement may match it.

The filter of a pattern's element has the conditions that depend only on that element, on
parameters, and on the variables that ``WITH`` and ``UNWIND`` derive from those. Other conditions,
such as joins and subqueries, count as true.

Precision locks use the filters. A wrong answer costs a wait or a conflict, but never correctness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache, partial
from typing import Final, NamedTuple

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.ids import id_test
from cluster_core.cypher.binder.queries import bind_statement
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.logical.node_usage import WITH_NODES, node_usage, parts_of
from cluster_core.cypher.operators import truth
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.clauses import Query
from cluster_core.cypher.parser.expressions import Expression
from cluster_core.cypher.regex.matcher import SlowMatch
from cluster_core.cypher.runtime.context import ExecutionContext, Row
from cluster_core.cypher.runtime.expressions.closures import Closure, closure_of
from cluster_core.cypher.values import Datum, Element, Node, NotLoaded, Relationship

__all__ = ["ElementFilters"]

_UNSUPPORTED: Final = (bound_tree.Nested, tree.Reduce, tree.CaseSubject)
_STEP_WORK: Final = 2
_STEPS_MAX: Final = 64


class _Step(NamedTuple):
    """A condition, or with a ``slot``, a list whose items the slot takes in turn."""

    expression: Expression
    slot: int | None = None


class _Filter(NamedTuple):
    """The test for one element of a pattern."""

    kind: type[Element]
    slot: int
    steps: list[tuple[Closure, int | None]]
    labels: frozenset[str]
    """A node needs all of them, and a relationship one, if there are any."""
    is_linked: bool = False
    sources: Sequence[_Filter] = ()
    """The source of a relationship must pass one of them, if there are any."""

    def admits(self, element: Element) -> bool:
        if isinstance(element, Relationship):
            return self.kind is Relationship and (not self.labels or element.type in self.labels)
        assert isinstance(element, Node)
        return self.kind is Node and self.labels.issubset(element.current_labels())


class ElementFilters:
    """The filters of one statement, given the names of the ``parameters`` that are known."""

    def __init__(self, syntax: Query, parameters: frozenset[str]) -> None:
        query, info = bind_statement(syntax)
        self._parameters = parameters
        self._slot_count = len(info.names)
        self._has_procedures = bool(info.procedures)
        returns_nodes = any(info.kinds[slot] & WITH_NODES for slot in query.columns.values())
        self._usage = None if returns_nodes else node_usage(query, info)
        parts = list(parts_of(query))
        self._reads_others = self._has_procedures or any(
            isinstance(part, bound_tree.Link) and part.length for part in parts
        )
        """It reads elements that have no filter, such as the inner nodes of a path."""
        self._definitions = dict(_definitions_in(parts))
        later = dict(_later_conditions(parts))
        self._filters = [
            element_filter
            for graph in parts
            if isinstance(graph, bound_tree.Graph)
            for element_filter in self._filters_of(graph, later.get(id(graph), []))
        ]

    def can_tell_apart(self, record: bytes, other: bytes) -> bool:
        return self._usage is None or self._usage.differs(record, other)

    def may_match(
        self, element: Element, run: ExecutionContext, *, is_isolated: bool, is_update: bool
    ) -> bool:
        """``is_isolated`` marks a node without relationships, and ``is_update`` an element that
        is neither created nor deleted. Raises TooLarge or Overloaded.
        """
        if is_update and self._reads_others:
            return True
        run.charge(len(self._filters))
        filters = [candidate for candidate in self._filters if candidate.admits(element)]
        if not filters:
            return self._has_procedures
        # A new neighbour in (:User)-->() comes with a relationship, which is tested by itself.
        is_named = not is_update and any(candidate.labels for candidate in filters)
        return any(
            self._accepts(candidate, element, run)
            for candidate in filters
            if not (candidate.is_linked and (is_isolated or (is_named and not candidate.steps)))
        )

    def _accepts(self, element_filter: _Filter, element: Element, run: ExecutionContext) -> bool:
        row: Row = [None] * self._slot_count
        row[element_filter.slot] = element
        if not _passes(element_filter.steps, row, run):
            return False
        if not (isinstance(element, Relationship) and element_filter.sources):
            return True
        return any(self._accepts(end, element.source, run) for end in element_filter.sources)

    def _filters_of(self, graph: bound_tree.Graph, later: list[Expression]) -> Iterator[_Filter]:
        conditions = graph.conditions + later
        required = [link for link in graph.links if link.length is None or link.length[0] > 0]
        linked = {end for link in required for end in (link.left, link.right)}

        @cache
        def of_node(slot: int) -> _Filter:
            labels = frozenset(_labels_of(slot, conditions))
            return _Filter(Node, slot, self._steps(slot, conditions), labels, slot in linked)

        yield from (of_node(slot) for slot in graph.nodes if slot in graph.declares)
        for link in graph.links:
            if link.slot in graph.declares and link.body is None:
                steps = [] if link.length else self._steps(link.slot, conditions)
                ends = {"out": [link.left], "in": [link.right], "both": [link.left, link.right]}
                sources = [] if link.length else list(map(of_node, ends[link.direction]))
                types = frozenset(link.types or ())
                yield _Filter(Relationship, link.slot, steps, types, sources=sources)

    def _steps(self, slot: int, conditions: list[Expression]) -> list[tuple[Closure, int | None]]:
        """Compile the conditions that ``slot`` decides, each after the variables that it needs."""
        steps = list[_Step]()
        for condition in conditions:
            extended = steps.copy()
            if self._add_step(_Step(condition), extended, slot, _STEPS_MAX):
                steps = extended
        return [(_compile(step.expression), step.slot) for step in steps]

    def _add_step(self, step: _Step, steps: list[_Step], element: int, depth_left: int) -> bool:
        """Append ``step`` and its inputs. Return False if it cannot be evaluated."""
        parts = list(step.expression.walk())
        if not depth_left or not all(map(self._is_supported, parts)):
            return False
        loops = (part for part in parts if isinstance(part, tree.Quantifier | tree.Comprehension))
        bound = [tree.Slot(element), *(loop.variable for loop in loops)]
        for part in parts:
            if not isinstance(part, tree.Slot) or part in bound:
                continue
            if any(earlier.slot == part.index for earlier in steps):
                continue
            if (source := self._definitions.get(part.index)) is None:
                return False
            if not self._add_step(_Step(source, part.index), steps, element, depth_left - 1):
                return False
        steps.append(step)
        return len(steps) <= _STEPS_MAX

    def _is_supported(self, part: Expression) -> bool:
        match part:
            case tree.Parameter(name):
                return name in self._parameters
            case tree.Call(name):
                return name in FUNCTIONS and not FUNCTIONS[name].random
        return not isinstance(part, _UNSUPPORTED)


def _definitions_in(parts: list[object]) -> Iterator[tuple[int, Expression | None]]:
    """Yield each derived slot with the list of its values, or with None for a column of a union."""
    seen = set[int]()
    for part in parts:
        if isinstance(part, bound_tree.Unwind | bound_tree.Foreach):
            yield part.slot, part.source
        elif isinstance(part, bound_tree.Projection):
            for slot, value in part.computed:
                yield slot, None if slot in seen else tree.ListOf([value])
                seen.add(slot)


def _later_conditions(parts: list[object]) -> Iterator[tuple[int, list[Expression]]]:
    """Yield the ``id()`` of each query graph, with the conditions that its rows must pass next."""
    queries = (part for part in parts if isinstance(part, bound_tree.Query))
    for clauses in (branch for query in queries for branch in query.branches):
        later = list[Expression]()
        for clause in reversed(clauses):
            match clause:
                case bound_tree.Filter(conditions):
                    later = conditions + later
                case bound_tree.Match(graph, False):
                    yield id(graph), later
                    later = graph.conditions + later
                case bound_tree.Projection() if not (clause.aggregates or clause.has_window):
                    pass
                case bound_tree.Match() | bound_tree.Unwind():
                    pass
                case _:
                    later = []


def _labels_of(slot: int, conditions: list[Expression]) -> Iterator[str]:
    for condition in conditions:
        if isinstance(condition, tree.HasLabels) and condition.subject == tree.Slot(slot):
            yield from condition.labels.names("all") or ()


def _passes(steps: Sequence[tuple[Closure, int | None]], row: Row, run: ExecutionContext) -> bool:
    """A condition that fails counts as true, since the element might fail a replay too."""
    for position, (closure, slot) in enumerate(steps, 1):
        run.charge(_STEP_WORK)
        try:
            value = closure(row, run)
            if slot is not None:
                rest = steps[position:]
                return any(_passes(rest, row, run) for _ in _bind_each(value, slot, row, run))
            if not truth(value):
                return False
        except (CypherError, NotLoaded, SlowMatch):
            if slot is not None:
                return True
    return True


def _bind_each(items: Datum, slot: int, row: Row, run: ExecutionContext) -> Iterator[None]:
    for item in items if type(items) is list else () if items is None else (items,):
        run.charge(_STEP_WORK)
        row[slot] = item
        yield


def _compile(expression: Expression) -> Closure:
    """Unlike the runtime's evaluators, the result runs its loops without yielding."""
    match expression:
        case bound_tree.IdComparison():
            expression = id_test(expression)
        case tree.Quantifier(name, variable, source, condition):
            outcomes = _compile(tree.Comprehension(variable, source, None, condition))
            return lambda row, run: _quantify(name, outcomes(row, run))
        case tree.Comprehension(tree.Slot(slot) as variable, source, condition, result):
            parts = source, condition or tree.Constant(True), result or variable
            return partial(_comprehend, slot, list(map(_compile, parts)))
    return closure_of(expression, _compile)


def _comprehend(slot: int, parts: list[Closure], row: Row, run: ExecutionContext) -> Datum:
    source, condition, result = parts
    if (items := source(row, run)) is None:
        return None
    bindings = _bind_each(items, slot, row, run)
    return [result(row, run) for _ in bindings if truth(condition(row, run))]


def _quantify(name: str, outcomes: list[Datum] | None) -> bool | None:
    """The result is null if it depends on how many of the null outcomes are true."""
    if outcomes is None:
        return None
    truths = list(map(truth, outcomes))
    counts = range(truths.count(True), len(truths) - truths.count(False) + 1)
    wanted = {"all": len(truths), "single": 1}.get(name, 0)
    if wanted in counts and len(counts) > 1:
        return None
    return (wanted in counts) != (name == "any")
