"""The server's side of one plugin worker: its messages, its output, its memory and its end.

The server measures the worker, because a plugin can catch any exception and ignore most signals.
A worker prints its stack when it crashes or gets ``SIGUSR1``, and then ends. So a crash, an endless
loop and a leak all have a file and a line.
"""

import asyncio
import logging
import re
import signal
import socket
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from time import monotonic
from typing import Final

from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.resources.resident import resident_bytes
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.workers.child import Child
from cluster_core.cypher.semantics.sizes import require_room
from cluster_core.errors import Overloaded, TooLarge
from cluster_core.graph.model.values import encode_message
from kotoba_server.plugins.protocol import LENGTH, PAGE_BYTES, Failed, Load, Reply, Request, framed

__all__ = ["PluginProcess"]

log = logging.getLogger("kotoba.plugins")

_MAIN: Final = "kotoba_server.plugins.worker.main"
_IDLE_INTERVAL_S: Final = 0.05
_BUSY_INTERVAL_S: Final = 0.01
"""Between measurements during a call. In this time, a thread touches some tens of MiB."""
_LISTING_INTERVAL_S: Final = 0.25
"""Between searches for the processes that a plugin has started."""
_DESCENDANT_FACTOR: Final = 2
"""Each of those may use this multiple of the limit, since a fork has its parent's pages too."""
_LAST_WORDS_S: Final = 2.0
_LAST_GROWTH_BYTES: Final = 64 << 20
_OUTPUT_BYTES: Final = 4_096
_LINE_S: Final = 0.001
"""The pause for each logged line. A plugin that prints without end slows only itself."""


