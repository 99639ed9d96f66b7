"""Random small graphs and Cypher patterns, with a brute-force matcher as the oracle."""

import operator
import random
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from cluster_core.graph.model.temporal import Date, Duration

__all__ = ["Graph", "Match", "graph_by_chance", "match_by_chance", "rank_of"]

_VALUES: Final = (
    *([1], Date(-1), Date(1), Duration(days=1), "1", "a", "ab", True, 0, 1, 1.0, 2, None, None),
)
"""Sorted as by ``ORDER BY``. Their ``repr`` is valid Cypher."""
_ORDERS: Final = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


class Thing(NamedTuple):
    """A node, or a relationship with its endpoints. ``i`` is its id and ``k`` any value."""

    i: int
    labels: tuple[str, ...]
    k: Any
    source: int = -1
    target: int = -1


Row = dict[str, Thing | None]
Condition = tuple[str, Callable[[Row], bool | None]]


def _literal(value: Any) -> str:
    return "null" if value is None else repr(value)


class Graph(NamedTuple):
    nodes: list[Thing]
    relationships: list[Thing]

    def creation(self) -> str:
        def inside(thing: Thing) -> str:
            return (
                "".join(f":{each}" for each in thing.labels)
                + f" {{i: {thing.i}, k: {_literal(thing.k)}}}"
            )

        nodes = [f"(n{each.i}{inside(each)})" for each in self.nodes]
        edges = [
            f"(n{each.source})-[{inside(each)}]->(n{each.target})" for each in self.relationships
        ]
        return f"CREATE {', '.join(nodes + edges)}"

    def shortest(self, arrow: str, label: str) -> list[tuple[int, int, int]]:
        """Ends and length of each shortest path between two nodes."""
        step = _Step(arrow, _Filler("", (label,) * bool(label), None), range(1, 5), _ANY)
        paths = [
            (node.i, end, len(used))
            for node in self.nodes
            for end, used in step.walks(self, node.i, [])
            if end != node.i
        ]
        return [path for path in paths if path == min(it for it in paths if it[:2] == path[:2])]


def graph_by_chance(chance: random.Random) -> Graph:
    count = chance.randint(2, 5)
    labels = [(), ("A",), ("A",), ("B",), ("A", "B")]
    nodes = [Thing(i, chance.choice(labels), chance.choice(_VALUES)) for i in range(count)]
    relationships = [
        Thing(i, (chance.choice("RS"),), chance.choice(_VALUES), *chance.choices(range(count), k=2))
        for i in range(10, 10 + chance.randint(1, 6))
    ]
    return Graph(nodes, relationships)


def _family(value: Any) -> type:
    return int if type(value) is float else type(value)


def _compared(found: Any, symbol: str, value: Any) -> bool | None:
    if found is None or value is None:
        return None
    if symbol in ("=", "<>"):
        return (_family(found) is _family(value) and found == value) == (symbol == "=")
    if symbol == "STARTS WITH":
        return found.startswith(value) if type(found) is type(value) is str else None
    if _family(found) is not _family(value) or type(found) is Duration:
        return None
    return bool(_ORDERS[symbol](rank_of(found), rank_of(value)))


def rank_of(value: Any) -> int:
    ranks = (rank for rank, each in enumerate(_VALUES) if _family(each) is _family(value))
    return next(rank for rank in ranks if _VALUES[rank] == value)


def _either(truths: list[bool | None], decisive: bool) -> bool | None:
    """Three-valued OR if ``decisive`` is true, AND if it is false."""
    return decisive if decisive in truths else None if None in truths else not decisive


def _condition(chance: random.Random, names: list[str], depth: int = 2) -> Condition:
    def k(row: Row, name: str) -> Any:
        return getattr(row[name], "k", None)

    one, other = chance.choices(names, k=2)
    symbol, values = (
        chance.choice(["=", "=", "<>", "STARTS WITH", *_ORDERS]),
        chance.sample(_VALUES, 2),
    )
    choices: list[Condition] = [
        (
            f"{one}.k {symbol} {_literal(values[0])}",
            lambda row: _compared(k(row, one), symbol, values[0]),
        ),
        (
            f"{_literal(values[0])} {symbol} {one}.k",
            lambda row: _compared(values[0], symbol, k(row, one)),
        ),
        (f"{one}.k {symbol} {other}.k", lambda row: _compared(k(row, one), symbol, k(row, other))),
        (f"{one}.k IS NULL", lambda row: k(row, one) is None),
        (f"{one} <> {other}", lambda row: row[one] and row[other] and row[one] is not row[other]),
        (
            f"{one}.k IN [{', '.join(map(_literal, values))}]",
            lambda row: _either([_compared(k(row, one), "=", each) for each in values], True),
        ),
    ]
    if not depth or chance.random() < 0.5:
        return chance.choice(choices)
    (text, holds), (other_text, other_holds) = (_condition(chance, names, depth - 1) for _ in "12")
    choices = [
        (f"NOT ({text})", lambda row: None if holds(row) is None else not holds(row)),
        (f"({text} AND {other_text})", lambda row: _either([holds(row), other_holds(row)], False)),
        (f"({text} OR {other_text})", lambda row: _either([holds(row), other_holds(row)], True)),
    ]
    return chance.choice(choices)


