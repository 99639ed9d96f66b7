"""Pattern planning: emits scans, expansions and filters in the optimizer's order.

Predicate pushdown happens here: comparisons go into scans, and each filter is placed as soon as
its slots are bound.
"""

from dataclasses import replace
from functools import partial
from typing import Any, Final, NamedTuple

from cluster_core.cypher.binder.bound_tree import Graph, Link, NamedPath
from cluster_core.cypher.binder.expressions import has_guard, is_random, slots_of
from cluster_core.cypher.logical.analysis import is_volatile
from cluster_core.cypher.logical.paging import is_one_element
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Slot
from cluster_core.cypher.planner.access_paths import STORE_COSTS, Find
from cluster_core.cypher.planner.conditions import Condition, Pattern
from cluster_core.cypher.planner.expressions import conjunction, evaluator_of, optional_evaluator
from cluster_core.cypher.planner.joins import (
    as_seek_in_loop,
    may_keep_table,
    plan_hash_join,
    plan_lookup,
    plan_loop_scan,
    plan_union,
)
from cluster_core.cypher.planner.optimizer import Follow, Move, best_order
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder
from cluster_core.cypher.planner.repetitions import PlanGraph, plan_step, split_body
from cluster_core.cypher.runtime.context import BATCH
from cluster_core.cypher.runtime.operators import expand, paging, scans
from cluster_core.cypher.runtime.operators.hops import OPPOSITE, HopSpec
from cluster_core.cypher.runtime.operators.rows import Filter, PatternFilter
from cluster_core.cypher.runtime.paths.reach import Reach, RepeatReach
from cluster_core.cypher.runtime.paths.repeat import Repeat
from cluster_core.cypher.runtime.paths.shortest_path import Shortest
from cluster_core.cypher.runtime.paths.var_length import Trails
from cluster_core.cypher.store import Index
from cluster_core.scan.plan import OrderBy

__all__ = ["GraphPlanner", "Supply"]

_ACCESS_NAMES: Final = {"scan": "Scan", "seek": "Join", "hash": "HashJoin", "union": "UnionSeek"}
_PUSHED_MAX: Final = 16
_FIRST_PAGE_MIN: Final = 16
_DEGREE_ROWS_MIN: Final = 16
_FAN_OUT_MIN: Final = 3
_SPARED_ROWS_MIN: Final = 5_000
"""Deduplication pays only before rows multiply so often; on the cache, to so many."""
_PRUNED_STEPS_MIN: Final = 3
"""A search after an enumerated prefix pays only if the bounds differ by so many steps."""
_SORTED_ROWS_MAX: Final = 50_000
_LEADER_COST_FACTOR: Final = 3
"""A page starts at its leader if that costs at most so many times more, or if it has more rows."""


class Supply(NamedTuple):
    """The shortcuts that a pattern's plan took in response to a :class:`Demand`."""

    counted: bool = False
    """The rows carry only their grouping keys."""
    times: int | None = None
    """The slot that holds a row's multiplicity."""
    as_set: bool = False
    """The slot of the counted node holds a set of ids."""
    presorted: int | None = None
    """The slot that is true if the rows arrive in the demanded order."""
    is_stable: bool = False
    """The rows are in the order of a page already."""


