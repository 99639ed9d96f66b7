"""Hints for unsupported Neo4j and SQL syntax, functions and procedures.

The tables are consulted only for a statement that is already rejected. A hint is appended to the
error message.
"""

from collections.abc import Sequence
from itertools import pairwise, product
from typing import Final

from cluster_core.cypher.parser.lexer import PARAMETER

__all__ = ["NO_DEFAULT_LANGUAGE", "advice_at", "advice_on"]

_BEGINNING: Final = ""
_NO_DEBUGGER: Final = "Cypher 25's debugger is not supported: PROFILE counts each operator's rows"
NO_DEFAULT_LANGUAGE: Final = "DEFAULT LANGUAGE is not supported: Cypher 25 needs no prefix"

_PHRASES: Final[dict[str, Sequence[tuple[str, str]]]] = {
    "write CREATE INDEX FOR (n:Label) ON (n.key), or CREATE CONSTRAINT FOR (n:Label) REQUIRE n.key"
    " IS UNIQUE, and DROP them by their names": (("ON", "("), ("ON", ":")),
    "commands that start with a colon belong to Neo4j's shells": ((_BEGINNING, ":"),),
    "each statement is a transaction; use a driver for a transaction of several statements": (
        *product((_BEGINNING,), ("BEGIN", "COMMIT", "ROLLBACK")),
    ),
    "write CALL { … } IN TRANSACTIONS after LOAD CSV": (("USING", "PERIODIC"),),
    "a label or type from a parameter is written :$($name)": ((":", PARAMETER),),
    "GROUP BY follows the columns of RETURN or WITH": (("GROUP", "BY"),),
    "Cypher 25's graph types are not supported: write CREATE CONSTRAINT": (("CURRENT", "GRAPH"),),
    _NO_DEBUGGER: (("DEBUGSESSION", "="),),
    "an annotation stands before a clause": tuple(product(("(", "[", ","), ("@",))),
    NO_DEFAULT_LANGUAGE: (("DEFAULT", "LANGUAGE"),),
    "Cypher 25's authorization rules are not supported: grant roles to users": (
        *product(("AUTH",), ("RULE", "RULES")),
    ),
    "Cypher 25's secrets are not supported: read a signed HTTPS URL": (("WITH", "SECRET"),),
    "write NOT x IN list": (("NOT", "IN"),),
    "use `=` for equality": (("=", "="),),
}
_BY_KEYS: Final = {keys: advice for advice, phrases in _PHRASES.items() for keys in phrases}

_NAMES: Final = {
    "apoc.periodic.": "use apoc.periodic.iterate() or commit(), or CALL { … } IN TRANSACTIONS",
    "apoc.trigger.": "triggers are not supported: use the change feed, or db.cdc.query()",
    "apoc.load.": "use apoc.load.json(), LOAD CSV or `kotoba import`",
    "apoc.": "only a part of APOC is available; SHOW FUNCTIONS and SHOW PROCEDURES list it",
    **dict.fromkeys(("gds.alpha.", "gds.beta."), "leave out the tier; CALL gds.list() lists GDS"),
    "gds.": "only a part of GDS is available; CALL gds.list() lists it",
    "genai.": "compute embeddings in the application, and pass them as parameters",
    "ai.": "Cypher 25's ai.* is not supported: call the model from the application",
    "debug.": _NO_DEBUGGER,
    "abac.": "Cypher 25's attribute rules are not supported: grant roles to users",
    "dbms.setConfigValue": "settings cannot change at run time: set them and restart the server",
    "graph.": "there are no composite databases",
    "dbms.security.": "write a command, such as CREATE USER, ALTER USER or SHOW USERS",
    "dbms.setDefaultDatabase": "write ALTER USER … SET HOME DATABASE for each user",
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
    """Return the hint for a pair of tokens that includes the one at ``position``, or follows it."""
    near = [keys[position - 1] if position else _BEGINNING, *keys[position : position + 3]]
    return next((f": {_BY_KEYS[pair]}" for pair in pairwise(near) if pair in _BY_KEYS), "")


def advice_on(name: str) -> str:
    """Return the hint for an unknown function or procedure, by the prefix of its name."""
    call = f"{name}("
    return next((f": {advice}" for begin, advice in _NAMES.items() if call.startswith(begin)), "")
