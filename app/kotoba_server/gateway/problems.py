"""Error responses as problem documents (RFC 9457), and the gateway's own error classes.

The database raises :class:`~cluster_core.errors.KotobaError`. Any other exception is a bug: its
traceback is logged under an id, and the client receives only that id.
"""

import logging
from collections.abc import Iterable, Mapping, Sequence
from secrets import token_hex
from typing import Any, Final, NamedTuple

import orjson
from pydantic import ValidationError
from pydantic_core import from_json

from cluster_core.errors import (
    AlreadyExists,
    BackupDamaged,
    Conflict,
    ConstraintViolated,
    DependencyFailed,
    Forbidden,
    HasEdges,
    HeadersTooLarge,
    HistoryCollected,
    HistoryLost,
    IdempotencyKeyReused,
    InternalError,
    InvalidRequest,
    KotobaError,
    NoLeader,
    NotFound,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    PasswordChangeRequired,
    PreconditionFailed,
    ReadOnly,
    Refusing,
    RequestError,
    ResultLost,
    RetryError,
    StorageFailed,
    StorageFull,
    TargetFailed,
    Terminated,
    TerminatedByShutdown,
    TooLarge,
    Unavailable,
)
from kotoba_server.settings import NodeSettings, option_of

__all__ = [
    "ERRORS_BY_CODE",
    "BodyIncomplete",
    "ClientGone",
    "Draining",
    "Forbidden",
    "HttpResponse",
    "MethodNotAllowed",
    "RateLimited",
    "TokenExpired",
    "TokenRefused",
    "Unauthorized",
    "UnsupportedMediaType",
    "ascii_header",
    "invalid",
    "invalid_body",
    "invalid_framework_request",
    "invalid_parameters",
    "invalid_request",
    "presentable",
    "problem_document",
    "problem_response",
]

_log: Final = logging.getLogger("kotoba.gateway")

ERRORS_LISTED_MAX: Final = 20
"""The most validation errors that one response lists."""
TEXT_CHARACTERS_MAX: Final = 300
"""Texts that quote the request are truncated, so that a response never echoes megabytes."""
_CONFLICT_CHARACTERS_MAX: Final = 1_000
"""A conflict names a label and a property, and ends with advice that must not be cut off."""


class UnsupportedMediaType(RequestError):
    code = "unsupported_media_type"
    status = 415
    title = "Unsupported media type"


class MethodNotAllowed(RequestError):
    """The path does not support the method. ``allow`` lists the methods that it supports."""

    code = "method_not_allowed"
    status = 405
    title = "Method not allowed"


class Unauthorized(RequestError):
    code = "unauthorized"
    status = 401
    title = "Unauthorized"


class TokenRefused(Unauthorized):
    """A single sign-on token is not accepted. The message is audited, so it must omit the token."""


class TokenExpired(TokenRefused):
    """Makes Neo4j's drivers fetch a new token and retry."""


class RateLimited(RetryError):
    code = "rate_limited"
    status = 429
    title = "Too many requests"


ERRORS_BY_CODE: Final[dict[str, type[KotobaError]]] = {
    error.code: error
    for error in (
        InvalidRequest,
        NotFound,
        AlreadyExists,
        ConstraintViolated,
        PreconditionFailed,
        Conflict,
        HasEdges,
        Terminated,
        IdempotencyKeyReused,
        DependencyFailed,
        Unauthorized,
        Forbidden,
        PasswordChangeRequired,
        TooLarge,
        HeadersTooLarge,
        NotLeader,
        NoLeader,
        Unavailable,
        Overloaded,
        OutcomeUnknown,
        ResultLost,
        StorageFull,
        HistoryCollected,
        HistoryLost,
        ReadOnly,
        TargetFailed,
        BackupDamaged,
        MethodNotAllowed,
        UnsupportedMediaType,
        RateLimited,
        InternalError,
    )
}
"""The errors that clients can receive, by their documented codes."""


class Draining(Unavailable):
    """A stopping server refuses new work. The response closes its connection."""

    def __init__(self, detail: str = "This server is stopping. Retry at another server") -> None:
        super().__init__(detail)


class ClientGone(Exception):
    """The client disconnected, so no response can be sent."""


class BodyIncomplete(ClientGone):
    """It did so before the end of its body, so nothing was executed."""


class HttpResponse(NamedTuple):
    """A complete HTTP response."""

    status: int
    headers: list[tuple[bytes, bytes]]
    body: bytes


def ascii_header(name: str, value: str) -> tuple[bytes, bytes]:
    """Encode a header for ASGI. Non-ASCII and control characters become ``?``."""
    safe = "".join(c if c.isascii() and c.isprintable() else "?" for c in value)
    return name.lower().encode(), safe.encode()


def presentable(exception: BaseException, *, doing: str) -> KotobaError:
    """Return the error that a client may see for ``exception``. A bug is logged here, once."""
    if isinstance(exception, TerminatedByShutdown) and not exception.extra.get("committed"):
        return Draining()
    if isinstance(exception, KotobaError) and exception.code != InternalError.code:
        return exception
    error = InternalError("Internal error. Please report it with this id.", id=token_hex(8))
    if isinstance(exception, StorageFailed):
        error = InternalError(f"The disk of this server failed: {exception.detail}", **error.extra)
    elif isinstance(exception, InternalError):
        error = InternalError(exception.detail, **{**error.extra, **exception.extra})
    _log.error("internal error %s while %s", error.extra["id"], doing, exc_info=exception)
    return error


