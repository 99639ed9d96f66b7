"""Pattern planning for a statement that reads the column cache."""

from dataclasses import replace
from functools import partial
from typing import Any, Final

from cluster_core.cypher.binder.bound_tree import Link
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.planner.access_paths import Find
from cluster_core.cypher.planner.expressions import conjunction, evaluator_of
from cluster_core.cypher.planner.joins import plan_hash_join
from cluster_core.cypher.planner.optimizer import Follow
from cluster_core.cypher.planner.pattern_state import Supply
from cluster_core.cypher.planner.patterns import GraphPlanner
from cluster_core.cypher.runtime.cached.expand import (
    CachedConnect,
    CachedDegree,
    CachedEnds,
    CachedExpand,
)
from cluster_core.cypher.runtime.cached.fragments import AnchorScan
from cluster_core.cypher.runtime.cached.scans import (
    CachedCount,
    CachedOrder,
    CachedScan,
    CachedSeek,
    OrderedCachedScan,
)
from cluster_core.cypher.runtime.cached.shortest_path import CachedShortest, CachedShortestFrom
from cluster_core.cypher.runtime.cached.var_length import CachedReach, CachedTrails
from cluster_core.cypher.runtime.context import BATCH
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.operators.joins import Key
from cluster_core.cypher.store import Index
from cluster_core.scan.plan import OrderBy

__all__ = ["CachedGraphPlanner"]

_STORE_ROWS_MIN: Final = 64
_STORE_ROWS_SHARE: Final = 200
"""A lookup in the store takes as long as scanning this many cached rows with a closure."""


