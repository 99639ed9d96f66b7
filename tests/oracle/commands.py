"""Corpus: schema and administration commands in explicit transactions.

Neo4j Community has no roles and one database, so the administration commands change nothing.
"""

import random
from collections.abc import Iterator
from itertools import product
from typing import Final

from tests.oracle.cases import Case, Graph, Statement
from tests.oracle.templates import expansions, lines

__all__ = ["cases"]

_GRAPH: Final = Graph(
    ("CREATE (:A {k: 1, s: 'a'}), (:A {k: 2, s: 'a'})",),
    (
        "CREATE CONSTRAINT one FOR (n:A) REQUIRE n.k IS UNIQUE",
        "CREATE INDEX two FOR (n:B) ON (n.k)",
    ),
)
_KINDS: Final = lines("""
    MATCH (n:A) RETURN count(n)
    CREATE (:B)
    MATCH (n:A {k: 0}) SET n.s = 'b'
    CALL db.labels() YIELD label WHERE label = 'A' RETURN label
    CREATE INDEX three FOR (n:C) ON (n.k)
    DROP CONSTRAINT one
    SHOW CONSTRAINTS YIELD name
    DROP USER absent IF EXISTS
    SHOW USERS YIELD user WHERE user = 'absent'
    SHOW DATABASES YIELD name WHERE name = 'absent'
""")
"""Each pair of these shares a transaction, unless that mixture is refused."""
_LISTING: Final = "SHOW INDEXES YIELD name, type WHERE type <> 'LOOKUP'"
_MIGRATIONS: Final = lines(f"""
    DROP «CONSTRAINT one¦INDEX two»; «{_LISTING}¦SHOW CONSTRAINTS YIELD name¦RETURN 1 / 0»
    DROP CONSTRAINT one; DROP «CONSTRAINT one«¦ IF EXISTS»¦INDEX «two¦absent»»
    DROP INDEX two; CREATE INDEX «two¦three» FOR (n:B) ON (n.«k¦s»); {_LISTING}
    CREATE INDEX three FOR (n:C) ON (n.k); CREATE INDEX «three¦four»«¦ IF NOT EXISTS»
    … FOR (n:C) ON (n.«k¦s»); {_LISTING}
    CREATE INDEX three FOR (n:C) ON (n.k); DROP INDEX three; {_LISTING}
    DROP INDEX two; CREATE CONSTRAINT three FOR (n:«A¦C») REQUIRE n.s IS UNIQUE;
    … SHOW CONSTRAINTS YIELD name
""")
"""Commands that depend on earlier ones, or that fail after one has succeeded."""


def cases(chance: random.Random) -> Iterator[Case]:
    migrations = [text.split("; ") for template in _MIGRATIONS for text in expansions(template)]
    found = [
        *(_case(pair, "COMMIT", "mixture") for pair in product(_KINDS, repeat=2)),
        *(_case(texts, end, "migration") for texts in migrations for end in ("COMMIT", "ROLLBACK")),
    ]
    return iter(chance.sample(found, len(found)))


def _case(texts, ending, topic: str) -> Case:
    return Case(tuple(map(Statement, texts)), _GRAPH, ending, topic)
