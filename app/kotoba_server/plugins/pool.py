"""The pool of plugin workers, which grows while calls wait, and shrinks to one when idle.

A transaction leases one worker for as long as it has an open call. No other uses that worker, so a
crash fails only one statement. Its nested and interleaved calls share the lease; otherwise they
would wait for workers that their own callers hold.

A worker starts in a task of its own, since loading a model may outlast a statement's timeout.
"""

import asyncio
import logging
from collections import Counter, deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import Context
from typing import Final

from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.errors import Overloaded
from cluster_core.graph.model.values import message_decoder
from kotoba_server.plugins.process import PluginProcess
from kotoba_server.plugins.protocol import Declaration, Failed, Load, Loaded, LoadFailed, Reply

__all__ = ["Pool"]

log = logging.getLogger("kotoba.plugins")

WORKERS_MAX: Final = 4
_LOAD_S: Final = 300
_IDLE_S: Final = 60.0
_RETRY_S: Final = 10.0
"""After a worker has failed to start, the others do all the work for this long."""
_STALL_S: Final = 10.0
"""A call is refused if for so long all workers wait for clients or locks, maybe for its own."""


class Pool:
    def __init__(self, load: Load, memory: MemoryBudget) -> None:
        self._load, self._memory = load, memory
        self._workers: set[PluginProcess] = set()
        self._idle: dict[PluginProcess, asyncio.TimerHandle] = {}
        self._waiting: deque[asyncio.Future[PluginProcess | LoadFailed]] = deque()
        self._leases: dict[object, PluginProcess] = {}
        self._open_calls: Counter[PluginProcess] = Counter()
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_growing = False
        self._retry_at = 0.0

    async def add_worker(self) -> list[Declaration]:
        """Start a worker, and return what its plugins declare. Raises LoadFailed."""
        try:
            worker = PluginProcess(self._load, self._memory)
        except OSError as error:
            raise LoadFailed(f"cannot start a worker process: {error.strerror}") from None
        await worker.connect()
        self._workers.add(worker)
        spawn(self._supervise(worker), self._tasks)
        too_slow = f"it has not loaded within {_LOAD_S} s"
        timer = asyncio.get_running_loop().call_later(_LOAD_S, worker.stop, too_slow)
        reply = await worker.exchange(self._load, message_decoder(Reply))
        timer.cancel()
        if isinstance(reply, Failed):
            await worker.end()
            raise LoadFailed(f"{reply.location or self._load.folder}: {reply.reason}")
        assert isinstance(reply, Loaded)
        self._release(worker)
        return reply.declarations

    @asynccontextmanager
    async def lease(self, transaction: object) -> AsyncIterator[PluginProcess]:
        worker = self._leases[transaction] = self._leases.get(transaction) or await self._acquire()
        self._open_calls[worker] += 1
        try:
            yield worker
        finally:
            self._open_calls[worker] -= 1
            if not self._open_calls[worker]:
                del self._open_calls[worker]
                self._leases.pop(transaction, None)
                self._release(worker)

    async def _acquire(self) -> PluginProcess:
        while self._idle:
            worker, retirement = self._idle.popitem()
            retirement.cancel()
            if worker.is_alive:
                return worker
        self._waiting.append(turn := asyncio.get_running_loop().create_future())
        try:
            while not turn.done():
                self._grow_if_needed()
                await asyncio.wait([turn], timeout=_STALL_S)
                is_stalled = all(worker.has_waited(_STALL_S) for worker in self._workers)
                if is_stalled and not (turn.done() or self._is_growing):
                    raise Overloaded("All plugin workers are held by open calls. Try again")
        except BaseException:
            if not turn.done():
                self._waiting.remove(turn)
            elif isinstance(unused := turn.result(), PluginProcess):
                self._release(unused)
            raise
        outcome: PluginProcess | LoadFailed = turn.result()
        if isinstance(outcome, LoadFailed):
            raise ProcedureCallFailed(f"the plugins no longer load: {outcome}")
        return outcome

    def _release(self, worker: PluginProcess) -> None:
        if not worker.is_alive:
            return
        if self._waiting:
            self._waiting.popleft().set_result(worker)
        else:
            loop = asyncio.get_running_loop()
            self._idle[worker] = loop.call_later(_IDLE_S, self._retire, worker, context=Context())

    def _retire(self, worker: PluginProcess) -> None:
        if any(other.is_alive for other in self._workers - {worker}):
            del self._idle[worker]
            worker.stop()

    async def _supervise(self, worker: PluginProcess) -> None:
        await worker.supervise()
        self._workers.remove(worker)
        self._grow_if_needed()

    def _grow_if_needed(self) -> None:
        limit = WORKERS_MAX if asyncio.get_running_loop().time() >= self._retry_at else 1
        if self._waiting and not self._is_growing and len(self._workers) < limit:
            self._is_growing = True
            Context().run(spawn, self._grow(), self._tasks)  # It belongs to no request.

    async def _grow(self) -> None:
        try:
            await self.add_worker()
        except LoadFailed as error:
            log.warning("a plugin worker has failed to start: %s", error)
            self._retry_at = asyncio.get_running_loop().time() + _RETRY_S
            while self._waiting and not self._workers:
                self._waiting.popleft().set_result(error)
        finally:
            self._is_growing = False
        self._grow_if_needed()
