"""Unsorted lists: finds the lists that are collected from matches which nothing has ordered.

The order of their items depends on CIDs, so ``UNWIND`` leaves them tied (``row_positions.py``).
A list stays unsorted in a container, in the parameters of dynamic Cypher, when it is filtered,
mapped or sliced, and in a function that does not order its items (``list_functions.py``). Any other
list counts as ordered. That is the safe default: the order that a list happens to have always gives
a valid result.
"""

from collections.abc import Iterable
from dataclasses import replace

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.bound_tree import Clause, Nested, Projection, Query
from cluster_core.cypher.list_paths import ITEM, ITSELF, NO_LISTS, ListPaths, of_container, of_entry
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Call, Expression, Slot
from cluster_core.cypher.write_order.list_functions import (
    FLATTENING,
    SELECTING,
    as_access,
    joined_lists,
)
from cluster_core.cypher.write_order.walks import has_anchored_walk

__all__ = ["UnsortedLists"]


class UnsortedLists:
    """The analysis of one statement. It also tells each procedure about its ``params``."""

    def __init__(self, query: Query, parameters: ListPaths) -> None:
        self._parameters = parameters
        self._slots: dict[int, ListPaths] = {}
        self._collected: set[int] = set()
        """The slots of the lists that are still as they were collected."""
        self.result = self._of_query(query)
        """Those in the statement's rows, as a list of maps."""

    def __contains__(self, value: Expression) -> bool:
        return () in self._of(value)

    def has_unsorted_items(self, value: Expression) -> bool:
        return (ITEM,) in self._of(value)

    def _of_query(self, query: Query) -> ListPaths:
        is_ordered = len(query.branches) > 1 and not query.distinct
        for branch in query.branches:
            is_ordered |= self._orders_rows(branch)
        row = self._of_map(query.columns, map(Slot, query.columns.values()))
        return _of_list(row, is_ordered=is_ordered)

    def _orders_rows(self, clauses: list[Clause], *, is_ordered: bool = False) -> bool:
        """Note the lists that the clauses bind. Return False if all their rows are tied."""
        for clause in clauses:
            match clause:
                case Projection():
                    is_ordered = self._project(clause, is_ordered=is_ordered)
                case bound_tree.Unwind(source, slot):
                    self._assign(slot, of_entry(ITEM, paths := self._of(source)))
                    is_ordered |= () not in paths
                case bound_tree.Match(graph):
                    is_ordered |= has_anchored_walk(graph)
                case bound_tree.LoadCsv():
                    is_ordered = True
                case bound_tree.CallProcedure(procedure, arguments):
                    if paths := of_entry("params", self._of_map(procedure.takes, arguments)):
                        clause.procedure = replace(procedure, unsorted_parameters=paths)
                    is_ordered |= procedure.orders_records
                case bound_tree.CallSubquery(query, is_inline=True):
                    for branch in query.branches:
                        self._orders_rows(branch, is_ordered=is_ordered)
                case bound_tree.CallSubquery(query):
                    is_ordered |= () not in self._of_query(query) and bool(query.columns)
        return is_ordered

    def _project(self, projection: Projection, *, is_ordered: bool) -> bool:
        for slot, call in projection.aggregates:
            if call.name == "collect":
                self._assign(slot, self._of_items(call.arguments[0], is_ordered=is_ordered))
                self._collected.add(slot)
        for slot, value in (*projection.computed, *projection.results):
            self._assign(slot, self._of(value))
            if self._is_collected(value):
                self._collected.add(slot)
        is_one_row = bool(projection.aggregates) and not projection.values
        return not is_one_row and (is_ordered or bool(projection.order))

    def _is_collected(self, value: Expression) -> bool:
        return isinstance(value, Slot) and value.index in self._collected

    def _assign(self, slot: int, paths: ListPaths) -> None:
        """A column of a ``UNION`` is assigned in each branch."""
        self._slots[slot] = self._slots.get(slot, paths) & paths

    def _of(self, value: Expression | None) -> ListPaths:
        match value := value and as_access(value):
            case Slot(slot):
                return self._slots.get(slot, NO_LISTS)
            case tree.Parameter(name):
                return of_entry(name, self._parameters)
            case tree.Property(subject, key):
                return of_entry(key, self._of(subject))
            case tree.Subscript(subject) | Call("head" | "last", [subject]):
                return of_entry(ITEM, self._of(subject))
            case tree.MapOf(keys, values) | tree.MapProjection(_, _, keys, values):
                return self._of_map(keys, values)
            case tree.ListOf(items):
                return of_container(ITEM, self._of_any(items))
            case tree.Case(_, _, results, otherwise):
                return self._of_any([*results, otherwise])
        return self._of_derived_list(value)

    def _of_derived_list(self, value: Expression | None) -> ListPaths:
        match value:
            case tree.Slice(source) | tree.Comprehension(_, source, _, None):
                return self._of(source)
            case tree.Comprehension(_, source, _, result):
                return self._of_items(result, is_ordered=source not in self)
            case Nested("COLLECT" | "FIRST", query):
                is_ordered = () not in self._of_query(query)
                item = self._of_any(map(Slot, query.columns.values()))
                return item if value.kind == "FIRST" else _of_list(item, is_ordered=is_ordered)
        if joined := [part for part in joined_lists(value) if not _is_empty(part)]:
            return self._of(joined[0]) if len(joined) == 1 else NO_LISTS  # see list_parts.py
        return self._of_call(value) if isinstance(value, Call) else NO_LISTS

    def _of_call(self, call: Call) -> ListPaths:
        match call.name, call.arguments:
            case "coalesce", choices:
                return self._of_any(choices)
            case name, [source, *_] if name in SELECTING:
                return self._of(source)
            case name, [source, *_] if name in FLATTENING:
                return ITSELF if self._of(source) >= {(), (ITEM,)} else NO_LISTS
        return self._of_regrouped(call)

    def _of_regrouped(self, call: Call) -> ListPaths:
        match call.name, call.arguments:
            case "apoc.coll.frequencies", [source]:
                return ITSELF & self._of(source)
            case "apoc.coll.partition", [source, _]:
                paths = self._of(source)
                return _of_list(paths, is_ordered=() not in paths)
            case "apoc.coll.zip" | "coll.zip", lists:
                # A list that is zipped with its own tail gives pairs of neighbours.
                are_aligned = all(map(self._is_collected, lists))
                unsorted = sum(items in self for items in lists)
                return ITSELF if unsorted == 1 or (unsorted and are_aligned) else NO_LISTS
            case "apoc.map.groupbymulti", [source, _]:
                return of_container(ITEM, self._of(source))
        return NO_LISTS

    def _of_items(self, item: Expression | None, *, is_ordered: bool) -> ListPaths:
        """Return the paths of a list of ``item``. A single item such as ``[n]`` has no order."""
        is_single = isinstance(item, tree.ListOf) and len(item.items) == 1 and not is_ordered
        paths = self._of(item) | (ITSELF if is_single else NO_LISTS)
        return _of_list(paths, is_ordered=is_ordered)

    def _of_any(self, choices: Iterable[Expression | None]) -> ListPaths:
        """Return what holds for all choices, without stand-ins such as ``[]`` and ``[null]``."""
        found = [self._of(choice) for choice in choices if not _is_stand_in(choice)]
        return found[0].intersection(*found) if found else NO_LISTS

    def _of_map(self, keys: Iterable[str], values: Iterable[Expression]) -> ListPaths:
        return NO_LISTS.union(*map(of_container, keys, map(self._of, values)))


def _of_list(item: ListPaths, *, is_ordered: bool) -> ListPaths:
    return of_container(ITEM, item) | (NO_LISTS if is_ordered else ITSELF)


def _is_empty(value: Expression) -> bool:
    return value in (tree.ListOf([]), tree.ListOf([tree.Constant(None)]))


def _is_stand_in(value: Expression | None) -> bool:
    if isinstance(value, tree.ListOf):
        return len(value.items) < 2 and all(map(_is_stand_in, value.items))
    return value is None or isinstance(value, tree.Constant)
