"""Cost-based optimizer: chooses the access paths and the join order of a pattern.

An order is a list of *moves*, each a lookup or an expansion. The optimizer extends each of the
best first moves greedily, by the cost of a move and the rows it leaves, and picks the order with
the lowest total cost. A unit of cost is about a microsecond.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

from cluster_core.cypher.binder.bound_tree import Link
from cluster_core.cypher.planner.cardinality import (
    DEFAULT_SELECTIVITY,
    LIST_ITEMS,
    ROWS_MAX,
    Estimates,
    key_count,
    unique_key,
)
from cluster_core.cypher.planner.conditions import Compared, Condition, Identified, Pattern
from cluster_core.cypher.runtime.context import BATCH
from cluster_core.cypher.store import Index, Of

__all__ = ["STORE_COSTS", "Find", "Follow", "Move", "best_order"]


class Costs(NamedTuple):
    """The costs of elementary steps."""

    scan: float
    """Starting a scan, which in the store is a request to every partition."""
    look_up: float
    record: float
    node: float
    """Finding one node's adjacency list."""
    row: float
    row_later: float
    """The expected cost of one row in later moves."""


STORE_COSTS: Final = Costs(scan=500, look_up=20, record=8, node=4, row=2, row_later=10)
_CACHE_COSTS: Final = Costs(
    scan=5, look_up=0.03, record=0.004, node=0.008, row=0.008, row_later=0.03
)

_FIRST_MOVES_MAX: Final = 4
_ENTRIES_PER_RECORD: Final = 8
"""So many index entries are read in the time of one record."""


class Find(NamedTuple):
    """An access path: finds a node, or the relationship of ``link``, without an expansion."""

    slot: int
    link: Link | None
    how: Literal["scan", "seek", "cid"]
    labels: tuple[str, ...]
    compared: list[Compared]
    identified: Identified | None
    by_index: Index | None


class Follow(NamedTuple):
    """An expansion along a link, from an end that is already bound."""

    link: Link
    backwards: bool


@dataclass(frozen=True, slots=True)
class Move:
    """One step of a join order, with its estimated cost and cardinality."""

    what: Find | Follow
    binds: set[int]
    cost: float
    found: float
    """The estimated number of rows produced."""
    rows: float
    """The estimated number of rows left after the predicates that become applicable."""

    @property
    def is_point_read(self) -> bool:
        """True for a lookup by CID or by a unique key."""
        what = self.what
        if not isinstance(what, Find):
            return False
        return what.how == "cid" or (what.by_index is not None and what.by_index.unique)

    @property
    def has_one_key(self) -> bool:
        """True for a point read that finds at most one element."""
        if not isinstance(find := self.what, Find) or not self.is_point_read:
            return False
        if find.identified is not None:
            return not find.identified.several
        equal = {compared.property for compared in find.compared if compared.operator == "eq"}
        return find.by_index is not None and equal.issuperset(find.by_index.properties)


def best_order(
    pattern: Pattern, estimates: Estimates, rows: float, *, seeks: bool, anchor: int | None = None
) -> list[Move]:
    """Return the cheapest order, or the cheapest that starts with a scan for ``anchor``, if any.

    With ``seeks``, use seeks even for constant values.
    """
    return _Optimizer(pattern, estimates, seeks, anchor).best(rows)


