"""Plan analysis: the slots that operators read and bind, and the operators that are barriers."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, assert_never

from cluster_core.cypher.binder.bound_tree import (
    CallProcedure,
    Create,
    Delete,
    Foreach,
    Graph,
    LoadCsv,
    Merge,
    Nested,
    NewRelationship,
    Update,
    Write,
)
from cluster_core.cypher.binder.expressions import has_guard, is_random, slots_of
from cluster_core.cypher.logical.operators import (
    CallSubquery,
    Deduplicate,
    Filter,
    Match,
    Operator,
    Projection,
    Query,
    Unwind,
)
from cluster_core.cypher.parser.clauses import Change, SetLabels, SetProperty
from cluster_core.cypher.parser.expressions import Expression, Slot
from cluster_core.cypher.procedures.registry import ALL_AGGREGATES
from cluster_core.cypher.procedures.signatures import ProceduralAggregate

__all__ = [
    "DISTANCE_MAX",
    "children",
    "end_references",
    "expressions_of",
    "free_slots",
    "gives_order",
    "is_barrier",
    "is_pure",
    "is_repeatable",
    "is_volatile",
    "live_slots",
    "nested_in",
    "operators_of",
    "parts_of",
    "pins_rows",
    "references",
    "slots_bound",
    "slots_read",
    "writes",
]

DISTANCE_MAX: Final = 32
"""A rule moves nothing across more operators, which keeps its time linear."""
_READING: Final = (Match, Filter, Projection, Unwind, Deduplicate)


# Structure


def operators_of(query: Query) -> list[Operator]:
    return [operator for branch in query.branches for operator in branch]


def expressions_of(operator: Operator) -> list[Expression]:
    """Return what an operator itself evaluates, and the slots that it reads directly."""
    found: Sequence[Expression | None]
    match operator:
        case Match(graph):
            found = _in_graph(graph)
        case Filter(conditions):
            found = conditions
        case Deduplicate(slots):
            found = list(map(Slot, slots))
        case Projection():
            keys = operator.values if operator.is_grouping else operator.computed
            found = [
                *(value for _, value in (*keys, *operator.aggregates, *operator.results)),
                *(key.expression for key in operator.order),
                *map(Slot, operator.ties),
                *operator.peers,
                operator.skip,
                operator.limit,
            ]
        case Unwind(source) | Foreach(source) | LoadCsv(source):
            found = [source]
        case CallProcedure():
            found = [*operator.arguments, operator.where]
        case CallSubquery(batching=batching):
            found = [batching.rows, batching.concurrency, batching.retry_s] if batching else []
            found = [*found, *(batching.disjoint_keys if batching else ())]
        case Create() | Merge() | Update() | Delete():
            found = list(_in_write(operator))
        case _:
            assert_never(operator)
    position = operator.group and operator.group.position
    return [expression for expression in (*found, position) if expression is not None]


def _in_graph(graph: Graph) -> list[Expression]:
    elements = (*graph.nodes, *(link.slot for link in graph.links))
    joined = (Slot(slot) for slot in elements if slot not in graph.declares)
    return [*joined, *graph.conditions, *graph.link_conditions]


def _in_write(operator: Write) -> Iterator[Expression | None]:
    match operator:
        case Create(elements):
            for element in elements:
                yield from (element.properties, *element.dynamic)
                if isinstance(element, NewRelationship):
                    yield from (Slot(element.source), Slot(element.target))
        case Merge(graph, create, on_create, on_match):
            yield from (*_in_graph(graph), *_in_write(create), *_in_changes(on_create + on_match))
        case Update(changes):
            yield from _in_changes(changes)
        case Delete(targets):
            yield from targets
        case _:
            assert_never(operator)


def _in_changes(changes: list[Change]) -> Iterator[Expression]:
    for change in changes:
        yield change.subject
        yield from change.dynamic if isinstance(change, SetLabels) else [change.value]
        if isinstance(change, SetProperty):
            yield change.key


def nested_in(expressions: Iterable[Expression]) -> list[Nested]:
    """Return the outermost subquery expressions."""
    return [part for whole in expressions for part in whole.walk() if isinstance(part, Nested)]


def children(operator: Operator) -> list[Operator]:
    """Return the operators in an operator's body, without those of subquery expressions."""
    match operator:
        case Match() | Projection() | Filter() | Unwind() | Deduplicate():
            return []
        case CallSubquery(query):
            return operators_of(query)
        case Foreach():
            return operator.clauses
        case Create() | Merge() | Update() | Delete() | LoadCsv() | CallProcedure():
            return []
        case _:
            assert_never(operator)


def parts_of(operator: Operator) -> Iterator[Operator]:
    """Yield an operator and those in it, at any depth."""
    yield operator
    for child in children(operator):
        yield from parts_of(child)
    for nested in nested_in(expressions_of(operator)):
        for child in operators_of(nested.query) if nested.plugin_call is None else ():
            yield from parts_of(child)


# Slots


