"""Row positions: rewrites a plan, so that the clauses of a write group know which row is later.

Only the text orders rows. The order in which a pattern happens to yield its matches depends on
CIDs, and must not decide what is stored. So rows carry a position (``functions/positions.py``):

==========================  ================================================================
Clause                      The position of its rows
==========================  ================================================================
``UNWIND``, ``LOAD CSV``    The input row's, and then the index of the item
A variable-length link      The input row's, and then the length among the paths from one node
``ORDER BY``                The rank of the keys; among ties, the earlier position
``DISTINCT``, aggregation   That of the group's first row
``CALL { … }``              The input row's, then the branch, and the position within that
``LIMIT``                   Unchanged, but the row that reaches the limit is the latest
Any other                   The input row's, so the matches of one row are tied
==========================  ================================================================

A list that was gathered from tied rows has an arbitrary order, and its items are tied too.
A statement without a write group (``write_order.py``) stays as it is.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import partial, reduce
from itertools import takewhile
from typing import Final

from cluster_core.cypher.binder.bound_tree import (
    CallProcedure,
    CallSubquery,
    Clause,
    GroupMember,
    Link,
    LoadCsv,
    Match,
    Nested,
    Projection,
    Query,
    Unwind,
)
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.binder.type_inference import kind
from cluster_core.cypher.functions.positions import ASCENDS, FIRST_POSITION
from cluster_core.cypher.logical.analysis import is_volatile
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.logical.walks import walks_of
from cluster_core.cypher.logical.write_order import write_groups
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Binary, Call, Constant, Expression, ListOf, Slot
from cluster_core.cypher.values import Kind

__all__ = ["add_row_positions"]

_LATEST: Final = 2**62
_NEVER: Final = -1

_Conditions = frozenset[int]
"""The slots that are all true if the order of a list is defined. ``_NEVER`` stands for false."""


def add_row_positions(query: Query, info: StatementInfo, known: Assumptions) -> None:
    """Rewrite a statement and its subqueries in place."""
    if query.writes and info.writes > 1:
        _Tracer(info, Dependencies(query, info, known)).trace_query(query, is_consumed=False)


@dataclass
class _Tracer:
    """Follows the order of rows through one branch."""

    info: StatementInfo
    dependencies: Dependencies
    lists: dict[int, _Conditions] = field(default_factory=dict)
    """The conditions of the lists that each slot is or contains."""
    items: dict[int, _Conditions] = field(default_factory=dict)
    """For a slot that is a gathered list, those of its items alone."""
    ids: set[int] = field(default_factory=set)
    """The slots whose values are computed from CIDs, or at random."""
    clauses: list[Clause] = field(default_factory=list)
    position: Slot | None = None
    """None while all rows are tied."""

    def trace_query(self, query: Query, *, is_consumed: bool) -> Slot | None:
        """Rewrite a query. If its order ``is_consumed``, return each row's branch and position."""
        tracers = [
            _Tracer(self.info, self.dependencies, dict(self.lists), dict(self.items), self.ids)
            for _ in query.branches
        ]
        for tracer, branch in zip(tracers, query.branches, strict=True):
            tracer.trace_branch(branch, is_consumed=is_consumed)
            branch[:] = tracer.clauses
            for slot in query.columns.values():
                if conditions := tracer.lists.get(slot):
                    self.lists[slot] = conditions if len(tracers) == 1 else frozenset([_NEVER])
                if len(tracers) == 1 and slot in tracer.items:
                    self.items[slot] = tracer.items[slot]
        if not is_consumed or (len(tracers) == 1 and tracers[0].position is None):
            return None
        slot = self.info.slot(Kind.LIST)
        for index, (tracer, branch) in enumerate(zip(tracers, query.branches, strict=True)):
            branch.append(Projection([(slot, _joined(_list(index), tracer.position))]))
        return Slot(slot)

    def trace_branch(self, clauses: list[Clause], *, is_consumed: bool) -> None:
        groups = list(write_groups(clauses, self.dependencies))
        unseen = {id(clause) for group in groups for clause in group}
        positions: dict[int, Slot] = {}
        for clause in clauses:
            if id(clause) in unseen and self.position is not None:
                positions[id(clause)] = self.position
            unseen.discard(id(clause))
            if is_consumed or unseen:
                self._trace(clause, follows_write=bool(positions))
                continue
            self.clauses.append(clause)
            if isinstance(clause, CallSubquery):
                self._subquery(clause, is_consumed=False)
        for group in groups:
            members = [clause for clause in group if id(clause) in positions]
            key = self.info.slot()
            for member in members if len(members) > 1 else ():
                member.group = GroupMember(key, positions[id(member)], member is members[0])

    def _trace(self, clause: Clause, *, follows_write: bool) -> None:
        match clause:
            case Projection():
                self._projection(clause, follows_write=follows_write)
            case Unwind(source, slot):
                conditions = self._conditions([source])
                self._sequence(clause, conditions)
                self.lists[slot] = self._of_items(source)
                self._note_ids(slot, source)
            case Match(graph):
                self.clauses.append(clause)
                for start, link in walks_of(graph):
                    self._move_to(_joined(self.position, _list(Slot(start), self._length(link))))
            case LoadCsv():
                self._sequence(clause, frozenset())
            case CallProcedure(procedure) if procedure.reads_files:
                self._sequence(clause, frozenset())
            case CallSubquery(query) if query.columns and not clause.is_inline:
                inner = self._subquery(clause, is_consumed=True)
                sequence = Constant(0) if inner is None else self._input_number()
                self.clauses.append(clause)
                if inner is not None:  # it is null after OPTIONAL CALL, or a failed batch
                    known = Call("coalesce", [inner, _list(0)])
                    self._move_to(_joined(self.position, _list(sequence), known))
            case _:
                self.clauses.append(clause)
                if isinstance(clause, CallSubquery):
                    self._subquery(clause, is_consumed=False)
                elif isinstance(clause, CallProcedure):
                    gathered = (it for it, _ in clause.yields if self.info.kinds[it] is Kind.LIST)
                    self.lists.update(dict.fromkeys(gathered, frozenset([_NEVER])))

    def _subquery(self, call: CallSubquery, *, is_consumed: bool) -> Slot | None:
        if is_consumed or call.query.writes:
            return self.trace_query(call.query, is_consumed=is_consumed)
        return None

    def _sequence(self, clause: Clause, conditions: _Conditions) -> None:
        """Add a clause that yields a sequence of rows for each input row."""
        if _NEVER in conditions:
            self.clauses.append(clause)
            return
        sequence = self._input_number()
        self.clauses.append(clause)
        index: Expression = self._number()
        for slot in sorted(conditions):
            index = tree.Case(None, [tree.Unary("NOT", Slot(slot))], [Constant(0)], index)
        self._move_to(_joined(self.position, _list(sequence, index)))

    def _projection(self, projection: Projection, *, follows_write: bool) -> None:
        self._assign(projection.computed)
        if projection.is_grouping:
            self._group(projection)
        self._assign(pair for pair in projection.results if pair[1] != Slot(pair[0]))
        self.clauses.append(projection)
        if projection.order:
            self._sort([key.expression for key in projection.order])
        elif projection.limit is not None and follows_write and self.position is not None:
            # Neo4j finishes all earlier writes before it lets the last row pass.
            is_last = Binary("=", Binary("+", self._number(), Constant(1)), projection.limit)
            latest = _joined(
                _list(tree.Subscript(self.position, Constant(0)), _LATEST),
                tree.Slice(self.position, Constant(2), None),
            )
            self._move_to(tree.Case(None, [is_last], [latest], self.position))

    def _group(self, projection: Projection) -> None:
        """Carry the position and the conditions through a grouping, as further aggregates."""
        position, calls = self.position, list(projection.aggregates)
        if not calls and (position is None or projection.has_window):
            return  # DISTINCT passes on whole rows, and can end early

        def aggregated(call: Call, gives: Kind) -> int:
            projection.aggregates.append((slot := self.info.slot(gives), call))
            return slot

        def carried(conditions: _Conditions) -> _Conditions:
            if _NEVER in conditions:
                return frozenset([_NEVER])
            minima = (Call("min", [Slot(slot)]) for slot in sorted(conditions))
            return frozenset(aggregated(call, Kind.BOOLEAN) for call in minima)

        for slot, call in calls:
            self.lists[slot] = carried(self._conditions(call.arguments))
            self._note_ids(slot, call)
            if kind(call, self.info) is Kind.LIST:
                self.items[slot], ascends = self.lists[slot], _NEVER
                if position is not None:
                    row = _list(position, *(call.arguments if call.distinct else ()))
                    ascends = aggregated(Call(ASCENDS, [row], call.distinct), Kind.BOOLEAN)
                self.lists[slot] |= {ascends}
        for slot, _ in projection.values:
            for conditions in (self.lists, self.items):
                if slot in conditions:
                    conditions[slot] = carried(conditions[slot])
        self.position = None
        if position is not None and projection.values:
            self.position = Slot(aggregated(Call(FIRST_POSITION, [position]), Kind.LIST))

    def _sort(self, keys: list[Expression]) -> None:
        defined = list(takewhile(self._is_defined_key, keys))
        among_ties = self.position if len(defined) == len(keys) else None
        self.position = None
        if defined:
            self._move_to(_joined(_list(0, self._number(defined)), among_ties))

    def _is_defined_key(self, key: Expression) -> bool:
        is_element = kind(key, self.info) in Kind.ELEMENT | Kind.PATH
        return not (is_element or self._has_ids(key))

    # Values

    def _assign(self, values: Iterable[tuple[int, Expression]]) -> None:
        for slot, value in values:
            self.lists[slot], self.items[slot] = self._conditions([value]), self._of_items(value)
            self._note_ids(slot, value)

    def _note_ids(self, slot: int, value: Expression) -> None:
        if self._has_ids(value):
            self.ids.add(slot)

    def _has_ids(self, value: Expression) -> bool:
        return is_volatile(value) or any(
            (isinstance(part, Call) and part.name in ("id", "elementid"))
            or (isinstance(part, Slot) and part.index in self.ids)
            for part in value.walk()
        )

    def _of_items(self, value: Expression) -> _Conditions:
        if isinstance(value, Slot) and value.index in self.items:
            return self.items[value.index]
        return self._conditions(value.parts() if isinstance(value, Nested) else [value])

    def _conditions(self, values: Iterable[Expression]) -> _Conditions:
        found: set[int] = set()
        for value in values:
            match value:
                case Slot(slot):
                    found |= self.lists.get(slot, frozenset())
                case Call(name) if "coll.sort" in name:
                    pass
                case Nested("COLLECT" | "FIRST", query) if _may_have_ties(query):
                    found.add(_NEVER)
                case _:
                    found |= self._conditions(value.parts())
        return frozenset(found)

    # New operators

    def _input_number(self) -> Expression:
        return self._number() if self.clauses else Constant(0)

    def _number(self, peers: Iterable[Expression] = ()) -> Slot:
        slot = self.info.slot(Kind.INTEGER)
        self.clauses.append(Projection(row_number=slot, peers=list(peers)))
        return Slot(slot)

    def _length(self, link: Link) -> Expression:
        slot = self.info.slot(Kind.INTEGER)
        self.clauses.append(Projection([(slot, Call("size", [Slot(link.slot)]))], minimizes=True))
        return Call("coalesce", [Slot(slot), Constant(0)])  # it is null after OPTIONAL MATCH

    def _move_to(self, position: Expression) -> None:
        self.position = Slot(self.info.slot(Kind.LIST))
        self.clauses.append(Projection([(self.position.index, position)]))


def _may_have_ties(query: Query) -> bool:
    """Return True if a subquery searches the graph, and does not sort afterwards."""
    for branch in query.branches:
        for clause in reversed(branch):
            if isinstance(clause, Projection) and clause.order:
                break
            if isinstance(clause, Match | CallProcedure | CallSubquery):
                return True
    return False


def _list(*items: Expression | int) -> ListOf:
    return ListOf([Constant(item) if isinstance(item, int) else item for item in items])


def _joined(*lists: Expression | None) -> Expression:
    return reduce(partial(Binary, "+"), (part for part in lists if part is not None))
