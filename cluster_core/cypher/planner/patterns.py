"""Pattern planning: emits scans, expansions and filters in the optimizer's order.

Predicate pushdown happens here: comparisons go into scans, and each filter is placed as soon as
its slots are bound.
"""

from dataclasses import replace
from functools import partial
from typing import Any, Final

from cluster_core.cypher.binder.bound_tree import Graph, Link
from cluster_core.cypher.binder.expressions import has_guard, slots_of
from cluster_core.cypher.logical.paging import is_one_element
from cluster_core.cypher.planner.access_paths import STORE_COSTS, Find
from cluster_core.cypher.planner.expressions import conjunction, evaluator_of, optional_evaluator
from cluster_core.cypher.planner.joins import (
    as_seek_in_loop,
    may_keep_table,
    plan_hash_join,
    plan_lookup,
    plan_loop_scan,
    plan_union,
)
from cluster_core.cypher.planner.optimizer import Follow, Move, best_order, guarantees_after
from cluster_core.cypher.planner.pattern_state import Supply
from cluster_core.cypher.planner.variable_length import VariableLengthPlanner
from cluster_core.cypher.runtime.context import BATCH
from cluster_core.cypher.runtime.operators import expand, paging, scans
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.operators.rows import PatternFilter
from cluster_core.cypher.store import Index
from cluster_core.scan.plan import OrderBy

__all__ = ["GraphPlanner"]

_ACCESS_NAMES: Final = {"scan": "Scan", "seek": "Join", "hash": "HashJoin", "union": "UnionSeek"}
_PUSHED_MAX: Final = 16
_FIRST_PAGE_MIN: Final = 16
_DEGREE_ROWS_MIN: Final = 16
_FAN_OUT_MIN: Final = 3
_SPARED_ROWS_MIN: Final = 5_000
"""Deduplication pays only before rows multiply so often; on the cache, to so many."""
_SORTED_ROWS_MAX: Final = 50_000
_LEADER_COST_FACTOR: Final = 3
"""A page starts at its leader if that costs at most so many times more, or if it has more rows."""


