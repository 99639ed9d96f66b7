"""Sending of large response bodies, in slices and within the memory budget.

Copying or encrypting such a body at once would stall the event loop, and so delay Raft.
"""

from typing import Final

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.scheduler import give_way

__all__ = ["SlicedResponse", "break_off", "send_sliced", "send_slices"]

SLICE_BYTES: Final = 256 << 10
"""Also bounds the frames of a response that is forwarded to another server."""


async def send_sliced(send: Send, body: bytes | memoryview, memory: MemoryBudget) -> None:
    """Send ``body``, and count it in the memory budget until the client has read it."""
    (reservation := memory.reserve("results")).record(len(body))
    try:
        await send_slices(send, body)
        await send({"type": "http.response.body", "body": b""})
    finally:
        reservation.release()


async def send_slices(send: Send, data: bytes | memoryview) -> None:
    """Send a part of a body, without ending it."""
    for start in range(0, len(data), SLICE_BYTES):
        if start:
            await give_way()
        chunk = bytes(data[start : start + SLICE_BYTES])
        await send({"type": "http.response.body", "body": chunk, "more_body": True})


def break_off(scope: Scope) -> None:
    """Close the connection within a body, so that every HTTP client reports a failure.

    Any other ASGI server does so once the application returns, and logs an error.
    """
    if close := scope.get("break_off"):
        close()


class SlicedResponse(Response):
    """A response whose body may be a view of a large buffer."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        status, headers = self.status_code, self.raw_headers
        await send({"type": "http.response.start", "status": status, "headers": headers})
        if len(self.body) <= SLICE_BYTES:
            await send({"type": "http.response.body", "body": bytes(self.body)})
        else:
            await send_sliced(send, self.body, scope["app"].state.database.memory)
