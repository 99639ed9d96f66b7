"""Order advice: finds two clauses whose result depends on an order that databases do not share.

1. A pattern in a call loop (``lazy_calls.py``) finds only what the calls so far have written.
2. In a write group (``write_groups.py``), one tied row may overwrite what another has written.

The findings become notifications, and change no plan. In doubt there is none: a node that is found
by an equality is taken to be the only one, and nodes with different labels to be different nodes.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from itertools import chain, combinations, islice
from typing import Final, NamedTuple

from cluster_core.cypher.binder.bound_tree import (
    CallProcedure,
    CallSubquery,
    Clause,
    Foreach,
    Graph,
    IdComparison,
    Match,
    Merge,
    Projection,
    Query,
    Unwind,
    Update,
)
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.logical.analysis import children, operators_of, parts_of, writes
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.notifications import Mistake
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.clauses import Change, SetLabels, SetProperties, SetProperty
from cluster_core.cypher.parser.expressions import Constant, Expression, Slot
from cluster_core.cypher.write_order.procedure_effects import effects_of
from cluster_core.cypher.write_order.unsorted_lists import UnsortedLists
from cluster_core.cypher.write_order.walks import has_anchored_walk
from cluster_core.cypher.write_order.write_groups import write_groups

__all__ = ["patterns_after_calls", "unordered_writes"]

_CHANGES_MAX: Final = 64
"""Only so many changes of a write group are compared, each with each."""


def patterns_after_calls(query: Query, info: StatementInfo) -> Iterator[Mistake]:
    """Yield the first pattern of each call loop that may find what the loop's calls write."""
    clauses = operators_of(query)
    if info.procedures and (loops := [*_call_loops(clauses)]):
        dependencies, labels = Dependencies(query, info), dict[int, list[str]]()
        for part in chain.from_iterable(map(parts_of, clauses)):
            labels |= _labels_in(part.graph) if isinstance(part, Match | Merge) else {}
        for loop in loops:
            for call, pattern in islice(_patterns_in(loop, dependencies, labels), 1):
                named = f"`{_pattern(pattern, info)}` follows `CALL {call.procedure.name}`"
                yield Mistake(pattern.start or call.start, "pattern after a call", named)


def _call_loops(clauses: Iterable[Clause]) -> Iterator[Clause]:
    for clause in clauses:
        if isinstance(clause, CallSubquery) and clause.is_call_loop:
            yield clause
        else:
            yield from _call_loops(children(clause))


def _patterns_in(
    loop: Clause, dependencies: Dependencies, labels: dict[int, list[str]]
) -> Iterator[tuple[CallProcedure, Match | Merge]]:
    """``labels`` has those of each node variable. Adding one of them again changes nothing."""
    calls: list[CallProcedure] = []
    for part in parts_of(loop):
        if isinstance(part, CallProcedure) and writes(part):
            calls.append(part)
        elif isinstance(part, Match | Merge):
            for call in calls:
                seen = dependencies.of_clause(Match(part.graph))
                match call.procedure.name, call.arguments:
                    case "apoc.create.addLabels", [Slot(node), _]:
                        seen.reads -= {("label", name) for name in labels.get(node, ())}
                if effects_of(call).is_seen_by(seen):
                    yield call, part


def _pattern(clause: Match | Merge, info: StatementInfo) -> str:
    """Name a clause by its keyword and its first new node, or its first relationship."""
    graph = clause.graph
    keyword = "MERGE" if isinstance(clause, Merge) else "OPTIONAL " * clause.optional + "MATCH"
    labels = _labels_in(graph)
    for node in graph.nodes:
        if node in graph.declares and (node in labels or not graph.links):
            return f"{keyword} ({':'.join([info.names[node], *labels.get(node, ())])})"
    for link in graph.links:
        types = ":" + "|".join(link.types) if link.types else ""
        return f"{keyword} ({info.names[link.left]})-[{types}]-({info.names[link.right]})"
    return keyword


def _labels_in(graph: Graph) -> dict[int, list[str]]:
    found: dict[int, list[str]] = {}
    for condition in graph.conditions:
        match condition:
            case tree.HasLabels(Slot(slot), labels) if names := labels.names("all"):
                found.setdefault(slot, []).extend(names)
    return found


def unordered_writes(
    query: Query, info: StatementInfo, known: Assumptions, unsorted: UnsortedLists
) -> Iterator[Mistake]:
    """Yield the first two changes of each write group by which tied rows may reach one element.

    A lone ``SET`` or ``FOREACH`` with several changes counts as a group.
    """
    if query.writes and info.graphs:
        dependencies = Dependencies(query, info, known, for_write_order=True)
        for branch in query.branches:
            yield from _TiedRows(info, dependencies, unsorted).examine(branch)


class _Write(NamedTuple):
    clause: Clause
    change: Change
    slot: int


