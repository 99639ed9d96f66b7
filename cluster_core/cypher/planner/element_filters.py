"""Element filters: tell from one node or relationship alone whether a statement may match it.

The filter of a pattern's element has the conditions that depend only on that element, on
parameters, and on the variables that ``WITH`` and ``UNWIND`` derive from those. Other conditions,
such as joins and subqueries, count as true. A relationship must also pass the filters of its ends.

An element such as ``x`` in ``(:Order {id: 1})-->(x)`` has few conditions or none. So a filter
applies only to a node that a plan can reach in its place:

1. Over a relationship that fits the pattern, and that the transaction has read.
2. As a start, by a search or lookup of the transaction that uses no other labels. If the pattern
   links the node, the write must also make such a plan follow relationships that it has not.

Precision locks use the filters. A wrong answer costs a wait or a conflict, but never correctness.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, Literal, NamedTuple

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.ids import id_test
from cluster_core.cypher.binder.queries import bind_statement
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.logical.node_usage import WITH_NODES, node_usage, parts_of
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.clauses import Query
from cluster_core.cypher.parser.expressions import Expression
from cluster_core.cypher.regex.matcher import SlowMatch
from cluster_core.cypher.runtime.context import ExecutionContext, Row
from cluster_core.cypher.runtime.expressions.closures import Closure, closure_of
from cluster_core.cypher.semantics.operators import truth
from cluster_core.cypher.values import Datum, Element, Node, NotLoaded, Relationship

__all__ = ["ElementFilters", "WrittenNode", "WrittenRelationship"]

_LABEL_TESTS: Final = (tree.HasLabels, tree.HasDynamicLabels)
_LOOPS: Final = (tree.Quantifier, tree.Comprehension, tree.Reduce)
_STEP_WORK: Final = 2
_STEPS_MAX: Final = 64
_SUBJECT: Final = -1
"""A spare slot at the end of a row, for the subject of the innermost ``CASE``."""

_Steps = list[tuple[Closure, int | None]]


class _Step(NamedTuple):
    """A condition, or with a ``slot``, a list whose items the slot takes in turn."""

    expression: Expression
    slot: int | None = None


class WrittenNode(NamedTuple):
    """A node before and after a write, and how the transaction can have reached it."""

    before: Node | None
    after: Node | None
    is_isolated: bool
    """It is new, and has no relationships."""
    searches: Sequence[tuple[str, ...]]
    """The labels of each search or lookup that finds it, before or after the write."""
    read_hops: Callable[[], Collection[tuple[str, bool, Node]] | None]
    """Returns its relationships that were read: the type, True if it is outgoing, and the other
    end, which may be unloaded. None stands for all."""
    is_read: bool = True
    """If False, it matters only if it begins to pass. Otherwise its relationships decide."""

    @property
    def is_update(self) -> bool:
        return self.before is not None and self.after is not None


class WrittenRelationship(NamedTuple):
    """A relationship before or after a write. What the tester does not know is unloaded."""

    relationship: Relationship
    is_update: bool
    half: Literal["source", "target"] | None
    """The end in whose partition it is tested, if the other's tests it too."""
    read_by: tuple[bool, bool, bool]
    """Whether it is in its source's adjacency list, in its target's, and in a scan of its type."""


class _Hop(NamedTuple):
    """A relationship that a node of a pattern needs."""

    types: tuple[str, ...] | None
    is_outgoing: bool
    far: _NodeFilter | None = None
    """The filter of its other end, unless that is an inner node of a path."""

    def admits(self, name: str, is_outgoing: bool) -> bool:
        return is_outgoing == self.is_outgoing and (not self.types or name in self.types)


class _NodeFilter(NamedTuple):
    slot: int
    steps: _Steps
    labels: frozenset[str] = frozenset()
    """A node needs all of them."""
    is_selective: bool = False
    """It has conditions other than labels."""
    hops: Sequence[_Hop] = ()
    """If there are any, it is *linked*: a node needs one of them."""
    start_labels: frozenset[str] | None = None
    """A search for this node uses no other labels. None if it may use any."""
    is_complete: bool = False
    """A plan that starts at this node follows its relationships whenever the steps pass."""
    can_start: bool = True

    def admits(self, node: Node | None) -> bool:
        return node is not None and self.labels.issubset(node.current_labels())

    def may_start_at(self, node: WrittenNode) -> bool:
        labels = self.start_labels
        return self.can_start and any(
            labels is None or labels.issuperset(search) for search in node.searches
        )


