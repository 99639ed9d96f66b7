"""Row positions: rewrites a plan, so that the clauses of a write group know which row is later.

Only the text orders rows. The order in which a pattern happens to yield its matches depends on
CIDs, and must not decide what is stored. So rows carry a position (``positions.py``):

==========================  ================================================================
Clause                      The position of its rows
==========================  ================================================================
``UNWIND``, ``LOAD CSV``    The input row's, and then the index of the item
A procedure                 The input row's, and then the rank of the record
A variable-length link      The input row's, and then the length among the paths from one node
``ORDER BY``                The rank of the keys; among ties, the earlier position
``DISTINCT``, aggregation   That of the group's first row
``CALL { … }``              The input row's, then the branch, and the position within that
``LIMIT``                   Unchanged, but the row that reaches the limit is the latest
Any other                   The input row's, so the matches of one row are tied
==========================  ================================================================

A list that was collected without a sort adds no order. Its items get back the positions of their
rows, or else are tied if those were (``unsorted_lists.py``). A list that consists of such lists
keeps their ties (``list_parts.py``).
A statement without a write group (``write_groups.py``) stays as it is.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial, reduce
from itertools import dropwhile, groupby, islice, zip_longest
from typing import Final

from cluster_core.cypher.binder.bound_tree import (
    CallProcedure,
    CallSubquery,
    Clause,
    Graph,
    GroupMember,
    Link,
    LoadCsv,
    Match,
    Projection,
    Query,
    Unwind,
)
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.binder.type_inference import kind
from cluster_core.cypher.dynamic_order import POSITION
from cluster_core.cypher.logical.analysis import children, is_volatile, operators_of
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.logical.operators import FIRST_POSITION, PartPositions
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Binary, Call, Constant, Expression, ListOf, Slot
from cluster_core.cypher.values import Kind
from cluster_core.cypher.write_order.list_parts import ListParts
from cluster_core.cypher.write_order.positions import ITEM_POSITIONS
from cluster_core.cypher.write_order.unsorted_lists import UnsortedLists
from cluster_core.cypher.write_order.walks import walks_of
from cluster_core.cypher.write_order.write_groups import write_groups

__all__ = ["add_row_positions"]

_LATEST: Final = 2**62
_USES_LISTS: Final = re.compile("UNWIND|CALL", re.IGNORECASE)


def add_row_positions(
    query: Query, info: StatementInfo, known: Assumptions, unsorted: UnsortedLists
) -> None:
    """Rewrite a statement and its subqueries in place."""
    is_consumed = info.order.wants_positions and bool(query.columns)
    if is_consumed or (query.writes and (info.writes > 1 or info.procedures)):
        dependencies = Dependencies(query, info, known, for_write_order=True)
        unwound = _unwound(operators_of(query), set())
        tracer = _Tracer(info, dependencies, unsorted, unwound, ListParts(unsorted))
        if position := tracer.trace_query(query, is_consumed=is_consumed):
            info.position_slot = position.index


@dataclass
class _Tracer:
    """Follows the order of rows through one branch."""

    info: StatementInfo
    dependencies: Dependencies
    unsorted: UnsortedLists
    unwound: set[int]
    parts: ListParts
    item_positions: dict[int, Expression] = field(default_factory=dict)
    """For a list that is collected and ``unwound``, the positions of the rows of its items."""
    ids: set[int] = field(default_factory=set)
    """The slots that hold the id of an element."""
    clauses: list[Clause] = field(default_factory=list)
    position: Slot | None = None
    """None while all rows are tied."""
    is_sorted: bool = False
    """No pattern has followed the latest sort."""

    def trace_query(self, query: Query, *, is_consumed: bool) -> Slot | None:
        """Rewrite a query. If its order ``is_consumed``, return its rows' positions."""
        start = partial(replace, self, position=None, is_sorted=False)
        tracers = [
            start(clauses=[], item_positions={**self.item_positions}) for _ in query.branches
        ]
        for tracer, branch in zip(tracers, query.branches, strict=True):
            tracer.trace_branch(branch, is_consumed=is_consumed)
            branch[:] = tracer.clauses
        if len(tracers) == 1 and query.columns:
            self.item_positions |= tracers[0].item_positions
            self.parts.include(tracers[0].parts)
            self.is_sorted = tracers[0].is_sorted
        if not is_consumed or (len(tracers) == 1 and tracers[0].position is None):
            return None
        slot = self.info.slot(Kind.LIST)
        for index, (tracer, branch) in enumerate(zip(tracers, query.branches, strict=True)):
            branch.append(Projection([(slot, _joined(_list(0, index), tracer.position))]))
        return Slot(slot)

    def trace_branch(self, clauses: list[Clause], *, is_consumed: bool) -> None:
        groups = list(write_groups(clauses, self.dependencies))
        self.info.uses_positions |= bool(groups)
        unseen = {id(clause) for group in groups for clause in group}
        unseen.update(map(id, _receivers(clauses)))
        positions: dict[int, Slot] = {}
        for clause, following in zip_longest(clauses, clauses[1:]):
            if parameters := _parameters_of(clause):
                self._pass_positions(parameters)
            elif id(clause) in unseen and self.position is not None:
                positions[id(clause)] = self.position
            unseen.discard(id(clause))
            if is_consumed or unseen:
                self._trace(clause, following, follows_write=bool(positions))
                continue
            self.clauses.append(clause)
            if isinstance(clause, CallSubquery):
                self._subquery(clause, is_consumed=False)
        for group in groups:
            members = [clause for clause in group if id(clause) in positions]
            key = self.info.slot()
            for member in members if len(members) > 1 else ():
                member.group = GroupMember(key, positions[id(member)], member is members[0])

    def _trace(self, clause: Clause, following: Clause | None, *, follows_write: bool) -> None:
        match clause:
            case Projection():
                self._projection(clause, follows_write=follows_write)
            case Unwind(source) if positions := self._positions_to_unwind(source):
                self._restore(clause, positions)
            case Unwind(source) if source not in self.unsorted:
                self._sequence(clause)
            case Match(graph):
                self.clauses.append(clause)
                self.is_sorted = False
                for start, link in () if _merges_paths(following, graph) else walks_of(graph):
                    self._move_to(_joined(self.position, _list(Slot(start), self._length(link))))
            case LoadCsv():
                self._sequence(clause)
            case CallProcedure(procedure) if procedure.orders_records:
                self._procedure(clause)
            case CallSubquery(query) if query.columns and not clause.is_inline:
                inner = self._subquery(clause, is_consumed=True)
                sequence = Constant(0) if inner is None else self._input_number()
                self.clauses.append(clause)
                if inner is not None:  # it is null after OPTIONAL CALL, or a failed batch
                    known = Call("coalesce", [inner, _list(0, 0)])
                    self._move_to(_joined(self.position, _list(sequence, 0), known))
            case _:
                self.clauses.append(clause)
                if isinstance(clause, CallSubquery):
                    self._subquery(clause, is_consumed=False)

    def _subquery(self, call: CallSubquery, *, is_consumed: bool) -> Slot | None:
        if is_consumed or call.query.writes:
            return self.trace_query(call.query, is_consumed=is_consumed)
        return None

    def _sequence(self, clause: Clause, peers: Iterable[Expression] = ()) -> None:
        """Add a clause that yields a sequence of rows for each input row."""
        sequence = self._input_number()
        self.clauses.append(clause)
        self._move_to(_joined(self.position, _list(sequence, self._number(peers))))

    def _procedure(self, call: CallProcedure) -> None:
        procedure, output = call.procedure, Slot(self.info.slot())
        if procedure.gives_positions:
            sequence = self._input_number()
            call.yields.append((output.index, len(procedure.gives)))
            self.clauses.append(call)
            known = Call("coalesce", [output, _list()])  # it is null after OPTIONAL CALL
            self._move_to(_joined(self.position, _list(sequence, 0), known))
        elif procedure.ranked_by is None:
            self._sequence(call)
        else:
            call.yields.append((output.index, procedure.ranked_by))
            self._sequence(call, [output])
            self.is_sorted = True

    def _restore(self, unwind: Unwind, positions: Expression) -> None:
        """Unwind a list together with the positions of its items."""
        sequence, index = self._input_number(), Slot(self.info.slot(Kind.INTEGER))
        source = unwind.source
        if isinstance(positions, PartPositions):  # ``+`` makes a list of any other value
            source, positions = map(self._computed, (Binary("+", ListOf([]), source), positions))
        size = Call("coalesce", [Call("size", [source]), Constant(0)])
        self.clauses += (
            Unwind(Call("range", [Constant(0), Binary("-", size, Constant(1))]), index.index),
            Projection([(unwind.slot, tree.Subscript(source, index))]),
        )
        within = Call("coalesce", [tree.Subscript(positions, index), _list(0, index)])
        self._move_to(_joined(self.position, _list(sequence, 0), within))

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
        """Carry the positions through a grouping, as further aggregates."""
        position, calls = self.position, list(projection.aggregates)
        if not calls and (position is None or projection.has_window):
            return  # DISTINCT passes on whole rows, and can end early

        def aggregated(name: str, *arguments: Expression, distinct: bool = False) -> Slot:
            slot = self.info.slot(Kind.LIST)
            projection.aggregates.append((slot, Call(name, list(arguments), distinct)))
            return Slot(slot)

        lists, self.parts = self.item_positions, ListParts(self.unsorted)
        self.item_positions = {
            slot: aggregated("min", lists[slot]) for slot, _ in projection.values if slot in lists
        }
        for slot, call in calls:
            is_needed = call.name == "collect" and slot in self.unwound and not self.is_sorted
            if is_needed and position is not None and not is_volatile(call):
                self.item_positions[slot] = aggregated(
                    ITEM_POSITIONS, *call.arguments, position, distinct=call.distinct
                )
        self.position = None
        if position is not None and projection.values:
            self.position = aggregated(FIRST_POSITION, position)

    def _sort(self, keys: list[Expression]) -> None:
        """Ids give no order, but the rows that have the same id form a sequence."""
        ranks: list[Expression | int] = [0, 0] if self._is_id(keys[0]) else [0]
        prefix: list[Expression] = []
        for _, run in groupby(keys, self._is_id):
            prefix += run
            ranks.append(self._number(prefix))
        self._move_to(_joined(_list(*ranks, *[0] * (len(ranks) % 2)), self.position))
        self.is_sorted = True

    def _is_id(self, value: Expression) -> bool:
        match value:
            case Call("id" | "elementid"):
                return True
            case Slot(slot) if slot in self.ids:
                return True
        return kind(value, self.info) in Kind.ELEMENT | Kind.PATH

    def _assign(self, values: Iterable[tuple[int, Expression]]) -> None:
        for slot, value in values:
            if self._is_id(value):
                self.ids.add(slot)
            if positions := self._positions_of(value):
                self.item_positions[slot] = positions
            self.parts.assign(slot, value)

    def _positions_of(self, value: Expression) -> Expression | None:
        if isinstance(value, tree.Parameter) and value.name in self.info.order.positioned:
            return tree.Property(tree.Parameter(POSITION), value.name)
        return self.item_positions.get(value.index) if isinstance(value, Slot) else None

    def _positions_to_unwind(self, value: Expression) -> Expression | None:
        return self._positions_of(value) or self.parts.positions_of(value)

    def _pass_positions(self, parameters: tree.MapOf) -> None:
        found = map(self._positions_to_unwind, parameters.values)
        entries = zip(parameters.keys, found, strict=True)
        if known := {name: positions for name, positions in entries if positions}:
            self.info.uses_positions = True
            parameters.keys = [*parameters.keys, POSITION]
            parameters.values = [*parameters.values, tree.MapOf([*known], [*known.values()])]

    # New operators

    def _computed(self, value: Expression) -> Expression:
        self.clauses.append(Projection([(slot := self.info.slot(), value)]))
        return Slot(slot)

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


