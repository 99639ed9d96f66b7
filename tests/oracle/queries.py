"""Corpora: random reads, writes and explicit transactions on random social graphs."""

import itertools
import random
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from tests.oracle.cases import Case, Graph, Statement
from tests.oracle.grammar import PARAMETERS, RULES, VARIABLES
from tests.oracle.templates import chosen

__all__ = ["SCHEMA", "Writer", "graphs", "reads", "statement_of", "transactions", "writes"]

_SYMBOL: Final = re.compile(r"[#@][a-z_]+|\?[a-z]|;")
_ASSIGNMENT: Final = re.compile(r"(?<!ON CREATE )\b(?:SET|REMOVE) (.*?)(?= [A-Z]{3,}\b|$)")
_TARGET: Final = re.compile(r"(?:^|, )\w+(\.\w+|:| (?=\+?=))")
"""A property, ``:`` for labels, or a space for a whole map."""
_SORTABLE: Final = ("int", "int", "int", "str", "str", "float", "bool", "date", "ints")
SCHEMA: Final = (
    "CREATE CONSTRAINT person_id FOR (n:Person) REQUIRE n.id IS UNIQUE",
    "CREATE INDEX person_age FOR (n:Person) ON (n.age)",
    "CREATE INDEX person_place FOR (n:Person) ON (n.city, n.name)",
    "CREATE TEXT INDEX person_name FOR (n:Person) ON (n.name)",
    "CREATE INDEX knows_weight FOR ()-[r:KNOWS]-() ON (r.weight)",
)
_NODE: Final = (
    "(n%d«:Person¦:Person¦:Person¦:Person:Admin¦:Firm¦» {id: %d«, age: «2¦30¦41»¦, age: 30¦»"
    "«, name: '«Al¦Bo»'¦, name: '«Zoë¦bob ¦»'¦»«, city: '«Oslo¦Rome»'¦»«, score: «0.5¦2.0¦7.25»¦»"
    "«, active: «true¦false»¦»«, born: date('199«0¦2¦6»-0«1¦8»-31')¦»«, tags: [«'red', 'o'¦»]¦»})"
)
_RELATIONSHIP: Final = "(n%d)-[:«KNOWS¦KNOWS¦LIKES¦WORKS_AT» {id: %d, weight: «1¦2¦3¦null»}]->(n%d)"


def reads(chance: random.Random) -> Iterator[Case]:
    for graph in graphs(chance):
        yield Case((Writer(chance).read(),), graph)


def writes(chance: random.Random) -> Iterator[Case]:
    for graph in graphs(chance):
        yield Case((Writer(chance).write(),), graph)


def transactions(chance: random.Random) -> Iterator[Case]:
    for graph in graphs(chance):
        steps = (Writer.write, chance.choice((Writer.write, Writer.read)), Writer.read)
        statements = tuple(step(Writer(chance)) for step in steps)
        yield Case(statements, graph, chance.choice(("COMMIT", "COMMIT", "ROLLBACK")))


def graphs(chance: random.Random) -> Iterator[Graph]:
    while True:
        nodes = [_NODE % (i, i) for i in range(8)]
        edges = [_RELATIONSHIP % (chance.randrange(7), i, chance.randrange(7)) for i in range(10)]
        creation = chosen(chance, f"CREATE {', '.join(nodes + edges)}")
        yield from [Graph((creation,), chance.choice(((), SCHEMA)))] * 50


class _Inapplicable(Exception):
    """A template needs a variable that is not in scope, or is nested too deeply."""


