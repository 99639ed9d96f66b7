"""Stable paging: rewrites a bound query, so that ``SKIP`` cuts the same order on every server.

A pattern yields its matches in an order that depends on the plan and on the cache. The rewrite
follows the clauses up to the last ``SKIP``, and tracks the *ties*: the slots by which a stable sort
would put the rows into an order that depends only on the text and the graph.

======================================  ====================================================
Clause                                  Its ties
======================================  ====================================================
``MATCH``                               Those before, and its variables that are referenced
``UNWIND``, ``LOAD CSV``, ``CALL``      Those before; and a row number, if ``MATCH`` follows
``DISTINCT``, aggregation               The grouping keys; for a page of one scan, those before
``ORDER BY``, ``SKIP``, ``LIMIT``       None, since it sorts by those before
======================================  ====================================================

The first tie is the *leader*, if there is one: an element of the first pattern, or the row number.
Rows that arrive in the leader's order are sorted in segments (``runtime/operators/paging.py``).

Programs omit ``SKIP 0``, so the last ``LIMIT`` of a read counts as a *first page*. It gets the same
rewrite, except in its subqueries.
"""

from typing import Final, assert_never

from cluster_core.cypher.binder.bound_tree import (
    CallProcedure,
    CallSubquery,
    Clause,
    Create,
    Deduplicate,
    Delete,
    Filter,
    Foreach,
    Graph,
    Link,
    LoadCsv,
    Match,
    Merge,
    Projection,
    Query,
    Unwind,
    Update,
)
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.functions.apoc.aggregates import TABLE as APOC_AGGREGATES
from cluster_core.cypher.logical.analysis import writes
from cluster_core.cypher.values import Kind

__all__ = ["is_one_element", "stabilize_pages"]

_COLLECTING: Final = {
    "collect",
    *(row.name.lower() for row in APOC_AGGREGATES if row.selects_values),
}
"""The aggregates whose result depends on the order of their rows."""


def stabilize_pages(query: Query, info: StatementInfo) -> None:
    """Rewrite a statement and its subqueries in place."""
    used, done = set(info.uses), set[int]()
    for each in reversed(info.queries):  # outer ones first
        for clauses in each.branches if id(each) not in done else ():
            end = _end_of_paging(clauses)
            if is_first_page := not end and each is query and not query.writes:
                end = _end_of_first_page(clauses)
            if end:
                rewriter = _Rewriter(info, used, done, is_first_page=is_first_page)
                clauses[:end] = rewriter.rewritten(clauses[:end])


def is_one_element(graph: Graph) -> bool:
    """Return True for a pattern that has at most one match for each entity of one scan."""
    match graph.links:
        case [link]:
            return len(graph.nodes) == 2 and link.direction != "both" and _is_scannable(link)
    return len(graph.nodes) == 1 and not graph.links


def _is_scannable(link: Link) -> bool:
    return link.length is None and not link.shortest and len(link.types or ()) < 2


def _end_of_paging(clauses: list[Clause]) -> int:
    """Return the number of clauses up to the last ``SKIP`` that precedes all writes."""
    end = 0
    for index, clause in enumerate(clauses):
        if writes(clause):
            break
        if isinstance(clause, Projection) and clause.skip is not None:
            end = index + 1
    return end


def _end_of_first_page(clauses: list[Clause]) -> int:
    """Return the number of clauses up to the last ``LIMIT``."""
    ends = (
        end
        for end, clause in enumerate(clauses, 1)
        if isinstance(clause, Projection) and clause.limit is not None
    )
    return max(ends, default=0)


def _is_one_scan(clauses: list[Clause]) -> bool:
    """Return True if every plan lists the rows in scan order, or looks them up by key."""
    match clauses:
        case [Match(graph, optional=False)]:
            return is_one_element(graph) and not (graph.links and graph.conditions)
    return False


def _is_ordering(projection: Projection) -> bool:
    return bool(projection.order or projection.skip or projection.limit)


def _only_computes(clause: Clause) -> bool:
    return isinstance(clause, Projection) and clause.is_map


def _leader_of(graph: Graph) -> int | None:
    """Guess, without statistics, the element at which a plan starts."""
    links = [link.slot for link in graph.links]
    if graph.selector is not None or not graph.declares.issuperset(graph.nodes + links):
        return None
    restricted = set().union(*map(slots_of, graph.conditions))
    nodes = [node for node in graph.nodes if node in restricted]
    return (nodes or [link.slot for link in graph.links if _is_scannable(link)] or graph.nodes)[0]