@dataclass
class _TiedRows:
    info: StatementInfo
    dependencies: Dependencies
    unsorted: UnsortedLists
    varying: set[int] = field(default_factory=set)
    """The slots whose values may differ among tied rows."""
    labels: dict[int, list[str]] = field(default_factory=dict)

    def examine(self, clauses: list[Clause]) -> Iterator[Mistake]:
        groups = [*write_groups(clauses, self.dependencies)]
        grouped = {id(clause) for group in groups for clause in group}
        lone = (it for it in clauses if isinstance(it, Update | Foreach) and id(it) not in grouped)
        groups += ([clause] for clause in lone)
        grouped.update(id(group[0]) for group in groups)
        tied: dict[int, list[_Write]] = {}
        for clause in clauses:
            if isinstance(clause, CallSubquery):
                for branch in clause.query.branches:
                    inner = replace(self, varying={*self.varying})
                    yield from inner.examine(branch)
                    self.varying |= inner.varying
            self._follow(clause)
            if id(clause) in grouped:
                tied[id(clause)] = [*self._varying_writes(clause)]
        for group in groups:
            changes = [write for clause in group for write in tied[id(clause)]][:_CHANGES_MAX]
            pairs = (pair for pair in combinations(changes, 2) if self._may_collide(*pair))
            for first, second in islice(pairs, 1):
                named = f"`{self._name(first)}` and `{self._name(second)}`"
                parameters = _parameters_of(first.change, second.change)
                yield Mistake(second.clause.start, "unordered writes", named, parameters)

    def _follow(self, clause: Clause) -> None:
        match clause:
            case Match(graph) | Merge(graph):
                self.labels |= _labels_in(graph)
                if isinstance(clause, Merge):
                    self._derive(graph.declares, graph.conditions)
                elif not has_anchored_walk(graph):
                    self.varying |= graph.declares - self._keyed(graph)
            case Unwind(source, slot) | Foreach(source, slot) if source in self.unsorted:
                self.varying.add(slot)
            case Unwind(source, slot) | Foreach(source, slot):
                self._derive([slot], [source])
            case Projection() if clause.order or (clause.aggregates and not clause.values):
                self.varying.clear()
            case Projection() if clause.limit == Constant(1):
                self.varying.clear()
            case Projection():
                for slot, value in clause.computed:
                    self._derive([slot], [value])

    def _derive(self, slots: Iterable[int], values: Iterable[Expression]) -> None:
        if any(map(self._varies, chain.from_iterable(value.walk() for value in values))):
            self.varying.update(slots)

    def _varies(self, part: Expression) -> bool:
        """The item at a place of an unsorted list is as arbitrary as the next of tied rows."""
        match part:
            case Slot(slot):
                return slot in self.varying
            case tree.Subscript(items, index) if not isinstance(index, Constant):
                return items in self.unsorted
            case tree.Call(
                "apoc.coll.pairs" | "apoc.coll.pairsmin" | "apoc.coll.zip" | "coll.zip", [items, *_]
            ):
                return items in self.unsorted
        return False

    def _keyed(self, graph: Graph) -> set[int]:
        """Return the nodes that are found by a value which tied rows share."""
        found = set()
        for test in graph.conditions:
            if isinstance(test, tree.Binary) and test.operator == "=":
                for own, value in ((test.left, test.right), (test.right, test.left)):
                    is_key = isinstance(own, tree.Property) or isinstance(test, IdComparison)
                    if is_key and slots_of(value).isdisjoint(self.varying | graph.declares):
                        found |= slots_of(own)
        return found

    def _varying_writes(self, clause: Clause) -> Iterator[_Write]:
        for part in parts_of(clause):
            if isinstance(part, Foreach):
                self._follow(part)
            for change in part.changes if isinstance(part, Update) else ():
                if isinstance(change.subject, Slot) and change.subject.index in self.varying:
                    yield _Write(clause, change, change.subject.index)

    def _may_collide(self, first: _Write, second: _Write) -> bool:
        if first.slot == second.slot:
            return False
        labels = [set(self.labels.get(write.slot, ())) for write in (first, second)]
        if all(labels) and labels[0].isdisjoint(labels[1]):
            return False
        one, other = (self.dependencies.of_clause(Update([w.change])) for w in (first, second))
        return one.overwrites(other) and not _has_same_effect(first, second)

    def _name(self, write: _Write) -> str:
        variable, operator = self.info.names[write.slot], "+="
        match write.change:
            case SetLabels(_, labels, present):
                return f"{'SET' if present else 'REMOVE'} {':'.join([variable, *labels])}"
            case SetProperty(_, Constant(str(key)), value):
                return f"{'REMOVE' if value == Constant(None) else 'SET'} {variable}.{key}"
            case SetProperty():
                return f"SET {variable}[…]"
            case SetProperties(replace=True):
                operator = "="
        return f"SET {variable} {operator} …"


def _has_same_effect(first: _Write, second: _Write) -> bool:
    """Return True if both give an element the same label or value, whichever row they have."""
    if isinstance(first.change, SetLabels) and isinstance(second.change, SetLabels):
        return first.change.present == second.change.present
    if isinstance(first.change, SetLabels) or isinstance(second.change, SetLabels):
        return False

    def renamed(value: Expression) -> Expression:
        return Slot(first.slot) if value == Slot(second.slot) else value.rebuilt(renamed)

    values = first.change.value, second.change.value
    return slots_of(values[1]) <= {second.slot} and values[0] == renamed(values[1])


def _parameters_of(first: Change, second: Change) -> tuple[str, ...]:
    """Return the names of the values of two changes, if both are parameters or lifted literals."""
    match first, second:
        case SetProperty(value=tree.Parameter(one)), SetProperty(value=tree.Parameter(other)):
            return one, other
    return ()
