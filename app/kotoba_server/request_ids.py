"""Request ids, which correlate a client's request with the logs of all servers.

A client may send one in ``X-Request-Id``. It is returned with the response and appears on every
line logged for the request. It survives redirects and retries, because clients send it again. A
request without one gets an id only when it fails, so that the fast path pays nothing for it.
"""

import re
from collections.abc import Iterable
from secrets import token_hex
from typing import Final

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from cluster_core.common.reports import tracing

__all__ = ["REQUEST_ID", "note_id", "request_id_in", "with_id"]

REQUEST_ID: Final = b"x-request-id"
_USABLE: Final = re.compile(rb"[!-~]{1,128}")


def note_id(scope: Scope, value: bytes) -> None:
    """Record the client's request id, unless it is unsafe to log."""
    if _USABLE.fullmatch(value):
        scope["request_id"] = value


def request_id_in(headers: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Return the client's request id, or else a new one."""
    given = [value for name, value in headers if name == REQUEST_ID and _USABLE.fullmatch(value)]
    return given[-1] if given else token_hex(8).encode()


async def with_id(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Serve a request that has an id: set it for logging, and echo it in the response."""
    request_id = scope["request_id"]

    async def send_with_id(message: Message) -> None:
        if message["type"] == "http.response.start":
            headers = [pair for pair in message["headers"] if pair[0] != REQUEST_ID]
            message = {**message, "headers": [*headers, (REQUEST_ID, request_id)]}
        await send(message)

    before = tracing.REQUEST_ID.set(request_id.decode())
    try:
        await app(scope, receive, send_with_id)
    finally:
        tracing.REQUEST_ID.reset(before)
