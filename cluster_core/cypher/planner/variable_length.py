"""Planning of variable-length links: trails, repetitions, reachability and shortest paths.

If only the distinct ends of a link are needed, a breadth-first search replaces the enumeration of
its trails.
"""

from dataclasses import replace
from functools import partial
from typing import Any, Final

from cluster_core.cypher.binder.bound_tree import Assignment, Graph, Link
from cluster_core.cypher.binder.expressions import is_random, slots_of
from cluster_core.cypher.logical.analysis import is_volatile
from cluster_core.cypher.logical.operators import Prefilter
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Slot
from cluster_core.cypher.planner.conditions import Condition
from cluster_core.cypher.planner.optimizer import Follow
from cluster_core.cypher.planner.pattern_state import PatternState, overlap
from cluster_core.cypher.planner.plan_builder import PlanBuilder
from cluster_core.cypher.planner.repetitions import plan_step, split_body
from cluster_core.cypher.runtime.operators import expand
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.paths.reach import Reach, RepeatReach
from cluster_core.cypher.runtime.paths.repeat import Repeat
from cluster_core.cypher.runtime.paths.shortest_path import Shortest
from cluster_core.cypher.runtime.paths.var_length import Trails

__all__ = ["VariableLengthPlanner"]

_PRUNED_STEPS_MIN: Final = 3
"""A search after an enumerated prefix pays only if the bounds differ by so many steps."""


class VariableLengthPlanner(PatternState):
    """Emits the operators that search for paths."""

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

    def _reachable_ends(self, follow: Follow) -> None:
        """Bind the far end to a superset of the nodes that a shortest path can end at.

        The search for the paths tests all conditions again, and raises their errors.
        """
        link = follow.link
        each: list[Assignment] = [
            (slot, Prefilter(condition))
            for slot, condition in link.each
            if self.unbound.isdisjoint(slots_of(condition)) and not is_volatile(condition)
        ]
        _, most = link.length or (1, 1)
        wider = Follow(replace(link, length=(0, most), each=each), follow.backwards)
        way = replace(self._hop_spec(wider), slot=None)
        self.walked.pop()
        self._reach(wider, way, False, None, last=False)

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


def _has_simple_walks(body: Graph) -> bool:
    """Return True if repetitions between distinct nodes never share a relationship.

    With two directed steps of different types, sharing the first one means sharing the start, and
    sharing the second means sharing the end.
    """
    match body.links:
        case [first, second]:
            return "both" not in (first.direction, second.direction) and not overlap(first, second)
    return len(body.links) == 1


def _says_unequal(condition: Condition, one: int, other: int) -> bool:
    match condition.expression:
        case tree.Binary("<>", Slot(left), Slot(right)):
            return one != other and {left, right} == {one, other}
    return False