def slots_bound(operator: Operator) -> set[int]:
    """Return the slots that an operator assigns."""
    slots: Iterable[int | None]
    match operator:
        case Match(graph) | Merge(graph):
            slots = graph.declares
        case Projection():
            results = (pair for pair in operator.results if pair[1] != Slot(pair[0]))
            assigned = (*operator.computed, *operator.aggregates, *results)
            slots = [*(slot for slot, _ in assigned), operator.row_number]
        case Unwind() | Foreach():
            slots = [operator.slot]
        case CallSubquery(query, _, batching):
            slots = [*query.columns.values(), batching.status if batching else None]
        case CallProcedure():
            slots = dict(operator.yields)
        case LoadCsv():
            slots = [operator.slot, operator.number_slot, operator.path_slot]
        case Create(elements, paths):
            slots = [element.slot for element in elements] + [path.slot for path in paths]
        case Filter() | Deduplicate() | Update() | Delete():
            slots = []
        case _:
            assert_never(operator)
    return {slot for slot in slots if slot is not None}


def slots_read(operator: Operator) -> set[int]:
    """Return the slots of its input that an operator reads, also within its subqueries."""
    slots = free_slots(children(operator)).union(*map(slots_of, expressions_of(operator)))
    for link in operator.graph.links if isinstance(operator, Match) else ():
        slots.difference_update(dict(link.each), link.groups)
    return slots - slots_bound(operator)


def free_slots(operators: Sequence[Operator]) -> set[int]:
    """Return the slots that ``operators`` read but do not bind: a subquery's correlation."""
    return set().union(*map(slots_read, operators)).difference(*map(slots_bound, operators))


def live_slots(later: Sequence[Operator], outputs: Iterable[int]) -> set[int]:
    """Return the slots that are live before ``later``, whose consumer reads ``outputs``."""
    return free_slots(later) | set(outputs).difference(*map(slots_bound, later))


def references(operators: Iterable[Operator]) -> Iterator[int]:
    """Yield the slot of every reference, at any depth."""
    for operator in operators:
        for expression in expressions_of(operator):
            for part in expression.walk():
                if isinstance(part, Slot):
                    yield part.index
                elif isinstance(part, Nested):
                    yield from part.query.columns.values()
                    yield from references(operators_of(part.query))
        yield from references(children(operator))


def end_references(operators: Iterable[Operator]) -> Iterator[int]:
    """Yield those :func:`references` that name a node as the end of a new relationship."""
    for operator in operators:
        if isinstance(operator, Merge):
            yield from (it for it in operator.graph.nodes if it not in operator.graph.declares)
        create = operator.create if isinstance(operator, Merge) else operator
        for element in create.elements if isinstance(create, Create) else ():
            if isinstance(element, NewRelationship):
                yield from (element.source, element.target)
        yield from end_references(children(operator))


# Effects


def writes(operator: Operator) -> bool:
    match operator:
        case Match() | Projection() | Filter() | Unwind() | Deduplicate() | LoadCsv():
            return False
        case Create() | Merge() | Update() | Delete() | Foreach():
            return True
        case CallSubquery(query, _, batching):
            return query.writes or batching is not None
        case CallProcedure(procedure):
            return procedure.writes
        case _:
            assert_never(operator)


def _is_relational(operator: Operator) -> bool:
    if isinstance(operator, CallSubquery):
        return operator.batching is None
    return isinstance(operator, _READING)


def gives_order(operator: Operator) -> bool:
    """Return True if an operator puts its rows in an order that the client may rely on."""
    match operator:
        case Projection():
            return bool(operator.order or operator.ties)
        case Unwind() | LoadCsv() | CallProcedure():
            return True
        case CallSubquery() | Foreach():
            return any(map(gives_order, children(operator)))
        case Match() | Filter() | Deduplicate() | Create() | Merge() | Update() | Delete():
            return False
        case _:
            assert_never(operator)


def is_volatile(expression: Expression) -> bool:
    """Return True if two evaluations for one row may differ, also within its subqueries."""
    queries = (nested.query for nested in nested_in([expression]))
    return is_random(expression) or not all(map(is_repeatable, queries))


def is_pure(operator: Operator) -> bool:
    """Return True if an operator only reads the graph, and gives the same rows every time."""
    return (
        _is_relational(operator)
        and not any(map(is_volatile, expressions_of(operator)))
        and all(map(is_pure, children(operator)))
    )


def is_repeatable(query: Query) -> bool:
    return all(map(is_pure, operators_of(query)))


def pins_rows(operator: Operator) -> bool:
    """Return True if rows that are dropped after an operator must not be dropped before it."""
    return (isinstance(operator, Projection) and operator.has_window) or is_barrier(operator)


def is_barrier(operator: Operator, *, may_skip_calls: bool = False) -> bool:
    """Return True if an operator must get exactly the rows that the text gives it.

    It has a write, a procedure, a file, a random function or a guard. A plugin's function may be
    random, so it counts too. A rule that neither repeats nor merges calls sets ``may_skip_calls``.
    """
    is_function = isinstance(operator, CallProcedure) and operator.procedure.is_plugin_function
    if not (_is_relational(operator) or (is_function and may_skip_calls)):
        return True
    calls = operator.aggregates if isinstance(operator, Projection) else ()
    expressions = expressions_of(operator)
    inner = (child for nested in nested_in(expressions) for child in operators_of(nested.query))
    return (
        any(isinstance(ALL_AGGREGATES.get(call.name), ProceduralAggregate) for _, call in calls)
        or any(is_random(expression) or has_guard(expression) for expression in expressions)
        or any(
            is_barrier(child, may_skip_calls=may_skip_calls)
            for child in (*children(operator), *inner)
        )
    )
