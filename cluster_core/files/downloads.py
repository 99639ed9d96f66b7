"""Streaming download: a task on the event loop receives a body, which another thread reads."""

import asyncio
import io
from collections import deque
from contextlib import suppress
from queue import SimpleQueue
from typing import Any, Final

from cluster_core.common.config import ImportConfig
from cluster_core.common.ports import HttpGet
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.errors import Unreachable
from cluster_core.files.errors import Unreadable
from cluster_core.files.locations import RemoteFile, redirected
from cluster_core.files.unpacking import MAGIC_BYTES, move_into

__all__ = ["Download"]

REDIRECTS_MAX: Final = 10
_REDIRECTS: Final = frozenset((301, 302, 303, 307, 308))
_CHUNKS_AHEAD: Final = 4
"""Chunks that wait for the reader, of up to 64 KiB each. TCP holds back the rest."""


class Download(io.RawIOBase):
    """The body of a URL. Create and :meth:`stop` it on the event loop, and read it in a thread."""

    def __init__(self, file: RemoteFile, config: ImportConfig, get: HttpGet) -> None:
        self._loop = asyncio.get_running_loop()
        self._arrived: SimpleQueue[bytes | None] = SimpleQueue()
        """The chunks, and then None, however the task ends."""
        self._room = asyncio.Semaphore(_CHUNKS_AHEAD)
        self._failure: str | None = "the download was stopped"
        self._pieces: deque[bytes] = deque()
        self._has_begun = self._has_ended = False
        self._task = spawn(self._run(file, config, get))
        arrived = self._arrived
        self._task.add_done_callback(lambda _: arrived.put(None))

    def stop(self) -> None:
        """Close the connection. A blocked reader gets an error."""
        self._task.cancel()

    async def _run(self, file: RemoteFile, config: ImportConfig, get: HttpGet) -> None:
        try:
            await self._receive(file, config, get)
        except (Unreadable, Unreachable) as error:
            self._failure = str(error)
        else:
            self._failure = None

    async def _receive(self, file: RemoteFile, config: ImportConfig, get: HttpGet) -> None:
        for _ in range(1 + REDIRECTS_MAX):
            async with get(file.request) as response:
                if response.status in _REDIRECTS and response.location:
                    file = redirected(file, response.location, config)
                    continue
                if response.status != 200:
                    raise Unreadable(f"the host answered with status {response.status}")
                async for chunk in response.body:
                    await self._room.acquire()
                    self._arrived.put(chunk)
                return
        raise Unreadable(f"it redirects more than {REDIRECTS_MAX} times")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any, /) -> int:
        if not self._pieces:
            self._pieces.append(self._take(1 if self._has_begun else MAGIC_BYTES))
            self._has_begun = True
        return move_into(buffer, self._pieces)

    def _take(self, least: int) -> bytes:
        taken = b""
        while len(taken) < least and not self._has_ended:
            if (chunk := self._arrived.get()) is None:
                self._has_ended = True
                break
            taken += chunk
            with suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(self._room.release)
        if self._has_ended and self._failure is not None:
            raise Unreadable(self._failure)
        return taken