def _unwound(clauses: list[Clause], found: set[int]) -> set[int]:
    """Add to ``found`` the slots whose lists an ``UNWIND`` may get unchanged, and return it."""
    for clause in reversed(clauses):
        sources = [clause.source] if isinstance(clause, Unwind) else []
        if isinstance(clause, Projection):
            sources = [value for slot, value in clause.values + clause.results if slot in found]
        elif parameters := _parameters_of(clause):
            sources = parameters.values
        found.update(source.index for source in sources if isinstance(source, Slot))
        _unwound(children(clause), found)
    return found


def _parameters_of(clause: Clause) -> tree.MapOf | None:
    """Return the literal map that a clause passes to dynamic Cypher that may unwind and write."""
    match clause:
        case CallProcedure(procedure, [*others, tree.MapOf() as parameters]):
            arguments = zip(others, procedure.takes.values(), strict=False)
            texts = (value for value, wanted in arguments if wanted is not Kind.BOOLEAN)
            if procedure.writes and procedure.gives_positions and any(map(_may_unwind, texts)):
                return parameters
    return None


def _may_unwind(text: Expression) -> bool:
    match text:
        case Constant(str(statement)):
            return _USES_LISTS.search(statement) is not None
        case ListOf(conditionals):
            return any(map(_may_unwind, conditionals[1::2]))
    return True


def _receivers(clauses: list[Clause]) -> Iterator[Clause]:
    """Yield the calls of dynamic Cypher that may get a collected list."""
    return filter(_parameters_of, dropwhile(lambda clause: not _collects(clause), clauses))


def _collects(clause: Clause) -> bool:
    calls = clause.aggregates if isinstance(clause, Projection) else ()
    return any(call.name == "collect" for _, call in calls)


def _merges_paths(clause: Clause | None, graph: Graph) -> bool:
    """Return True if a clause makes one row of all paths from a node, and keeps no list of them."""
    if not (isinstance(clause, Projection) and clause.is_grouping):
        return False
    others = graph.declares.difference(start for start, _ in islice(walks_of(graph), 1))
    return not _collects(clause) and not any(slots_of(key) & others for _, key in clause.values)


def _list(*items: Expression | int) -> ListOf:
    return ListOf([Constant(item) if isinstance(item, int) else item for item in items])


def _joined(*lists: Expression | None) -> Expression:
    return reduce(partial(Binary, "+"), (part for part in lists if part is not None))