class GraphPlanner:
    """Plans one pattern with the access operators of the store.

    The subclass in ``cached_patterns.py`` emits those of the column cache. It overrides the methods
    that choose an operator, which is why some of them only forward a call.
    """

    def __init__(
        self,
        graph: Graph,
        builder: PlanBuilder,
        demand: Demand,
        plan_body: PlanGraph,
    ) -> None:
        self.plan_body = plan_body
        """Plans the body of a quantified path pattern."""
        self.builder = builder
        self.demand = demand
        self.formatter = builder.statement.formatter
        self.pattern = Pattern(graph)
        self.unbound = set(graph.declares)
        for slot in graph.declares:  # a subquery in a condition may be planned twice
            builder.statement.lengths.pop(slot, None)
        self.anchor = anchor if (anchor := builder.statement.anchor) in graph.declares else None
        self.leader = min(graph.declares & builder.statement.segment_slots.keys(), default=None)
        """The slot whose scan order the rows should have (``paging.py``)."""
        self.fan_out = 1.0
        self.input_rows = builder.rows
        """The estimated input of the current move."""
        self.pending = self.pattern.conditions
        each = replace(graph, links=self.pattern.links).link_conditions
        self.needed_by_links = set().union(*map(slots_of, each))
        self.paths = [path for path in graph.paths if self._is_wanted(path.slot)]
        self.walked: list[Link] = []
        self.dead: set[int] = set()
        """The nodes that cause no duplicate rows, as they are unique or were deduplicated."""
        self.supply = Supply(demand.counted)
        self.error_slot: int | None = None
        """Set while rows may carry a deferred error (:class:`PatternFilter`)."""
        self.pushed: tuple[int, set[Condition]] | None = None
        """For the filter after a scan: its :attr:`~scans.Scan.exact`, and its conditions."""

    def plan(self, merging: bool) -> Supply:
        builder = self.builder
        if any(not it.needs and has_guard(it.expression) for it in self.pending):
            self._filter(self._take_ready(), builder, builder.rows)  # even if nothing matches
        if self.anchor is None and self._count_in_store():
            return self.supply
        estimates = builder.statement.estimates
        moves = best_order(self.pattern, estimates, builder.rows, seeks=merging, anchor=self.anchor)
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
        self._filter(self.pending, builder)
        if self.error_slot is not None:
            builder.add(
                "Filter", "deferred errors", partial(PatternFilter, [], self.error_slot, True)
            )
        return self.supply

    # Pages

    def _order_for_page(self, cheapest: list[Move]) -> list[Move]:
        """Prefer to start at the leader, so that the page need not wait for all matches."""
        builder, graph, moves = self.builder, self.pattern.graph, cheapest
        is_fixed = graph.hints or moves[0].is_point_read or self.anchor is not None
        if not (is_fixed or self._scans_leader(moves)):
            estimates = builder.statement.estimates
            led = best_order(self.pattern, estimates, builder.rows, seeks=False, anchor=self.leader)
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

    # Slot liveness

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

    def _is_consumed(self, slot: int) -> bool:
        """Return True if a later clause may need more of the slot than its least length.

        If the demand names no slots, any reference in the statement counts.
        """
        if (slots := self.demand.slots) is None:
            return self.builder.statement.uses[slot] > 0
        return slot in slots or slot in self.demand.minimized

    def _is_demanded(self, slot: int) -> bool:
        """Return True if a later clause may need the slot, if only its least length."""
        return self._is_consumed(slot) or slot in self.demand.measured

    def _is_wanted(self, slot: int) -> bool:
        """Like :meth:`_is_demanded`, but pending conditions and those of links count too."""
        return self._is_read(slot) or slot in self.demand.measured

    def _is_read(self, slot: int) -> bool:
        """Like :meth:`_is_consumed`, but pending conditions and those of links count too."""
        return (
            self._is_consumed(slot)
            or slot in self.needed_by_links
            or any(slot in it.needs for it in self.pending)
        )

    def _needs_relationships(self, link: Link) -> bool:
        """Return True if the link's relationships are needed, if only for uniqueness checks."""
        return (
            self._is_wanted(link.slot)
            or any(link.slot in path.links for path in self.paths)
            or self._overlaps_later(link)
        )

    def _overlaps_later(self, link: Link) -> bool:
        later = (it for it in self.pattern.links if it is not link and it not in self.walked)
        return any(_overlap(link, other) for other in later)

    # Conditions and paths

    def _settle(self, rows: float) -> None:
        """Add the filters and paths whose slots are now bound."""
        self._filter_ready(rows)
        self.pushed = None
        if self._make_paths(self.builder):
            self._filter_ready()

    def _filter_ready(self, rows: float | None = None) -> None:
        builder, ready = self.builder, self._take_ready()
        fallible = [it for it in ready if it.may_fail]
        last = (
            not self.pending
            and len(self.walked) == len(self.pattern.links)
            and self.unbound.isdisjoint(self.pattern.graph.nodes)
        )
        if not fallible or (last and len(ready) == 1):
            self._filter(ready, builder, rows)
            return
        safe = [it.expression for it in ready if not it.may_fail]
        evaluators = [conjunction(safe, builder)] if safe else []
        evaluators += [conjunction([it.expression], builder) for it in fallible]
        slot = builder.statement.slot() if self.error_slot is None else self.error_slot
        self.error_slot = None if last else slot
        builder.rows = builder.rows / 2 if rows is None else rows
        details = self.formatter.all_of((it.expression for it in ready), " AND ")
        builder.add("Filter", details, partial(PatternFilter, evaluators, slot, last))

    def _take_ready(self) -> list[Condition]:
        ready = [it for it in self.pending if not it.random and it.needs.isdisjoint(self.unbound)]
        self._drop(ready)
        return ready

    def _drop(self, conditions: list[Condition]) -> None:
        dropped = set(conditions)
        self.pending = [it for it in self.pending if it not in dropped]

    def _filter(
        self, conditions: list[Condition], builder: PlanBuilder, rows: float | None = None
    ) -> None:
        if conditions:
            builder.rows = builder.rows / 2 if rows is None else rows
            expressions = [condition.expression for condition in conditions]
            exact, pushed = self.pushed or (None, set())
            proven = exact if pushed.issuperset(conditions) else None
            stage = partial(Filter, conjunction(expressions, builder), proven)
            builder.add("Filter", self.formatter.all_of(expressions, " AND "), stage)

    def _make_paths(self, builder: PlanBuilder) -> list[NamedPath]:
        ready = [path for path in self.paths if self.unbound.isdisjoint((path.first, *path.links))]
        if ready:
            slots = [path.slot for path in ready]
            details = ", ".join(self.formatter.named(slots))
            builder.add("Path", details, partial(expand.MakePaths, ready), binds=slots)
            self.paths = [path for path in self.paths if path not in ready]
            self.unbound.difference_update(slots)
        return ready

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

    def _hop_spec(self, follow: Follow, *, each: bool = True) -> HopSpec:
        link, backwards = follow
        near, far = (link.right, link.left) if backwards else (link.left, link.right)
        conditions = []
        for slot, condition in link.each:
            if each and self.unbound.isdisjoint(slots_of(condition)):
                conditions.append((slot, evaluator_of(condition, self.builder)))
            else:
                whole = tree.Quantifier("all", Slot(slot), Slot(link.slot), condition)
                self.pending.append(Condition(whole, slots_of(whole) & self.pattern.graph.declares))
        way = HopSpec(
            near,
            far,
            OPPOSITE[link.direction] if backwards else link.direction,
            link.types,
            link.slot if self._needs_relationships(link) else None,
            tuple(other.slot for other in self.walked if _overlap(link, other)),
            far not in self.unbound,
            backwards,
            *(link.length or (1, 1)),
            tuple(conditions),
            link.mode,
        )
        self.walked.append(link)
        return way

    def _add(self, name: str, follow: Follow, stage: partial[Any], more: str = "") -> None:
        link = follow.link
        binds = [slot for slot in (link.left, link.slot, link.right) if slot in self.unbound]
        details = self.formatter.link(link, backwards=follow.backwards) + more
        self.builder.add(name, details, stage, binds=dict.fromkeys(binds))

    def _ends(self, follow: Follow) -> None:
        way = replace(self._hop_spec(follow, each=False), slot=follow.link.slot)
        is_list = follow.link.length is not None
        self._add("Ends", follow, partial(expand.Ends, way, way.near not in self.unbound, is_list))

    def _follow(self, follow: Follow, *, last: bool) -> None:
        link = follow.link
        if link.slot not in self.unbound:
            self._ends(follow)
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

    def _is_unreferenced(self, way: HopSpec) -> bool:
        return way.slot is None and not (self.pending or self.paths or self._is_demanded(way.far))

    def _trails(self, follow: Follow, last: bool) -> None:
        way = self._hop_spec(follow)
        if not self._needs_only_ends(follow.link, way, 1):
            self._add("Trails", follow, self._trail_search(way))
            return
        prefix, way = self._split(way, 1)
        if prefix is not None:
            self._add_prefix("Trails", follow, prefix, self._trail_search(prefix))
        self._reach(follow, way, *self._reach_options(follow.link, way, prefix), last=last)

    def _repeat(self, follow: Follow, body: Graph) -> None:
        graph, link = self.pattern.graph, follow.link
        body, deferred = split_body(link, body, self.unbound, self.builder)
        for expression in deferred:
            self.pending.append(Condition(expression, slots_of(expression) & graph.declares))
        groups = (it for it in graph.paths if it.group and it.links == [link.slot])
        self.paths += [it for it in groups if it not in self.paths and self._is_wanted(it.slot)]
        step = plan_step(body, follow.backwards, self.builder, self.plan_body)
        way = self._hop_spec(follow)
        if not (_has_simple_walks(body) and self._needs_only_ends(link, way, len(body.links))):
            self._add("Repeat", follow, partial(Repeat, way, step))
            return
        prefix, way = self._split(way, len(body.links))
        if prefix is not None:
            self._add_prefix("Repeat", follow, prefix, partial(Repeat, prefix, step))
            step = plan_step(body, follow.backwards, self.builder, self.plan_body)
        options = self._reach_options(link, way, prefix)
        self._add("RepeatReach", follow, partial(RepeatReach, way, *options, step))

    def _trail_search(self, way: HopSpec) -> partial[Any]:
        return partial(Trails, way)

    # Reachability

    def _needs_only_ends(self, link: Link, way: HopSpec, step: int) -> bool:
        """Return True if one shortest trail to each end may stand for all trails to it."""
        spread_min = 0 if way.least <= step else _PRUNED_STEPS_MIN * step
        if not self.demand.distinct or self._overlaps_later(link):
            return False
        if link.mode == "walk" and (link.direction == "both" or max(step, way.least) > 1):
            return False  # a walk may be the only way to an end
        if way.most is not None and way.most < max(way.least + spread_min, 1):
            return False
        each = Graph(links=[link]).link_conditions
        if any(map(is_volatile, (*each, *(it.expression for it in self.pending)))):
            return False
        paths = [path for path in self.paths if link.slot in path.links]
        varying = {it.slot for it in self.pattern.links if it.length and it is not link}
        if any(path.group or not varying.isdisjoint(path.links) for path in paths):
            return False
        return not any(map(self._is_read, (link.slot, *(path.slot for path in paths))))

    def _split(self, way: HopSpec, step: int) -> tuple[HopSpec | None, HopSpec]:
        """Split a link into a prefix of fixed length, if it needs one, and a search from there.

        A search is exact only for a minimum of one step, so the steps before are enumerated.
        """
        if (length := way.least - step) <= 0:
            return None, replace(way, slot=None)
        middle, used = self.builder.statement.slot(), self.builder.statement.slot()
        prefix = replace(way, far=middle, slot=used, closes=False, least=length, most=length)
        most = None if way.most is None else way.most - length
        others = (*way.others, used)
        return prefix, replace(way, near=middle, slot=None, others=others, least=step, most=most)

    def _add_prefix(self, name: str, follow: Follow, prefix: HopSpec, stage: partial[Any]) -> None:
        details = self.formatter.link(follow.link, backwards=follow.backwards)
        self.builder.add(name, f"the first {prefix.least} of {details}", stage)

    def _reach_options(
        self, link: Link, way: HopSpec, prefix: HopSpec | None
    ) -> tuple[bool, int | None]:
        """Return whether the search excludes its start, and the slot for its depth if needed."""
        unequal = [it for it in self.pending if _says_unequal(it, way.near, way.far)]
        self._drop(unequal)
        others = {link.slot: 0} if link.slot in self.demand.measured else {}
        others |= {it.slot: len(it.links) - 1 for it in self.paths if link.slot in it.links}
        self.paths = [path for path in self.paths if path.slot not in others]
        if not others:
            return bool(unequal), None
        depth = Slot(self.builder.statement.slot())
        for slot, count in others.items():
            rest = tree.Constant(count + (0 if prefix is None else prefix.least))
            self.builder.statement.lengths[slot] = tree.Binary("+", depth, rest)
        return bool(unequal), depth.index

    def _reach(
        self, follow: Follow, way: HopSpec, excludes_start: bool, length: int | None, *, last: bool
    ) -> None:
        as_set = self.demand.counted_node == way.far and last and self._is_unreferenced(way)
        self.supply = self.supply._replace(as_set=as_set and not way.closes)
        name = "CountReach" if self.supply.as_set else "Reach"
        self._add(name, follow, partial(Reach, way, excludes_start, length, self.supply.as_set))

    # Shortest paths

    def _shortest(self, follow: Follow) -> None:
        """Conditions on the path are part of the search, except the post-filters of a selector."""
        link = follow.link
        way = replace(self._hop_spec(follow), slot=link.slot)
        paths = [path for path in self.paths if path.links == [link.slot]]
        unknown = self.unbound - {link.slot, *(path.slot for path in paths)}
        conditions = [it for it in self.pending if it.needs.isdisjoint(unknown) and not it.random]
        test = PlanBuilder(self.builder.statement, self.builder.rows)
        outside = self.pattern.pushed_into_expand | self.pattern.post_filters
        if conditions := [it for it in conditions if it not in outside]:
            test = self.builder.branch()
            self._drop(conditions)
            test.add("Path", "", partial(expand.MakePaths, paths))
            self._filter(conditions, test)
        inputs = tuple(it for own, each in link.each for it in slots_of(each) - {own})
        name = "ShortestPath" if link.shortest == "one" else "AllShortestPaths"
        stage = partial(
            Shortest,
            replace(way, closes=True),
            only_one=link.shortest == "one",
            test=test.operators,
            cycles=link.selector or way.least > 1,
            is_list=link.length is not None,
            inputs=None if any(is_random(each) for _, each in link.each) else inputs,
        )
        self._add_shortest(name, follow, way, stage)

    def _add_shortest(self, name: str, follow: Follow, way: HopSpec, stage: partial[Any]) -> None:
        self._add(name, follow, stage)


def _overlap(one: Link, other: Link) -> bool:
    """Return True if both links could match one relationship, and Cypher forbids that."""
    if one.clause != other.clause or one.mode == "walk" or one.shortest or other.shortest:
        return False
    return one.types is None or other.types is None or not {*one.types}.isdisjoint(other.types)


def _has_simple_walks(body: Graph) -> bool:
    """Return True if repetitions between distinct nodes never share a relationship.

    With two directed steps of different types, sharing the first one means sharing the start, and
    sharing the second means sharing the end.
    """
    match body.links:
        case [first, second]:
            return "both" not in (first.direction, second.direction) and not _overlap(first, second)
    return len(body.links) == 1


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


def _says_unequal(condition: Condition, one: int, other: int) -> bool:
    match condition.expression:
        case tree.Binary("<>", Slot(left), Slot(right)):
            return one != other and {left, right} == {one, other}
    return False
