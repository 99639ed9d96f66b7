"""WebSockets: who may have one, and for how long.

A key comes in the header Authorization, or, since browsers cannot set that, as the first message:
``{"key": "…"}``. Never in the URL, which ends up in logs. The key is looked at again and again
while the socket is open: one that was revoked closes it, with 4000 + the status of a request.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

import orjson
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from cluster_core.errors import KotobaError
from kotoba_server.gateway.access import Access
from kotoba_server.gateway.origin_checks import OriginChecks
from kotoba_server.gateway.problems import ClientGone, Unauthorized, problem_answer

__all__ = ["close_reason", "serve_socket"]

FIRST_MESSAGE_S: Final = 5.0
FIRST_MESSAGE_BYTES_MAX: Final = 1_000
LOOK_EVERY_S: Final = 0.25
CLOSE_S: Final = 1.0
"""A reader that takes nothing does not take the closing either."""
REASON_BYTES_MAX: Final = 123
"""RFC 6455, 5.5: a control frame has 125 bytes, two of them the code."""


async def serve_socket(
    app: ASGIApp, browsers: OriginChecks, access: Access, scope: Scope, receive: Receive, send: Send
) -> None:
    """Let ``app`` serve the socket while its key is good."""
    connect = await receive()
    may_answer = "websocket.http.response" in scope.get("extensions", {})
    socket = _Socket(connect, receive, send, may_answer=may_answer)
    try:
        browsers.check(scope)
        if access.lacks_key(scope):
            key = await socket.first_message()
            scope = {**scope, "headers": [*scope["headers"], (b"authorization", b"Bearer " + key)]}
        with access.subscribing(access.admit(scope)):
            if lasts := scope.get("lasts"):
                lasts()
            await _while_admitted(app(scope, socket.receive, socket.send), access, scope)
    except ClientGone:
        return
    except KotobaError as error:
        access.audit.note_refusal(scope, error)
        await socket.refuse(error)


async def _while_admitted(serving: Any, access: Access, scope: Scope) -> None:
    """Raises what has become of the key, once it is not let in any more."""
    task = asyncio.ensure_future(serving)
    try:
        while not (await asyncio.wait([task], timeout=LOOK_EVERY_S))[0]:
            access.check(scope)
        task.result()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


def close_reason(text: str) -> str:
    """As much of ``text`` as a WebSocket's closing takes."""
    return text.encode()[:REASON_BYTES_MAX].decode(errors="ignore")


class _Socket:
    """A socket whose beginning may have happened before its application sees it."""

    def __init__(self, connect: Message, receive: Receive, send: Send, *, may_answer: bool) -> None:
        self._connect: Message | None = connect
        self._receive = receive
        self._send = send
        self._may_answer = may_answer
        """Whether the server takes an HTTP answer in place of an acceptance."""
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

    async def first_message(self) -> bytes:
        """The key in it. Raises Unauthorized where there is none."""
        await self.send({"type": "websocket.accept"})
        try:
            async with asyncio.timeout(FIRST_MESSAGE_S):
                message = await self._receive()
        except TimeoutError:
            raise Unauthorized('The first message must be {"key": "…"}, and come soon') from None
        if message["type"] != "websocket.receive":
            raise ClientGone
        text = message.get("text") or ""
        try:
            document = orjson.loads(text if len(text) <= FIRST_MESSAGE_BYTES_MAX else "")
            key: bytes = document["key"].encode()
        except (ValueError, TypeError, KeyError, AttributeError):
            raise Unauthorized('The first message must be {"key": "…"}') from None
        return key

    async def refuse(self, error: KotobaError) -> None:
        """As an HTTP answer while the socket is not accepted, else as a close code."""
        if self._closed:
            return
        self._closed = True
        if not self._accepted and self._may_answer:
            status, headers, body = problem_answer(error)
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
