"""The id of a request: by it a client, and the logs of the nodes, speak of the same one.

A client may give one in ``X-Request-Id``. It comes back with the answer, and stands on every line
that is logged on behalf of the request. It stays the same through redirects and later tries, since
clients send it again. A request without one is given one when it fails, so that hot routes spend
nothing on it.
"""

from __future__ import annotations

import re
from secrets import token_hex
from typing import Final

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from cluster_core.common import tracing

__all__ = ["REQUEST_ID", "note_id", "request_id_of", "with_id"]

REQUEST_ID: Final = b"x-request-id"
_USABLE: Final = re.compile(rb"[!-~]{1,128}")


def note_id(scope: Scope, value: bytes) -> None:
    """The client calls this request ``value``; what no log should have is passed over."""
    if _USABLE.fullmatch(value):
        scope["request_id"] = value


def request_id_of(scope: Scope) -> bytes:
    """What the client calls this request, or else what we do from now on."""
    for name, value in scope["headers"]:
        if name == REQUEST_ID:
            note_id(scope, value)
    request_id: bytes = scope.setdefault("request_id", token_hex(8).encode())
    return request_id


async def with_id(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Let ``app`` serve a request to which the client gave an id."""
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
