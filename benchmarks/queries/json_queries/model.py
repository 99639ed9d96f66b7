"""Deterministic generator and in-memory reference model of the benchmark graph."""

import csv
import random
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

__all__ = ["CITIES", "Graph", "name_of"]

SEED: Final = 20_260_101
CITIES: Final = 100
_UNIFORM_SHARE: Final = 0.1
"""The share of edge targets that are drawn uniformly, so that every vertex can gain edges."""


def name_of(vertex: int) -> str:
    return f"person-{vertex:07}"


@dataclass(slots=True)
class Graph:
    """A follower graph grown by preferential attachment (Barabási and Albert 1999).

    Each new vertex follows earlier ones, and prefers those that already have many edges.
    """

    vertices: int
    edges: list[tuple[int, int]] = field(default_factory=list)
    followed: list[list[int]] = field(default_factory=list)
    """For each vertex, the vertices that it follows."""
    followers: list[list[int]] = field(default_factory=list)

    @classmethod
    def grow(cls, vertices: int, edges: int, seed: int = SEED) -> Graph:
        """Generate a graph with exactly these counts and no duplicate edges."""
        graph = cls(vertices, [], [[] for _ in range(vertices)], [[] for _ in range(vertices)])
        draw = random.Random(seed)
        ends = [0]
        share = edges / vertices
        for vertex in range(1, vertices):
            wanted = int(share * (vertex + 1)) - len(graph.edges)
            for target in sorted(_targets(draw, ends, vertex, min(wanted, vertex))):
                graph._add(vertex, target)
                ends += (vertex, target)
        while len(graph.edges) < edges:
            source, target = draw.randrange(vertices), draw.choice(ends)
            if source != target and target not in graph.followed[source]:
                graph._add(source, target)
        return graph

    def _add(self, source: int, target: int) -> None:
        self.edges.append((source, target))
        self.followed[source].append(target)
        self.followers[target].append(source)

    def write(self, folder: Path) -> tuple[Path, Path]:
        """Write the graph as two CSV files for ``kotoba import``."""
        nodes, edges = folder / "people.csv", folder / "follows.csv"
        _write(
            nodes,
            (":ID", "name", "age:int", "city"),
            ((n, name_of(n), 18 + n % 70, f"city-{n % CITIES:02}") for n in range(self.vertices)),
        )
        _write(
            edges,
            (":START_ID", ":END_ID", "since:int"),
            ((a, b, 1990 + (a + b) % 35) for a, b in self.edges),
        )
        return nodes, edges

    def reached(self, start: int, depth: int) -> int:
        """Count the other vertices within ``depth`` hops of ``start``, ignoring direction."""
        near = {start}
        for _ in range(depth):
            near = self._around(near)
        return len(near) - 1

    def distance(self, source: int, target: int) -> int | None:
        """Return the length of the shortest undirected path, or None if there is none."""
        near, far, length = {source}, {target}, 0
        while near.isdisjoint(far):
            grown = self._around(near)
            if grown == near:
                return None
            near, far, length = far, grown, length + 1
        return length

    def _around(self, vertices: set[int]) -> set[int]:
        """Return ``vertices`` together with their neighbours."""
        return vertices.union(*(self.followed[one] + self.followers[one] for one in vertices))


def _targets(draw: random.Random, ends: list[int], vertex: int, count: int) -> set[int]:
    targets: set[int] = set()
    while len(targets) < count:
        uniform = draw.random() < _UNIFORM_SHARE or len(targets) * 2 >= vertex
        targets.add(draw.randrange(vertex) if uniform else draw.choice(ends))
    return targets


def _write(path: Path, header: Iterable[str], rows: Iterable[Iterable[object]]) -> None:
    with path.open("w", newline="") as stream:
        writer = csv.writer(stream)
        writer.writerow(header)
        writer.writerows(rows)
