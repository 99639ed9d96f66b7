"""Corpus: the clauses of Cypher 25, composed at random around the phrases of ``grammar.py``."""

import random
import re
from collections.abc import Iterator
from typing import Final

from tests.oracle.cases import Case, Graph, Statement
from tests.oracle.grammar import RULES
from tests.oracle.queries import Writer, graphs, statement_of
from tests.oracle.templates import chosen, lines

__all__ = ["cases", "searches"]

_READS: Final = """
    LET ?i = #int«¦, ?s = #str»
    LET ?n = @node
    FILTER «WHERE ¦»#bool
    FOR «?i IN #ints¦?n IN #nodes»
    #optional MATCH «REPEATABLE ELEMENTS¦DIFFERENT RELATIONSHIPS» «?p = ¦»#start#hop(?n)#hop(?m)
    MATCH REPEATABLE ELEMENTS #start-[?r]-(?n), (?n)-[«?r¦#type»]-(?m#label);#where
    MATCH REPEATABLE ELEMENTS «?p = ¦»#start ((?g)-[?q#type]-«>¦»«()-[#type]-¦¦»(?h#label))
    …{«0¦1¦2»,2} (?n);#where
    MATCH REPEATABLE ELEMENTS ?p = «ALL SHORTEST¦SHORTEST «2¦$id» GROUPS» (?o {id: «1¦2¦$id»})
    …-[#type]-«>¦»{«0¦1¦2»,3}(?n#filter)«¦-->()»
    #optional MATCH «?p = ¦»«ACYCLIC¦ACYCLIC¦TRAIL¦WALK» #start-[#type]-«>¦»«{0,3}¦{2,4}¦»(?n)
    …«¦-[#type]-(?m#label)»;#where
    MATCH ?p = ACYCLIC #start ((?g)-[?q]-()-[#type]->(?h))+ (?n#label)
    MATCH ?p = «ALL SHORTEST ACYCLIC¦SHORTEST 2 ACYCLIC GROUPS» #start-[#type]-«>¦»«+¦*¦{2,}»(?n)
"""
_CONDITIONS: Final = """
    allReduce(?i = #int, ?j IN #ints |; ?i + #int, «?i < «3¦9»¦#bool»)
    property_exists(«@node, «age¦name»¦@rel, weight»)
    (@node IS «LABELED¦NOT LABELED¦NOT» «Person¦Admin|Firm¦!Admin»)
"""
_RULES: Final = RULES | {
    "first": ["MATCH (?n#filter)", "FOR ?i IN #ints", "LET ?i = #int"],
    "read": RULES["read"][:4] + lines(_READS),
    "bool": RULES["bool"] + lines(_CONDITIONS),
}
_LOSES_PATHS: Final = re.compile(
    r"ACYCLIC \S+\{0,\d+\}\(\w+\)-(?:(?! NEXT ).)* (DISTINCT|UNION(?! ALL)) "
    r"|SHORTEST (\d+ )?ACYCLIC (GROUPS )?\([^()]*\)-\S*\*\("
)
"""Under a selector, or where duplicates do not matter, Neo4j loses the acyclic paths that skip a
repetition.
"""
_SEARCH: Final = (
    "SEARCH d IN (VECTOR INDEX near FOR [1.0, «0.0¦0.51¦-3.0»]«¦ WHERE «d.tenant «=¦<¦>=» «1¦2.0¦"
    "'a'¦null»¦d.tenant IN [0, 'a']¦d.tenant IS «NOT ¦»NULL¦0 < d.tenant <= 2¦«NOT ¦»d.open»«¦ AND "
    "d.day «>¦<=¦=» date('2020-01-05')»» LIMIT @) SCORE AS score«¦ WHERE score > 0.7» "
    "RETURN d.id, round(score, 3) AS score"
)
_SEARCHED: Final = (
    ("«¦UNWIND [1, 2] AS t »«OPTIONAL ¦¦»MATCH (d)", "«1¦3¦20»"),
    ("«¦MATCH (d {id: 3}) »«OPTIONAL ¦¦»MATCH (d«¦:Memo¦ {tenant: 1}»)«¦¦-->()»", "20"),
)
"""Patterns and their limits. Before 2026.12, Neo4j applies a pattern after the search, so one that
filters gets a limit that keeps every document.
"""
_DOCUMENTS: Final = Graph(
    (
        "UNWIND range(0, 11) AS i CREATE (d:$(['Doc', 'Memo'][i % 2]) {id: i, open: i % 3 = 0, "
        "v: [cos(i / 3.7), sin(i / 3.7)], tenant: [0, 1, 2.0, 'a', null][i % 5], "
        "day: date({year: 2020, month: 1, day: i + 1})}) WITH d WHERE d.open CREATE (d)-[:T]->()",
    ),
    ("CYPHER 25 CREATE VECTOR INDEX near FOR (d:Doc|Memo) ON d.v WITH [d.tenant, d.open, d.day]",),
)


