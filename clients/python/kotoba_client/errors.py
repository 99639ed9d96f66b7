"""What this package raises.

::

    KotobaError
    ├── Unreachable               no node answers
    ├── Truncated                 a query was cut: there is more than has come
    └── ProblemError              a node has said no; one class for each code
        ├── InvalidRequest, IdempotencyKeyReused, TooLarge, HeadersTooLarge
        ├── NotFound, AlreadyExists, PreconditionFailed, HasEdges, DependencyFailed
        ├── Unauthorized, Forbidden
        ├── HistoryCollected, HistoryLost
        ├── ReadOnly, TargetFailed, BackupDamaged
        ├── MethodNotAllowed, UnsupportedMediaType, Internal
        └── RetryError            it was tried again, until there was no time left
            ├── Conflict, StorageFull, RateLimited, Overloaded
            ├── NotLeader, NoLeader, Unavailable
            └── Timeout           a write may have happened; of the others ``retry_with`` says
"""

from __future__ import annotations

from http import HTTPStatus
from typing import ClassVar

import msgspec

from kotoba_client.models import Problem

__all__ = [
    "AlreadyExists",
    "BackupDamaged",
    "Conflict",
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
    "PreconditionFailed",
    "ProblemError",
    "RateLimited",
    "ReadOnly",
    "RetryError",
    "StorageFull",
    "TargetFailed",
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
    """The root.

    ``retry_with`` is set where nobody knows whether a write has happened: the same call with
    ``idempotency_key=error.retry_with`` finds out, and has it happen once.
    """

    retry_with: str | None = None


class Unreachable(KotobaError):
    """No node has answered until there was no time left, or its certificate is not trusted."""

    def __init__(self, url: str, why: Exception) -> None:
        super().__init__(f"cannot reach {url}: {str(why) or type(why).__name__}")
        self.url = url
        self.why = why


class Truncated(KotobaError):
    """The rows that came are right, but a bound of the database has ended the query before the
    last: ``bound`` says which. Ask for less at once."""

    def __init__(self, bound: str | None) -> None:
        super().__init__(f"there is more; the answer was cut by the bound: {bound}")
        self.bound = bound


class ProblemError(KotobaError):
    """A node has answered with a problem; ``problem`` has its fields. Of this class itself are
    those whose code a newer database has, and this package does not know."""

    code: ClassVar[str] = ""

    def __init__(self, problem: Problem, retry_after_s: float = 0.0) -> None:
        super().__init__(problem.detail)
        self.problem = problem
        self.retry_after_s = retry_after_s
        """As the node has asked for."""

    def __str__(self) -> str:
        mistakes = "; ".join(f"{each.where}: {each.why}" for each in self.problem.errors or ())
        return mistakes or self.problem.detail


class InvalidRequest(ProblemError):
    """``problem.errors`` says what is wrong, and where."""

    code = "invalid_request"


class IdempotencyKeyReused(ProblemError):
    """The same key was used with another request."""

    code = "idempotency_key_reused"


class NotFound(ProblemError):
    """There is no such thing; ``problem.cid`` where it is about one."""

    code = "not_found"


class AlreadyExists(ProblemError):
    """There is another node with this unique key."""

    code = "already_exists"


class PreconditionFailed(ProblemError):
    """The entity has another version: ``problem.version``."""

    code = "precondition_failed"


class HasEdges(ProblemError):
    """A node with edges is deleted only with ``detach``."""

    code = "has_edges"


class DependencyFailed(ProblemError):
    """Its ``ref`` names an operation that failed."""

    code = "dependency_failed"


class Unauthorized(ProblemError):
    """No API key, or one that is unknown, revoked or expired."""

    code = "unauthorized"


class Forbidden(ProblemError):
    """The API key is of a smaller role than this needs."""

    code = "forbidden"


class TooLarge(ProblemError):
    """A bound of the database was passed: ``problem.name`` and ``problem.limit``."""

    code = "too_large"


class HeadersTooLarge(ProblemError):
    """The headers are longer than ``problem.limit`` bytes."""

    code = "headers_too_large"


class MethodNotAllowed(ProblemError):
    """The path has no such method."""

    code = "method_not_allowed"


class UnsupportedMediaType(ProblemError):
    """The database does not read this type of content."""

    code = "unsupported_media_type"


class HistoryCollected(ProblemError):
    """What was asked for is older than what is kept."""

    code = "history_collected"


class HistoryLost(ProblemError):
    """The cluster was recovered after a loss, and what this client saw may be gone: begin anew."""

    code = "history_lost"


class ReadOnly(ProblemError):
    """The cluster follows another, or was fenced. Nothing was executed: ask the open one."""

    code = "read_only"


class TargetFailed(ProblemError):
    """The folder or the bucket of backups is full, gone, or does not let the nodes in."""

    code = "target_failed"


class BackupDamaged(ProblemError):
    """What a target has is not what was written to it."""

    code = "backup_damaged"


class Internal(ProblemError):
    """A bug of the database; ``problem.id`` stands in its log."""

    code = "internal"


class RetryError(ProblemError):
    """The same request may succeed later. All but :class:`Timeout` say that it was not executed."""


class Conflict(RetryError):
    """Other transactions were faster, each time."""

    code = "conflict"


class NotLeader(RetryError):
    """Nodes named each other as the leader, each time."""

    code = "not_leader"


class NoLeader(RetryError):
    """An election did not end, or there is no majority of nodes."""

    code = "no_leader"


class Unavailable(RetryError):
    """The nodes that answer have no cluster, or are stopping."""

    code = "unavailable"


class Overloaded(RetryError):
    """Too much is under way at the nodes."""

    code = "overloaded"


class RateLimited(RetryError):
    """The API key is at one of its limits: ``problem.name`` and ``problem.limit``."""

    code = "rate_limited"


class StorageFull(RetryError):
    """The disks are full. Reads go on, and writes when there is room."""

    code = "storage_full"


class Timeout(RetryError):
    """Nobody answered in time: a write may have happened. See ``retry_with``."""

    code = "timeout"


_CLASSES = {
    kind.code: kind
    for family in (ProblemError, RetryError)
    for kind in family.__subclasses__()
    if kind.code
}
_OF_PROXIES = {429: "rate_limited", 502: "timeout", 503: "unavailable", 504: "timeout"}
"""A load balancer before the nodes has no codes. After 502 and 504 nobody knows what it passed
on."""


def error_of(problem: Problem, retry_after_s: float = 0.0) -> ProblemError:
    return _CLASSES.get(problem.code, ProblemError)(problem, retry_after_s)


def error_of_answer(status: int, content: bytes, retry_after: str = "") -> ProblemError:
    """The error that an answer tells of, whoever gave it."""
    known = {
        "type": "about:blank",
        "title": _phrase(status),
        "status": status,
        "detail": f"{status} {_phrase(status)}",
        "code": _OF_PROXIES.get(status, ""),
    }
    try:
        problem = msgspec.convert({**known, **msgspec.json.decode(content)}, Problem)
    except (msgspec.DecodeError, UnicodeDecodeError, TypeError):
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
    except ValueError:  # there is none, or a date: only proxies say one
        return 0.0
