"""Benchmark queries and their expected results, all computed before the measurement starts."""

import random
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import orjson

from benchmarks.queries.json_queries.model import SEED, Graph, name_of

__all__ = ["Kind", "Question", "Questions"]

SIZES: Final = {1: 5, 2: 76, 3: 1_087}
"""Target neighbourhood size by depth. The cost of a traversal depends on that size, which varies a
hundredfold between start vertices, so the starts closest to the target are used in every graph.
"""
_CANDIDATES: Final = 20
"""Candidates examined per chosen start vertex."""


class Question(NamedTuple):
    path: str
    body: bytes
    right: object
    vertices: int
    """The number of vertices that the response contains or counts."""


class Kind(NamedTuple):
    """One kind of query.

    ``told`` extracts the value from a response that must equal the question's ``right``.
    ``statements`` are the Cypher equivalents of ``questions``.
    """

    name: str
    questions: list[Question]
    told: Callable[[Any], object]
    statements: Sequence[Question] = ()


class Questions:
    """Generates ``count`` queries of each kind, each about a different vertex."""

    def __init__(self, graph: Graph, cids: Mapping[int, str], count: int) -> None:
        self._graph = graph
        self._cids = cids
        self._count = count
        self._draw = random.Random(SEED)

    def of_the_graph(self) -> list[Kind]:
        return [
            self._point_reads(),
            self._nothing(),
            *map(self._counts, SIZES),
            self._rows(2),
            self._paths(),
        ]

    def finds(self, name: str) -> Kind:
        questions = [
            _query(
                [self._cids[vertex]],
                1,
                kind="find_nodes",
                labels=["Person"],
                where={"property": "name", "op": "eq", "value": name_of(vertex)},
            )
            for vertex in self._some()
        ]
        return Kind(name, questions, lambda answer: [row["cid"] for row in answer["rows"]])

    def _some(self, times: int = 1) -> list[int]:
        vertices = self._graph.vertices
        return self._draw.sample(range(vertices), min(vertices, times * self._count))

    def _point_reads(self) -> Kind:
        questions = [
            Question(f"/v1/nodes/{self._cids[one]}", b"", name_of(one), 1) for one in self._some()
        ]
        return Kind("point read", questions, lambda answer: answer["properties"]["name"])

    def _nothing(self) -> Kind:
        """The fixed cost of any query: HTTP, the snapshot's round trips, and reading the start."""
        questions = [
            self._traversal(one, 0, {"max_depth": 1, "edge_labels": ["NONE"], "return": "count"})
            for one in self._some()
        ]
        return Kind("no edge to follow", questions, _count_in)

    def _counts(self, depth: int) -> Kind:
        sizes = self._neighbourhoods(depth)
        statement = (
            f"MATCH (a)-[*1..{depth}]-(b) WHERE elementId(a) = $cid AND b <> a "
            "RETURN count(DISTINCT b)"
        )
        stated = [_cypher(size, statement, cid=self._cids[one]) for one, size in sizes.items()]
        asked = self._traversals(sizes, depth, "count")
        return Kind(f"{depth}-hop count", asked, _count_in, stated)

    def _rows(self, depth: int) -> Kind:
        questions = self._traversals(self._neighbourhoods(depth), depth, "nodes")
        return Kind(f"{depth}-hop rows", questions, lambda answer: len(answer["rows"]))

    def _neighbourhoods(self, depth: int) -> dict[int, int]:
        """Choose start vertices and map each to the size of its neighbourhood."""
        sizes = {one: self._graph.reached(one, depth) for one in self._some(_CANDIDATES)}
        starts = sorted(sizes, key=lambda one: abs(sizes[one] - SIZES[depth]))[: self._count]
        return {one: sizes[one] for one in starts}

    def _traversals(self, sizes: Mapping[int, int], depth: int, returned: str) -> list[Question]:
        fields = {"max_depth": depth, "limit": 10_000, "return": returned, "via": False}
        return [self._traversal(one, size, fields) for one, size in sizes.items()]

    def _traversal(self, start: int, size: int, fields: Mapping[str, object]) -> Question:
        starts = [self._cids[start]]
        return _query(size, size, kind="traverse", start=starts, direction="both", **fields)

    def _paths(self) -> Kind:
        questions = list(map(self._path, self._some(), self._some()))
        return Kind(
            "shortest path", questions, lambda answer: [row["length"] for row in answer["rows"]]
        )

    def _path(self, source: int, target: int) -> Question:
        length = self._graph.distance(source, target)
        right, vertices = ([], 0) if length is None else ([length], length + 1)
        ends = {"source": self._cids[source], "target": self._cids[target]}
        return _query(right, vertices, kind="shortest_path", direction="both", **ends)


def _query(right: object, vertices: int, **query: object) -> Question:
    body = orjson.dumps({"query": query, "timeout_ms": 60_000})
    return Question("/v1/query", body, right, vertices)


def _cypher(count: int, statement: str, **parameters: object) -> Question:
    body = orjson.dumps({"statement": statement, "parameters": parameters, "timeout_ms": 60_000})
    return Question("/v1/cypher", body, count, count)


def _count_in(answer: Any) -> object:
    (row,) = answer["rows"]
    return row[0] if "columns" in answer else row["count"]