def cases(chance: random.Random) -> Iterator[Case]:
    for graph in graphs(chance):
        statement = _NewerWriter(chance, _RULES).composed()
        if not _LOSES_PATHS.search(statement.text):
            yield Case((statement,), graph)


def searches(chance: random.Random) -> Iterator[Case]:
    for _ in range(500):
        pattern, limit = chance.choice(_SEARCHED)
        text = chosen(chance, f"CYPHER 25 {pattern} {_SEARCH.replace('@', limit)}")
        yield Case((Statement(text),), _DOCUMENTS)


class _NewerWriter(Writer):
    def composed(self) -> Statement:
        chance, scope = self._chance, {}
        parts = [f"{self._phrase('first', scope)} {self._linear(scope)}"]
        forms = chance.choices((self._linear, self._when, self._braces), k=chance.randrange(3))
        parts += [form(scope) for form in forms]
        if chance.random() < 0.15:
            parts += [self._conditional_write(scope), "MATCH (n:Note) RETURN count(n) AS notes"]
        return statement_of(f"CYPHER 25 {' NEXT '.join(parts)}")

    def _linear(self, scope: dict[str, str]) -> str:
        clauses = self._clauses(scope, self._chance.choice((0, 0, 1)))
        if self._chance.random() < 0.2:
            inner = dict(scope)
            clauses += f" CALL (*) {{ {self._when(inner)} }}"
            scope |= inner
        if self._chance.random() > 0.15:
            return f"{clauses} {self._projection('RETURN', scope)}"
        key, total = (self._phrase(rule, dict(scope), 1) for rule in ("str", "int_aggregate"))
        column = self._column(scope)
        return f"{clauses} RETURN ALL {total} AS {column} GROUP BY [{key}]"

    def _when(self, scope: dict[str, str]) -> str:
        before, column = dict(scope), self._column(scope)
        heads = [f"WHEN {self._phrase('bool', dict(before), 1)} THEN" for _ in range(2)]
        heads = self._chance.choice((heads[:1], heads, [*heads, "ELSE"]))
        return " ".join(f"{head} {self._branch(dict(before), column)}" for head in heads)

    def _braces(self, scope: dict[str, str]) -> str:
        before, column = dict(scope), self._column(scope)
        first, second, third = (self._branch(dict(before), column) for _ in range(3))
        union = chosen(self._chance, f"{first} UNION «ALL ¦»{second}")
        # Neo4j runs a UNION within another for each row, so only WHEN gets that form.
        nested = f"WHEN true THEN {{ {{ {union} }} UNION {third} }}"
        return self._chance.choice((union, f"{{ {union} }}", nested))

    def _branch(self, scope: dict[str, str], column: str) -> str:
        read = self._chance.choice(("", self._phrase("read", inner := dict(scope))))
        rule = self._chance.choice(("int", "int", "int_aggregate"))
        text = f"{read} RETURN {self._phrase(rule, inner if read else scope, 1)} AS {column}"
        return self._chance.choice((text, text, f"{{ {text} }}"))

    def _conditional_write(self, scope: dict[str, str]) -> str:
        condition, key = self._phrase("bool", dict(scope), 1), self._phrase("key", dict(scope))
        return f"WHEN {condition} THEN MERGE (:Note {{id: {key}}}) ELSE CREATE (:Note {{id: -7}})"

    def _column(self, scope: dict[str, str]) -> str:
        """Make a new integer column the whole scope."""
        scope.clear()
        scope[column := self._name("v")] = "int"
        return column