class _RelationshipFilter(NamedTuple):
    slot: int
    steps: _Steps
    types: tuple[str, ...] | None
    source: _NodeFilter
    target: _NodeFilter

    def admits(self, relationship: Relationship) -> bool:
        return not self.types or relationship.type in self.types

    def deciding_half(self, read_by: tuple[bool, bool, bool]) -> Literal["source", "target"]:
        """The partitions of both ends get the same answer, so exactly one of them decides."""
        is_source_read, is_target_read, is_scanned = read_by
        is_source_settled = is_source_read or (is_scanned and not self.source.is_selective)
        needs_target = self.target.steps and not is_target_read
        return "target" if needs_target and is_source_settled and not self.steps else "source"


class ElementFilters:
    """The filters of one statement, given the names of the ``parameters`` that are known."""

    def __init__(self, syntax: Query, parameters: frozenset[str]) -> None:
        query, info = bind_statement(syntax)
        self._parameters = parameters
        self._slot_count = len(info.names) + 1
        self._has_procedures = bool(info.procedures)
        returns_nodes = any(info.kinds[slot] & WITH_NODES for slot in query.columns.values())
        self._usage = None if returns_nodes else node_usage(query, info)
        parts = list(parts_of(query))
        self._definitions = dict(_definitions_in(parts))
        self._ranks = any(map(_ranks, parts))
        self._nodes: list[_NodeFilter] = []
        self._relationships: list[_RelationshipFilter] = []
        graphs = [part for part in parts if isinstance(part, bound_tree.Graph)]
        later = dict(_later_conditions(parts))
        self._conditions = {id(it): it.conditions + later.get(id(it), []) for it in graphs}
        self._declaring = {slot: graph for graph in graphs for slot in graph.declares}
        self._label_tests = [it for it in parts if isinstance(it, _LABEL_TESTS)]
        for graph in graphs:
            self._add_filters(graph)

    def can_tell_apart(self, record: bytes, other: bytes) -> bool:
        return self._usage is None or self._usage.differs(record, other)

    def may_pass_to_procedure(self, written: WrittenNode | WrittenRelationship) -> bool:
        """Guess whether a procedure has read an element, for a lock that does not say so."""
        if not self._has_procedures or written.is_update:
            return self._has_procedures
        if isinstance(written, WrittenRelationship):
            return not any(it.admits(written.relationship) for it in self._relationships)
        return not any(
            it.admits(written.after or written.before) for it in self._nodes if it.can_start
        )

    def may_match(self, written: WrittenNode | WrittenRelationship, run: ExecutionContext) -> bool:
        """Raises TooLarge or Overloaded."""
        if isinstance(written, WrittenRelationship):
            run.charge(len(self._relationships))
            return any(self._matches_relationship(it, written, run) for it in self._relationships)
        run.charge(len(self._nodes))
        filters = self._nodes
        if not written.is_update:
            # A new neighbour in (:User)-->() comes with a relationship, which is tested by itself.
            node = written.after or written.before
            if written.is_isolated:
                filters = [it for it in filters if not it.hops]
            elif any(it.labels and it.admits(node) for it in filters):
                filters = [it for it in filters if it.steps or not it.hops]
        return any(self._matches_node(it, written, run) for it in filters)

    def _matches_node(self, test: _NodeFilter, node: WrittenNode, run: ExecutionContext) -> bool:
        passed, passes = (
            version is not None and test.admits(version) and self._accepts(test, version, run)
            for version in (node.before, node.after)
        )
        if not ((passed or passes) if node.is_read else (passes and not passed)):
            return False
        if not test.hops:
            return test.may_start_at(node)
        if passes and not (passed and test.is_complete) and test.may_start_at(node):
            return True
        return node.before is not None and self._is_reached(test, node, run)

    def _is_reached(self, test: _NodeFilter, node: WrittenNode, run: ExecutionContext) -> bool:
        read = node.read_hops()
        return read is None or any(
            hop.admits(name, is_outgoing) and (hop.far is None or self._accepts(hop.far, far, run))
            for hop in test.hops
            for name, is_outgoing, far in read
        )

    def _matches_relationship(
        self, test: _RelationshipFilter, written: WrittenRelationship, run: ExecutionContext
    ) -> bool:
        relationship = written.relationship
        return (
            test.admits(relationship)
            and written.half in (None, test.deciding_half(written.read_by))
            and self._accepts(test, relationship, run)
            and self._accepts(test.source, relationship.source, run)
            and self._accepts(test.target, relationship.target, run)
        )

    def _accepts(
        self, test: _NodeFilter | _RelationshipFilter, element: Element, run: ExecutionContext
    ) -> bool:
        row: Row = [None] * self._slot_count
        row[test.slot] = element
        return _passes(test.steps, row, run)

    def _add_filters(self, graph: bound_tree.Graph) -> None:
        ends = {end for link in graph.links for end in (link.left, link.right)}
        nodes = {slot: self._node_filter(slot, graph) for slot in sorted({*graph.nodes, *ends})}
        hops = defaultdict[int, list[_Hop]](list)
        for link in graph.links:
            for slot, hop in _hops_of(link, graph, nodes):
                hops[slot].append(hop)
            if link.length:  # the inner nodes of its path
                either = [_Hop(link.types, True), _Hop(link.types, False)]
                self._nodes.append(_NodeFilter(link.slot, [], hops=either, can_start=False))
            if link.slot in graph.declares and link.body is None:
                self._relationships += self._relationship_filters(link, graph, nodes)
        declared = (slot for slot in graph.nodes if slot in graph.declares)
        self._nodes += (nodes[slot]._replace(hops=hops[slot]) for slot in declared)

    def _node_filter(self, slot: int, graph: bound_tree.Graph) -> _NodeFilter:
        """A node that an earlier pattern has bound keeps the conditions of that pattern."""
        conditions = self._conditions[id(graph)]
        if slot not in graph.declares and slot in self._declaring:
            conditions = self._declaring[slot].conditions + conditions
        steps = self._steps(slot, conditions)
        decided = {id(step.expression) for step in steps}
        own = {slot, *(path.slot for path in graph.paths)}
        relevant = [it for it in conditions if not own.isdisjoint(self._inputs(it))]
        tests = (it for it in relevant if id(it) in decided)
        others = [tree.Slot(other) for other in self._declaring if other != slot]
        return _NodeFilter(
            slot,
            _compiled(steps),
            frozenset(_labels_of(slot, conditions)),
            is_selective=not all(isinstance(it, tree.HasLabels) for it in tests),
            start_labels=_labels_in(it for it in self._label_tests if it.subject not in others),
            is_complete=not self._ranks and decided.issuperset(map(id, relevant)),
        )

    def _relationship_filters(
        self, link: bound_tree.Link, graph: bound_tree.Graph, nodes: dict[int, _NodeFilter]
    ) -> Iterator[_RelationshipFilter]:
        if link.length:
            anywhere = _NodeFilter(link.slot, [])
            yield _RelationshipFilter(link.slot, [], link.types, anywhere, anywhere)
            return
        steps = _compiled(self._steps(link.slot, self._conditions[id(graph)]))
        for source, target in _orientations(link):
            yield _RelationshipFilter(link.slot, steps, link.types, nodes[source], nodes[target])

    def _inputs(self, expression: Expression) -> set[int]:
        """Return the slots that ``expression`` reads, also through derived variables."""
        slots, waiting = set[int](), [expression]
        while waiting:
            for part in waiting.pop().walk():
                if isinstance(part, tree.Slot) and part.index not in slots:
                    slots.add(part.index)
                    if (source := self._definitions.get(part.index)) is not None:
                        waiting.append(source)
        return slots

    def _steps(self, slot: int, conditions: list[Expression]) -> list[_Step]:
        """Return the conditions that ``slot`` decides, each after the variables that it needs."""
        steps = list[_Step]()
        for condition in conditions:
            extended = steps.copy()
            if self._add_step(_Step(condition), extended, slot, _STEPS_MAX):
                steps = extended
        return steps

    def _add_step(self, step: _Step, steps: list[_Step], element: int, depth_left: int) -> bool:
        """Append ``step`` and its inputs. Return False if it cannot be evaluated."""
        parts = list(step.expression.walk())
        if not depth_left or not all(map(self._is_supported, parts)):
            return False
        bound = [tree.Slot(element), *(it.variable for it in parts if isinstance(it, _LOOPS))]
        bound += (it.accumulator for it in parts if isinstance(it, tree.Reduce))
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
        return not isinstance(part, bound_tree.Nested)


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


