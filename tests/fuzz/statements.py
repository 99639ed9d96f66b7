"""Random Cypher statement generator. Most statements pass semantic analysis and are executed."""

import random
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from cluster_core.cypher.functions import AGGREGATES, ALIASES, FUNCTIONS, Signature, namespaces
from cluster_core.cypher.values import Kind

__all__ = ["PARAMETERS", "garbled", "statement"]

PARAMETERS: Final = {"n": 2, "s": "a", "l": [1, "a", None], "m": {"k": 1}, "z": None, "f": 0.5}

_LITERALS: Final = {
    Kind.BOOLEAN: ("true", "false"),
    Kind.INTEGER: ("0", "1", "2", "-1", "$n", "9223372036854775807", "-9223372036854775808"),
    Kind.FLOAT: ("0.0", "1.0", "$f", "1e308", "(0.0 / 0.0)", "(-1 / 0.0)"),
    Kind.STRING: ("''", "'a'", "$s", "'day'", "'(a*)*b'", "'\\u0000é😀'", "'2024-02-29'", "'P1M'"),
    Kind.LIST: ("[]", "$l", "[1, 2]", "range(1, 5)", "[[1], null]"),
    Kind.MAP: ("{}", "$m", "{k: 2, s: 'a'}", "{year: 1, hour: 2}", "{`/`: 1}", "{``: 1}"),
    Kind.DATE: ("date()", "date('+999999999-12-31')"),
    Kind.DATETIME: ("datetime('2024-03-31T02:30[Europe/Rome]')",),
    Kind.DURATION: ("duration('P1M-1D')",),
    Kind.POINT: ("point({x: 1e308, y: 0})", "point({longitude: 180, latitude: -90, height: 1})"),
}
_ADDED: Final = {
    *ALIASES,
    *(function.name for function in namespaces.TABLE),
    *("cardinality", "format", "sinh", "cosh", "tanh", "coth"),
}
"""The functions that only Cypher 25 has."""
_EXTENDED: Final = {"replace", "date", "time", "localtime", "datetime", "localdatetime", "duration"}
"""The functions whose last argument only Cypher 25 has."""
_AMOUNTS: Final = (*"0011223", "$n", "$z", "9223372036854775807")
_COMPARISONS: Final = ("=", "<>", "<", ">=", "STARTS WITH", "CONTAINS", "=~")
_PIECES: Final = (
    *"()[]{}'\"`$.,:;|*-<>=\\\0\n",
    *("/*", "//", "..", "0x", "1e", "9" * 5_000, "(" * 500, "[" * 500, "NOT " * 500, "\\uD800"),
    *("MATCH", "WITH", "RETURN", "AS", "CALL", "UNION", "null", "DISTINCT", "CASE", "END", "IN"),
)


def statement(chance: random.Random, *, cypher_25: bool = False) -> str:
    text = _Writer(chance, {}, cypher_25).query(2)
    return chance.choices(("", "EXPLAIN ", "PROFILE "), (18, 1, 1))[0] + text


def garbled(chance: random.Random, text: str) -> str:
    """Return ``text`` with a piece removed, repeated or inserted."""
    begin = chance.randrange(len(text))
    end = begin + chance.choice((0, 1, 3, 20))
    piece = chance.choice(("", text[begin:end] * chance.choice((2, 300)), chance.choice(_PIECES)))
    return text[:begin] + piece + text[end:]


def _gives(function: Signature, kind: Kind) -> bool:
    return function.gives in kind or kind in function.gives


def _of_cypher_5(signatures: list[Signature]) -> list[Signature]:
    return [
        replace(it, takes=it.takes[:-1], optional=it.optional - 1) if it.name in _EXTENDED else it
        for it in signatures
        if it.name not in _ADDED
    ]


