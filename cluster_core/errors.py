"""The error hierarchy, with the HTTP status of each error.

::

    KotobaError
    ├── RequestError              the caller must change the request
    │   ├── InvalidRequest        422  says what is wrong, and where
    │   ├── Forbidden             403  the user or key lacks a privilege
    │   │   └── PasswordChangeRequired  403  the user must first set a new password
    │   ├── NotFound              404
    │   ├── AlreadyExists         409
    │   ├── ConstraintViolated    409  a write violates a constraint
    │   ├── PreconditionFailed    412  the entity has another version
    │   ├── HasEdges              409  delete_node without detach
    │   ├── IdempotencyKeyReused  422  the same key with another request
    │   ├── DependencyFailed      424  a ``ref`` names an operation that failed
    │   ├── Terminated            409  a Cypher transaction was stopped before its commit
    │   ├── TooLarge              413
    │   ├── HeadersTooLarge       431
    │   ├── HistoryCollected      410  below the GC threshold
    │   ├── HistoryLost           410  rolled back by a recovery or a restore
    │   ├── KeyMoved                   a unique key has another owner now (internal)
    │   ├── Outdated                   read set validation failed (internal)
    │   ├── RefusedBefore              the stored response is an error (internal)
    │   └── NameTaken             409  a creation needs another nonce (internal)
    ├── RetryError                certainly not executed: the caller may try again
    │   ├── NotLeader             307  ask the leader
    │   ├── NoLeader              503
    │   ├── Unavailable           503  no quorum, or not (yet) a member
    │   │   ├── ClockCeiling      503  the clock waits for its ceiling to be durable
    │   │   └── CutOff            503  this server reaches no majority
    │   ├── Overloaded            503  a limit is reached
    │   ├── LoginThrottled        429  too many wrong passwords from one address
    │   ├── Conflict              409  aborted by a conflict with another transaction
    │   ├── StorageFull           507
    │   └── ReadOnly              403  the cluster is a standby, or is fenced
    ├── OutcomeUnknown            504  retry with the same Idempotency-Key
    ├── ResultLost                410  a statement has committed, but its rows are gone
    ├── Unreachable               503  no response from an address (internal)
    │   └── NoNode                503  the response is not from a peer (internal)
    ├── Refused                   409  a server refuses a peer (internal)
    ├── TargetFailed              502  a backup target is full, missing or forbidden
    ├── BackupDamaged             422  a backup file differs from what was written
    ├── CannotListen                   the address is in use or not local (at startup)
    ├── StorageFailed             500  this server's disk failed; final for the process
    │   ├── FolderInUse                another process has the data folder (at startup)
    │   └── StorageDamaged        504  synced data is lost or altered; also an OutcomeUnknown
    └── InternalError             500  a bug, with an id that is also in the log

Internal errors pass between servers. ``fields()`` is what goes into a problem document (RFC 9457)
and over the wire, and ``error_from_fields`` is its inverse. Details for the operator only, such as
paths, are ``private``: ``str(error)`` includes them for the log, and responses never do.
"""

from typing import Any, ClassVar, Self

__all__ = [
    "AlreadyExists",
    "BackupDamaged",
    "CannotListen",
    "Conflict",
    "ConstraintViolated",
    "CutOff",
    "DependencyFailed",
    "FolderInUse",
    "Forbidden",
    "HasEdges",
    "HeadersTooLarge",
    "HistoryCollected",
    "HistoryLost",
    "IdempotencyKeyReused",
    "InternalError",
    "InvalidRequest",
    "KeyMoved",
    "KotobaError",
    "LoginThrottled",
    "NameTaken",
    "NoLeader",
    "NoNode",
    "NotFound",
    "NotLeader",
    "OutcomeUnknown",
    "Outdated",
    "Overloaded",
    "PasswordChangeRequired",
    "PreconditionFailed",
    "ReadOnly",
    "Refused",
    "RefusedBefore",
    "Refusing",
    "RequestError",
    "ResultLost",
    "RetryError",
    "StorageDamaged",
    "StorageFailed",
    "StorageFull",
    "TargetFailed",
    "Terminated",
    "TerminatedByShutdown",
    "TooLarge",
    "Unavailable",
    "Unreachable",
    "error_from_fields",
]


class _Signal:
    """A flag of the commit protocol on an error. It travels among the fields, as ``key``."""

    def __init__(self, key: str) -> None:
        self._key = key

    def __get__(self, error: KotobaError, owner: type) -> bool:
        return bool(error.extra.get(self._key))

    def __set__(self, error: KotobaError, is_set: bool) -> None:
        if is_set:
            error.extra[self._key] = True
        else:
            error.extra.pop(self._key, None)


