"""HTTP request parsing on raw ASGI: headers, query parameters and the body's bytes.

Invalid input raises a KotobaError. Nothing here parses the content of a body.
"""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Mapping
from io import BytesIO
from typing import Any, Final
from urllib.parse import parse_qsl

from pydantic import BaseModel, ValidationError

from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.scheduling.cancellation import CancelScope
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import Timestamp
from cluster_core.errors import TooLarge
from kotoba_server.gateway.problems import (
    BodyIncomplete,
    ClientGone,
    UnsupportedMediaType,
    invalid,
    invalid_parameters,
)

__all__ = [
    "ARROW",
    "JSON",
    "NDJSON",
    "Headers",
    "declared_length",
    "given_in",
    "headers_of",
    "idempotency_key_of",
    "if_match_of",
    "media_type_of",
    "parameters_of",
    "read_body",
    "session_of",
    "time_of",
    "while_connected",
]

Headers = Mapping[bytes, bytes]

JSON: Final = b"application/json"
ARROW: Final = b"application/vnd.apache.arrow.stream"
NDJSON: Final = b"application/x-ndjson"

UNWATCHED_S: Final = 0.01
"""Most reads finish within this time and need no task to watch for a disconnect."""
PARAMETERS_MAX: Final = 32
IDEMPOTENCY_KEY_CHARACTERS_MAX: Final = 256

_SINGULAR: Final = (b"content-type", b"idempotency-key", b"if-match", b"kotoba-session")


def headers_of(scope: Mapping[str, Any]) -> Headers:
    """Return the headers by lower-case name. Those in ``_SINGULAR`` must not be repeated."""
    pairs = scope["headers"]
    headers = dict(pairs)
    if len(headers) != len(pairs):
        names = [name for name, _ in pairs]
        for name in _SINGULAR:
            if names.count(name) > 1:
                raise invalid(f"header.{name.decode()}", "is given more than once")
    return headers


def media_type_of(headers: Headers, allowed: Collection[bytes]) -> bytes:
    """Return the body's media type, which must be in ``allowed``, UTF-8 and uncompressed.

    A missing Content-Type is refused too, because browsers send such cross-origin requests without
    a preflight.
    """
    given = headers.get(b"content-type", b"")
    if given not in allowed:
        given = _without_charset(given)
        if given not in allowed:
            wanted = b" or ".join(sorted(allowed)).decode()
            raise UnsupportedMediaType(f"The body must be sent as Content-Type: {wanted}")
    if headers.get(b"content-encoding", b"identity") != b"identity":
        raise UnsupportedMediaType("The body must be sent without a Content-Encoding")
    return given


def _without_charset(content_type: bytes) -> bytes:
    kind, *parameters = (part.strip() for part in content_type.lower().split(b";"))
    for parameter in parameters:
        if parameter.startswith(b"charset=") and parameter[8:].strip(b'"') != b"utf-8":
            return b""
    return kind


def declared_length(headers: Headers, bytes_max: int, name: str | None = None) -> int | None:
    """Return the Content-Length, if any. Raises TooLarge like :func:`read_body`."""
    declared = headers.get(b"content-length")
    if declared is None or not declared.isdigit():
        return None
    length = int(declared)
    if length > bytes_max:
        raise _too_large(bytes_max, name)
    return length


async def read_body(receive: Any, bytes_max: int, name: str | None = None) -> bytes:
    """Read the whole body. Raises TooLarge as soon as it exceeds ``bytes_max``; ``name`` is the
    setting behind that limit.
    """
    message = await receive()
    if message["type"] != "http.request":
        raise BodyIncomplete
    body: bytes = message.get("body", b"")
    if message.get("more_body"):
        body = await _read_rest(receive, body, bytes_max)
    if len(body) > bytes_max:
        raise _too_large(bytes_max, name)
    return body


