"""Bolt error mapping: database errors as Neo4j status codes, which control driver retries.

A driver retries a transaction after a ``TransientError``. That class is therefore used only when
the transaction certainly did not commit and a retry may succeed.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from cluster_core.catalog.databases import DatabaseExists, DatabaseNotFound
from cluster_core.cypher.errors import (
    CypherError,
    ErrorType,
    InvalidChangeIdentifier,
    NeedsImplicitTransaction,
    ProcedureCallFailed,
    SchemaError,
    StatementTimedOut,
    UnsupportedCommand,
)
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    ConstraintViolated,
    HasEdges,
    HistoryLost,
    InvalidRequest,
    KotobaError,
    LoginThrottled,
    NoLeader,
    OutcomeUnknown,
    Overloaded,
    PasswordChangeRequired,
    ReadOnly,
    RequestError,
    RetryError,
    Terminated,
    Unreachable,
)
from cluster_core.graph.indexes.unique import describe_key
from kotoba_server.bolt.framing import Version, Violation
from kotoba_server.gateway.problems import Forbidden, RateLimited, Unauthorized, problem_document

__all__ = ["BadBookmark", "Interrupted", "WriteInReadMode", "failure_of"]

_WITH_GQL: Final = Version(5, 7)
_PROBLEM_FIELDS: Final = (
    "code",
    "cypher",
    "limit",
    "name",
    "setting",
    "existing",
    "id",
    "committed",
    "in_doubt",
    "reason",
)
"""Fields of the problem document that are passed to the client."""


class BadBookmark(InvalidRequest):
    pass


class WriteInReadMode(InvalidRequest):
    """A write statement was sent in read access mode."""


class Interrupted(InvalidRequest):
    """The client reset or closed the connection before the response."""


class _Status(NamedTuple):
    """An ISO GQL status."""

    number: str
    description: str


_CONNECTION: Final = _Status("08000", "connection exception")
_DATA: Final = _Status("22000", "data exception")
_ROLLBACK: Final = _Status("40000", "transaction rollback")
_UNKNOWN: Final = _Status("40003", "transaction rollback - statement completion unknown")
_RULE: Final = _Status("42000", "syntax error or access rule violation")
_UNEXPECTED: Final = _Status("50N42", "general processing exception - unexpected error")


class _Code(NamedTuple):
    name: str
    status: _Status


_CONSTRAINT: Final = _Code("ClientError.Schema.ConstraintValidationFailed", _DATA)
_BOOKMARK: Final = _Code("ClientError.Transaction.InvalidBookmark", _DATA)
_BUSY: Final = _Code("TransientError.Request.NoThreadsAvailable", _ROLLBACK)
_UNAVAILABLE: Final = _Code("TransientError.General.DatabaseUnavailable", _CONNECTION)
"""Makes a driver avoid this server until it refreshes its routing table."""
_MAYBE_COMMITTED: Final = _Code("DatabaseError.Transaction.TransactionCommitFailed", _UNKNOWN)

_OF_STATEMENTS: Final[dict[ErrorType, _Code]] = {
    "SyntaxError": _Code("ClientError.Statement.SyntaxError", _RULE),
    "SemanticError": _Code("ClientError.Statement.SemanticError", _RULE),
    "ParameterMissing": _Code("ClientError.Statement.ParameterMissing", _RULE),
    "ProcedureError": _Code("ClientError.Procedure.ProcedureNotFound", _RULE),
    "ConstraintVerificationFailed": _CONSTRAINT,
    "ConstraintValidationFailed": _CONSTRAINT,
    "EntityNotFound": _Code("ClientError.Statement.EntityNotFound", _DATA),
    "TypeError": _Code("ClientError.Statement.TypeError", _DATA),
    "ArgumentError": _Code("ClientError.Statement.ArgumentError", _DATA),
    "ArithmeticError": _Code("ClientError.Statement.ArithmeticError", _DATA),
    "ExternalResourceFailed": _Code("ClientError.Statement.ExternalResourceFailed", _DATA),
}

_OF_CONFLICT_REASONS: Final = {
    "deadlock": _Code("TransientError.Transaction.DeadlockDetected", _ROLLBACK),
    "lock_timeout": _Code("TransientError.Transaction.LockAcquisitionTimeout", _ROLLBACK),
}

_OF_CLASSES: Final[dict[type, _Code]] = {
    Violation: _Code("ClientError.Request.Invalid", _CONNECTION),
    Unauthorized: _Code("ClientError.Security.Unauthorized", _RULE),
    Forbidden: _Code("ClientError.Security.Forbidden", _RULE),
    PasswordChangeRequired: _Code("ClientError.Security.CredentialsExpired", _RULE),
    LoginThrottled: _Code("ClientError.Security.AuthenticationRateLimit", _RULE),
    UnsupportedCommand: _Code("ClientError.Statement.UnsupportedAdministrationCommand", _RULE),
    WriteInReadMode: _Code("ClientError.Statement.AccessMode", _RULE),
    DatabaseNotFound: _Code("ClientError.Database.DatabaseNotFound", _RULE),
    DatabaseExists: _Code("ClientError.Database.ExistingDatabaseFound", _RULE),
    Interrupted: _Code("ClientError.Transaction.Terminated", _ROLLBACK),
    Terminated: _Code("ClientError.Transaction.Terminated", _ROLLBACK),
    NeedsImplicitTransaction: _Code("DatabaseError.Transaction.TransactionStartFailed", _RULE),
    BadBookmark: _BOOKMARK,
    HistoryLost: _BOOKMARK,
    AlreadyExists: _CONSTRAINT,
    ConstraintViolated: _CONSTRAINT,
    HasEdges: _CONSTRAINT,
    RequestError: _Code("ClientError.Request.Invalid", _DATA),
    Conflict: _Code("TransientError.Transaction.Outdated", _ROLLBACK),
    NoLeader: _Code("TransientError.Cluster.NoLeaderAvailable", _ROLLBACK),
    ReadOnly: _Code("ClientError.General.ForbiddenOnReadOnlyDatabase", _RULE),
    Overloaded: _BUSY,
    RateLimited: _BUSY,
    RetryError: _UNAVAILABLE,
    Unreachable: _UNAVAILABLE,
    OutcomeUnknown: _Code("ClientError.Transaction.TransactionTimedOut", _ROLLBACK),
    KotobaError: _Code("DatabaseError.General.UnknownError", _UNEXPECTED),
}


_WORDINGS: Final = {
    ("SyntaxError", "UnexpectedSyntax"): "Invalid input",
    ("SyntaxError", "InvalidUnicodeCharacter"): "Invalid input",
    ("SyntaxError", "InvalidArgumentType"): "Type mismatch",
}
"""The wording of a CypherError without one of its own, by its type and reason."""


def failure_of(error: KotobaError, version: Version, *, commits: bool) -> dict[str, Any]:
    """Build the metadata of a FAILURE message. Its ``kotoba`` key holds the HTTP API's problem.

    ``commits`` is True if the failed request would have committed something.
    """
    code, problem = _code_of(error, commits=commits), problem_document(error)
    message = problem["detail"]
    if isinstance(error, AlreadyExists) and "existing" in error.extra:
        message = _unique_violation(error.extra)
    if isinstance(error, DatabaseNotFound) and error.database:  # programs compare all of it
        message = f"Database does not exist. Database name: '{error.database}'."
    if wording := _wording(error):
        message = f"{wording}{' ' if wording.endswith('.') else ': '}{message}"
    if code is _MAYBE_COMMITTED and "committed" not in error.extra:  # else it has the count
        message = f"It is not known whether this was committed: {message}"
    if "line" in (place := problem.get("cypher", {})):
        message += f" (line {place['line']}, column {place['column']})"
    said = {"message": message, "kotoba": {k: problem[k] for k in _PROBLEM_FIELDS if k in problem}}
    if version < _WITH_GQL:
        return {"code": f"Neo.{code.name}", **said}
    classification = code.name.partition("Error")[0].upper() + "_ERROR"
    return {
        "neo4j_code": f"Neo.{code.name}",
        "gql_status": code.status.number,
        "description": f"error: {code.status.description}",
        "diagnostic_record": {"_classification": classification},
        **said,
    }


def _wording(error: KotobaError) -> str:
    """Return the words by which programs know Neo4j's error. They precede our own message."""
    if isinstance(error, CypherError):
        return error.wording or _WORDINGS.get((error.type, error.reason), "")
    if isinstance(error, Unauthorized):
        return "The client is unauthorized due to authentication failure."
    return ""