class PluginProcess:
    """A worker. Call :meth:`connect`, and then run :meth:`supervise` for all its life."""

    def __init__(self, load: Load, memory: MemoryBudget) -> None:
        self._load, self._memory, self._reservation = load, memory, memory.reserve("plugins")
        self._output, theirs = socket.socketpair()
        with theirs:
            self._child = Child(
                _MAIN, runs_site_hooks=True, output=theirs.fileno(), variables=load.variables
            )
        self._ended, self._turn = asyncio.Event(), asyncio.Lock()
        self._is_stopping, self._replied_at = False, monotonic()
        self._reason = self._last_output = ""
        self._descendants: list[Path] = []
        self._listed_at = monotonic()

    async def connect(self) -> None:
        self._reader, self._writer = await asyncio.open_unix_connection(sock=self._child.socket)

    @property
    def is_alive(self) -> bool:
        return not self._is_stopping and self._child.poll() is None

    def has_waited(self, seconds: float) -> bool:
        """Return True if the worker has had nothing to do for so long."""
        return not self._turn.locked() and monotonic() - self._replied_at >= seconds

    async def send(self, request: Request) -> None:
        """Send a request that has no reply. The next exchange reports a failure."""
        if not self._writer.is_closing():
            with suppress(ConnectionError):
                self._writer.write(framed(encode_message(request)))
                await self._writer.drain()

    async def exchange(self, request: Request, decode: Callable[[bytes], Reply]) -> Reply:
        """Return the reply, which is ``Failed`` if the worker ends. Cancellation ends it."""
        try:
            async with self._turn:
                if self._is_stopping:  # A nested call may have left its reply unread.
                    raise ConnectionAbortedError
                await self.send(request)
                (size,) = LENGTH.unpack(await self._reader.readexactly(LENGTH.size))
                require_room(size - PAGE_BYTES)
                message = await self._reader.readexactly(size)
                is_long = size > 2 * PAGE_BYTES  # Decoding a million dates takes seconds.
                reply = await asyncio.to_thread(decode, message) if is_long else decode(message)
            self._replied_at = monotonic()
            if isinstance(reply, Failed) and reply.is_out_of_memory:
                self._stop_at_limit()
                return Failed(self._reason, reply.location)
            self._measure()
            if not self._is_stopping:
                return reply
        except asyncio.IncompleteReadError, ConnectionError:
            self._is_stopping = True
        except BaseException:  # An unread reply would answer the next request.
            self.stop("its statement has ended")
            raise
        await self._ended.wait()
        return self._last_words()

    def stop(self, reason: str = "") -> None:
        """End the worker. With a reason, log that and the worker's stack."""
        if self.is_alive:
            self._reason = reason
            self._child.send_signal(signal.SIGUSR1 if reason else signal.SIGKILL)
            if reason:
                log.warning("stopping a plugin worker, because %s", reason)
        self._is_stopping = True

    async def end(self) -> None:
        """Stop the worker, and wait until its output is logged."""
        self.stop()
        await self._ended.wait()

    async def supervise(self) -> None:
        """Hold the worker to its memory until it ends, and then free all that it had."""
        logging_output = spawn(self._log_output())
        try:
            while self.is_alive:
                self._measure()
                self._measure_descendants()
                await asyncio.sleep(_BUSY_INTERVAL_S if self._turn.locked() else _IDLE_INTERVAL_S)
            await self._wait_for_exit()
            self._child.kill()  # Its own children would keep the output open.
            await asyncio.wait([logging_output], timeout=_LAST_WORDS_S)
            await asyncio.to_thread(self._child.wait)  # Freeing gigabytes takes a while.
        finally:
            logging_output.cancel()
            self._child.end()
            self._writer.transport.abort()
            self._reservation.release()
            self._ended.set()

    async def _wait_for_exit(self) -> None:
        """Give the worker time to print its stack, unless it ignores the signal and grows."""
        end_s, bytes_max = monotonic() + _LAST_WORDS_S, self._group_bytes() + _LAST_GROWTH_BYTES
        while self._child.poll() is None:
            if monotonic() > end_s or self._group_bytes() > bytes_max:
                return
            await asyncio.sleep(_BUSY_INTERVAL_S)

    def _group_bytes(self) -> int:
        return self._child.resident_bytes() + sum(map(resident_bytes, self._descendants))

    def _measure_descendants(self) -> None:
        if monotonic() - self._listed_at >= _LISTING_INTERVAL_S:
            self._descendants = [Path(f"/proc/{pid}/statm") for pid in self._child.descendants()]
            self._listed_at = monotonic()
        limit = _DESCENDANT_FACTOR * self._load.memory_bytes_max
        if any(resident_bytes(statm) > limit for statm in self._descendants):
            self.stop(
                f"a process that it has started needs more than {limit >> 20:,} MiB "
                f"({_DESCENDANT_FACTOR} times --plugin-memory-bytes-max)"
            )

    def _measure(self) -> None:
        if (size := self._child.resident_bytes()) > self._load.memory_bytes_max:
            self._stop_at_limit()
        elif (growth := size - self._reservation.size_bytes) > 0 and not self._has_room(growth):
            self.stop("the server has no memory left for it (--memory-bytes-max)")
        self._reservation.record(size)

    def _has_room(self, growth_bytes: int) -> bool:
        """Make the caches give way. A slow leak must not creep into the margin of small work."""
        try:
            self._memory.reserve("plugins", growth_bytes).release()
        except Overloaded, TooLarge:
            return False
        return growth_bytes <= self._memory.attainable_bytes

    def _stop_at_limit(self) -> None:
        limit_mib = self._load.memory_bytes_max >> 20
        self.stop(f"it needs more than {limit_mib:,} MiB (--plugin-memory-bytes-max)")

    async def _log_output(self) -> None:
        loop, rest = asyncio.get_running_loop(), b""
        with self._output:
            self._output.setblocking(False)
            while chunk := await loop.sock_recv(self._output, _OUTPUT_BYTES):
                *lines, rest = (rest + chunk).split(b"\n")
                if len(rest) >= _OUTPUT_BYTES:
                    lines, rest = [*lines, rest], b""
                for line in lines:
                    log.warning("%s", text := line.decode(errors="replace"))
                    self._last_output = f"{self._last_output[-4 * _OUTPUT_BYTES :]}{text}\n"
                    await asyncio.sleep(_LINE_S)

    def _last_words(self) -> Failed:
        status = self._child.returncode
        cause = signal.strsignal(-status) if status < 0 else f"exit code {status}"
        frame = rf'File "{re.escape(self._load.folder)}/(.+)"(, line \d+) in '
        found = re.search(frame, self._last_output.rpartition("most recent call first")[2])
        location = found[1] + found[2] if found else ""
        return Failed(self._reason or f"its worker process has ended ({cause})", location)