class Writer:
    """Writes one statement. A scope maps variables to their types."""

    def __init__(self, chance: random.Random, rules: dict[str, list[str]] = RULES) -> None:
        self._rules = rules
        self._chance = chance
        self._numbers = itertools.count()

    def read(self) -> Statement:
        if self._chance.random() < 0.08:
            return statement_of(self._union({}, "value"))
        scope: dict[str, str] = {}
        clauses = self._clauses(scope, self._chance.choice((0, 1, 1, 2)))
        result = self._projection("RETURN", scope)
        return statement_of(
            f"{clauses} {result}", ordered="ORDER BY" in result.rpartition(" AS ")[2]
        )

    def write(self) -> Statement:
        """The result does not depend on the order of the rows, which the reads leave open."""
        statement = self._any_write()
        while _overwrites(statement.text):
            statement = self._any_write()
        if not _ASSIGNMENT.search(statement.text):
            return statement
        # Neo4j does not take keys() for a read, so it would see the changes of earlier rows.
        text = re.sub(r"keys\((\w+)\)", r"keys(properties(\1))", statement.text)
        return statement._replace(text=text)

    def _any_write(self) -> Statement:
        chance, scope = self._chance, {}
        clauses = [self._clauses(scope, chance.choice((0, 0, 1)))]
        clauses += [self._update(scope) for _ in range(chance.choice((1, 1, 2)))]
        if chance.random() < 0.25:
            with suppress(_Inapplicable):
                kept = clauses[: chance.randint(1, 3)]
                names = set(re.findall(r"\w+", " ".join(kept)))
                bound = {name: kind for name, kind in scope.items() if name in names}
                deletion = self._phrase("delete", bound)
                return statement_of(" ".join([*kept, deletion, self._phrase("after", bound)]))
        if chance.random() < 0.2:
            clauses += ["WITH *", self._phrase("read", scope), self._projection("RETURN", scope)]
        elif chance.random() < 0.6:
            clauses.append(self._projection("RETURN", scope))
        return statement_of(" ".join(clauses))

    def _update(self, scope: dict[str, str]) -> str:
        """A change reads only the element that it writes, so the order of rows does not matter."""
        roll = self._chance.random()
        if roll < 0.5:
            name = self._chance.choice([*scope])
            with suppress(_Inapplicable):
                change = self._phrase("change", {name: scope[name]})
                return f"WITH * CALL ({name}) {{ {change} }}" if roll < 0.08 else change
        return self._phrase("loop", dict(scope)) if roll > 0.9 else self._phrase("create", scope, 1)

    def _clauses(self, scope: dict[str, str], more: int) -> str:
        clauses = [self._phrase("read", scope)]
        for _ in range(more):
            roll = self._chance.random()
            if roll < 0.3:
                clauses += [self._projection("WITH", scope), self._phrase("where", scope)]
            else:
                clauses.append(self._call(scope) if roll < 0.5 else self._phrase("read", scope))
        return " ".join(clauses)

    def _call(self, scope: dict[str, str]) -> str:
        name = self._chance.choice([*scope])
        inner = {name: scope[name]}
        if self._chance.random() < 0.25:
            scope[column := self._name("v")] = "int"
            return f"CALL ({name}) {{ {self._union(inner, column)} }}"
        head = chosen(self._chance, f"«OPTIONAL ¦¦»CALL «({name}) {{¦(*) {{¦{{ WITH {name}»")
        body = f"{self._phrase('read', inner)} {self._projection('RETURN', inner)}"
        scope.update(inner)
        return f"{head} {body} }}"

    def _union(self, scope: dict[str, str], column: str) -> str:
        return self._chance.choice((" UNION ", " UNION ALL ")).join(
            f"{self._phrase('read', inner)} RETURN {self._phrase('int', inner, 1)} AS {column}"
            for inner in (dict(scope), dict(scope))
        )

    def _projection(self, keyword: str, scope: dict[str, str]) -> str:
        """Rows are sorted by all columns or not at all, so ties are indistinguishable."""
        chance, items = self._chance, []
        aggregates = chance.choice((0, 0, 0, 1, 2))
        for _ in range(chance.randint(not aggregates, 3 - aggregates)):
            if chance.random() < (0.6 if keyword == "WITH" else 0.2):
                items.append(chance.choice([*scope.items()]))
            else:
                kind = chance.choice((*_SORTABLE, "map"))
                items.append((self._phrase(kind, dict(scope), 2), kind))
        kinds = chance.choices(("int", "float", "str"), (6, 1, 1), k=aggregates)
        items += [(self._phrase(f"{kind}_aggregate", dict(scope), 2), kind) for kind in kinds]
        columns = {self._name("v"): item for item in items}
        scope.clear()
        scope.update({name: kind for name, (_, kind) in columns.items()})
        text = ", ".join(f"{expression} AS {name}" for name, (expression, _) in columns.items())
        if set(scope.values()) <= set(_SORTABLE) and chance.random() < 0.6:
            keys = ", ".join(f"{name}« DESC¦»" for name in chance.sample([*scope], len(scope)))
            text += f" ORDER BY {keys}« SKIP 1¦¦¦»« LIMIT «1¦5¦$id»¦»"
        return chosen(chance, f"{keyword} «DISTINCT ¦¦¦»{text}")

    def _phrase(self, rule: str, scope: dict[str, str], depth: int = 4) -> str:
        """Expand a rule, and add its new variables to ``scope``."""
        for _ in range(40 if depth >= 0 else 0):
            template = chosen(self._chance, self._chance.choice(self._rules[rule]))
            if "#start" in template:  # its variable belongs to this clause
                template = template.replace("#start", self._chance.choice(RULES["start"]))
            with suppress(_Inapplicable):
                return self._filled(template, scope, depth)
        raise _Inapplicable

    def _filled(self, template: str, scope: dict[str, str], depth: int) -> str:
        visible, names, new = dict(scope), {}, {}

        def replacement(symbol: re.Match[str]) -> str:
            mark, word = symbol[0][0], symbol[0][1:]
            if mark == "#":
                is_free = word in ("label", "type", "hop")
                return self._phrase(word, dict(visible), depth - (not is_free))
            if mark == "?":
                if word not in names:
                    names[word] = self._name(word)
                    new[names[word]] = VARIABLES[word]
                return names[word]
            if mark == ";":
                visible.update(new)
                return ""
            if candidates := [name for name, kind in visible.items() if kind == word]:
                return self._chance.choice(candidates)
            raise _Inapplicable

        text = _SYMBOL.sub(replacement, template)
        scope.update(new)
        return text

    def _name(self, letter: str) -> str:
        return f"{letter}{next(self._numbers)}"


def _overwrites(text: str) -> bool:
    """Return True if two clauses may write the same property, or labels."""
    clauses = [{*_TARGET.findall(items)} for items in _ASSIGNMENT.findall(text)]
    return any(
        one & other or " " in one | other for one, other in itertools.combinations(clauses, 2)
    )


def statement_of(text: str, *, ordered: bool = False) -> Statement:
    parameters = {name: PARAMETERS[name] for name in re.findall(r"\$(\w+)", text)}
    return Statement(" ".join(text.split()), parameters, ordered)