def problem_document(error: KotobaError) -> dict[str, Any]:
    """Build a problem document: the members of RFC 9457, ``code``, and the error's own fields."""
    document: dict[str, Any] = {
        "type": f"/problems/{error.code}",
        "title": error.title,
        "status": error.status,
        "detail": _cut(
            error.detail,
            _CONFLICT_CHARACTERS_MAX if isinstance(error, Conflict) else TEXT_CHARACTERS_MAX,
        ),
        "code": error.code,
    }
    document.update((k, v) for k, v in error.extra.items() if k not in document)
    if (setting := document.get("setting", document.get("name"))) in NodeSettings.model_fields:
        document["setting"] = option_of(setting)
    if isinstance(error, InvalidRequest) and "errors" in error.extra:
        document["errors"] = [
            {"where": _cut(e["where"]), "why": _cut(e["why"])}
            for e in error.extra["errors"][:ERRORS_LISTED_MAX]
        ]
    return document


def problem_response(error: KotobaError, *headers: tuple[bytes, bytes]) -> HttpResponse:
    """Render ``error`` as a response. Every 429 and 503 has a Retry-After header."""
    body = orjson.dumps(problem_document(error), default=_plain)
    own = [
        (b"content-type", b"application/problem+json"),
        (b"content-length", b"%d" % len(body)),
        (b"cache-control", b"no-store"),
        *headers,
    ]
    if error.status in (429, 503):
        own.append((b"retry-after", b"%d" % getattr(error, "retry_after_s", 1)))
    if isinstance(error, Unauthorized):
        own.append((b"www-authenticate", b'Bearer realm="kotoba"'))
    if isinstance(error, Draining | Refusing):
        own.append((b"connection", b"close"))
    if isinstance(error, MethodNotAllowed):
        own.append(ascii_header("Allow", ", ".join(error.extra.get("allow", ()))))
    return HttpResponse(error.status, own, body)


def _plain(value: Any) -> Any:
    """Convert a field that JSON cannot represent. Bytes are digests and become hex."""
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, Iterable):
        return list(value)
    return repr(value)


def invalid(where: str, why: str) -> InvalidRequest:
    """Return the error for one invalid part of a request."""
    return invalid_request([{"where": where, "why": why}])


def invalid_request(errors: list[dict[str, str]]) -> InvalidRequest:
    """Return the error for several invalid parts. Its detail names the first."""
    first = errors[0]
    detail = f"{first['where']}: {first['why']}" if first["where"] else first["why"]
    if len(errors) > 1:
        detail += f" (and {len(errors) - 1} more)"
    return InvalidRequest(detail, errors=errors)


def invalid_body(error: ValidationError, body: bytes, *, root: str = "") -> InvalidRequest:
    """Convert pydantic's errors for the JSON text ``body``."""
    details = error.errors(include_url=False, include_input=False)
    if details[0]["type"] == "json_invalid":
        return invalid(root or "body", _why(details[0]))
    document = from_json(body)
    return invalid_request([{"where": _where(d, document, root), "why": _why(d)} for d in details])


def invalid_parameters(error: ValidationError, kind: str = "query") -> InvalidRequest:
    """Convert pydantic's errors for parameters. ``kind`` is query, header or path."""
    return invalid_request(
        [
            {"where": _cut(".".join((kind, *map(str, d["loc"])))), "why": _why(d)}
            for d in error.errors(include_url=False, include_input=False)
        ]
    )


def invalid_framework_request(details: Sequence[Mapping[str, Any]]) -> InvalidRequest:
    """Convert FastAPI's validation errors."""
    return invalid_request(
        [{"where": _cut(".".join(map(str, d["loc"]))), "why": _why(d)} for d in details]
    )


def _where(detail: Mapping[str, Any], document: Any, root: str) -> str:
    """Return the path of an error in ``document``, without the union tags that pydantic adds."""
    parts = [root] if root else []
    for part in detail["loc"]:
        if isinstance(part, int):
            document = document[part] if isinstance(document, list) else None
        elif isinstance(document, dict) and part in document:
            document = document[part]
        elif detail["type"] != "missing" or part != detail["loc"][-1]:
            continue
        parts.append(str(part))
    if detail["type"] in ("union_tag_invalid", "union_tag_not_found"):
        parts.append(detail["ctx"]["discriminator"].strip("'"))
    return _cut(".".join(parts)) or "body"


def _why(detail: Mapping[str, Any]) -> str:
    match detail["type"]:
        case "extra_forbidden":
            return "is not known here"
        case "missing" | "union_tag_not_found":
            return "is required"
        case "union_tag_invalid":
            context = detail["ctx"]
            return f"'{_cut(context['tag'], 60)}' is not one of {context['expected_tags']}"
        case _:
            return str(detail["msg"])


def _cut(text: str, characters: int = TEXT_CHARACTERS_MAX) -> str:
    return text if len(text) <= characters else text[:characters] + "…"