class _Filler(NamedTuple):
    """The variable, labels and property inside a node or relationship pattern."""

    name: str
    labels: tuple[str, ...]
    k: Any

    def text(self, separator: str, length: str = "") -> str:
        labels = f":{separator.join(self.labels)}" if self.labels else ""
        return f"{self.name}{labels}{length}" + ("" if self.k is None else f" {{k: {self.k!r}}}")

    def fits(self, thing: Thing) -> bool:
        has = [label in thing.labels for label in self.labels]
        is_labelled = all(has) if thing.source < 0 else any(has) or not has
        return is_labelled and (self.k is None or bool(_compared(thing.k, "=", self.k)))


_ANY: Final = _Filler("", (), None)


class _Step(NamedTuple):
    arrow: str
    relationship: _Filler
    lengths: range | None
    node: _Filler

    def text(self) -> str:
        length = "" if self.lengths is None else f"*{self.lengths.start}..{self.lengths.stop - 1}"
        return f"{self.arrow % self.relationship.text('|', length)}({self.node.text(':')})"

    def walks(
        self, graph: Graph, at: int, used: list[Thing], done: int = 0
    ) -> Iterator[tuple[int, list[Thing]]]:
        """Yield the end node of each walk, and all relationships used up to there."""
        lengths = self.lengths or range(1, 2)
        if done in lengths:
            yield at, used
        for each in graph.relationships if done + 1 < lengths.stop else ():
            if each not in used and self.relationship.fits(each):
                ends = {each.target} if each.source == at and "<" not in self.arrow else set()
                ends |= {each.source} if each.target == at and ">" not in self.arrow else set()
                for end in ends:
                    yield from self.walks(graph, end, [*used, each], done + 1)


class Match(NamedTuple):
    optional: bool
    patterns: list[tuple[_Filler, list[_Step]]]
    where: Condition | None
    names: list[str]
    """All variables that are bound after this clause."""

    def text(self) -> str:
        patterns = ", ".join(
            f"({first.text(':')})" + "".join(step.text() for step in steps)
            for first, steps in self.patterns
        )
        where = f" WHERE {self.where[0]}" if self.where else ""
        return f"{'OPTIONAL ' * self.optional}MATCH {patterns}{where}"

    def rows(self, graph: Graph, before: Row) -> list[Row]:
        found: list[tuple[Row, list[Thing], int]] = [(before, [], -1)]
        for first, steps in self.patterns:
            found = [
                (bound, used, node.i)
                for row, used, _ in found
                for node in graph.nodes
                for bound in _bound(row, first, node)
            ]
            for step in steps:
                name = step.relationship.name
                found = [
                    (bound | ({name: more[-1]} if name else {}), more, end)
                    for row, used, at in found
                    for end, more in step.walks(graph, at, used)
                    for bound in _bound(row, step.node, graph.nodes[end])
                ]
        rows = [row for row, _, _ in found if not self.where or self.where[1](row)]
        return rows or ([dict.fromkeys(self.names) | before] if self.optional else [])


def _bound(row: Row, filler: _Filler, node: Thing) -> Iterator[Row]:
    if filler.fits(node) and row.get(filler.name, node) is node:
        yield row | {filler.name: node} if filler.name else row


def match_by_chance(chance: random.Random, known: list[str]) -> Match:
    names = list(known)

    def filler(name: str, labels: str) -> _Filler:
        if name and name not in names:
            names.append(name)
        k = chance.choice(_VALUES) if chance.random() < 0.15 else None
        return _Filler(name, tuple(chance.sample(labels, chance.choice((0, 0, 0, 1, 1, 2)))), k)

    def step() -> _Step:
        lengths = chance.choice(
            [None] * 8 + [range(2), range(1, 3), range(1, 4), range(2, 4), range(1, 9)]
        )
        name = f"r{len(names)}" if lengths is None and chance.random() < 0.5 else ""
        arrow = chance.choice(("-[%s]->", "<-[%s]-", "-[%s]-"))
        return _Step(arrow, filler(name, "RS"), lengths, filler(chance.choice([*"abcd", ""]), "AB"))

    patterns = [
        (filler(chance.choice("abcd"), "AB"), [step() for _ in range(chance.choice((0, 1, 1, 2)))])
        for _ in range(chance.choice((1, 1, 1, 2)))
    ]
    where = _condition(chance, names) if chance.random() < 0.5 else None
    return Match(chance.random() < 0.25, patterns, where, names)