def _ranks(part: object) -> bool:
    """A plan may read the first rows of a ranking in the order of an index, and skip the rest."""
    if not isinstance(part, bound_tree.Projection):
        return False
    has_extreme = any(call.name in ("min", "max") for _, call in part.aggregates)
    return has_extreme or (bool(part.order) and part.has_window)


def _orientations(link: bound_tree.Link) -> list[tuple[int, int]]:
    """Return the source and the target for each direction that ``link`` allows."""
    forward, backward = (link.left, link.right), (link.right, link.left)
    if link.body is not None or link.direction == "both":
        return [forward, backward]
    return [forward if link.direction == "out" else backward]


def _hops_of(
    link: bound_tree.Link, graph: bound_tree.Graph, nodes: dict[int, _NodeFilter]
) -> Iterator[tuple[int, _Hop]]:
    """Yield the ends of ``link`` with the relationships that they need.

    The ends of an empty path are one node. The end with more conditions stands for it.
    """
    anchor = None
    if link.length is not None and link.length[0] == 0:
        ends = link.left, link.right
        anchor = max(ends, key=lambda end: (end not in graph.declares, len(nodes[end].steps), -end))
    for source, target in _orientations(link):
        for end, far, is_outgoing in ((source, target, True), (target, source, False)):
            if end != anchor:
                is_single = link.length is None and link.body is None
                yield end, _Hop(link.types, is_outgoing, nodes[far] if is_single else None)