class _Rewriter:
    """Rewrites the reading clauses of one branch. ``done`` collects the subqueries it includes."""

    def __init__(
        self, info: StatementInfo, used: set[int], done: set[int], *, is_first_page: bool = False
    ) -> None:
        self._is_first_page = is_first_page
        self._info = info
        self._used = used
        self._done = done
        self._clauses: list[Clause] = []
        self._ties: list[int] = []
        self._leader: int | None = None
        self._is_sequence = False
        """Rows with equal ties differ, and arrive in a defined order."""
        self._has_order = False
        """The client may rely on some of the order."""

    def rewritten(self, clauses: list[Clause]) -> list[Clause]:
        """Return clauses that yield the same rows in a stable order."""
        unwinds = [at for at, it in enumerate(clauses) if isinstance(it, Unwind)]
        for index, clause in enumerate(clauses):
            match clause:
                case Match():
                    self._match(clause)
                case Projection():
                    self._projection(clause, is_unwound=bool(unwinds) and index < unwinds[-1])
                case Unwind() | LoadCsv() | CallProcedure() | CallSubquery():
                    if isinstance(clause, CallSubquery) and not self._is_first_page:
                        self._subquery(clause.query)
                    self._is_sequence = self._has_order = True
                case Filter() | Deduplicate():
                    pass
                case Create() | Merge() | Update() | Delete() | Foreach():
                    pass  # paging ends before the first write
                case _:
                    assert_never(clause)
            self._clauses.append(clause)
        self._insert_sort(Projection())
        return self._clauses

    def _subquery(self, query: Query) -> None:
        self._done.add(id(query))
        for clauses in query.branches:
            clauses[:] = _Rewriter(self._info, self._used, self._done).rewritten(clauses)

    def _match(self, match: Match) -> None:
        graph, leader = match.graph, None
        if self._is_sequence:
            leader = self._info.slot(Kind.INTEGER)
            self._clauses.append(Projection(row_number=leader))
        elif not match.optional:
            leader = _leader_of(graph)
        if not self._ties:
            self._leader = leader
        if self._is_sequence and leader is not None:
            self._ties.append(leader)
        kinds = self._info.kinds
        self._info.trail_slots |= {it for it in graph.declares if not kinds[it] & Kind.ELEMENT}
        self._ties += sorted(graph.declares & self._used) or graph.nodes[:1]
        self._is_sequence = False

    def _projection(self, projection: Projection, *, is_unwound: bool) -> None:
        if projection.is_grouping:
            self._group(projection, is_unwound=is_unwound)
        if not _is_ordering(projection):
            return
        if projection.is_grouping or projection.order or self._info.has_guards:
            self._sort(projection)
        elif self._ties:
            self._insert_sort(Projection(skip=projection.skip, limit=projection.limit))
            projection.skip = projection.limit = None
        self._has_order |= bool(projection.order)

    def _group(self, projection: Projection, *, is_unwound: bool) -> None:
        """Groups come in the order of their first rows, and ``collect`` keeps that of all rows."""
        keys = [slot for slot, _ in projection.values]
        is_window = _is_ordering(projection) and not (projection.order or projection.aggregates)
        if is_window and self._leader is not None and _is_one_scan(self._clauses):
            return  # it sorts its input, and so need not see all keys
        collects = is_unwound and any(call.name in _COLLECTING for _, call in projection.aggregates)
        if collects or (keys and self._has_order and not projection.order):
            self._insert_sort(Projection())
        if self._ties or not keys:
            self._ties, self._is_sequence, self._has_order = keys, False, False
        if projection.aggregates or self._leader not in keys:
            self._leader = None

    def _insert_sort(self, sort: Projection) -> None:
        """Sort before the latest projections, whose values then take no memory."""
        if self._ties:
            place = len(self._clauses)
            while not self._info.has_guards and _only_computes(self._clauses[place - 1]):
                place -= 1
            self._clauses.insert(place, sort)
            self._sort(sort)

    def _sort(self, projection: Projection) -> None:
        info, ties = self._info, self._ties
        if self._leader is not None and not projection.order:
            ties = [self._leader, *ties]
            info.segment_slots[self._leader] = info.slot(Kind.INTEGER)
            info.has_choices = True
            projection.segment = info.segment_slots[self._leader]
        projection.ties = list(dict.fromkeys(ties))
        projection.is_first_page = self._is_first_page
        self._is_sequence |= bool(ties)
        self._ties, self._leader = [], None