class _Writer:
    def __init__(self, chance: random.Random, scope: dict[str, Kind], cypher_25: bool) -> None:
        self.cypher_25 = cypher_25
        self.chance = chance
        self.scope = dict(scope)

    def _one(self, *choices: str | Callable[[], str]) -> str:
        choice = self.chance.choice(choices)
        return choice if isinstance(choice, str) else choice()

    def _maybe(self, share: float, text: str | Callable[[], str]) -> str:
        return self._one(text) if self.chance.random() < share else ""

    def _some(self, item: Callable[[], str], separator: str = ", ") -> str:
        return separator.join(item() for _ in range(self.chance.choice((1, 1, 2, 3))))

    def _new(self, kind: Kind) -> str:
        name = f"v{self.chance.randrange(10_000)}"
        self.scope[name] = kind
        return name

    def _known(self, kind: Kind) -> str:
        names = [name for name, its in self.scope.items() if its in kind]
        return self.chance.choice(names) if names else ""

    def _inner(self) -> _Writer:
        return _Writer(self.chance, self.scope, self.cypher_25)

    # Clauses

    def query(self, depth: int) -> str:
        clauses = [self._clause(depth) for _ in range(self.chance.randrange(4))]
        return " ".join([*clauses, self._projection("RETURN")])

    def _clause(self, depth: int) -> str:
        return self._one(
            *[lambda: self._maybe(0.3, "OPTIONAL ") + self._match()] * 4,
            *[lambda: self._projection("WITH") + self._where()] * 2,
            *[lambda: f"{self._some(self._update, ' ')} WITH *, 1 AS {self._new(Kind.ANY)}"] * 2,
            lambda: f"UNWIND {self.expression(Kind.LIST)} AS {self._new(Kind.ANY)}",
            lambda: f"CALL db.labels() YIELD label AS {self._new(Kind.STRING)}",
            lambda: self._subquery(depth - 1) if depth else "",
        )

    def _subquery(self, depth: int) -> str:
        def part() -> str:
            inner = self._inner()
            return f"{inner._clause(depth)} RETURN {inner.expression()} AS {name}"

        name = f"v{self.chance.randrange(10_000)}"
        body = self._some(part, self._one(" UNION ", " UNION ALL "))
        self.scope[name] = Kind.ANY
        return f"CALL (*) {{ {body} }}"

    def _match(self) -> str:
        if self.chance.random() < 0.1:
            ends = f"{self._node()}-[{self._one('*', ':R*..3', '*0..')}]-{self._node()}"
            which = self._one("shortestPath", "allShortestPaths")
            return f"MATCH {self._new(Kind.PATH)} = {which}({ends})"
        return f"MATCH {self._some(self._pattern)}{self._where()}"

    def _where(self) -> str:
        return self._maybe(0.4, lambda: f" WHERE {self.expression(Kind.BOOLEAN)}")

    def _update(self) -> str:
        node, element = self._known(Kind.NODE), self._known(Kind.ELEMENT)
        on = f" ON {self._one('CREATE', 'MATCH')} SET {element}.k = 1"
        choices = [
            lambda: f"CREATE {self._pattern(made=True)}",
            lambda: f"MERGE {self._pattern(made=True)}{self._maybe(0.5 * bool(element), on)}",
            self._foreach,
        ]
        if element:
            choices += [
                lambda: f"SET {element}.{self._one('k', 's')} = {self.expression()}",
                lambda: f"SET {element} {self._one('=', '+=')} {self.expression(Kind.MAP)}",
                lambda: f"REMOVE {element}.k",
                lambda: (
                    f"{self._maybe(0.7, 'DETACH ')}DELETE {self._known(Kind.ELEMENT | Kind.PATH)}"
                ),
            ]
        if node:
            choices.append(lambda: f"{self._one('SET', 'REMOVE')} {node}:{self._one('A', 'U')}")
        return self._one(*choices)

    def _foreach(self) -> str:
        items, inner = self.expression(Kind.LIST), self._inner()
        return f"FOREACH ({inner._new(Kind.ANY)} IN {items} | {inner._update()})"

    def _projection(self, word: str) -> str:
        items = {}
        for _ in range(self.chance.randint(1, 3)):
            name = self._known(Kind.ANY)
            if name and self.chance.random() < 0.5:
                items[name] = name, self.scope[name]
            else:
                text = self._one(self.expression, self.expression, self._aggregate)
                items[f"v{self.chance.randrange(10_000)}"] = text, Kind.ANY
        self.scope = {name: kind for name, (_, kind) in items.items()}
        listed = ", ".join(f"{text} AS {name}" for name, (text, _) in items.items())
        return (
            f"{word} {self._maybe(0.2, 'DISTINCT ')}{listed}"
            + self._maybe(0.3, lambda: f" ORDER BY {self.expression()}{self._maybe(0.5, ' DESC')}")
            + self._maybe(0.1, lambda: f" SKIP {self._one(*_AMOUNTS)}")
            + self._maybe(0.2, lambda: f" LIMIT {self._one(*_AMOUNTS)}")
        )

    # Patterns

    def _pattern(self, *, made: bool = False) -> str:
        text = self._node()
        for _ in range(self.chance.choice((0, 1, 1, 2))):
            length = (
                "" if made else self._maybe(0.3, self._one("*0..1", "*2", "*..3", "*2..1", "*"))
            )
            types = self._one(":R", ":S") if made else self._one("", ":R", ":R|S")
            inside = f"{types}{length}{self._properties()}"
            name = self._maybe(0.5, lambda: self._new(Kind.LIST if length else Kind.RELATIONSHIP))  # noqa: B023
            left, right = self.chance.choice((("-", "->"), ("<-", "-"), ("-", "-"))[: 3 - made])
            text += f"{left}[{name}{inside}]{right}{self._node()}"
        return self._maybe(0.2, lambda: f"{self._new(Kind.PATH)} = ") + text

    def _node(self) -> str:
        if self.chance.random() < 0.3 and (known := self._known(Kind.NODE)):
            return f"({known})"
        inside = self._one("", "", ":A", ":U", ":A:U") + self._properties()
        return f"({self._maybe(0.8, lambda: self._new(Kind.NODE))}{inside})"

    def _properties(self) -> str:
        return self._maybe(
            0.25, lambda: f" {{k: {self._one('1', lambda: self.expression(depth=1))}}}"
        )

    # Expressions

    def expression(self, kind: Kind = Kind.ANY, depth: int = 2) -> str:
        if self.chance.random() < 0.02:
            kind = Kind.ANY
        if depth <= 0 or self.chance.random() < 0.3:
            return self._leaf(kind)

        def part(of: Kind = Kind.ANY) -> str:
            return self.expression(of, depth - 1)

        choices: list[Callable[[], str]] = [
            lambda: self._call([each for each in FUNCTIONS.values() if _gives(each, kind)], part),
            lambda: f"CASE WHEN {part(Kind.BOOLEAN)} THEN {part(kind)} ELSE {part(kind)} END",
            lambda: f"[{part(kind)}, {part(kind)}][{part(Kind.INTEGER)}]",
        ]
        if kind & Kind.BOOLEAN:
            choices += [
                lambda: f"({part()} {self._one(*_COMPARISONS)} {part()})",
                lambda: f"({self._leaf(Kind.BYTES)} {self._one('=', '<', 'IN')} {part(Kind.LIST)})",
                lambda: (
                    f"({part(Kind.BOOLEAN)} {self._one('AND', 'OR', 'XOR')} {part(Kind.BOOLEAN)})"
                ),
                lambda: f"({self._maybe(0.5, 'NOT ')}{part()} IS NULL)",
                lambda: self._over(
                    self._one("any(%s WHERE %s)", "single(%s WHERE %s)"), depth, True
                ),
                lambda: f"EXISTS {{ {self._inner()._match()} }}",
            ]
        if kind & Kind.NUMBER:
            choices += [
                lambda: f"({part(Kind.NUMBER)} {self._one(*'+-*/%^')} {part(Kind.NUMBER)})",
                lambda: f"COUNT {{ {self._inner().query(0)} }}",
                lambda: self._over("reduce(sum = 0, %s | sum + %s)", depth, False),
            ]
        if kind & Kind.LIST:
            choices += [
                lambda: f"({part(Kind.LIST)} + {part()})",
                lambda: f"{part(Kind.LIST)}[{part(Kind.INTEGER)}..]",
                lambda: self._over("[%s | %s]", depth, False),
                lambda: self._comprehension(depth),
            ]
        if kind & Kind.MAP:
            keyed = self._known(Kind.ELEMENT | Kind.MAP)
            choices.append(lambda: f"{keyed}{{{'.*, ' * bool(keyed)}k: {part()}}}")
        return self._one(*choices)

    def _leaf(self, kind: Kind) -> str:
        literals = [text for of, texts in _LITERALS.items() if of & kind for text in texts]
        choices = ["null", self._known(kind), self._known(kind)]
        if element := self._known(Kind.ELEMENT):
            choices += [f"{element}.k", f"{element}.k", f"{element}.s"]
        choices += self.chance.choices(literals, k=4) if literals else []
        return self._one(*filter(None, choices))

    def _call(
        self, signatures: list[Signature], part: Callable[[Kind], str], before: str = ""
    ) -> str:
        one = self.chance.choice(signatures if self.cypher_25 else _of_cypher_5(signatures))
        count = len(one.takes) - self.chance.randint(0, one.optional)
        return f"{one.name}({before}{', '.join(map(part, one.takes[:count]))})"

    def _aggregate(self) -> str:
        distinct = self._maybe(0.3, "DISTINCT ")
        call = self._call([*AGGREGATES.values()], lambda kind: self.expression(kind, 1), distinct)
        return self._one("count(*)", call, call, f"[{call}, count(*)]")

    def _over(self, form: str, depth: int, is_condition: bool) -> str:
        items, inner = self.expression(Kind.LIST, depth - 1), self._inner()
        each = f"{inner._new(Kind.ANY)} IN {items}"
        return form % (
            each,
            inner.expression(Kind.BOOLEAN if is_condition else Kind.ANY, depth - 1),
        )

    def _comprehension(self, depth: int) -> str:
        inner = self._inner()
        return f"[{inner._node()}-->{inner._node()} | {inner.expression(depth=depth - 1)}]"
