"""Cost-based optimizer: chooses the join order of a pattern.

An order is a list of *moves*, each a lookup or an expansion. The optimizer extends each of the
best first moves greedily, by the cost of a move and the rows it leaves, and picks the order with
the lowest total cost. A unit of cost is about a microsecond. Moves that a wrong estimate would make
quadratic are excluded first (``regret.py``).
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from cluster_core.cypher.binder.bound_tree import Link
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.planner.access_paths import AccessPaths, Find
from cluster_core.cypher.planner.cardinality import (
    DEFAULT_SELECTIVITY,
    LIST_ITEMS,
    ROWS_MAX,
    Estimates,
)
from cluster_core.cypher.planner.conditions import Condition, Pattern
from cluster_core.cypher.planner.regret import Guarantees, Risk, Risks

__all__ = ["Follow", "Move", "best_order", "guarantees_after"]


_FIRST_MOVES_MAX: Final = 4
_PRODUCTS_MAX: Final = 4
"""Of the Cartesian products that could be the next move, only the smallest are priced."""
_RARE_SHARE: Final = 0.25
_HOPS_PER_PAIR: Final = 100
"""So many relationships are searched in the time of a shortest path between two bound nodes."""
_ORDERED_ENDS_MAX: Final = 200
"""With ``row_order="created"``, so many ends of a shortest path are scanned, as Neo4j does."""


class Follow(NamedTuple):
    """An expansion along a link, from an end that is already bound."""

    link: Link
    backwards: bool
    lists_ends: bool = False
    """It only binds the far end of a shortest path, to each reachable node. The path is a later
    move.
    """

    @property
    def near(self) -> int:
        return self.link.right if self.backwards else self.link.left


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
        return isinstance(self.what, Find) and self.what.is_point_read

    @property
    def scans_all_nodes(self) -> bool:
        what = self.what
        return isinstance(what, Find) and not (what.link or what.labels or what.conditions)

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
    pattern: Pattern,
    estimates: Estimates,
    rows: float,
    *,
    seeks: bool,
    anchor: int | None = None,
    given: Guarantees | None = None,
) -> list[Move]:
    """Return the cheapest order, or the cheapest that starts with a scan for ``anchor``, if any.

    With ``seeks``, use seeks even for constant values. A caller that only asks for a price may
    leave out what is ``given``, and then takes the estimate of one row at its word.
    """
    given = given or Guarantees(is_single=rows <= 1)
    return _Optimizer(pattern, estimates, seeks, anchor).best(rows, given)


def guarantees_after(move: Move, given: Guarantees) -> Guarantees:
    find = move.what
    if not (isinstance(find, Find) and move.has_one_key and find.link is None):
        return given.after(move.binds, multiplies=True)
    if given.is_single or not find.varies(given.fixed):
        return given._replace(fixed=given.fixed | move.binds)
    return given


class _Optimizer:
    def __init__(
        self, pattern: Pattern, estimates: Estimates, seeks: bool, anchor: int | None
    ) -> None:
        self.anchor = anchor
        self.pattern = pattern
        self.estimates = estimates
        self.access = AccessPaths(pattern, estimates, seeks, anchor)
        self.costs = self.access.costs
        self.risks = Risks(self.access, estimates)
        self.declares = pattern.graph.declares
        self.links = {link.slot: link for link in pattern.links}
        self.selectivities = self.access.selectivities
        self.walks: dict[tuple[int, bool], tuple[float, float, float]] = {}
        self.products: list[tuple[int, set[int]]] = []
        """The slots that no condition joins with others and what they bind, fewest rows first."""
        self.conditions_on: dict[int, list[Condition]] = {}
        for condition in pattern.conditions:
            for slot in sorted(condition.needs):
                self.conditions_on.setdefault(slot, []).append(condition)

    def best(self, rows: float, given: Guarantees) -> list[Move]:
        unbound = self.declares - {path.slot for path in self.pattern.graph.paths}
        first = self._moves(unbound, self.pattern.links, rows, given)
        first.sort(key=self._greedy_score)
        joined = set().union(*(it.needs for it in self.pattern.conditions if len(it.needs) > 1))
        self.products = [
            (move.what.slot, move.binds)
            for move in sorted(first, key=lambda move: move.rows)
            if isinstance(move.what, Find) and joined.isdisjoint(move.binds)
        ]
        if self.anchor is not None:
            first = [it for it in first if type(it.what) is Find and it.what.slot == self.anchor]
        first = [it for it in first if self._is_hinted(it)] or self._safest(first, given)
        if self.estimates.has_creation_order and any(it.what.link for it in first):
            # Hops from all nodes list relationships in another order than a scan of them does.
            # The age of a sample must not choose between the two.
            first = [it for it in first if not it.scans_all_nodes]
        orders = [self._from(move, set(unbound), given) for move in first[:_FIRST_MOVES_MAX]]
        return min(orders, key=lambda order: sum(move.cost for move in order), default=[])

    def _from(self, first: Move, unbound: set[int], given: Guarantees) -> list[Move]:
        order: list[Move] = []
        links = self.pattern.links
        move: Move | None = first
        while move is not None:
            order.append(move)
            unbound -= move.binds
            if not (isinstance(move.what, Follow) and move.what.lists_ends):
                links = [link for link in links if link is not move.what.link]
            given = guarantees_after(move, given)
            moves = self._safest(self._moves(unbound, links, move.rows, given), given)
            move = min(moves, key=self._greedy_score, default=None)
        return order

    def _safest(self, moves: list[Move], given: Guarantees) -> list[Move]:
        """Exclude the moves that may be quadratic, if there is a safer one."""
        if given.is_single or len(moves) < 2:
            return moves
        tolerated = min(self._tolerated_beside(move.what, given) for move in moves)
        kept = [
            move
            for move in moves
            if isinstance(move.what, Follow)
            or self.risks.of(move.what, given.fixed) <= tolerated
            or self._is_hinted(move)
        ]
        # An expansion from the same node in every row is a product too.
        joined = {
            find.slot
            for move in kept
            if isinstance(find := move.what, Find)
            and find.is_indexed
            and self.risks.of(find, given.fixed) == Risk.JOIN
        }
        return [it for it in kept if isinstance(it.what, Find) or joined.isdisjoint(it.binds)]

    def _tolerated_beside(self, what: Find | Follow, given: Guarantees) -> Risk:
        if isinstance(what, Find):
            return self.risks.tolerated_beside(what, given.fixed)
        return Risk.JOIN if what.near in given.fixed else Risk.BOUNDED

    def _moves(
        self, unbound: set[int], links: list[Link], rows: float, given: Guarantees
    ) -> list[Move]:
        large = {*[slot for slot, binds in self.products if binds <= unbound][_PRODUCTS_MAX:]}
        nodes = [node for node in self.pattern.graph.nodes if node in unbound and node not in large]
        simple = (link for link in links if not link.shortest and link.slot not in large)
        moves = [move for link in simple for move in self._along(link, unbound, rows, given)]
        # Knowing its end does not shorten a variable-length expansion; it repeats for each end.
        ahead = {
            node
            for move in moves
            if (link := move.what.link) and link.length is not None
            for node in move.binds
        }
        finds = (self._find(node, None, unbound, rows, given) for node in nodes)
        moves += [it for it in finds if it.binds.isdisjoint(ahead) or it.rows < 1.5 * rows]
        is_last = len(moves) == len(nodes) == len(links) == 1
        for link in links:
            if link.shortest and len(ends := {link.left, link.right} & unbound) == 1:
                moves = [
                    self._end_of_shortest(link, move, rows, given, is_last=is_last)
                    if isinstance(move.what, Find) and move.binds == ends
                    else move
                    for move in moves
                ]
        if moves or not links:
            return moves
        return [Move(Follow(links[0], False), {links[0].slot}, rows * self.costs.scan, rows, rows)]

    def _may_bind_end(self, link: Link) -> bool:
        """Return True if one breadth-first search gives a link's shortest paths to all ends."""
        pattern = self.pattern
        whole = {link.slot, *(path.slot for path in pattern.graph.paths)}
        return (
            self.estimates.is_cached
            and (link.length is None or link.length[0] <= 1)
            and all(it in pattern.post_filters for it in pattern.conditions if it.needs & whole)
            and all(slots_of(it) <= {own} for own, it in link.each)
            and not any(Condition(it, set()).may_fail for _, it in link.each)
        )

    def _end_of_shortest(
        self,
        link: Link,
        lookup: Move,
        rows: float,
        given: Guarantees,
        *,
        is_last: bool,
    ) -> Move:
        """Let a search produce the far ends, unless they are so few that ``lookup`` is better."""
        find = lookup.what
        assert isinstance(find, Find)
        if link.left == link.right or link.slot not in self.declares or find.slot == self.anchor:
            return lookup
        far, estimates = find.slot, self.estimates
        backwards, ends = far == link.left, lookup.rows / max(rows, 1 / ROWS_MAX)
        if estimates.has_creation_order and ends <= _ORDERED_ENDS_MAX:
            return lookup
        labels = self.access.labels(link.right if backwards else link.left)
        walked = min(estimates.fan_out(link, not backwards, labels), estimates.relationships(link))
        shared = min(rows / 4, walked * _HOPS_PER_PAIR)  # the rows share a search from each end
        are_few = ends <= max(LIST_ITEMS, shared, walked / _HOPS_PER_PAIR)
        if are_few and (given.is_single or find.equalities or estimates.has_measured_degrees(link)):
            return lookup
        found, cost = rows * min(walked, ends), rows * (self.costs.scan + ends * self.costs.row)
        if is_last and self._may_bind_end(link):
            return Move(Follow(link, backwards), {link.slot, far}, cost, found, found)
        # A search may visit the whole graph for each row, although a filter leaves hardly any end.
        share = ends / estimates.count("nodes", find.labels)
        spares_little = ends <= walked or estimates.is_selective("nodes", find.labels, share)
        if spares_little and estimates.has_measured_degrees(link) and self._is_guessed(find, link):
            return lookup
        return Move(Follow(link, backwards, lists_ends=True), {far}, cost, rows * walked, found)

    def _is_guessed(self, find: Find, link: Link) -> bool:
        """Return True if an end of ``link`` has a filter other than a label or an equality."""
        labels = self.pattern.facts[find.slot].labels
        measured = {*labels.values(), *(fact.condition for fact in find.equalities)}
        in_pattern = self.declares | {link.left, link.right}
        return any(
            condition not in measured and condition.needs & in_pattern == {find.slot}
            for condition in self.conditions_on.get(find.slot, ())
        )

    def _along(
        self, link: Link, unbound: set[int], rows: float, given: Guarantees
    ) -> Iterator[Move]:
        left, right = link.left not in unbound, link.right not in unbound
        if link.slot not in self.declares:
            binds = {link.left, link.right} & unbound
            if left or right or link.length is None or link.length[0] > 0:
                yield self._move(Follow(link, right and not left), binds, unbound, rows, rows)
        elif left or right:
            for backwards in [False] * left + [True] * right:
                yield self._follow(link, backwards, unbound, rows)
        elif link.length is None and self.access.can_find(link, unbound):
            yield self._find(link.slot, link, unbound, rows, given)

    def _walks(self, link: Link, backwards: bool) -> tuple[float, float, float]:
        """Return the fan-out of a link, and the shares of it that end at the labels of the far
        node, and at one such node."""
        if (key := (link.slot, backwards)) not in self.walks:
            near, far = (link.right, link.left) if backwards else (link.left, link.right)
            estimates, facts, labels = self.estimates, self.pattern.facts, self.access.labels(far)
            fan_out, share = estimates.walks(link, not backwards, self.access.labels(near), labels)
            if facts[near].compared and (share < _RARE_SHARE or self._has_rival(near)):
                fan_out *= estimates.skew(link, not backwards, facts[near], facts[far])
            self.walks[key] = fan_out, share, share / estimates.end_nodes(link, backwards, labels)
        return self.walks[key]

    def _has_rival(self, start: int) -> bool:
        """Return True if another element is known or searched for, and may be a better start."""
        others = (facts for slot, facts in self.pattern.facts.items() if slot != start)
        is_searched = any(facts.compared or facts.identified for facts in others)
        return is_searched or not self.declares.issuperset(self.pattern.graph.nodes)

    def _follow(self, link: Link, backwards: bool, unbound: set[int], rows: float) -> Move:
        far = link.left if backwards else link.right
        fan_out, _, to_one_node = self._walks(link, backwards)
        walked = rows * fan_out
        cost, found = rows * self.costs.node + walked * self.costs.row, walked
        if link.length is not None:
            cost += walked * self.costs.node
        if far not in unbound:
            found *= to_one_node
            cost = cost if link.length else rows * self.costs.look_up
        return self._move(Follow(link, backwards), {link.slot, far} & unbound, unbound, cost, found)

    def _find(
        self, slot: int, link: Link | None, unbound: set[int], rows: float, given: Guarantees
    ) -> Move:
        risk = None if given.is_single else partial(self.risks.of, fixed=given.fixed)
        find, cost, matches = self.access.best(slot, unbound, rows, risk)
        binds = {slot} if link is None else {slot, link.left, link.right}
        twice = 2 if link is not None and link.direction == "both" else 1
        return self._move(find, binds, unbound, cost, rows * matches * twice)

    def _is_hinted(self, move: Move) -> bool:
        what = move.what
        return isinstance(what, Find) and self.access.hinted(what.slot, what.compared) is not None

    def _move(
        self, what: Find | Follow, binds: set[int], unbound: set[int], cost: float, found: float
    ) -> Move:
        counted: set[Condition] = set()
        arrived = binds
        if isinstance(what, Find):
            counted = {*what.conditions}.union(*(branch.conditions for branch, _ in what.branches))
            arrived = binds - {what.slot}
        rows = found = min(found, ROWS_MAX)
        for slot in sorted(binds):
            if slot in arrived and slot in self.conditions_on:
                cost += found * self.costs.record
                if slot not in self.links and (link := what.link) is not None:
                    rows *= self._walks(link, slot == link.left)[1]
            for condition in self.conditions_on.get(slot, ()):
                if condition not in counted and condition.needs & unbound <= binds:
                    counted.add(condition)
                    rows *= self.selectivities.get(condition, DEFAULT_SELECTIVITY)
        return Move(what, binds, cost, found, rows)

    def _greedy_score(self, move: Move) -> float:
        return move.cost + move.rows * self.costs.row_later
