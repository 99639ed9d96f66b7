"""WebSocket authentication.

Credentials come in the Authorization header or, because browsers cannot set that, in the first
message: ``{"key": "…"}`` or ``{"user": "…", "password": "…"}``. They are never accepted in the URL,
which ends up in logs. They are checked periodically while the socket is open. Revocation or expiry
closes the socket with 4000 + the HTTP status.
"""

import asyncio
from typing import Any, Final

import orjson
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from cluster_core.errors import KotobaError
from kotoba_server.client_settings import TOKEN_BYTES_MAX
from kotoba_server.gateway.access import Access, Caller, attach_caller
from kotoba_server.gateway.access.credentials import Credentials
from kotoba_server.gateway.access.origin_checks import OriginChecks
from kotoba_server.gateway.problems import ClientGone, Unauthorized, problem_response

__all__ = ["close_reason", "serve_socket"]

FIRST_MESSAGE_S: Final = 5.0
FIRST_MESSAGE_BYTES_MAX: Final = TOKEN_BYTES_MAX + 1_000
LOOK_EVERY_S: Final = 0.25
CLOSE_S: Final = 1.0
"""Bounds the wait for a stalled client to accept the close frame."""
REASON_BYTES_MAX: Final = 123
"""RFC 6455, 5.5: a control frame has 125 bytes, two of them the code."""


async def serve_socket(
    app: ASGIApp, origins: OriginChecks, access: Access, scope: Scope, receive: Receive, send: Send
) -> None:
    """Let ``app`` serve the socket for as long as its credentials are valid."""
    connect = await receive()
    can_respond = "websocket.http.response" in scope.get("extensions", {})
    socket = _Socket(connect, receive, send, can_respond=can_respond)
    caller = attach_caller(scope)
    try:
        origins.check(scope)
        access.classify(scope)
        if access.authenticator.lacks_key(caller):
            caller.credentials = await socket.first_message()
            # Unlike a header, a message is never added by the browser, so its origin is harmless.
            caller.headers = [header for header in caller.headers if header[0] != b"origin"]
        await access.log_in_and_admit(caller)
        with access.subscribing(caller.identity):
            if caller.log_entry is not None:
                caller.log_entry.end()  # at its start, since it may last for weeks
            if mark_long_lived := scope.get("mark_long_lived"):
                mark_long_lived()
            await _while_admitted(app(scope, socket.receive, socket.send), access, caller)
    except ClientGone:
        return
    except KotobaError as error:
        access.audit.note_refusal(caller, error)
        caller.log_failure(error)
        await socket.refuse(error)


async def _while_admitted(serving: Any, access: Access, caller: Caller) -> None:
    """Run ``serving``. Cancel it and raise the access error once access is revoked."""
    task = asyncio.ensure_future(serving)
    try:
        while not (await asyncio.wait([task], timeout=LOOK_EVERY_S))[0]:
            access.check(caller, outlives_token=False)
        task.result()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


def close_reason(text: str) -> str:
    """Truncate ``text`` to fit into a close frame."""
    return text.encode()[:REASON_BYTES_MAX].decode(errors="ignore")


class _Socket:
    """Wraps a WebSocket whose handshake may be completed before the application sees it."""

    def __init__(
        self, connect: Message, receive: Receive, send: Send, *, can_respond: bool
    ) -> None:
        self._connect: Message | None = connect
        self._receive = receive
        self._send = send
        self._can_respond = can_respond
        """True if the ASGI server can reject the handshake with an HTTP response."""
        self._accepted = False
        self._closed = False

    async def receive(self) -> Message:
        if self._connect is not None:
            connect, self._connect = self._connect, None
            return connect
        return await self._receive()

    async def send(self, message: Message) -> None:
        if message["type"] == "websocket.accept":
            if self._accepted:
                return
            self._accepted = True
        elif message["type"] != "websocket.send":
            self._closed = True
        await self._send(message)

    async def first_message(self) -> Credentials:
        """Return the first message's credentials, or raise."""
        await self.send({"type": "websocket.accept"})
        try:
            async with asyncio.timeout(FIRST_MESSAGE_S):
                message = await self._receive()
        except TimeoutError:
            raise Unauthorized(
                'Timed out waiting for the first message, which must be {"key": "…"}'
            ) from None
        if message["type"] != "websocket.receive":
            raise ClientGone
        text = message.get("text") or ""
        try:
            document = orjson.loads(text if len(text) <= FIRST_MESSAGE_BYTES_MAX else "")
            name, password = document.get("user"), document.get("password")
            if isinstance(name, str) and isinstance(password, str):
                return Credentials(name, password)
            return Credentials(None, document["key"])
        except ValueError, TypeError, KeyError, AttributeError:
            raise Unauthorized(
                'The first message must be {"key": "…"} or {"user": "…", "password": "…"}'
            ) from None

    async def refuse(self, error: KotobaError) -> None:
        """Report ``error`` as an HTTP response before the handshake, or as a close code after
        it.
        """
        if self._closed:
            return
        self._closed = True
        if not self._accepted and self._can_respond:
            status, headers, body = problem_response(error)
            start = {"type": "websocket.http.response.start", "status": status, "headers": headers}
            await self._send(start)
            await self._send({"type": "websocket.http.response.body", "body": body})
            return
        reason = close_reason(error.detail)
        try:
            async with asyncio.timeout(CLOSE_S):
                await self._send(
                    {"type": "websocket.close", "code": 4000 + error.status, "reason": reason}
                )
        except TimeoutError:
            pass
