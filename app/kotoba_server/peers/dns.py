"""An event loop that a silent name server does not hold up.

A node dials a missing peer again and again, and the name of a dead container may take many seconds
not to be found. libuv looks up two names at a time, also for callers who gave up long ago: the
names of living peers would wait behind them, and so would the end of the process.
"""

from __future__ import annotations

import asyncio
import socket
import threading
from contextlib import suppress
from typing import Any

import uvloop

__all__ = ["LookupLoop"]


class LookupLoop(uvloop.Loop):
    """All who ask the same share one look-up, in a thread that nobody waits for at the end."""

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
        """A failure is a result too: there may be nobody left to hear of it."""
        found: object
        try:
            found = socket.getaddrinfo(*question)
        except OSError as error:
            found = error
        except Exception as error:  # a name that cannot even be encoded
            found = socket.gaierror(socket.EAI_NONAME, str(error))
        with suppress(RuntimeError):  # the loop is closed
            self.call_soon_threadsafe(lambda: self._lookups.pop(question).set_result(found))
