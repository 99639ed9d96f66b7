"""Search for the matches of a path pattern from one node, in order of length.

A pattern is a sequence of *segments*, each of which repeats a step. A *state* is a node, a segment
and a number of repetitions. :class:`StateGraph` explores the states breadth first and records every
way into each, so its size is linear in the part of the graph that it has seen.

Its walks may repeat a relationship, which a match must not. :class:`ShortestTrails` therefore lists
the trails to one end, backwards, as in Yen's algorithm: a partial trail is extended only if a walk
can complete it without its relationships, and waits in a heap with the length of that walk. Finding
trails is NP-hard for some patterns, and only such cases take exponential time.
"""

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import aclosing
from functools import partial
from heapq import heappop, heappush
from itertools import count
from typing import Any, Final, NamedTuple, TypeAlias

from cluster_core.common.types import EntityId
from cluster_core.cypher.runtime.context import (
    BATCH,
    PAUSE_AFTER,
    ExecutionContext,
    Keep,
    Row,
    emptying,
)
from cluster_core.cypher.runtime.paths.distances import Distances
from cluster_core.cypher.runtime.paths.repeat import EDGE_BYTES, Edge, Step, ends_of
from cluster_core.cypher.runtime.pipeline import batched

__all__ = ["SEARCHES", "Segment", "StateGraph", "Suffix"]

_STATE_BYTES: Final = 400
_ENTRY_BYTES: Final = 300
_ORIGIN: Final = 0
"""The state before the start, where every backward walk ends."""

_Phase: TypeAlias = tuple[int, int]
"""The index of a segment, and its repetitions so far."""
_Arrival: TypeAlias = tuple[int, int, tuple[Edge, ...]]
"""A way into a state: its least total length, the previous state, and the edges from there. Leaving
a segment takes no edges.
"""


class Segment(NamedTuple):
    step: Step
    least: int
    most: int | None
    test: Step | None
    """The conditions on the node at which the segment ends."""
    slot: int
    is_list: bool
    far: int


class StateGraph:
    """The states within ``radius`` relationships of the start. They are numbered."""

    def __init__(
        self, run: ExecutionContext, keep: Keep, segments: Sequence[Segment], row: Row
    ) -> None:
        self.run = run
        self.row = row
        """The row on which the conditions are evaluated."""
        self.radius = -1
        self.places: list[tuple[EntityId, int]] = [(b"", 0)]
        """The node and the segment of each state."""
        self.arrivals: list[list[_Arrival]] = [[]]
        """The ways into each state, shortest first."""
        self.ends: dict[EntityId, int] = {}
        """The states in which the pattern is complete."""
        self._keep = keep
        self._segments = segments
        self._distances: Distances | None = None
        self._states: defaultdict[_Phase, dict[EntityId, int]] = defaultdict(dict)
        self._frontier: dict[_Phase, list[int]] = {}
        self._coming: defaultdict[int, list[tuple[_Phase, EntityId, _Arrival]]] = defaultdict(list)
        """By length, the arrivals beyond the radius."""
        self.length_max = sum(
            math.inf if it.most is None else it.most * len(it.step.relationships) for it in segments
        )
        # If only one segment varies, the total length enforces its upper bound without more states.
        self._counts_most = sum(it.least != it.most for it in segments) > 1

    def start(self, node: EntityId) -> None:
        self._coming[0].append(((0, 0), node, (0, _ORIGIN, ())))

    def restrict(self, distances: Distances, length: int) -> None:
        """Leave out the states that are on no walk of up to ``length`` to one far end."""
        self._distances, self.length_max = distances, min(self.length_max, length)

    @property
    def width(self) -> int:
        return sum(map(len, self._frontier.values()))

    @property
    def is_complete(self) -> bool:
        return self.radius >= self.length_max or not (self._frontier or self._coming)

    @property
    def horizon(self) -> float:
        """All matches up to this length are walks among the known states."""
        return self.length_max if self.is_complete else self.radius

    async def grow(self) -> list[int]:
        """Increase the radius by one, and return the new end states."""
        for phase, states in self._frontier.items():
            await self._expand(phase, states)
        self.radius += 1
        self._frontier = {}
        for some in batched(self._coming.pop(self.radius, [])):
            for phase, node, arrival in some:
                self._arrive(phase, node, arrival)
            await self.run.spend(2 * len(some))
        for index, segment in enumerate(self._segments):
            for phase in [it for it in self._frontier if it[0] == index and it[1] >= segment.least]:
                await self._leave(index, self._frontier[phase])
        found = self._frontier.pop((len(self._segments), 0), [])
        self.ends = self._states[len(self._segments), 0]
        return found

    def _arrive(self, phase: _Phase, node: EntityId, arrival: _Arrival) -> None:
        state = self._states[phase].setdefault(node, len(self.places))
        if state == len(self.places):
            self._keep(_STATE_BYTES)
            self.places.append((node, phase[0]))
            self.arrivals.append([])
            self._frontier.setdefault(phase, []).append(state)
        self.arrivals[state].append(arrival)

    async def _expand(self, phase: _Phase, states: list[int]) -> None:
        index, done = phase
        segment = self._segments[index]
        if segment.most is not None and done >= segment.most:
            return
        is_counted = done < segment.least or (self._counts_most and segment.most is not None)
        following, size = (index, done + is_counted), len(segment.step.relationships)
        length = self.radius + size
        left = self.length_max - length
        is_near = None if self._distances is None else partial(self._distances.within, left)
        for some in batched(states):
            batches = segment.step.matches(self.run, self._starts(some), is_near)
            async with aclosing(batches):
                async for matches in batches:
                    self._keep(EDGE_BYTES * size * len(matches))
                    self._coming[length] += [
                        (following, far, (length, some[at], edges)) for at, far, edges in matches
                    ]

    async def _leave(self, index: int, states: list[int]) -> None:
        test = self._segments[index].test
        for some in batched(states):
            passed = some
            if test is not None:
                async with aclosing(test.matches(self.run, self._starts(some))) as batches:
                    passed = [some[at] async for matches in batches for at, _, _ in matches]
            for state in passed:
                self._arrive((index + 1, 0), self.places[state][0], (self.radius, state, ()))
            await self.run.spend(2 * len(passed))

    def _starts(self, states: list[int]) -> Iterator[tuple[Row, EntityId]]:
        return ((self.row, self.places[state][0]) for state in states)

    def freeing(self) -> Iterator[None]:
        lists: list[list[Any]] = [self.arrivals, self.places, *self._coming.values()]
        for items in lists:
            yield from emptying(items, BATCH)


