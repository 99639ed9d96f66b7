"""Exception hierarchy of the client.

::

    KotobaError
    ├── Unreachable               no server responded
    ├── Truncated                 a limit cut the query result short
    ├── LoadIncomplete            rows of a data frame failed; defined in ``load_results``
    └── ProblemError              a server returned an error; one class per error code
        ├── InvalidRequest, IdempotencyKeyReused, TooLarge, HeadersTooLarge
        ├── NotFound, AlreadyExists, PreconditionFailed, HasEdges, DependencyFailed, Terminated
        ├── ConstraintViolated
        ├── Unauthorized, Forbidden (and its subclass PasswordChangeRequired)
        ├── HistoryCollected, HistoryLost
        ├── ReadOnly, TargetFailed, BackupDamaged
        ├── ResultLost            a statement has committed, but its rows are gone
        ├── MethodNotAllowed, UnsupportedMediaType, Internal
        └── RetryError            a transient error that outlasted the retries
            ├── Conflict, StorageFull, RateLimited, Overloaded
            ├── NotLeader, NoLeader, Unavailable
            └── Timeout           a write may have been applied; for the others, see ``retry_with``
"""

import re
from http import HTTPStatus
from typing import Any, ClassVar

import msgspec

from kotoba_client.models import Problem

__all__ = [
    "AlreadyExists",
    "BackupDamaged",
    "Conflict",
    "ConstraintViolated",
    "DependencyFailed",
    "Forbidden",
    "HasEdges",
    "HeadersTooLarge",
    "HistoryCollected",
    "HistoryLost",
    "IdempotencyKeyReused",
    "Internal",
    "InvalidRequest",
    "KotobaError",
    "MethodNotAllowed",
    "NoLeader",
    "NotFound",
    "NotLeader",
    "Overloaded",
    "PasswordChangeRequired",
    "PreconditionFailed",
    "ProblemError",
    "RateLimited",
    "ReadOnly",
    "ResultLost",
    "RetryError",
    "StorageFull",
    "TargetFailed",
    "Terminated",
    "Timeout",
    "TooLarge",
    "Truncated",
    "Unauthorized",
    "Unavailable",
    "Unreachable",
    "UnsupportedMediaType",
    "error_of",
    "error_of_answer",
]


class KotobaError(Exception):
    """Base class of all client errors.

    ``retry_with`` is set when the outcome of a write is unknown. Repeating the call with
    ``idempotency_key=error.retry_with`` returns the outcome and applies the write only once.
    """

    retry_with: str | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        """Copy without the constructor, whose parameters differ from ``args`` in most classes."""
        return Exception.__new__, (type(self), *self.args), self.__dict__


class Unreachable(KotobaError):
    """No server responded before the timeout, or a server's certificate is not trusted."""

    def __init__(self, url: str, why: Exception) -> None:
        url = re.sub("//[^/]*@", "//", url)  # an address may contain a password
        super().__init__(f"cannot reach {url}: {str(why) or type(why).__name__}")
        self.url = url
        self.why = why

    def __reduce__(self) -> tuple[Any, ...]:
        """Leave out what ``why`` refers to: a socket, or a request with its credentials."""
        why = type(self.why).__new__(type(self.why))
        why.args = (str(self.why),)
        return Exception.__new__, (type(self), *self.args), self.__dict__ | {"why": why}


_ADVICE_BY_BOUND = {
    "bytes": "; return less",
    "result_bytes_max": "; return less, stream the rows with cypher_rows(), or raise this "
    "client's limit with using(result_bytes_max=...)",
    "remembered": "; the statement was committed, so do not run it again",
}


class Truncated(KotobaError):
    """A limit, named by ``bound``, ended the query early.

    The rows already returned are correct. Narrow the query to get a complete result.
    """

    def __init__(self, bound: str | None) -> None:
        advice = _ADVICE_BY_BOUND.get(bound or "", "")
        super().__init__(f"the result was truncated by this limit: {bound}{advice}")
        self.bound = bound


class ProblemError(KotobaError):
    """A server returned an error response, whose fields are in ``problem``.

    This class is raised directly for error codes that this client version does not know.
    """

    code: ClassVar[str] = ""

    def __init__(self, problem: Problem, retry_after_s: float = 0.0) -> None:
        super().__init__(problem.detail)
        self.problem = problem
        self.retry_after_s = retry_after_s
        """The retry delay that the server requested."""
        mistakes = "; ".join(f"{each.where}: {each.why}" for each in problem.errors or ())
        self.message = mistakes or problem.detail
        """The text of the error. The client adds what only it knows, such as a statement's line."""

    def __str__(self) -> str:
        return self.message


class InvalidRequest(ProblemError):
    """The request is invalid. ``problem.errors`` lists each error and its location."""

    code = "invalid_request"


class IdempotencyKeyReused(ProblemError):
    """The idempotency key was already used for a different request."""

    code = "idempotency_key_reused"


class NotFound(ProblemError):
    """The resource does not exist. For a node or edge, ``problem.cid`` identifies it."""

    code = "not_found"


class AlreadyExists(ProblemError):
    """Another node already has this unique key."""

    code = "already_exists"