async def _read_rest(receive: Any, first: bytes, bytes_max: int) -> bytes:
    body = BytesIO()  # it hands over its buffer, where joining the chunks would double the memory
    body.write(first)
    while body.tell() <= bytes_max:
        message = await receive()
        if message["type"] != "http.request":
            raise BodyIncomplete
        body.write(message.get("body", b""))
        if not message.get("more_body"):
            break
    return body.getvalue()


async def while_connected[T](
    receive: Any, work: Coroutine[Any, Any, T], stop: Callable[[], None] | None = None
) -> T:
    """Await ``work``. If the client disconnects, cancel it and raise ClientGone.

    Only reads are safe to cancel. For a write, pass ``stop``, which is called instead. The body
    must have been read.
    """
    if stop is None:
        connected = CancelScope(ClientGone)
        with connected:
            return await while_connected(receive, work, connected.cancel)
    watching: list[asyncio.Task[None]] = []

    async def watch() -> None:
        await receive()
        stop()

    loop = asyncio.get_running_loop()
    later = loop.call_later(UNWATCHED_S, lambda: watching.append(spawn(watch())))
    try:
        return await work
    finally:
        later.cancel()
        for task in watching:
            task.cancel()


def _too_large(bytes_max: int, name: str | None) -> TooLarge:
    detail = f"The body is longer than {bytes_max} bytes"
    advice = "Send the data in several requests"
    if name is None:
        return TooLarge(f"{detail}. {advice}", limit=bytes_max)
    return TooLarge(f"{detail} ({name}). {advice}", limit=bytes_max, name=name)


def given_in(query_string: bytes) -> dict[str, str]:
    """Parse the query string, rejecting repeated parameters."""
    try:
        pairs = parse_qsl(
            query_string.decode("latin-1"), keep_blank_values=True, max_num_fields=PARAMETERS_MAX
        )
    except ValueError:
        raise invalid("query", f"has more than {PARAMETERS_MAX} parameters") from None
    parameters = dict(pairs)
    if len(parameters) != len(pairs):
        names = [name for name, _ in pairs]
        twice = next(name for name in names if names.count(name) > 1)
        raise invalid(f"query.{twice[:100]}", "is given more than once")
    return parameters


def parameters_of[P: BaseModel](query_string: bytes, model: type[P]) -> P:
    """Validate the query string against ``model``."""
    try:
        return model.model_validate_strings(given_in(query_string))
    except ValidationError as error:
        raise invalid_parameters(error) from None


def idempotency_key_of(headers: Headers) -> str | None:
    """Return the Idempotency-Key, which must be 1 to 256 printable ASCII characters."""
    raw = headers.get(b"idempotency-key")
    if raw is None:
        return None
    key = raw.decode("latin-1")
    if not (0 < len(key) <= IDEMPOTENCY_KEY_CHARACTERS_MAX and key.isascii() and key.isprintable()):
        raise invalid("header.idempotency-key", "must be 1 to 256 printable ASCII characters")
    return key


def if_match_of(headers: Headers) -> str | None:
    """Return the version in If-Match, which must be one strong entity tag (RFC 9110, 13.1.1)."""
    raw = headers.get(b"if-match")
    if raw is None:
        return None
    tag = raw.decode("latin-1").strip()
    version = tag[1:-1]
    if len(tag) < 3 or tag[0] != '"' or tag[-1] != '"' or '"' in version:
        raise invalid("header.if-match", 'must be one version in quotes, like "bafyrei…"')
    return version


def session_of(headers: Headers) -> Timestamp | None:
    """Return the Kotoba-Session header: the latest timestamp that the client has seen."""
    raw = headers.get(b"kotoba-session")
    if raw is None:
        return None
    return parse_timestamp(raw.decode("latin-1"), where="header.kotoba-session")


def time_of(text: str | None, where: str) -> Timestamp | None:
    """Parse an optional timestamp."""
    return None if text is None else parse_timestamp(text, where=where)