def _unique_violation(fields: dict[str, Any]) -> str:
    """Programs match "already exists with label", and some parse the names that follow."""
    start = f"Node({fields['existing']}) already exists with label"
    if "label" not in fields:
        return f"{start} and properties that must be unique"
    key = fields.get("key") or describe_key(fields["properties"])
    return f"{start} `{fields['label']}` and {key}, which must be unique"


def _code_of(error: KotobaError, *, commits: bool) -> _Code:
    if commits and not isinstance(error, RequestError | RetryError | StatementTimedOut):
        return _MAYBE_COMMITTED
    if isinstance(error, SchemaError):
        blame = "DatabaseError" if error.fault.endswith("Failed") else "ClientError"
        return _Code(f"{blame}.Schema.{error.fault}", _RULE)
    if isinstance(error, InvalidChangeIdentifier):
        return _Code("ClientError.ChangeDataCapture.InvalidIdentifier", _DATA)
    if isinstance(error, ProcedureCallFailed):
        return _Code("ClientError.Procedure.ProcedureCallFailed", _DATA)
    if isinstance(error, CypherError) and not isinstance(error, UnsupportedCommand):
        code = _OF_STATEMENTS[error.type]
        return code._replace(name=f"ClientError.{error.neo4j_code}") if error.neo4j_code else code
    if isinstance(error, Conflict) and error.extra.get("reason") in _OF_CONFLICT_REASONS:
        return _OF_CONFLICT_REASONS[error.extra["reason"]]
    if error.extra.get("name") == "timeout_ms":  # the transaction was open for too long
        return _OF_CLASSES[OutcomeUnknown]
    return next(_OF_CLASSES[kind] for kind in type(error).__mro__ if kind in _OF_CLASSES)
