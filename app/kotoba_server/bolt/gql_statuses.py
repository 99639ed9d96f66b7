"""The specific GQL statuses of common errors, as Neo4j 2026 reports them.

An error has a chain of statuses, each the cause of the one before. The tables give the start of
that chain. It always ends with the class of the error's code, such as ``42000``, and an error that
is in no table has only that.
"""

from typing import Final

from cluster_core.catalog.databases import DatabaseNotFound
from cluster_core.cypher.errors import (
    RUNTIME,
    CypherError,
    NeedsImplicitTransaction,
    SchemaError,
    Topic,
    UnsupportedCommand,
)
from cluster_core.errors import AlreadyExists, ConstraintViolated, HasEdges, KotobaError
from kotoba_server.gateway.executor import WriteInReadMode

__all__ = ["specific_statuses"]

_CLASSES: Final = {
    "08": "connection exception",
    "22": "data exception",
    "25": "invalid transaction state",
    "42": "syntax error or access rule violation",
    "50": "general processing exception",
    "52": "procedure exception",
    "G1": "dependent object error",
}
_SUBCLASSES: Final = {
    "08N03": "failed to write to graph",
    "22003": "numeric value out of range",
    "22007": "invalid date, time, or datetime format",
    "22012": "division by zero",
    "22G03": "invalid value type",
    "22G0Z": "malformed path",
    "22N31": "invalid properties in merge pattern",
    "22N38": "invalid function argument",
    "22N43": "unable to load external resource",
    "22N65": "equivalent constraint already exists",
    "22N67": "duplicated constraint name",
    "22N69": "index does not exist",
    "22N70": "equivalent index already exists",
    "22N71": "duplicated index name",
    "22N79": "property uniqueness constraint violated",
    "25N01": "invalid combination of statement types",
    "25N13": "cannot access entity after removal",
    "25N17": "implicit transaction required",
    "42001": "invalid syntax",
    "42I13": "invalid number of procedure or function arguments",
    "42I18": "reference to non-grouping sub-expression",
    "42I24": "invalid use of aggregate function",
    "42N00": "graph reference not found",
    "42N02": "writing in read access mode",
    "42N08": "no such procedure",
    "42N21": "unaliased return item",
    "42N38": "duplicate return item name",
    "42N39": "incompatible return column names",
    "42N48": "no such function",
    "42N59": "variable already defined",
    "42N62": "variable not defined",
    "42N81": "missing request parameter",
    "50N10": "index drop failed",
    "50N11": "constraint creation failed",
    "50N12": "constraint drop failed",
    "52N37": "procedure execution error",
    "G1001": "edges still exist",
}

_OF_TOPICS: Final[dict[Topic, str]] = {
    "duplicates": "50N11 22N79",
    "function argument": "22N38",
    "percentile": "22003",
    "temporal value": "22007",
}
_OF_REASONS: Final = {
    "AmbiguousAggregationExpression": "42001 42I18",
    "ColumnNameConflict": "42001 42N38",
    "DeleteConnectedNode": "G1001",
    "DeletedEntityAccess": "25N13",
    "DifferentColumnsInUnion": "42001 42N39",
    "DivisionByZero": "22012",
    "IntegerOverflow": "22003",
    "InvalidAggregation": "42001 42I24",
    "InvalidNumberOfArguments": "42001 42I13",
    "InvalidPropertyType": "22G03",
    "MalformedPath": "22G0Z",
    "MergeReadOwnWrites": "22G03 22N31",
    "MissingParameter": "42001 42N81",
    "MixedTransaction": "25N01",
    "NestedAggregation": "42001 42I24",
    "NoExpressionAlias": "42001 42N21",
    "ProcedureCallFailed": "52N37",
    "ProcedureNotFound": "42001 42N08",
    "UndefinedVariable": "42001 42N62",
    "UnknownFunction": "42001 42N48",
    "UnreadableFile": "22N43",
    "VariableAlreadyBound": "42001 42N59",
    "VariableTypeConflict": "22G03",
}
_OF_SCHEMA_FAULTS: Final = {
    "ConstraintAlreadyExists": "22N65",
    "ConstraintCreationFailed": "50N11",
    "ConstraintDropFailed": "50N12",
    "ConstraintWithNameAlreadyExists": "22N67",
    "IndexAlreadyExists": "22N70",
    "IndexDropFailed": "50N10",
    "IndexWithNameAlreadyExists": "22N71",
}
_OF_CLASSES: Final[dict[type, str]] = {
    DatabaseNotFound: "42001 42N00",
    HasEdges: "G1001",
    NeedsImplicitTransaction: "25N17",
    WriteInReadMode: "08N03 42N02",
}


def specific_statuses(error: KotobaError) -> list[tuple[str, str]]:
    """Return the number and the description of each status that precedes the error's class."""
    return [
        (number, f"{_CLASSES[number[:2]]} - {_SUBCLASSES[number]}")
        for number in _numbers(error).split()
    ]


def _numbers(error: KotobaError) -> str:
    if isinstance(error, CypherError) and error.topic:
        return _OF_TOPICS[error.topic]
    if isinstance(error, SchemaError):
        equivalent = "22N65" if error.is_of_constraint else "22N70"
        return _OF_SCHEMA_FAULTS.get(error.fault, equivalent)
    if isinstance(error, CypherError):
        return "" if isinstance(error, UnsupportedCommand) else _of_statement(error)
    if type(error) in (AlreadyExists, ConstraintViolated):  # also that of a user or a database
        is_duplicate = "existing" in error.extra or error.detail.endswith("of a unique key")
        return "22N79" if is_duplicate else ""
    return _OF_CLASSES.get(type(error), "")


def _of_statement(error: CypherError) -> str:
    if error.neo4j_code == "Schema.IndexNotFound":
        return "22N69"
    if error.reason in _OF_REASONS:
        return _OF_REASONS[error.reason]
    if (error.type, error.reason) == ("ArgumentError", "NumberOutOfRange"):
        return "22N38"
    if error.type == "TypeError":
        return "22N38" if error.reason == "InvalidArgumentValue" else "22G03"
    is_of_text = error.type == "SyntaxError" and error.phase != RUNTIME and not error.neo4j_code
    return "42001" if is_of_text and error.reason != "InvalidArgumentType" else ""
