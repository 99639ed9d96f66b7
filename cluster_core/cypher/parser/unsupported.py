"""Hints for unsupported Neo4j and SQL syntax, functions and procedures.

The tables are consulted only for a statement that is already rejected. A hint is appended to the
error message.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import product
from typing import Final

from cluster_core.cypher.parser.lexer import PARAMETER

__all__ = ["advice_at", "advice_on"]

_BEGINNING: Final = ""

_PHRASES: Final[dict[str, Sequence[tuple[str, str]]]] = {
    "write CREATE INDEX FOR (n:Label) ON (n.key), or CREATE CONSTRAINT FOR (n:Label) REQUIRE n.key"
    " IS UNIQUE, and DROP them by their names": (("ON", "("), ("ON", ":")),
    "commands that start with a colon belong to Neo4j's shells": ((_BEGINNING, ":"),),
    "each statement is a transaction; use a driver for a transaction of several statements": (
        *product((_BEGINNING,), ("BEGIN", "COMMIT", "ROLLBACK")),
    ),
    "write CALL { … } IN TRANSACTIONS after LOAD CSV": (("USING", "PERIODIC"),),
    "a label or type from a parameter is written :$($name)": ((":", PARAMETER),),
    "GROUP BY is implicit: an aggregate groups by the other columns": (("GROUP", "BY"),),
    "write NOT x IN list": (("NOT", "IN"),),
    "use `=` for equality": (("=", "="),),
}
_BY_KEYS: Final = {keys: advice for advice, phrases in _PHRASES.items() for keys in phrases}

_NAMES: Final = {
    "apoc.periodic.": "use apoc.periodic.iterate(), or CALL { … } IN TRANSACTIONS",
    "apoc.load.": "use apoc.load.json(), LOAD CSV or `kotoba import`",
    "apoc.": "only a part of APOC is available; SHOW FUNCTIONS and SHOW PROCEDURES list it",
    **dict.fromkeys(("gds.alpha.", "gds.beta."), "leave out the tier; CALL gds.list() lists GDS"),
    "gds.": "only a part of GDS is available; CALL gds.list() lists it",
    "genai.": "compute embeddings in the application, and pass them as parameters",
    "graph.": "there are no composite databases",
    "dbms.security.": "write a command, such as CREATE USER, ALTER USER or SHOW USERS",
    "distance": "write point.distance()",
    "db.indexes": "write SHOW INDEXES",
    "db.constraints": "write SHOW CONSTRAINTS",
    "db.createIndex": "write CREATE INDEX",
    **dict.fromkeys(("db.createNodeKey", "db.createUnique"), "write CREATE CONSTRAINT"),
    "db.index.fulltext.create": "write CREATE FULLTEXT INDEX",
    "db.index.fulltext.drop": "write DROP INDEX",
    "dbms.procedures": "write SHOW PROCEDURES",
    "dbms.functions": "write SHOW FUNCTIONS",
    **dict.fromkeys(("dbms.listQueries", "dbms.listTransactions"), "write SHOW TRANSACTIONS"),
    **dict.fromkeys(("dbms.killQuer", "dbms.killTransaction"), "write TERMINATE TRANSACTIONS"),
}


def advice_at(keys: Sequence[str], position: int) -> str:
    """Return the hint for the token at ``position``, paired with the previous or next token."""
    before = keys[position - 1] if position else _BEGINNING
    advice = _BY_KEYS.get((before, keys[position])) or _BY_KEYS.get(
        (keys[position], keys[position + 1])
    )
    return f": {advice}" if advice else ""


def advice_on(name: str) -> str:
    """Return the hint for an unknown function or procedure, by the prefix of its name."""
    return next((f": {advice}" for begin, advice in _NAMES.items() if name.startswith(begin)), "")