class _Optimizer:
    def __init__(
        self, pattern: Pattern, estimates: Estimates, seeks: bool, anchor: int | None
    ) -> None:
        self.anchor = anchor
        self.pattern = pattern
        self.estimates = estimates
        self.seeks = seeks
        self.costs = _CACHE_COSTS if estimates.is_cached else STORE_COSTS
        self.declares = pattern.graph.declares
        self.links = {link.slot: link for link in pattern.links}
        self.selectivities = self._selectivities()
        self.conditions_on: dict[int, list[Condition]] = {}
        for condition in pattern.conditions:
            for slot in sorted(condition.needs):
                self.conditions_on.setdefault(slot, []).append(condition)

    def _labels(self, slot: int) -> tuple[str, ...]:
        if slot in self.links:
            types = self.links[slot].types or ()
            return types if len(types) == 1 else ()
        return tuple(self.pattern.facts[slot].labels)

    def _of(self, slot: int) -> Of:
        return "edges" if slot in self.links else "nodes"

    def _selectivities(self) -> dict[Condition, float]:
        """Estimate each predicate's selectivity. Labels are counted when a node is reached."""
        selectivities: dict[Condition, float] = {}
        for slot, facts in list(self.pattern.facts.items()):
            of, labels = self._of(slot), self._labels(slot)
            selectivities |= dict.fromkeys(facts.labels.values(), 1.0)
            for it in facts.compared:
                selectivity = self.estimates.selectivity(of, labels, it)
                selectivities[it.condition] = min(selectivity, selectivities.get(it.condition, 1.0))
            for each in facts.identified:
                count = LIST_ITEMS if each.several else 1
                selectivities[each.condition] = min(count / self.estimates.count(of, labels), 1.0)
        return selectivities

    def best(self, rows: float) -> list[Move]:
        unbound = self.declares - {path.slot for path in self.pattern.graph.paths}
        first = sorted(self._moves(unbound, self.pattern.links, rows), key=self._greedy_score)
        if self.anchor is not None:
            first = [it for it in first if type(it.what) is Find and it.what.slot == self.anchor]
        first = [it for it in first if self._is_hinted(it)] or first
        orders = [self._from(move, set(unbound)) for move in first[:_FIRST_MOVES_MAX]]
        return min(orders, key=lambda order: sum(move.cost for move in order), default=[])

    def _from(self, first: Move, unbound: set[int]) -> list[Move]:
        order: list[Move] = []
        links = self.pattern.links
        move: Move | None = first
        while move is not None:
            order.append(move)
            unbound -= move.binds
            links = [link for link in links if link is not move.what.link]
            move = min(self._moves(unbound, links, move.rows), key=self._greedy_score, default=None)
        return order

    def _moves(self, unbound: set[int], links: list[Link], rows: float) -> list[Move]:
        nodes = [node for node in self.pattern.graph.nodes if node in unbound]
        moves = [
            move for link in links if not link.shortest for move in self._along(link, unbound, rows)
        ]
        # Knowing its end does not shorten a variable-length expansion; it repeats for each end.
        ahead = {
            node
            for move in moves
            if (link := move.what.link) and link.length is not None
            for node in move.binds
        }
        finds = (self._find(node, None, unbound, rows) for node in nodes)
        moves += [it for it in finds if it.binds.isdisjoint(ahead) or it.rows < 1.5 * rows]
        if moves or not links:
            return moves
        return [Move(Follow(links[0], False), {links[0].slot}, rows * self.costs.scan, rows, rows)]

    def _along(self, link: Link, unbound: set[int], rows: float) -> Iterator[Move]:
        left, right = link.left not in unbound, link.right not in unbound
        if link.slot not in self.declares:
            binds = {link.left, link.right} & unbound
            if left or right or link.length is None or link.length[0] > 0:
                yield self._move(Follow(link, right and not left), binds, unbound, rows, rows)
        elif left or right:
            for backwards in [False] * left + [True] * right:
                yield self._follow(link, backwards, unbound, rows)
        elif link.length is None and len(link.types or ()) < 2:
            yield self._find(link.slot, link, unbound, rows)

    def _follow(self, link: Link, backwards: bool, unbound: set[int], rows: float) -> Move:
        near, far = (link.right, link.left) if backwards else (link.left, link.right)
        walked = rows * self.estimates.fan_out(link, not backwards, self._labels(near))
        cost, found = rows * self.costs.node + walked * self.costs.row, walked
        if link.length is not None:
            cost += walked * self.costs.node
        if far not in unbound:
            found /= self.estimates.ends(link, backwards, self._labels(far))
            cost = cost if link.length else rows * self.costs.look_up
        return self._move(Follow(link, backwards), {link.slot, far} & unbound, unbound, cost, found)

    def _find(self, slot: int, link: Link | None, unbound: set[int], rows: float) -> Move:
        facts, labels = self.pattern.facts[slot], self._labels(slot)
        count = self.estimates.count(self._of(slot), labels)
        binds = {slot} if link is None else {slot, link.left, link.right}
        twice = 2 if link is not None and link.direction == "both" else 1
        compared = [it for it in facts.compared if self._is_known(it.needs, unbound)]
        hinted = self._hinted(slot, compared)
        for it in facts.identified:
            if hinted is None and slot != self.anchor and self._is_known(it.needs, unbound):
                found = rows * (LIST_ITEMS if it.several else 1)
                what = Find(slot, link, "cid", labels, [], it, None)
                return self._move(what, binds, unbound, found * self.costs.look_up, found * twice)
        compared = compared if hinted is None else hinted
        equal = list({it.property: it for it in compared if it.operator == "eq"}.values())
        index = self.estimates.index(self._of(slot), labels, compared)
        key = unique_key(index, compared) if index is not None and index.unique else []
        if any(it.operator == "in" for it in key) and any(it.needs for it in key):
            equal = key
        seeks = link is None and any(it.needs or self.seeks for it in equal)
        compared = equal if seeks else compared
        index = self.estimates.index(self._of(slot), labels, compared)
        each = count
        for condition in dict.fromkeys(it.condition for it in compared):
            each *= self.selectivities[condition]
        if index is not None and index.unique:
            keys = key_count(unique_key(index, compared))
            each, cost = min(each, keys), (rows if seeks else 1) * keys * self.costs.look_up
        else:
            is_keyed = index is not None or (self.estimates.is_cached and link is None and equal)
            read = count if not is_keyed else min(count, each * (rows if seeks else 1))
            if index is not None and all(it.operator == "contains" for it in compared):
                read += count / _ENTRIES_PER_RECORD  # a text index is read in full
            cost = (1 + rows // BATCH) * (self.costs.scan + read * self.costs.record)
        if self.estimates.is_cached:  # the first comparison chooses the value index
            compared = sorted(compared, key=lambda it: self.selectivities[it.condition])
        what = Find(slot, link, "seek" if seeks else "scan", labels, compared, None, index)
        return self._move(
            what, binds, unbound, cost + rows * each * self.costs.row, rows * each * twice
        )

    def _hinted(self, slot: int, compared: list[Compared]) -> list[Compared] | None:
        """Return the comparisons that a hint leaves to the access path, or None if none applies."""
        labels = self._labels(slot)
        for hint in self.pattern.graph.hints:
            if hint.slot == slot and hint.label in labels:
                left = [it for it in compared if it.property in hint.properties]
                index = self.estimates.index(self._of(slot), (hint.label,), left)
                if set(index.properties if index else ()) == set(hint.properties):
                    return left
        return None

    def _is_hinted(self, move: Move) -> bool:
        what = move.what
        return isinstance(what, Find) and self._hinted(what.slot, what.compared) is not None

    def _is_known(self, needs: set[int], unbound: set[int]) -> bool:
        return needs.isdisjoint(unbound) and all(
            path.slot not in needs for path in self.pattern.graph.paths
        )

    def _move(
        self, what: Find | Follow, binds: set[int], unbound: set[int], cost: float, found: float
    ) -> Move:
        counted: set[Condition] = set()
        arrived = binds
        if isinstance(what, Find):
            counted = {it.condition for it in (*what.compared, what.identified) if it is not None}
            arrived = binds - {what.slot}
        rows = found = min(found, ROWS_MAX)
        for slot in sorted(binds):
            if slot in arrived and slot in self.conditions_on:
                cost += found * self.costs.record
                if slot not in self.links and (link := what.link) is not None:
                    labels = self._labels(slot)
                    rows *= self.estimates.label_selectivity(link, slot == link.left, labels)
            for condition in self.conditions_on.get(slot, ()):
                if condition not in counted and condition.needs & unbound <= binds:
                    counted.add(condition)
                    rows *= self.selectivities.get(condition, DEFAULT_SELECTIVITY)
        return Move(what, binds, cost, found, rows)

    def _greedy_score(self, move: Move) -> float:
        return move.cost + move.rows * self.costs.row_later