class Suffix(NamedTuple):
    """The last part of a trail. It begins in ``state``, and follows ``edges`` to ``rest``."""

    state: int
    length: int = 0
    edges: tuple[Edge, ...] = ()
    rest: Suffix | None = None

    def parts(self) -> Iterator[Suffix]:
        part: Suffix | None = self
        while part is not None:
            yield part
            part = part.rest

    def after(self, arrival: _Arrival) -> Suffix:
        _, state, edges = arrival
        return Suffix(state, self.length + len(edges), edges, self)


class _Branch(NamedTuple):
    """The trails that reach ``suffix`` by its arrivals from ``first`` on, except ``taken``."""

    suffix: Suffix
    first: int
    taken: int | None


class _Completion(NamedTuple):
    """The trails that end in ``suffix``, with the arrivals of the shortest walk that does."""

    suffix: Suffix
    choices: list[int]


type _Choices = tuple[int, _Choices] | None


class ShortestTrails:
    """The trails to one end state, up to the horizon of the state graph, shortest first."""

    def __init__(self, graph: StateGraph, keep: Keep, end: int) -> None:
        self._graph = graph
        self._keep = keep
        self._horizon = graph.horizon
        self._heap: list[tuple[int, int, _Branch | _Completion]] = []
        self._serials = count(0, -1)
        """Among equal lengths the latest entry comes first, which keeps the heap small."""
        self._branch(0, Suffix(end), 0, None)

    @property
    def bound(self) -> int | None:
        """No remaining trail is shorter than this. None if there are no more."""
        return self._heap[0][0] if self._heap else None

    async def take(self, length: int, most: int) -> list[Suffix]:
        """Return up to ``most`` further trails of ``length``, which must be the current bound."""
        found: list[Suffix] = []
        while self.bound == length and len(found) < most:
            _, _, entry = heappop(self._heap)
            self._keep(-_size_of(entry))
            used = {edge for part in entry.suffix.parts() for edge in part.edges}
            await self._graph.run.spend(5 + len(used) // 2)
            if isinstance(entry, _Branch):
                await self._try(length, entry, used)
            elif (trail := await self._follow(length, entry, used)) is not None:
                found.append(trail)
        return found

    def close(self) -> None:
        self._keep(-sum(_size_of(entry) for _, _, entry in self._heap))

    def _push(self, length: int, entry: _Branch | _Completion) -> None:
        if length <= self._horizon:
            heappush(self._heap, (length, next(self._serials), entry))
            self._keep(_size_of(entry))

    def _branch(self, least: int, suffix: Suffix, first: int, taken: int | None) -> None:
        arrivals = self._graph.arrivals[suffix.state]
        first += first == taken
        if first < len(arrivals):
            length = max(least, suffix.length + arrivals[first][0])
            self._push(length, _Branch(suffix, first, taken))

    async def _try(self, length: int, branch: _Branch, used: set[Edge]) -> None:
        self._branch(length, branch.suffix, branch.first + 1, branch.taken)
        longer = branch.suffix.after(self._graph.arrivals[branch.suffix.state][branch.first])
        if used.isdisjoint(longer.edges):
            used.update(longer.edges)
            if (walk := await self._shortest_walk(longer, used)) is not None:
                self._push(walk[0], _Completion(longer, walk[1]))

    async def _follow(self, length: int, completion: _Completion, used: set[Edge]) -> Suffix | None:
        """Take the walk unless it repeats a relationship. What branches off it goes on the heap."""
        suffix = completion.suffix
        for choice in completion.choices:
            self._branch(length, suffix, 0, choice)
            suffix = suffix.after(self._graph.arrivals[suffix.state][choice])
            if not used.isdisjoint(suffix.edges):
                return None
            used.update(suffix.edges)
            await self._graph.run.spend(3)
        return suffix

    async def _shortest_walk(self, suffix: Suffix, used: set[Edge]) -> tuple[int, list[int]] | None:
        """Search back to the origin by A*, without ``used``. Return the length and the choices.

        The walk never turns back on its last edge, the usual way in which one fails to be a trail.
        That takes two visits to a state at most, by different edges.
        """
        run, arrivals, serials = self._graph.run, self._graph.arrivals, self._serials
        if suffix.state == _ORIGIN:
            return suffix.length, []
        heap: list[tuple[int, int, int, int, int, Edge | None, _Choices]] = []
        visits: dict[int, list[Edge | None]] = {}

        def offer(state: int, choice: int, length: int, last: Edge | None, path: _Choices) -> None:
            if choice < len(arrivals[state]):
                total = length + arrivals[state][choice][0]
                heappush(heap, (total, next(serials), state, choice, length, last, path))

        offer(suffix.state, 0, suffix.length, None, None)
        passing = run.passing_bytes
        try:
            while heap and heap[0][0] <= self._horizon:
                total, _, state, choice, length, last, path = heappop(heap)
                offer(state, choice + 1, length, last, path)
                _, previous, edges = arrivals[state][choice]
                if previous == _ORIGIN:
                    return total, _listed((choice, path))
                run.work += 3
                if run.work > PAUSE_AFTER:
                    await run.pause()
                if edges and (edges[-1] == last or not used.isdisjoint(edges)):
                    continue
                last, earlier = edges[0] if edges else last, visits.setdefault(previous, [])
                if len(earlier) < 2 and last not in earlier:
                    earlier.append(last)
                    run.take(passing=_ENTRY_BYTES)
                    offer(previous, 0, length + len(edges), last, (choice, path))
            return None
        finally:
            run.passing_bytes = passing


class _ShortestAcyclicPaths(ShortestTrails):
    """Gives up a partial trail that has a cycle. It may still list trails that have one."""

    async def _shortest_walk(self, suffix: Suffix, used: set[Edge]) -> tuple[int, list[int]] | None:
        if used and len(ends_of(used)) <= len(used):
            return None
        return await super()._shortest_walk(suffix, used)


class _ShortestWalks(ShortestTrails):
    """Every partial walk can be completed, so the length of its branch is exact."""

    async def take(self, length: int, most: int) -> list[Suffix]:
        found: list[Suffix] = []
        while self.bound == length and len(found) < most:
            _, _, branch = heappop(self._heap)
            assert isinstance(branch, _Branch)
            self._keep(-_size_of(branch))
            self._branch(length, branch.suffix, branch.first + 1, None)
            longer = branch.suffix.after(self._graph.arrivals[branch.suffix.state][branch.first])
            if longer.state == _ORIGIN:
                found.append(longer)
            else:
                self._branch(length, longer, 0, None)
            await self._graph.run.spend(5)
        return found


SEARCHES: Final = {
    "trail": ShortestTrails,
    "acyclic": _ShortestAcyclicPaths,
    "walk": _ShortestWalks,
}
"""The search for each path mode."""


def _size_of(entry: _Branch | _Completion) -> int:
    return _ENTRY_BYTES + (8 * len(entry.choices) if isinstance(entry, _Completion) else 0)


def _listed(choices: _Choices) -> list[int]:
    found = []
    while choices is not None:
        choice, choices = choices
        found.append(choice)
    return found[::-1]
