"""Parser of schema commands: ``CREATE``, ``DROP`` and ``SHOW`` of indexes and constraints."""

from typing import Final

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.clauses import CreateIndex, DropIndex
from cluster_core.cypher.parser.expression_parser import ExpressionParser
from cluster_core.cypher.parser.expressions import Constant, Expression, Parameter
from cluster_core.cypher.parser.lexer import PARAMETER
from cluster_core.cypher.parser.types import type_spec
from cluster_core.graph.indexes.constraints import PROPERTY_TYPE_CHARACTERS_MAX
from cluster_core.graph.indexes.kinds import KINDS
from cluster_core.graph.model.vectors import vector_type_name

__all__ = ["schema_command", "shown", "shown_schema"]

_INDEX_KINDS: Final = {name.upper() for name, kind in KINDS.items() if not kind.is_constraint}
_ENTITIES: Final = {"NODE": "NODE", "REL": "RELATIONSHIP", "RELATIONSHIP": "RELATIONSHIP"}
_CONSTRAINT_FILTERS: Final = {
    ("UNIQUE",): "unique",
    ("UNIQUENESS",): "unique",
    ("PROPERTY", "UNIQUE"): "unique",
    ("PROPERTY", "UNIQUENESS"): "unique",
    ("KEY",): "key",
    ("EXIST",): "exists",
    ("EXISTENCE",): "exists",
    ("PROPERTY", "EXIST"): "exists",
    ("PROPERTY", "EXISTENCE"): "exists",
    ("PROPERTY", "TYPE"): "type",
}
_SCALAR_TYPES: Final = (
    *("BOOLEAN", "STRING", "INTEGER", "FLOAT", "DATE", "LOCAL TIME", "ZONED TIME"),
    *("LOCAL DATETIME", "ZONED DATETIME", "DURATION", "POINT", "UUID"),
)
_PROPERTY_TYPES: Final = {*_SCALAR_TYPES, *(f"LIST<{it} NOT NULL>" for it in _SCALAR_TYPES)}
_SHOWN: Final = {
    "SETTING": "settings",
    "SETTINGS": "settings",
    "TRANSACTION": "transactions",
    "TRANSACTIONS": "transactions",
}


def schema_command(parser: ExpressionParser) -> CreateIndex | DropIndex | None:
    """Parse a schema command, or return None without consuming a token."""
    start = parser.token.start
    if parser.accept("DROP"):
        return parser.placed(_drop(parser), start)
    if parser.key != "CREATE" or parser.keys[parser.position + 2] == "=":
        return None
    if parser.accept("CREATE", "INDEX"):
        return parser.placed(_create_index(parser, "range"), start)
    if parser.accept("CREATE", "CONSTRAINT"):
        return parser.placed(_create_constraint(parser), start)
    kind = parser.keys[parser.position + 1]
    if kind == "BTREE":
        raise parser.unsupported(f"{kind} indexes are not supported")
    if kind not in _INDEX_KINDS:
        return None
    parser.expect("CREATE", kind, "INDEX")
    return parser.placed(_create_index(parser, kind.lower()), start)


def shown(parser: ExpressionParser) -> str:
    """Parse the subject of ``SHOW``."""
    parser.accept("ALL")
    if parser.key not in _SHOWN:
        raise parser.unexpected(
            "INDEXES, CONSTRAINTS, PROCEDURES, FUNCTIONS, SETTINGS, DATABASES, TRANSACTIONS, "
            "USERS, ROLES or PRIVILEGES"
        )
    return _SHOWN[parser.take().key]


def shown_schema(parser: ExpressionParser) -> tuple[str, list[Expression]] | None:
    """Parse the subject of ``SHOW INDEXES`` or ``SHOW CONSTRAINTS``, or consume no token.

    Returns the subject and its filters: a kind and an entity type, each empty for all.
    """
    start, kind, entity = parser.position, "", ""
    nouns: tuple[str, ...] = ("INDEX", "INDEXES", "CONSTRAINT", "CONSTRAINTS")
    if parser.key in _INDEX_KINDS:
        kind, nouns = parser.take().key.lower(), nouns[:2]
    elif not parser.accept("ALL"):
        entity = _ENTITIES[parser.take().key] if parser.key in _ENTITIES else ""
        kind = next((it for words, it in _CONSTRAINT_FILTERS.items() if parser.accept(*words)), "")
        if entity and not kind:
            raise parser.unexpected("UNIQUENESS, KEY, EXISTENCE or PROPERTY TYPE")
        nouns = nouns[2:] if kind else nouns
    if parser.key in nouns:
        subject = "indexes" if parser.take().key.startswith("INDEX") else "constraints"
        return subject, [Constant(kind), Constant(entity)]
    if kind:
        raise parser.unexpected(f"`{nouns[-1]}`")
    parser.position = start
    return None


def _drop(parser: ExpressionParser) -> DropIndex:
    if parser.key not in ("INDEX", "CONSTRAINT"):
        raise parser.unexpected("`INDEX`, `CONSTRAINT`, `USER`, `ROLE` or `DATABASE`")
    is_constraint = parser.take().key == "CONSTRAINT"
    return DropIndex(_name(parser), is_constraint, parser.accept("IF", "EXISTS"))