class KotobaError(Exception):
    """Base class. ``code`` is the stable API name, ``status`` the HTTP status and ``title`` the
    heading of the problem document.
    """

    code: ClassVar[str] = "internal"
    status: ClassVar[int] = 500
    title: ClassVar[str] = "Internal error"

    def __init__(self, detail: str, *, private: str = "", **extra: Any) -> None:
        super().__init__(detail)
        self.detail = detail
        self.private = private
        self.extra: dict[str, Any] = extra

    def __str__(self) -> str:
        return f"{self.detail} ({self.private})" if self.private else self.detail

    def __reduce__(self) -> tuple[Any, ...]:
        """Copy without the constructor, whose parameters differ from ``args`` in many classes."""
        return Exception.__new__, (type(self), *self.args), self.__dict__

    def fields(self) -> dict[str, Any]:
        """Return ``code``, ``detail`` and the fields specific to that code."""
        return {"code": self.code, "detail": self.detail, **self.extra}


class RequestError(KotobaError):
    """The caller must change the request."""

    is_in_doubt = _Signal("unsure")
    """An earlier attempt got no response, and may still take effect. No client sees this flag."""


class InvalidRequest(RequestError):
    """The request is malformed. ``errors`` lists ``{"where": "operations.0.cid", "why": "…"}``."""

    code = "invalid_request"
    status = 422
    title = "The request is not valid"


class Forbidden(RequestError):
    code = "forbidden"
    status = 403
    title = "Forbidden"


class PasswordChangeRequired(Forbidden):
    code = "password_change_required"
    title = "The password must be changed"

    def __init__(
        self,
        detail: str = "You must change your password first: "
        "ALTER CURRENT USER SET PASSWORD FROM 'current password' TO 'new password'",
        *,
        may_be_first_user: bool = False,
    ) -> None:
        if may_be_first_user:
            detail += (
                ". On an open server without --stay-open, CREATE USER turns authentication on, "
                "and its connection continues as the new user"
            )
        super().__init__(detail)


class NotFound(RequestError):
    code = "not_found"
    status = 404
    title = "Not found"


class AlreadyExists(RequestError):
    code = "already_exists"
    status = 409
    title = "Already exists"


class ConstraintViolated(RequestError):
    """A write violates the constraint on ``label`` and ``properties``. A duplicate node raises
    AlreadyExists instead.
    """

    code = "constraint_violated"
    status = 409
    title = "A constraint is violated"


class PreconditionFailed(RequestError):
    """The entity has another version than expected; ``version`` is the current one."""

    code = "precondition_failed"
    status = 412
    title = "Precondition failed"


class HasEdges(RequestError):
    code = "has_edges"
    status = 409
    title = "The node has edges"


class IdempotencyKeyReused(RequestError):
    code = "idempotency_key_reused"
    status = 422
    title = "Idempotency key reused"


class DependencyFailed(RequestError):
    """An earlier operation failed; ``ref`` is its name."""

    code = "dependency_failed"
    status = 424
    title = "An earlier operation failed"


class Terminated(RequestError):
    """A Cypher transaction was stopped and rolled back. ``committed`` counts batches that stay."""

    code = "terminated"
    status = 409
    title = "The transaction was terminated"


class TerminatedByShutdown(Terminated):
    """Its server is stopping. Unless a batch has committed, another server may run it again."""


class TooLarge(RequestError):
    """A size limit is exceeded. ``limit`` is its value, in the unit that the detail names, and
    ``name`` its field in ``LimitConfig``, if it has one. If ``name`` is an option of the request
    instead, ``setting`` is the field that governs it.
    """

    code = "too_large"
    status = 413
    title = "Too large"

    @classmethod
    def beyond(cls, name: str, limit: int, detail: str) -> Self:
        """Build the error for exceeding the limit ``name``."""
        return cls(f"{detail} ({name})", limit=limit, name=name)


class HeadersTooLarge(RequestError):
    code = "headers_too_large"
    status = 431
    title = "The headers are too large"


class HistoryCollected(RequestError):
    code = "history_collected"
    status = 410
    title = "History collected"


class HistoryLost(RequestError):
    code = "history_lost"
    status = 410
    title = "History lost"


class RetryError(KotobaError):
    """The request was certainly not executed. It may be retried after ``retry_after_s``."""

    retry_after_s: int = 1


class NotLeader(RetryError):
    """Another server leads the partition. ``leader`` is ``{"node_id", "address"}``; ``nonce`` (hex)
    is for the retry of a creation.
    """

    code = "not_leader"
    status = 307
    title = "Not the leader"


class NoLeader(RetryError):
    code = "no_leader"
    status = 503
    title = "No leader"


class Unavailable(RetryError):
    code = "unavailable"
    status = 503
    title = "Unavailable"


class ClockCeiling(Unavailable):
    """The clock cannot issue a timestamp above ``ceiling`` until a higher one is durable."""


class Refusing(Unavailable):
    """The cause lasts, and is this server's own. A new connection may reach another server."""


class CutOff(Unavailable):
    """This server reaches no majority, so waiting or retrying here is in vain."""


class Overloaded(RetryError):
    """A load limit is reached. A configurable one has ``limit`` and ``name``, as in TooLarge."""

    code = "overloaded"
    status = 503
    title = "Overloaded"


class LoginThrottled(RetryError):
    code = "rate_limited"
    status = 429
    title = "Too many requests"


