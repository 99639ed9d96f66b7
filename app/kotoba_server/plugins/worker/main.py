"""The main loop of a plugin worker. ``tx.run`` enters it again, to serve nested calls."""

import faulthandler
import inspect
import multiprocessing.context
import os
import signal
import socket
import sys
import threading
import traceback
from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from time import monotonic
from typing import Any, Final

from msgspec import Raw

from cluster_core.common.config import LimitConfig
from cluster_core.common.workers.child import attach, data_limit
from cluster_core.cypher.semantics.sizes import bounded, limiting_values
from kotoba_server.plugins import protocol
from kotoba_server.plugins.protocol import LENGTH, PAGE_BYTES, Close, Failed, Page, Rows, Start
from kotoba_server.plugins.worker.loader import PluginLoader
from kotoba_server.plugins.worker.values import decode_request, encode, to_cypher

__all__ = ["serve"]

_NICENESS: Final = 5
"""On a core that it shares with the server, a plugin gets a quarter of the time."""
_RESERVED_FACTOR: Final = 32
"""Libraries reserve many times the memory that they use. The server measures what they use."""
_PAGE_ROWS: Final = 1_000
_PAGE_S: Final = 0.02
"""A slow generator runs only this far ahead of a statement, which may have a ``LIMIT``."""


def serve(descriptor: int) -> None:
    server = attach(descriptor)
    # The server reads the place of a crash from the last stack, which must be that of Python.
    faulthandler.enable(all_threads=False, c_stack=False)
    faulthandler.register(signal.SIGUSR1, all_threads=False, chain=True)
    _fork_by_default()
    with suppress(OSError):
        os.nice(_NICENESS)
    session = _Session(server)
    with data_limit(_RESERVED_FACTOR * session.memory_bytes_max):
        session.send(session.loader.load())
        session.serve(None)


def _fork_by_default() -> None:
    """On Linux, let the processes of a plugin inherit its state, as they did before Python 3.14.

    After ``set_start_method``, a plugin's own call of that function would fail.
    """
    if sys.platform == "linux":
        default: Any = multiprocessing.context._default_context
        default._default_context = multiprocessing.get_context("fork")


@cache
def _limits(value_bytes_max: int) -> LimitConfig:
    return LimitConfig(cypher_value_bytes_max=value_bytes_max)


class _Closed(BaseException):
    """Unwinds a procedure whose statement has failed. The server has the error."""


class _Session:
    def __init__(self, server: socket.socket) -> None:
        self._server, self._requests = server, server.makefile("rb")
        self._calls: dict[int, _Call] = {}
        self.running: _Call | None = None
        load = self._receive()
        self.loader: Final = PluginLoader(load)
        self.memory_bytes_max: Final[int] = load.memory_bytes_max

    def send(self, reply: protocol.Reply) -> None:
        self._server.sendall(protocol.framed(encode(reply)))

    def _receive(self) -> Any:
        if not (header := self._requests.read(LENGTH.size)):
            os._exit(0)
        return decode_request(self._requests.read(*LENGTH.unpack(header)))

    def serve(self, waiting: _Call | None) -> list[dict[str, Any]]:
        """Answer requests until the statement of ``waiting`` has ended, and return its rows."""
        rows: list[dict[str, Any]] = []
        try:
            while True:
                request = self._receive()
                if isinstance(request, Start):
                    self._calls[request.call] = _Call(self, request)
                call = self.running = self._calls[request.call]
                call.is_closed = isinstance(request, Close)
                if isinstance(request, Rows):
                    assert call is waiting
                    rows += (dict(zip(request.columns, row, strict=True)) for row in request.rows)
                elif call is waiting:
                    return rows
                else:
                    self.send(reply := call.advance())
                    if isinstance(reply, Failed) or reply.is_last:
                        del self._calls[request.call]
        except BaseException:  # A plugin that caught this would go on with a part of a message.
            traceback.print_exc()
            os._exit(1)


class _Call:
    """An open call. It is also the ``Transaction`` that a procedure gets."""

    def __init__(self, session: _Session, request: Start) -> None:
        self._session, self._routine = session, session.loader.routines[request.name]
        self._results = self._routine.results(self, request.rows)
        self._limits = _limits(request.value_bytes_max)
        self.is_closed = False

    def advance(self) -> Page | Failed:
        try:
            with suppress(_Closed), limiting_values(self._limits):
                page = None if self.is_closed else self._next_page()
                if page is not None and not self.is_closed:
                    return page
            reply: Page | Failed = Page([], is_last=True)
        except BaseException as error:
            reply = self._session.loader.failure(error, self._routine.declaration.location)
        self.is_closed = True
        self._results.close()
        return reply

    def _next_page(self) -> Page:
        results, size, end_s = [], 0, monotonic() + _PAGE_S
        for result in self._results:
            results.append(Raw(encoded := encode(result)))
            size += len(encoded)
            if size >= PAGE_BYTES or len(results) > _PAGE_ROWS or monotonic() > end_s:
                return Page(results, is_last=False)
        return Page(results, is_last=True)

    def run(
        self, statement: str, parameters: Mapping[str, Any] | None = None, **named: Any
    ) -> list[dict[str, Any]]:
        session = self._session
        is_current = session.running is self and not self.is_closed
        if not is_current or threading.current_thread() is not threading.main_thread():
            raise RuntimeError("a transaction works only during its call, and on that thread")
        if not isinstance(statement, str) or not isinstance(parameters, Mapping | None):
            raise TypeError("run() takes a string and a mapping of parameters")
        location = session.loader.innermost(traceback.walk_stack(inspect.currentframe()))
        values = bounded(to_cypher({**(parameters or {}), **named}))
        session.send(protocol.Run(to_cypher(statement), values, location))
        rows = session.serve(self)
        if self.is_closed:
            raise _Closed
        return rows