class PreconditionFailed(ProblemError):
    """The entity's version, ``problem.version``, differs from the expected one."""

    code = "precondition_failed"


class Terminated(ProblemError):
    """The statement was terminated. ``problem.committed`` counts its batches that stay."""

    code = "terminated"


class ConstraintViolated(ProblemError):
    """The write violates a constraint. A duplicate node raises AlreadyExists instead."""

    code = "constraint_violated"


class HasEdges(ProblemError):
    """The node has edges and can be deleted only with ``detach``."""

    code = "has_edges"


class DependencyFailed(ProblemError):
    """The operation refers to the ``ref`` of an operation that failed."""

    code = "dependency_failed"


class Unauthorized(ProblemError):
    """The credentials are missing or wrong, or no longer valid."""

    code = "unauthorized"


class Forbidden(ProblemError):
    """The user or API key lacks a privilege that this request needs."""

    code = "forbidden"


class PasswordChangeRequired(Forbidden):
    """The user must first choose a new password, with the client's ``change_password``."""

    code = "password_change_required"


class TooLarge(ProblemError):
    """A server limit was exceeded. See ``problem.name`` and ``problem.limit``."""

    code = "too_large"


class HeadersTooLarge(ProblemError):
    """The headers are longer than ``problem.limit`` bytes."""

    code = "headers_too_large"


class MethodNotAllowed(ProblemError):
    """The path does not support this HTTP method."""

    code = "method_not_allowed"


class UnsupportedMediaType(ProblemError):
    """The server does not accept this content type."""

    code = "unsupported_media_type"


class HistoryCollected(ProblemError):
    """The requested timestamp is older than the retained history."""

    code = "history_collected"


class HistoryLost(ProblemError):
    """The cluster was recovered after data loss. Data this client saw may be gone; read it
    again.
    """

    code = "history_lost"


class ReadOnly(ProblemError):
    """The cluster is a standby or is fenced. Nothing was executed; write to the primary."""

    code = "read_only"


class TargetFailed(ProblemError):
    """The backup directory or bucket is full, missing, or denies access to the servers."""

    code = "target_failed"


class BackupDamaged(ProblemError):
    """The backup is corrupt: the target's contents differ from what was written."""

    code = "backup_damaged"


class ResultLost(ProblemError):
    """The statement committed at ``problem.timestamp``, but its rows are gone. Do not repeat it."""

    code = "result_lost"


class Internal(ProblemError):
    """An internal server error. Search the server log for ``problem.id``."""

    code = "internal"


class RetryError(ProblemError):
    """A transient error: the same request may succeed later.

    Every subclass except :class:`Timeout` means that the attempt was not executed.
    """


class Conflict(RetryError):
    """Every attempt conflicted with a concurrent transaction."""

    code = "conflict"


class NotLeader(RetryError):
    """Every attempt was redirected to another leader."""

    code = "not_leader"


class NoLeader(RetryError):
    """A leader election has not finished, or there is no quorum."""

    code = "no_leader"


class Unavailable(RetryError):
    """The reachable servers have not joined a cluster, or are shutting down."""

    code = "unavailable"


class Overloaded(RetryError):
    """The servers have too many requests in progress."""

    code = "overloaded"


class RateLimited(RetryError):
    """The API key reached one of its limits. See ``problem.name`` and ``problem.limit``."""

    code = "rate_limited"


class StorageFull(RetryError):
    """The disks are full. Reads continue, and writes resume when space is available."""

    code = "storage_full"


class Timeout(RetryError):
    """The request timed out, and a write may have been applied. See ``retry_with``."""

    code = "timeout"


_CLASSES = {
    kind.code: kind
    for family in (ProblemError, Forbidden, RetryError)
    for kind in family.__subclasses__()
    if kind.code
}
_OF_PROXIES = {429: "rate_limited", 502: "timeout", 503: "unavailable", 504: "timeout"}
"""Error codes for load balancer responses, which carry none.

After a 502 or 504, the request may or may not have reached a server.
"""


def error_of(problem: Problem, retry_after_s: float = 0.0) -> ProblemError:
    return _CLASSES.get(problem.code, ProblemError)(problem, retry_after_s)


def error_of_answer(status: int, content: bytes, retry_after: str = "") -> ProblemError:
    """Build the exception for an error response from a server or a proxy."""
    known = {
        "type": "about:blank",
        "title": _phrase(status),
        "status": status,
        "detail": f"{status} {_phrase(status)}",
        "code": _OF_PROXIES.get(status, ""),
    }
    try:
        problem = msgspec.convert({**known, **msgspec.json.decode(content)}, Problem)
    except msgspec.DecodeError, UnicodeDecodeError, TypeError:
        problem = msgspec.convert(known, Problem)
    return error_of(problem, _seconds(retry_after))


def _phrase(status: int) -> str:
    try:
        return HTTPStatus(status).phrase
    except ValueError:
        return "HTTP status"


def _seconds(retry_after: str) -> float:
    try:
        return float(retry_after)
    except ValueError:  # absent, or an HTTP date, which only proxies send
        return 0.0
