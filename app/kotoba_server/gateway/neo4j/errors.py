"""Error mapping: database errors as Neo4j status codes, which control driver retries.

A driver retries a transaction after a ``TransientError``. That class is therefore used only when
the transaction certainly did not commit and a retry may succeed.
"""

from typing import Any, Final, NamedTuple

import orjson
from starlette.types import Scope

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
    NotFound,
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
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.executor import Interrupted, WriteInReadMode
from kotoba_server.gateway.parsing.requests import JSON
from kotoba_server.gateway.problems import (
    Forbidden,
    HttpResponse,
    RateLimited,
    TokenExpired,
    Unauthorized,
    problem_document,
    problem_response,
)
from kotoba_server.request_ids import REQUEST_ID

__all__ = [
    "VIOLATION",
    "BadBookmark",
    "TransactionNotFound",
    "code_of",
    "error_json",
    "errors_response",
    "message_of",
]

_BASIC: Final = b"www-authenticate", b'Basic realm="Neo4j", charset="UTF-8"'
"""Some clients send a password only after this challenge, and only for Neo4j's realm."""


class TransactionNotFound(NotFound):
    pass


class BadBookmark(InvalidRequest):
    pass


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


VIOLATION: Final = _Code("ClientError.Request.Invalid", _CONNECTION)
_CONSTRAINT: Final = _Code("ClientError.Schema.ConstraintValidationFailed", _DATA)
_BOOKMARK: Final = _Code("ClientError.Transaction.InvalidBookmark", _DATA)
_BUSY: Final = _Code("TransientError.Request.NoThreadsAvailable", _ROLLBACK)
_UNAVAILABLE: Final = _Code("TransientError.General.DatabaseUnavailable", _CONNECTION)
"""Makes a driver avoid this server until it refreshes its routing table."""
_MAYBE_COMMITTED: Final = _Code("DatabaseError.Transaction.TransactionCommitFailed", _UNKNOWN)
_CLIENT_TIMEOUT: Final = _Code(
    "ClientError.Transaction.TransactionTimedOutClientConfiguration", _ROLLBACK
)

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
    TransactionNotFound: _Code("ClientError.Transaction.TransactionNotFound", _RULE),
    Unauthorized: _Code("ClientError.Security.Unauthorized", _RULE),
    TokenExpired: _Code("ClientError.Security.TokenExpired", _RULE),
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


def error_json(
    error: KotobaError, *, commits: bool = False, client_timeout: bool = False
) -> dict[str, str]:
    code = code_of(error, commits=commits, client_timeout=client_timeout)
    return {"code": f"Neo.{code.name}", "message": message_of(error, code)}


def errors_response(
    error: KotobaError,
    scope: Scope,
    document: dict[str, Any],
    status: int,
    media_type: bytes = JSON,
) -> HttpResponse:
    """Render ``document`` with the other headers of the problem, such as Retry-After."""
    body, problem = orjson.dumps(document), problem_response(error)
    headers = dict(problem.headers) | {REQUEST_ID: caller_of(scope).request_id}
    headers |= {b"content-type": media_type, b"content-length": b"%d" % len(body)}
    challenges = [_BASIC] if status == 401 and not _may_be_browser(scope) else []
    return HttpResponse(status, [*headers.items(), *challenges], body)


def _may_be_browser(scope: Scope) -> bool:
    """Browsers send Origin with every method but GET and HEAD."""
    has_origin = "origin_removed" in scope or b"origin" in dict(scope["headers"])
    return has_origin or scope["method"] in ("GET", "HEAD")


def message_of(error: KotobaError, code: _Code) -> str:
    problem = problem_document(error)
    message: str = problem["detail"].replace(OutcomeUnknown.ADVICE, "")
    if isinstance(error, AlreadyExists) and "existing" in error.extra:
        message = _unique_violation(error.extra)
    if isinstance(error, DatabaseNotFound) and error.database:  # programs compare all of it
        message = f"Database does not exist. Database name: '{error.database}'."
    if wording := _wording(error):
        message = f"{wording}{' ' if wording.endswith('.') else ': '}{message}"
    if code is _MAYBE_COMMITTED and "committed" not in error.extra:  # else it has the count
        message = f"It is not known whether this was committed: {message}"
    is_verbatim = isinstance(error, CypherError) and error.reason == "DivisionByZero"
    if "line" in (place := problem.get("cypher", {})) and not is_verbatim:
        message += f" (line {place['line']}, column {place['column']})"
    return message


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


def code_of(error: KotobaError, *, commits: bool, client_timeout: bool = False) -> _Code:
    """``commits`` is True if the failed request would have committed something.

    ``client_timeout`` is ``CypherExecutor.reports_client_timeout``.
    """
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
    has_expired = error.extra.get("name") == "timeout_ms"  # the transaction was open for too long
    kinds = (OutcomeUnknown,) if has_expired else type(error).__mro__
    kind = next(kind for kind in kinds if kind in _OF_CLASSES)
    return _CLIENT_TIMEOUT if client_timeout and kind is OutcomeUnknown else _OF_CLASSES[kind]