class CachedGraphPlanner(GraphPlanner):
    """Emits the access operators of the column cache instead of those of the store."""

    @property
    def _first_batch(self) -> int | None:
        is_early = self.demand.first is not None and self.demand.order is None
        return self._first if is_early else None

    @property
    def _first_hops(self) -> int | None:
        return None if self._first_batch is None else BATCH

    def _order_tag(self) -> int | None:
        return self.builder.statement.order_tag()

    def _store_rows_max(self, find: Find) -> int:
        if find.by_index is None:
            return 0
        count = self.builder.statement.estimates.count(find.of, find.labels)
        return max(int(count) // _STORE_ROWS_SHARE, _STORE_ROWS_MIN)

    def _count(self, find: Find) -> bool:
        if find.compared:
            return False
        self.supply = Supply(True, times := self.builder.statement.slot())
        stage = partial(CachedCount, find.of, find.labels, times)
        self.builder.add("CountInStore", self._details(find), stage)
        return True

    def _index_of(self, find: Find) -> Index | None:
        declared = self.builder.statement.estimates.declared(find.labels)
        ranged = (it.property for it in find.compared if it.operator in ("lt", "le", "gt", "ge"))
        return find.by_index or next((declared[it] for it in ranged if it in declared), None)

    def _seek(self, find: Find) -> partial[Any]:
        first, index, builder = find.compared[0], find.by_index, self.builder
        assert first.value is not None
        if index is None and find.keys:
            fallback = plan_hash_join(find, builder, self._scan)
        elif find.link is None and (first.operator == "eq" or (index and index.unique)):
            fallback = super()._search(find)
        else:
            fallback = self._scan(find)
        key = Key(evaluator_of(first.value, builder), first.operator == "in")
        options = fallback, self._store_rows_max(find), builder.statement.has_order
        return partial(CachedSeek, find.slot, find.of, find.labels, first.property, key, *options)

    def _search(self, find: Find) -> partial[Any]:
        return self._seek(find) if find.how == "seek" else self._scan(find)

    def _scan(self, find: Find) -> partial[Any]:
        row_by_row = find._replace(by_index=self._index_of(find)).searches_by_row
        indexed = tuple(self.builder.statement.estimates.declared(find.labels))
        store_rows_max = self._store_rows_max(find)
        spec = self._scan_spec(find)
        options = self._first_batch, row_by_row, indexed, store_rows_max, self._order_tag()
        exact = None if row_by_row else self._exact_flag(find)
        is_keyed = find.by_index is not None and find.by_index.unique
        if self.unbound == self.pattern.graph.declares and not is_keyed:
            self.builder.statement.scan_starts.append(find.slot)
        scan = AnchorScan if find.slot == self.anchor else CachedScan
        return partial(
            scan, find.slot, spec, *options, exact=exact, is_ordered=find.slot == self.leader
        )

    def _has_order(self, find: Find, name: str) -> bool:
        is_keyed = any(it.operator in ("eq", "in") for it in find.compared)
        is_declared = name in self.builder.statement.estimates.declared(find.labels)
        return super()._has_order(find, name) or (is_declared and not is_keyed)

    def _ordered_scan(self, find: Find, order: OrderBy, flag: int) -> partial[Any]:
        if any(
            it.property == order.property and it.operator in ("eq", "in") for it in find.compared
        ):
            return super()._ordered_scan(find, order, flag)
        options = self._first, False, (), 0, None, order, flag
        cached = partial(OrderedCachedScan, find.slot, self._scan_spec(find), *options)
        if not super()._has_order(find, order.property):
            return cached
        stored = super()._ordered_scan(find, order, flag)
        return partial(CachedOrder, find.labels, order.property, cached, stored)

    def _found_ends(self, find: Find, follow: Follow) -> None:
        if find.identified is not None:
            self._ends(follow)
            return
        way = replace(self._hop_spec(follow), slot=follow.link.slot)
        self._add("Ends", follow, partial(CachedEnds, way))

    def _hop(self, follow: Follow, way: HopSpec, *, last: bool) -> None:
        statement = self.builder.statement
        if way.closes:
            self._add("ExpandInto", follow, partial(CachedConnect, way))
        elif last and self._may_count(way) and self._is_only_counted(follow.link, way):
            conditions, self.pending = sorted(self.pending, key=lambda it: it.may_fail), []
            expressions = [it.expression for it in conditions]
            condition = conjunction(expressions, self.builder) if conditions else None
            where = self.formatter.all_of(expressions, " AND ")
            stage = partial(CachedDegree, way, self._times(), condition)
            self._add("CountRelationships", follow, stage, f" WHERE {where}" if where else "")
        else:
            in_order = statement.has_order
            self._add("Expand", follow, partial(CachedExpand, way, self._first_hops, in_order))

    def _is_only_counted(self, link: Link, way: HopSpec) -> bool:
        """Return True if only predicates on themselves read the relationship and its far end."""
        own = {way.far, link.slot}
        if self.paths or any(map(self._is_demanded, own)) or own & self.needed_by_links:
            return False
        return all(slots_of(it.expression) <= own and it.is_simple for it in self.pending)

    def _trail_search(self, way: HopSpec) -> partial[Any]:
        return partial(CachedTrails, way, self._first_hops, self._order_tag())

    def _reach(
        self, follow: Follow, way: HopSpec, excludes_start: bool, length: int | None, *, last: bool
    ) -> None:
        options = self._first_hops, self._order_tag(), excludes_start, length
        self._add("Reach", follow, partial(CachedReach, way, *options))

    def _add_shortest(self, name: str, follow: Follow, way: HopSpec, stage: partial[Any]) -> None:
        given, where = stage.keywords, ""
        assert follow.link.shortest
        options = way, self._first_hops, self._order_tag(), follow.link.shortest
        common = *options, given["cycles"], given["is_list"], stage
        if not way.closes:
            on_far = [it for it in self.pending if it.needs & self.unbound == {way.far}]
            self._drop(on_far := [it for it in on_far if not it.may_fail])
            expressions = [it.expression for it in on_far]
            condition = conjunction(expressions, self.builder) if on_far else None
            where = f" WHERE {self.formatter.all_of(expressions, ' AND ')}" if on_far else ""
            name, stage = f"{name}From", partial(CachedShortestFrom, *common, condition=condition)
        elif not given["test"]:
            stage = partial(CachedShortest, *common, inputs=given["inputs"])
        self._add(name, follow, stage, where)