def _name(parser: ExpressionParser) -> str | Parameter:
    if parser.key != PARAMETER:
        return parser.name()
    token = parser.take()
    return Parameter(token.text, start=token.start, end=token.end)


def _head(parser: ExpressionParser, kind: str) -> tuple[CreateIndex, str]:
    """Parse from the name to the end of the ``FOR`` pattern, whose variable is also returned."""
    name = None if parser.sees("FOR", "(") or parser.sees("IF", "NOT") else _name(parser)
    if_not_exists = parser.accept("IF", "NOT", "EXISTS")
    parser.expect("FOR", "(")
    for_relationships = parser.accept(")")
    if for_relationships:
        parser.accept("<")
        parser.expect("-", "[")
    variable, labels = parser.variable().name, list[str]()
    if kind != "lookup":
        parser.expect(":")
        while not labels or (KINDS[kind].is_multi_label and parser.accept("|")):
            labels.append(parser.name("a relationship type" if for_relationships else "a label"))
    if for_relationships:
        parser.expect("]", "-")
        parser.accept(">")
        parser.expect("(")
    parser.expect(")")
    if KINDS[kind].is_search:
        return CreateIndex(
            name, kind, "", for_relationships, if_not_exists, labels=labels
        ), variable
    return CreateIndex(name, kind, "".join(labels), for_relationships, if_not_exists), variable


def _create_index(parser: ExpressionParser, kind: str) -> CreateIndex:
    command, variable = _head(parser, kind)
    parser.expect("ON")
    if KINDS[kind].has_each:
        parser.expect("EACH")
        command.properties = _property_list(parser, variable)
    elif kind != "lookup":
        command.properties = _properties(parser, variable)
    else:
        if command.for_relationships:
            parser.accept("EACH")
            parser.expect("TYPE", "(")
        else:
            parser.expect("EACH", "LABELS", "(")
        _expect_variable(parser, variable)
        parser.expect(")")
    if KINDS[kind].has_filters and parser.accept("WITH"):
        command.filter_properties = _property_list(parser, variable)
    return _finish(parser, command)


def _create_constraint(parser: ExpressionParser) -> CreateIndex:
    command, variable = _head(parser, "unique")
    parser.expect("REQUIRE")
    command.properties = _properties(parser, variable)
    if any(parser.accept(*it) for it in ((":", ":"), ("IS", ":", ":"), ("IS", "TYPED"))):
        command.kind, command.property_type = "type", _property_type(parser)
    elif parser.accept("IS", "NOT", "NULL"):
        command.kind = "exists"
    else:
        parser.expect("IS")
        entity = "RELATIONSHIP" if command.for_relationships else "NODE"
        if _ENTITIES.get(parser.key) == entity:
            parser.take()
        if parser.key not in ("UNIQUE", "KEY"):
            raise parser.unexpected(f"UNIQUE, {entity} KEY, NOT NULL or `::` and a type")
        command.kind = parser.take().key.lower()
    return _finish(parser, command)


def _finish(parser: ExpressionParser, command: CreateIndex) -> CreateIndex:
    """Check the number of properties, and parse ``OPTIONS``."""
    kind = KINDS[command.kind]
    if len(command.properties) > 1 and not kind.is_composite:
        raise parser.refusal(f"{kind.noun} has exactly one property")
    if parser.accept("OPTIONS"):
        if parser.key not in ("{", PARAMETER):
            raise parser.unexpected("a map or a parameter")
        command.options = parser.postfixed()
    return command


def _property_type(parser: ExpressionParser) -> str:
    start = parser.token.start
    spec = type_spec(parser)
    name = str(spec)
    if len(name) > PROPERTY_TYPE_CHARACTERS_MAX:
        message = f"a property type may have at most {PROPERTY_TYPE_CHARACTERS_MAX} characters"
        raise syntax_error("InvalidArgumentType", message, start)
    vectors = {vector_type_name(*it) for it in spec.vectors if None not in it}
    if not _PROPERTY_TYPES.union(vectors).issuperset(name.split(" | ")):
        message = (
            f"Invalid property type `{name}`. A constraint takes {', '.join(_SCALAR_TYPES)}, "
            "a list such as LIST<STRING NOT NULL>, a vector with its coordinate type and dimension "
            "such as VECTOR<FLOAT32>(384), or a union of these"
        )
        raise syntax_error("InvalidArgumentType", message, start)
    return name


def _properties(parser: ExpressionParser, variable: str) -> list[str]:
    if not parser.accept("("):
        return [_property(parser, variable)]
    properties = parser.separated(lambda: _property(parser, variable))
    parser.expect(")")
    return properties


def _property_list(parser: ExpressionParser, variable: str) -> list[str]:
    parser.expect("[")
    properties = parser.separated(lambda: _property(parser, variable))
    parser.expect("]")
    return properties


def _property(parser: ExpressionParser, variable: str) -> str:
    _expect_variable(parser, variable)
    parser.expect(".")
    return parser.name("the name of a property")


def _expect_variable(parser: ExpressionParser, variable: str) -> None:
    if not parser.token.is_name or parser.token.text != variable:
        raise parser.unexpected(f"`{variable}`")
    parser.take()