def _labels_in(tests: Iterable[Expression]) -> frozenset[str] | None:
    """Return all labels that the label ``tests`` name, or None if they compute some."""
    parts = list(parts_of(list(tests)))
    if any(isinstance(part, tree.HasDynamicLabels) for part in parts):
        return None
    terms = (term for part in parts if isinstance(part, tree.Labels) for term in part.terms)
    return frozenset(term for term in terms if isinstance(term, str))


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
        except CypherError, NotLoaded, SlowMatch:
            if slot is not None:
                return True
    return True


def _bind_each(items: Datum, slot: int, row: Row, run: ExecutionContext) -> Iterator[None]:
    for item in items if type(items) is list else () if items is None else (items,):
        run.charge(_STEP_WORK)
        row[slot] = item
        yield


def _compiled(steps: list[_Step]) -> _Steps:
    return [(_compile(step.expression), step.slot) for step in steps]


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
        case tree.Reduce(tree.Slot(total), initial, tree.Slot(slot), source, step):
            return partial(_reduce, total, slot, list(map(_compile, (initial, source, step))))
        case tree.Case(subject) if subject is not None:
            return partial(_choose, _compile(subject), _compile(replace(expression, subject=None)))
        case tree.CaseSubject():
            return lambda row, _: row[_SUBJECT]
    return closure_of(expression, _compile)


def _comprehend(slot: int, parts: list[Closure], row: Row, run: ExecutionContext) -> Datum:
    source, condition, result = parts
    if (items := source(row, run)) is None:
        return None
    bindings = _bind_each(items, slot, row, run)
    return [result(row, run) for _ in bindings if truth(condition(row, run))]


def _choose(subject: Closure, branches: Closure, row: Row, run: ExecutionContext) -> Datum:
    outer, row[_SUBJECT] = row[_SUBJECT], subject(row, run)
    chosen = branches(row, run)
    row[_SUBJECT] = outer
    return chosen


def _reduce(total: int, slot: int, parts: list[Closure], row: Row, run: ExecutionContext) -> Datum:
    initial, source, step = parts
    row[total] = initial(row, run)
    if (items := source(row, run)) is None:
        return None
    for _ in _bind_each(items, slot, row, run):
        row[total] = step(row, run)
    return row[total]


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