class Conflict(RetryError):
    code = "conflict"
    status = 409
    title = "Conflict with another transaction"

    may_wait = _Signal("may_wait")
    """The transaction is older than the intent that it met, and may wait for it (wait-die)."""
    is_locked = _Signal("is_locked")
    """Another transaction holds a lock that this one has tried."""
    met_earlier_attempt = _Signal("met_earlier_attempt")
    """An edge of a refused bundle is locked, perhaps by an earlier attempt of the same request."""


class StorageFull(RetryError):
    code = "storage_full"
    status = 507
    title = "Storage full"


class ReadOnly(RetryError):
    """The cluster's ``mode`` forbids writes. No idempotency record stores this error, because the
    request may succeed later or elsewhere.
    """

    code = "read_only"
    status = 403
    title = "Read-only"


class OutcomeUnknown(KotobaError):
    code = "timeout"
    status = 504
    title = "Outcome unknown"
    ADVICE = "; retry with the same Idempotency-Key"
    """Ends a detail. The APIs without that header leave it out."""


class ResultLost(KotobaError):
    """A statement has committed at ``timestamp``, but its rows cannot be delivered."""

    code = "result_lost"
    status = 410
    title = "Committed, but the result is lost"
    PREAMBLE = "The statement was committed, but its result is lost: "
    """Begins the detail, also in Neo4j's protocols, which have no such code."""


class Unreachable(KotobaError):
    code = "unavailable"
    status = 503
    title = "Unreachable"


class NoNode(Unreachable):
    """The address responds, but not as a peer: for example, it is a server's client port."""


class Refused(KotobaError):
    """A server refuses a peer, for example for another cluster id, a wiped disk or a different peer
    list.
    """

    code = "refused"
    status = 409
    title = "Refused"


class KeyMoved(RequestError):
    """Internal: a unique key no longer belongs to the vertex it resolved to. The caller must
    resolve it again.
    """

    code = "key_moved"
    status = 409


class Outdated(RequestError):
    """Internal: a statement's read set failed validation, and nothing was written."""

    code = "outdated"
    status = 409

    needs_wider_reads = _Signal("wide")
    """The read set is too much to validate in one turn. It may pass if it is coarser, or locked."""
    has_other_indexes = _Signal("other_indexes")
    """The leader maintains other indexes than the write set assumes."""
    has_lost_lock = _Signal("lost_lock")
    """The transaction relies on a lock that its leader has not held for it throughout."""


class RefusedBefore(RequestError):
    """Internal: the idempotency record of this request holds an error, with the fields ``refusal``.
    It is wrapped so that the caller does not treat it as new, retry and succeed.
    """

    code = "refused_before"

    def __init__(self, detail: str, refusal: dict[str, Any] | None = None) -> None:
        super().__init__(detail, refusal=refusal or {})

    @property
    def refusal(self) -> KotobaError:
        return error_from_fields(self.extra["refusal"])


class NameTaken(RequestError):
    """The id of a new entity is already in use, so the caller must pick the next nonce. In a
    transaction, ``index`` identifies the operation.
    """

    code = "name_taken"
    status = 409
    title = "Name taken"


class TargetFailed(KotobaError):
    code = "target_failed"
    status = 502
    title = "The target of backups failed"


class BackupDamaged(KotobaError):
    code = "backup_damaged"
    status = 422
    title = "The backup is damaged"


class CannotListen(KotobaError):
    """The server cannot listen at ``address``."""

    title = "Cannot listen"


class StorageFailed(KotobaError):
    title = "Storage failed"


class FolderInUse(StorageFailed):
    """Another process has locked the data folder."""


class StorageDamaged(StorageFailed, OutcomeUnknown):
    """The store has lost or altered synced data. Its server must not vote or acknowledge again.

    A request that meets the damage may stop at any step, as if its server had crashed. So its
    outcome is unknown, and a retry is served by another replica.
    """

    title = "Storage damaged"


class InternalError(KotobaError):
    """A bug. The same ``id`` is in the server's log, beside the traceback."""


_BY_CODE: dict[str, type[KotobaError]] = {
    error.code: error
    for error in (
        InvalidRequest,
        NotFound,
        AlreadyExists,
        ConstraintViolated,
        PreconditionFailed,
        HasEdges,
        IdempotencyKeyReused,
        DependencyFailed,
        Terminated,
        TooLarge,
        HistoryCollected,
        HistoryLost,
        NotLeader,
        NoLeader,
        Unavailable,
        Overloaded,
        Conflict,
        StorageFull,
        ReadOnly,
        OutcomeUnknown,
        ResultLost,
        Refused,
        KeyMoved,
        Outdated,
        RefusedBefore,
        NameTaken,
        TargetFailed,
        BackupDamaged,
        InternalError,
    )
}


def error_from_fields(fields: dict[str, Any]) -> KotobaError:
    """Invert :meth:`KotobaError.fields`. An unknown code yields InternalError."""
    rest = dict(fields)
    cls = _BY_CODE.get(str(rest.pop("code", "internal")), InternalError)
    error = cls(str(rest.pop("detail", "")))
    error.extra = rest
    return error
