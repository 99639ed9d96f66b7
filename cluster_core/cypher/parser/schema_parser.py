"""Parser of schema commands: ``CREATE``, ``DROP`` and ``SHOW`` of indexes and constraints."""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.parser.clauses import CreateIndex, DropIndex
from cluster_core.cypher.parser.pattern_parser import PatternParser

__all__ = ["schema_command", "shown"]

_OTHER_INDEXES: Final = ("TEXT", "POINT", "FULLTEXT", "VECTOR", "LOOKUP")
_ONLY_KINDS: Final = (
    ("RANGE", "INDEXES"),
    ("UNIQUE", "CONSTRAINTS"),
    ("UNIQUENESS", "CONSTRAINTS"),
)
_SHOWN: Final = {
    "INDEX": "indexes",
    "INDEXES": "indexes",
    "CONSTRAINT": "constraints",
    "CONSTRAINTS": "constraints",
    "PROCEDURE": "procedures",
    "PROCEDURES": "procedures",
    "FUNCTION": "functions",
    "FUNCTIONS": "functions",
    "TRANSACTION": "transactions",
    "TRANSACTIONS": "transactions",
}


def schema_command(parser: PatternParser) -> CreateIndex | DropIndex | None:
    """Parse a schema command, or return None without consuming a token."""
    start = parser.token.start
    if parser.accept("DROP"):
        return parser.placed(_drop(parser), start)
    if parser.key != "CREATE" or parser.keys[parser.position + 2] == "=":
        return None
    if parser.accept("CREATE", "INDEX") or parser.accept("CREATE", "RANGE", "INDEX"):
        return parser.placed(_create(parser, unique=False), start)
    if parser.accept("CREATE", "CONSTRAINT"):
        return parser.placed(_create(parser, unique=True), start)
    if (kind := parser.keys[parser.position + 1]) in _OTHER_INDEXES:
        advice = ": a plain CREATE INDEX serves = and STARTS WITH" if kind == "TEXT" else ""
        raise parser.unsupported(f"{kind} indexes are not supported{advice}")
    return None


def shown(parser: PatternParser) -> str:
    """Parse the subject of ``SHOW``."""
    if parser.key == "ALL" or any(parser.sees(*kind) for kind in _ONLY_KINDS):
        parser.take()
    if parser.key not in _SHOWN:
        raise parser.unexpected("INDEXES, CONSTRAINTS, PROCEDURES, FUNCTIONS or TRANSACTIONS")
    return _SHOWN[parser.take().key]


def _drop(parser: PatternParser) -> DropIndex:
    if parser.key not in ("INDEX", "CONSTRAINT"):
        raise parser.unexpected("`INDEX` or `CONSTRAINT`")
    unique = parser.take().key == "CONSTRAINT"
    return DropIndex(parser.name(), unique, parser.accept("IF", "EXISTS"))


def _create(parser: PatternParser, *, unique: bool) -> CreateIndex:
    name = None if parser.sees("FOR", "(") or parser.sees("IF", "NOT") else parser.name()
    if_not_exists = parser.accept("IF", "NOT", "EXISTS")
    parser.expect("FOR")
    variable, label, for_relationships = _subject(parser, unique=unique)
    parser.expect("REQUIRE" if unique else "ON")
    if parser.accept("("):
        properties = parser.separated(lambda: _property(parser, variable))
        parser.expect(")")
    else:
        properties = [_property(parser, variable)]
    if unique and not (parser.accept("IS", "UNIQUE") or parser.accept("IS", "NODE", "UNIQUE")):
        raise parser.unsupported("only IS UNIQUE constraints are supported")
    if not unique and len(properties) > 1:
        raise parser.unsupported("an index is on one property: choose the most selective one")
    return CreateIndex(name, label, properties, unique, if_not_exists, for_relationships)


def _subject(parser: PatternParser, *, unique: bool) -> tuple[str, str, bool]:
    """Parse ``(n:Label)`` or ``()-[r:TYPE]-()``: variable, label, and True for the latter."""
    path = parser.path()
    if path.relationships and unique:
        raise parser.unsupported("constraints on relationships are not supported")
    element = path.relationships[0] if path.relationships else path.nodes[0]
    labels = element.labels.names("all") if element.labels else None
    if element.variable is None or not labels or len(labels) > 1 or len(path.nodes) > 2:
        raise parser.refusal("expected FOR (n:Label) or FOR ()-[r:TYPE]-() before this")
    return element.variable.name, labels[0], bool(path.relationships)


def _property(parser: PatternParser, variable: str) -> str:
    if parser.token.text != variable:
        raise parser.unexpected(f"`{variable}`")
    parser.take()
    parser.expect(".")
    return parser.name("the name of a property")