class GraphPlanner(VariableLengthPlanner):
    """Plans one pattern with the access operators of the store.

    The subclass in ``cached_patterns.py`` emits those of the column cache. It overrides the methods
    that choose an operator, which is why some of them only forward a call.
    """

    def plan(self, merging: bool) -> Supply:
        builder = self.builder
        if any(not it.needs and has_guard(it.expression) for it in self.pending):
            self._filter(self._take_ready(), builder, builder.rows)  # even if nothing matches
        if self.anchor is None and self._count_in_store():
            return self.supply
        given, moves = builder.guarantees, self._best_order(self.anchor, seeks=merging)
        assert moves or self.anchor is None
        if self.leader is not None:
            moves = self._order_for_page(moves)
        wanted = None if self.demand.order or self.demand.reads_all else self.demand.first
        share = (
            1.0 if wanted is None or not moves else wanted * builder.rows / max(moves[-1].rows, 1)
        )
        builder.statement.count_moves(moves, min(max(share, 0.01), 1.0))
        self._settle(builder.rows)
        for index, move in enumerate(moves):
            self._deduplicate(moves[index:])
            self.input_rows, builder.rows = builder.rows, move.found
            if isinstance(move.what, Find):
                self._find(move.what)
                self.dead |= move.binds if move.found <= 1 else set()
            else:
                builder.statement.count_hop(move.what.link)
                self._follow(move.what, last=move is moves[-1])
            self.unbound -= move.binds
            self._settle(move.rows)
            builder.guarantees = given = guarantees_after(move, given)
        self._filter(self.pending, builder)
        if self.error_slot is not None:
            builder.add(
                "Filter", "deferred errors", partial(PatternFilter, [], self.error_slot, True)
            )
        return self.supply

    def _best_order(self, anchor: int | None, *, seeks: bool) -> list[Move]:
        statement, rows, given = self.builder.statement, self.builder.rows, self.builder.guarantees
        return best_order(
            self.pattern, statement.estimates, rows, seeks=seeks, anchor=anchor, given=given
        )

    # Pages

    def _order_for_page(self, cheapest: list[Move]) -> list[Move]:
        """Prefer to start at the leader, so that the page need not wait for all matches."""
        builder, graph, moves = self.builder, self.pattern.graph, cheapest
        is_fixed = graph.hints or moves[0].is_point_read or self.anchor is not None
        if not (is_fixed or self._scans_leader(moves)):
            led = self._best_order(self.leader, seeks=False)
            cost, least = (sum(move.cost for move in order) for order in (led, cheapest))
            is_large = cheapest[-1].rows > _SORTED_ROWS_MAX * builder.rows
            if (link := cheapest[-1].what.link) and link.shortest and len(cheapest[-1].binds) > 1:
                is_large &= not self.demand.is_first_page  # the leader would pair all ends first
            is_bare = is_one_element(graph) and not graph.conditions
            if is_large or is_bare or cost <= _LEADER_COST_FACTOR * least:
                moves = led
        is_whole = self.demand.is_page and len(moves) == 1 and is_one_element(graph)
        if not self._scans_leader(moves):
            self.leader, start = None, cheapest[0]
            self.supply = Supply(is_stable=is_whole and start.has_one_key)
            if not (self.demand.is_first_page and start.is_point_read):
                self.demand = replace(self.demand, reads_all=True)
            return cheapest
        self.fan_out = max(moves[-1].rows / max(moves[0].rows, 1), 1)
        self.supply = Supply(is_stable=is_whole)
        return moves

    def _scans_leader(self, moves: list[Move]) -> bool:
        """A lookup by unique keys has the order of its keys, and not scan order."""
        if not moves or not isinstance(find := moves[0].what, Find) or moves[0].is_point_read:
            return False
        return find.slot == self.leader and find.how == "scan"

    def _segments(self, leader: int) -> None:
        slot = self.builder.statement.segment_slots[leader]
        size = int(2 * self._first / self.fan_out) + 1  # so that one segment usually suffices
        stage = partial(paging.Segments, slot, size, self.fan_out)
        self.builder.add("Segments", self.formatter.name(leader), stage)

    # Deduplication

    def _deduplicate(self, later: list[Move]) -> None:
        """Drop the rows that differ only in nodes that nothing reads any more."""
        graph, builder = self.pattern.graph, self.builder
        if graph.live is None or not self.walked or self.demand.first is not None:
            return
        if graph.paths or self.error_slot is not None or self._overlaps_later(self.walked[-1]):
            return
        live = {*graph.live, *self.needed_by_links}
        live.update(*(slots_of(condition.expression) for condition in self.pending))
        for link in self.pattern.links:
            if link not in self.walked:
                live.update((link.left, link.slot, link.right))
            elif self._overlaps_later(link):
                live.add(link.slot)
        dead = graph.declares.intersection(graph.nodes) - self.unbound - live
        rows_min = max(_FAN_OUT_MIN * builder.rows, _SPARED_ROWS_MIN * builder.statement.is_cached)
        if dead - self.dead and max(move.found for move in later) >= rows_min:
            self.dead = dead
            builder.deduplicate(live - self.unbound)

    # Access paths

    def _count_in_store(self) -> bool:
        """Push the count of a single node or relationship pattern into the store, if possible.

        No variable of the pattern may be needed later, and every condition must be a label or a
        comparison that the scan can make.
        """
        graph, links = self.pattern.graph, self.pattern.links
        if not self.demand.counted or any(map(self._is_demanded, graph.declares)) or self.paths:
            return False
        labels: tuple[str, ...]
        if len(graph.nodes) == len(graph.declares) == 1 and not links:
            slot = graph.nodes[0]
            labels = tuple(self.pattern.facts[slot].labels)
        elif len(links) == 1 and _is_any_of_its_type(links[0], graph):
            slot, labels = links[0].slot, links[0].types or ()
        else:
            return False
        facts = self.pattern.facts[slot]
        compared = [it for it in facts.compared if not it.needs]
        understood = {it.condition for it in compared} | {*(() if links else facts.labels.values())}
        if (
            slot not in graph.declares
            or len(compared) > _PUSHED_MAX
            or {*self.pending} - understood
        ):
            return False
        find = Find(slot, links[0] if links else None, "scan", labels, compared)
        return self._count(find)

    def _count(self, find: Find) -> bool:
        statement = self.builder.statement
        statement.count_scan(STORE_COSTS.scan + statement.estimates.count(find.of, find.labels))
        expressions = [it.condition.expression for it in find.compared]
        condition = conjunction(expressions, self.builder) if expressions else None
        self.supply = Supply(True, times := statement.slot())
        stage = partial(scans.CountScan, find.slot, self._scan_spec(find), condition, times)
        self.builder.add("CountInStore", self._details(find), stage)
        return True

    def _find(self, find: Find) -> None:
        builder, slot, facts = self.builder, find.slot, self.pattern.facts[find.slot]
        noun = "Relationship" if find.link else "Node"
        if find.identified is not None:
            plan_lookup(find, find.identified, builder)
            self._drop([find.identified.condition])
        elif self.anchor is None and (order := self._order_of(find)) is not None:
            self.supply = Supply(presorted=(flag := builder.statement.slot()))
            scan = self._ordered_scan(find, order, flag)
            details = f"{self._details(find)} BY {order.property}{' DESC' * order.descending}"
            builder.add("NodeIndexScanInOrder", details, scan, binds=[slot])
            self._drop(list(facts.labels.values()))
        else:
            name = noun + self._name(find)
            access = self._access(find)
            self.pushed = self.pushed if find.how == "scan" else None
            if builder.statement.writes and access.func is scans.Seek and find.is_by_equalities:
                self.pushed = builder.statement.slot(), {it.condition for it in find.compared}
                is_read = builder.statement.reads_beyond(
                    slot, *find.conditions, *facts.labels.values()
                )
                access = partial(access, exact=self.pushed[0], needs_records=is_read)
            builder.add(name, self._details(find), access, binds=[slot])
            self._drop([] if find.link else list(facts.labels.values()))
        if slot == self.leader and not self.supply.is_stable:
            self._segments(slot)
        if find.link is not None:
            self.unbound.discard(slot)
            self._found_ends(find, Follow(find.link, False))

    def _name(self, find: Find) -> str:
        if find.how != "hash" and (index := self._index_of(find)) is not None:
            return "UniqueIndexSeek" if index.unique else "IndexSeek"
        return _ACCESS_NAMES[find.how]

    def _access(self, find: Find) -> partial[Any]:
        if find.how == "union":
            return plan_union(find, self.builder, self._access)
        if may_keep_table(find := as_seek_in_loop(find, self.builder), self.builder):
            nested, is_limited = self._search(find._replace(how="scan")), self.demand.first
            return plan_loop_scan(
                find, self.builder, nested, self._scan_spec, may_end_early=is_limited is not None
            )
        if find.how == "hash":
            return plan_hash_join(find, self.builder, self._search)
        return self._search(find)

    def _index_of(self, find: Find) -> Index | None:
        return find.by_index

    def _found_ends(self, find: Find, follow: Follow) -> None:
        self._ends(follow)

    def _ordered_scan(self, find: Find, order: OrderBy, flag: int) -> partial[Any]:
        spec = self._scan_spec(find)
        return partial(scans.OrderedScan, find.slot, spec, self._first, False, order, flag)

    def _has_order(self, find: Find, name: str) -> bool:
        return self.builder.statement.estimates.is_indexed(find.labels, name)

    def _search(self, find: Find) -> partial[Any]:
        if find.how == "seek":
            names = tuple(it.property for it in find.compared)
            values = [evaluator_of(it.value, self.builder) for it in find.compared if it.value]
            lists = tuple(it.operator == "in" for it in find.compared)
            return partial(scans.Seek, find.slot, find.labels, names, values, lists)
        first = BATCH if self.demand.order else self._first
        row_by_row = find.searches_by_row
        exact = None if row_by_row or may_keep_table(find, self.builder) else self._exact_flag(find)
        return partial(scans.Scan, find.slot, self._scan_spec(find), first, row_by_row, exact=exact)

    def _exact_flag(self, find: Find) -> int | None:
        """Return the slot by which a scan may tell the next filter that it has done its work."""
        if find.link is not None or not 0 < len(find.compared) <= _PUSHED_MAX:
            return None
        exact = self.builder.statement.slot()
        self.pushed = exact, {it.condition for it in find.compared if not it.needs}
        return exact

    @property
    def _first(self) -> int:
        return min(max(self.demand.first or BATCH, _FIRST_PAGE_MIN), BATCH)

    def _order_of(self, find: Find) -> OrderBy | None:
        """Return the demanded order if ``find`` is the whole first pattern and an index has it."""
        graph = self.pattern.graph
        if self.demand.order is None or self.builder.operators or graph.nodes != [find.slot]:
            return None
        slot, order = self.demand.order
        better = find.by_index is not None and find.by_index.properties != (order.property,)
        fits = slot == find.slot and find.how == "scan" and not graph.links and not better
        return order if fits and self._has_order(find, order.property) else None

    def _scan_spec(self, find: Find) -> scans.ScanSpec:
        pushed = [
            scans.Pushed(
                it.property,
                it.operator,
                optional_evaluator(it.value, self.builder),
                bool(it.needs),
                it.bound_of,
            )
            for it in find.compared[:_PUSHED_MAX]
        ]
        return scans.ScanSpec(find.of, find.labels, pushed)

    def _details(self, find: Find) -> str:
        if find.branches:
            return " | ".join(f"{self._name(it)} {self._details(it)}" for it, _ in find.branches)
        details = ":".join((self.formatter.name(find.slot), *find.labels))
        conditions = self.formatter.all_of((it.expression for it in find.conditions), " AND ")
        return f"{details} WHERE {conditions}" if conditions else details

    # Expansions

    def _ends(self, follow: Follow) -> None:
        way = replace(self._hop_spec(follow, each=False), slot=follow.link.slot)
        is_list = follow.link.length is not None
        self._add("Ends", follow, partial(expand.Ends, way, way.near not in self.unbound, is_list))

    def _follow(self, follow: Follow, *, last: bool) -> None:
        link = follow.link
        if link.slot not in self.unbound:
            self._ends(follow)
        elif follow.lists_ends:
            self._reachable_ends(follow)
        elif link.shortest:
            self._shortest(follow)
        elif link.body is not None:
            self._repeat(follow, link.body)
        elif link.length is not None:
            self._trails(follow, last)
        else:
            self._hop(follow, self._hop_spec(follow), last=last)

    def _hop(self, follow: Follow, way: HopSpec, *, last: bool) -> None:
        link = follow.link
        if way.closes:
            self._add(
                "ExpandInto",
                follow,
                partial(
                    expand.Connect, replace(way, slot=link.slot), self.builder.statement.writes
                ),
            )
        elif last and self._may_count(way) and self._is_unreferenced(way):
            self._add("CountRelationships", follow, partial(expand.Degree, way, self._times()))
        elif self.demand.counted_node == way.far and last and self._is_unreferenced(way):
            self.supply = Supply(as_set=True)
            stage = partial(expand.FarEnds, way, not self.demand.slots, self.error_slot)
            self._add("CountEnds", follow, stage)
        else:
            self._add("Expand", follow, self._expansion(way))

    def _may_count(self, way: HopSpec) -> bool:
        """A degree also tells if a hop exists. For a few rows, an expansion may end sooner."""
        is_test = self.demand.distinct and self.demand.counted_node != way.far
        return self.demand.counted or (is_test and self.input_rows >= _DEGREE_ROWS_MIN)

    def _times(self) -> int:
        """Return a slot for the multiplicity of the rows."""
        times = self.builder.statement.slot()
        self.supply = Supply(True, times) if self.demand.counted else self.supply
        return times

    def _expansion(self, way: HopSpec) -> partial[Any]:
        """In a write, join on equalities with values of the row: many rows may share a hub."""
        for slot in (way.far, way.slot) if self.builder.statement.writes else ():
            compared = [] if slot is None else self.pattern.facts[slot].compared
            equal = [
                it
                for it in compared
                if it.operator == "eq"
                and it.needs
                and it.needs.isdisjoint(self.unbound)
                and not it.condition.random
            ][:_PUSHED_MAX]
            if equal:
                names = tuple(it.property for it in equal)
                values = [evaluator_of(it.value, self.builder) for it in equal if it.value]
                return partial(expand.ExpandJoin, way, slot == way.far, names, values)
        return partial(expand.Expand, way)


def _is_any_of_its_type(link: Link, graph: Graph) -> bool:
    """Return True for one directed hop of at most one type, between two new nodes."""
    return (
        len(graph.nodes) == 2
        and link.left != link.right
        and graph.declares >= {link.left, link.right}
        and (link.length, link.shortest) == (None, None)
        and link.direction != "both"
        and len(link.types or ()) < 2
    )
