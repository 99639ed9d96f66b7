"""Random read statements, each with a brute-force evaluation on a list of nodes and edges.

The evaluation shares only the scalar operators and the accumulators with the engine. It has no
plan, no batches and no arrays.
"""

import statistics
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from random import Random
from typing import Any, NamedTuple

from cluster_core.cypher.functions import AGGREGATES, FUNCTIONS
from cluster_core.cypher.semantics import comparison, operators
from cluster_core.graph.model.temporal import Date
from cluster_core.graph.model.values import INT_MAX, INT_MIN

LABELS = ("A", "B")
TYPES = ("R", "S")
BIG = 1 << 53
VALUES = {
    "i": [0, 1, 2, 3, -7, 5],
    "f": [0.0, -0.0, 1.0, 2.5, -1.25, float(BIG)],
    "s": ["", "a", "ab", "b", "é", "\uffee", "😀"],
    "b": [True, False],
    "d": [Date(-3), Date(18_000), Date(18_001)],
    "w": [BIG, BIG + 1, -BIG - 1, INT_MAX, INT_MIN, 1 << 62, 2],
    "m": [1, 1.0, 2, "a", True, [1, 2], Date(18_000), 2.5, "x" * 1_100],
}
"""The values of each property. ``w`` has wide integers, and ``m`` mixed types."""

COMPARISONS = {
    "=": comparison.equal,
    "<>": comparison.unequal,
    "<": comparison.less,
    "<=": comparison.less_or_equal,
    ">": comparison.greater,
    ">=": comparison.greater_or_equal,
    "STARTS WITH": operators.starts_with,
    "ENDS WITH": operators.ends_with,
    "CONTAINS": operators.contains,
}
ARITHMETIC = {
    "+": operators.add,
    "-": operators.subtract,
    "*": operators.multiply,
    "/": operators.divide,
    "%": operators.modulo,
}


@dataclass(eq=False)
class Element:
    labels: tuple[str, ...]
    properties: dict[str, Any]
    source: Element | None = None
    target: Element | None = None


class Graph(NamedTuple):
    nodes: list[Element]
    edges: list[Element]


Row = dict[str, Any]


class Term(NamedTuple):
    text: str
    value: Callable[[Row], Any]


class Link(NamedTuple):
    left: str
    name: str
    right: str
    direction: str
    types: tuple[str, ...]
    length: tuple[int, int] | None


def random_properties(random: Random, sparse: bool) -> dict[str, Any]:
    present = (name for name in VALUES if not sparse or random.random() < 0.8)
    return {name: random.choice(VALUES[name]) for name in present}


