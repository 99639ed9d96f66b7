"""DNS resolution that keeps an unresponsive name server from blocking other lookups.

A server redials a missing peer repeatedly, and resolving a dead container's name can take many
seconds to fail. libuv resolves two names at a time, even for callers that have given up. Lookups of
live peers, and process exit, would wait behind them.
"""

import asyncio
import socket
import threading
from contextlib import suppress
from typing import Any

import uvloop

__all__ = ["LookupLoop"]


class LookupLoop(uvloop.Loop):
    """Event loop in which identical concurrent lookups share one daemon thread."""

    def __init__(self) -> None:
        super().__init__()
        self._lookups: dict[tuple[Any, ...], asyncio.Future[Any]] = {}

    async def getaddrinfo(
        self,
        host: str | bytes | None,
        port: str | bytes | int | None,
        *,
        family: int = 0,
        type: int = 0,
        proto: int = 0,
        flags: int = 0,
    ) -> Any:
        question = (host, port, family, type, proto, flags)
        if question not in self._lookups:
            threading.Thread(target=self._look_up, args=(question,), daemon=True).start()
            self._lookups[question] = self.create_future()
        found = await asyncio.shield(self._lookups[question])
        if isinstance(found, Exception):
            raise found
        return found

    def _look_up(self, question: tuple[Any, ...]) -> None:
        """Deliver a failure as a result, because no caller may be left to retrieve an exception."""
        found: object
        try:
            found = socket.getaddrinfo(*question)
        except OSError as error:
            found = error
        except Exception as error:  # a name that cannot even be encoded
            found = socket.gaierror(socket.EAI_NONAME, str(error))
        with suppress(RuntimeError):  # the loop is closed
            self.call_soon_threadsafe(lambda: self._lookups.pop(question).set_result(found))