class Statement:
    """A random statement on ``graph``. ``is_ordered`` tells whether its row order matters."""

    def __init__(self, random: Random, graph: Graph) -> None:
        self.random, self.graph = random, graph
        self.parameters: dict[str, Any] = {}
        self.nodes: list[str] = []
        self.edges: list[str] = []
        self.names = iter(range(1_000))
        self.is_ordered = self.is_grouped = False
        self.text, self._rows = "", lambda: [{}]
        self._match("MATCH")
        if random.random() < 0.4:
            self._match(random.choice(["MATCH", "OPTIONAL MATCH", "WITH * MATCH"]))
        self.expected: Callable[[], list[list[Any]]] = self._return()

    # Patterns.

    def _match(self, keyword: str) -> None:
        known, before = {*self.nodes, *self.edges}, self._rows
        text, matches = self._pattern(self.random.choice([0, 1, 1, 2, 2, 3][: 4 if known else 6]))
        where = self._condition(2) if self.random.random() < 0.8 else Term("true", lambda _: True)
        nulls = dict.fromkeys({*self.nodes, *self.edges} - known)
        self.text += f"{keyword} {text} WHERE {where.text} "

        def rows() -> Iterator[Row]:
            for row in before():
                found = [it for it in matches(row) if where.value(it) is True]
                yield from found or ([row | nulls] if "OPTIONAL" in keyword else [])

        self._rows = rows

    def _pattern(self, hops: int) -> tuple[str, Callable[[Row], Iterator[Row]]]:
        random, labels, links = self.random, [], []

        def node(reuse: float) -> tuple[str, str]:
            if self.nodes and random.random() < reuse:
                name = random.choice(self.nodes)
            else:
                self.nodes.append(name := f"n{next(self.names)}")
            labels.append((name, label := random.choice([None, *LABELS])))
            return name, f"({name}:{label})" if label else f"({name})"

        first, text = node(0.85)
        left = first
        for _ in range(hops):
            name, direction = f"r{next(self.names)}", random.choice(["->", "<-", "--"])
            types = random.choice([(), ("R",), ("R",), ("S",), TYPES])
            length = random.choice([None] * 6 + [(0, 2), (1, 2), (1, 3), (2, 2)][: 4 * (hops < 3)])
            self.edges += [] if length else [name]
            inside = name + (":" + "|".join(types) if types else "")
            inside += f"*{length[0]}..{length[1]}" if length else ""
            right, right_text = node(0.2)
            text += (
                f"{'<' * (direction == '<-')}-[{inside}]-{'>' * (direction == '->')}{right_text}"
            )
            links.append(Link(left, name, right, direction, types, length))
            left = right

        def matches(row: Row) -> Iterator[Row]:
            for start in [row[first]] if first in row else self.graph.nodes:
                for found in self._walk(row | {first: start}, links, ()) if start else ():
                    if all(label is None or label in found[it].labels for it, label in labels):
                        yield found

        return text, matches

    def _walk(self, row: Row, links: list[Link], used: tuple[Element, ...]) -> Iterator[Row]:
        if not links:
            yield row
            return
        link, trails = links[0], [(row[links[0].left], ())]
        least, most = link.length or (1, 1)
        for length in range(most + 1):
            for end, trail in trails if length >= least else ():
                if row.get(link.right, end) is end:
                    bound = {link.right: end, link.name: trail if link.length else trail[0]}
                    yield from self._walk(row | bound, links[1:], used + trail)
            trails = [
                (far, (*trail, edge))
                for end, trail in (trails if length < most else ())
                for edge, far in self._hops(end, link)
                if edge not in used + trail
            ]

    def _hops(self, node: Element, link: Link) -> Iterator[tuple[Element, Any]]:
        for edge in self.graph.edges:
            if not link.types or edge.labels[0] in link.types:
                if edge.source is node and link.direction != "<-":
                    yield edge, edge.target
                elif edge.target is node and link.direction != "->":
                    yield edge, edge.source

    def _subquery(self) -> tuple[str, Callable[[Row], int]]:
        outer = self.nodes.copy(), self.edges.copy()
        text, matches = self._pattern(self.random.choice([1, 1, 2]))
        where = self._condition(0)
        self.nodes, self.edges = outer

        def count(row: Row) -> int:
            return sum(where.value(it) is True for it in matches(row))

        return f"{{ MATCH {text} WHERE {where.text} }}", count

    # Expressions.

    def _property(self, name: str) -> Term:
        variable = self.random.choice([*self.nodes, *self.nodes[-1:], *self.edges])
        return Term(
            f"{variable}.{name}", lambda row: row[variable] and row[variable].properties.get(name)
        )

    def _parameter(self, value: Any) -> Term:
        self.parameters[name := f"p{len(self.parameters)}"] = value
        return Term(f"${name}", lambda _: value)

    def _operand(self, name: str) -> Term:
        name = name if self.random.random() < 0.8 else self.random.choice([*VALUES])
        if self.random.random() < 0.3:
            return self._property(name)
        return self._parameter(self.random.choice([*VALUES[name], *VALUES[name], None]))

    def _condition(self, depth: int) -> Term:
        """Return a predicate that cannot fail, since the engine may skip it for some rows."""
        random = self.random
        name, kind = random.choice([*VALUES, "i", "i", "s"]), random.randrange(13 if depth else 8)
        if kind < 5:
            symbol = random.choice([*COMPARISONS][: 9 if name == "s" else 6])
            return _binary(symbol, COMPARISONS[symbol], self._property(name), self._operand(name))
        if kind == 5:
            items = random.sample([*VALUES[name], *VALUES[name], None], random.randrange(4))
            return _binary("IN", comparison.is_in, self._property(name), self._parameter(items))
        if kind == 6:
            it = self._property(name)
            return Term(f"({it.text} IS NULL)", lambda row: it.value(row) is None)
        if kind == 7:
            one, other = random.choice(self.nodes), random.choice(self.nodes)
            return Term(
                f"({one} <> {other})",
                lambda row: row[one] and row[other] and row[one] is not row[other],
            )
        if kind == 8:
            text, count = self._subquery()
            return Term(f"EXISTS {text}", lambda row: count(row) > 0)
        left = self._condition(depth - 1)
        if kind == 9:
            return Term(f"(NOT {left.text})", lambda row: operators.not_(left.value(row)))
        right, deciding = self._condition(depth - 1), kind == 10

        def connected(*truths: bool | None) -> bool | None:
            return deciding if deciding in truths else None if None in truths else not deciding

        return _binary("OR" if deciding else "AND", connected, left, right)

    def _value(self, depth: int, names: str = "iifsbwmd") -> Term:
        random = self.random
        name, kind = random.choice(names), random.randrange(12 if depth else 1)
        if kind < 4:
            return self._property(name)
        if kind < 7:
            symbol, name = random.choice([*ARITHMETIC]), random.choice("iiffw")
            right = (
                self._property("i") if kind == 4 else self._parameter(random.choice(VALUES[name]))
            )
            return _binary(symbol, ARITHMETIC[symbol], self._value(depth - 1, "iifw"), right)
        if kind == 7:
            function = random.choice(
                [
                    "abs",
                    "sqrt",
                    "floor",
                    "ceil",
                    "tofloat",
                    "sign",
                    "round",
                    "toupper",
                    "trim",
                    "size",
                ]
            )
            it = self._property(
                "s" if function in ("toupper", "trim", "size") else random.choice("ifw")
            )
            if "s" not in names and function in ("toupper", "trim"):
                function = "size"
            return Term(
                f"{function}({it.text})", lambda row: FUNCTIONS[function].call(it.value(row))
            )
        if kind == 8:
            text, count = self._subquery()
            return Term(f"COUNT {text}", count)
        one, other = self._value(depth - 1, names), self._value(0, names)
        if kind == 9:
            return Term(
                f"coalesce({one.text}, {other.text})",
                lambda row: other.value(row) if (it := one.value(row)) is None else it,
            )
        condition = self._condition(0)
        return Term(
            f"CASE WHEN {condition.text} THEN {one.text} ELSE {other.text} END",
            lambda row: (one if condition.value(row) else other).value(row),
        )

    # Projections.

    def _return(self) -> Callable[[], list[list[Any]]]:
        random = self.random
        kind = random.choice(
            ["rows", "distinct", "count", "count", "aggregate", "aggregate", "top"]
        )
        least = int(kind in ("rows", "distinct", "top"))
        keys = [self._value(random.choice([0, 0, 2])) for _ in range(random.randint(least, 2))]
        calls = [self._aggregate(kind) for _ in range(0 if least else random.randint(1, 2))]
        items = [f"{it[0]} AS c{place}" for place, it in enumerate([*keys, *calls])]
        self.text += f"RETURN {'DISTINCT ' * (kind == 'distinct')}{', '.join(items)}"
        self.is_grouped, self.is_ordered = kind != "rows", kind == "top"
        descending = [random.random() < 0.5 for _ in keys]
        skip, limit = random.choice([0, 0, 2]), random.choice([1, 3, 10_000])
        if kind == "top":
            order = (f"c{place}{' DESC' * it}" for place, it in enumerate(descending))
            self.text += f" ORDER BY {', '.join(order)} SKIP {skip} LIMIT {limit}"

        def expected() -> list[list[Any]]:
            rows = [([key.value(row) for key in keys], row) for row in self._rows()]
            for place, reverse in reversed(list(enumerate(descending))):
                rows.sort(
                    key=lambda it, place=place: comparison.sort_key(it[0][place]), reverse=reverse
                )
            if kind in ("rows", "top"):
                return [it for it, _ in (rows[skip : skip + limit] if kind == "top" else rows)]
            groups = {} if keys else {(): ([], [])}
            for values, row in rows:
                groups.setdefault(comparison.equivalence_key(values), (values, []))[1].append(row)
            return [
                [*values, *(call(some) for _, call in calls)] for values, some in groups.values()
            ]

        return expected

    def _aggregate(self, kind: str) -> tuple[str, Callable[[list[Row]], Any]]:
        random = self.random
        if kind == "count" and random.random() < 0.7:
            return "count(*)", len
        if kind == "count":
            node = random.choice(self.nodes[-2:])
            return f"count(DISTINCT {node})", lambda rows: len({row[node] for row in rows} - {None})
        if random.random() < 0.2:
            return self._holistic()
        name, distinct = random.choice(["count", "sum", "avg", "min", "max"]), random.random() < 0.3
        is_summed = name in ("sum", "avg")  # of values whose sum does not depend on their order
        it = self._property(random.choice("iiw")) if is_summed else self._value(1)

        def result(rows: list[Row]) -> Any:
            values, state = list(map(it.value, rows)), AGGREGATES[name].start()
            once = {comparison.equivalence_key(value): value for value in values}.values()
            for value in once if distinct else values:
                state.add(value)
            return state.result()

        return f"{name}({'DISTINCT ' * distinct}{it.text})", result

    def _holistic(self) -> tuple[str, Callable[[list[Row]], Any]]:
        """Return an aggregate that needs all values, in a form that their order does not affect."""
        it, listed = self._property("i"), self._property(self.random.choice("sm"))

        def present(term: Term, rows: list[Row]) -> list[Any]:
            return [value for value in map(term.value, rows) if value is not None]

        def deviation(rows: list[Row]) -> int | None:
            if not (values := present(it, rows)):
                return None
            return int(statistics.stdev(values) * 1e6 + 0.5) if len(values) > 1 else 0

        def median(rows: list[Row]) -> float | None:
            return statistics.median(values) if (values := present(it, rows)) else None

        return self.random.choice(
            [
                (f"toInteger(stDev({it.text}) * 1e6 + 0.5)", deviation),
                (f"percentileCont({it.text}, 0.5)", median),
                (f"size(collect({listed.text}))", lambda rows: len(present(listed, rows))),
            ]
        )


def _binary(symbol: str, apply: Callable[[Any, Any], Any], left: Term, right: Term) -> Term:
    return Term(
        f"({left.text} {symbol} {right.text})", lambda row: apply(left.value(row), right.value(row))
    )
