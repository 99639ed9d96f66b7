"""Calls of plugins: the procedures that stand for them in the Cypher engine.

A plugin reaches the graph only through its arguments and dynamic Cypher. So the caller's read set,
memory limit and privileges apply, those of a restricted user too, and only writes are replicated.
"""

import asyncio
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing, contextmanager, suppress
from itertools import count
from typing import Final
from weakref import WeakKeyDictionary

from cluster_core.common.scheduling.scheduler import lose_priority
from cluster_core.cypher.errors import ProcedureCallFailed, ReadOnlyProcedure
from cluster_core.cypher.procedures import Invocation, Pages, Procedure, Records
from cluster_core.cypher.procedures.apoc.inner_statements import inside, results
from cluster_core.cypher.procedures.signatures import built_in
from cluster_core.cypher.runtime.cached.store import CachedStore
from cluster_core.cypher.semantics.sizes import weight
from cluster_core.cypher.values import Datum, Kind
from kotoba_server.plugins.codec import Codec
from kotoba_server.plugins.pool import Pool
from kotoba_server.plugins.process import PluginProcess
from kotoba_server.plugins.protocol import (
    Close,
    Declaration,
    Failed,
    Page,
    Resume,
    Rows,
    Run,
    Start,
)

__all__ = ["procedure_of"]

_CLOSE_S: Final = 2.0
"""The time for the ``finally`` blocks of a call that ends early."""
_NUMBERS: Final = count()


def procedure_of(declared: Declaration, pool: Pool) -> Procedure:
    proxy, is_function = _Proxy(declared, pool), declared.mode == "function"
    return built_in(
        declared.name,
        {name: Kind(kind) for name, kind in declared.takes.items()},
        {name: Kind(kind) for name, kind in declared.gives.items()},
        proxy.value if is_function else proxy.records,
        declared.description,
        *declared.defaults,
        batch_body=proxy.pages if is_function else None,
        is_plugin_function=is_function,
        writes=declared.mode == "write",
        privilege="match",
        is_guard=not is_function,
    )


class _Proxy:
    def __init__(self, declared: Declaration, pool: Pool) -> None:
        self._name, self._location, self._pool = declared.name, declared.location, pool
        self._fatal: WeakKeyDictionary[object, str] = WeakKeyDictionary()
        """The error of each statement that has lost a worker. The engine evaluates a failed batch
        again row by row, which must not cost a process for each."""

    async def value(self, call: Invocation, *arguments: Datum) -> Records:
        return [page async for page in self.pages(call, [arguments]) if page]

    def records(self, call: Invocation, *arguments: Datum) -> Pages:
        return self.pages(call, [arguments])

    async def pages(
        self, call: Invocation, rows: Sequence[Sequence[Datum]]
    ) -> AsyncGenerator[list[Datum]]:
        if message := self._fatal.get(call.meter):
            raise ProcedureCallFailed(message)
        lose_priority()
        codec, value_bytes_max = Codec(call, self._name), call.limits.cypher_value_bytes_max
        async with aclosing(codec.pages(rows)) as inputs:
            async for arguments in inputs:
                start = Start(next(_NUMBERS), self._name, arguments, value_bytes_max)
                async with aclosing(self._converse(call, codec, start)) as outputs:
                    async for page in outputs:
                        yield page

    async def _converse(
        self, call: Invocation, codec: Codec, start: Start
    ) -> AsyncGenerator[list[Datum]]:
        store = call.store.uncached if isinstance(call.store, CachedStore) else call.store
        async with self._pool.lease(store) as worker:
            try:
                reply = await worker.exchange(start, codec.decode)
                while isinstance(reply, Run) or (isinstance(reply, Page) and not reply.is_last):
                    try:
                        if isinstance(reply, Run):
                            await self._run(call, codec, worker, start.call, reply)
                        else:
                            yield reply.results
                    except BaseException:
                        with suppress(TimeoutError):
                            async with asyncio.timeout(_CLOSE_S):
                                await worker.exchange(Close(start.call), codec.decode)
                        raise
                    reply = await worker.exchange(Resume(start.call), codec.decode)
                if isinstance(reply, Failed):
                    raise ProcedureCallFailed(f"{self._failed_at(reply.location)}: {reply.reason}")
            except ProcedureCallFailed as error:
                if not worker.is_alive:
                    self._fatal[call.meter] = error.detail
                raise
        assert isinstance(reply, Page)
        yield reply.results  # The worker is free by now, however slowly the client reads.

    async def _run(
        self, call: Invocation, codec: Codec, worker: PluginProcess, number: int, run: Run
    ) -> None:
        call.keep(size := weight(run.parameters))
        with inside(self._failed_at(run.location)), self._suggesting_writes():
            async with aclosing(results(call, run.statement, run.parameters)) as parts:
                async for part in parts:
                    async with aclosing(codec.pages(part.rows)) as pages:
                        async for rows in pages:
                            await worker.send(Rows(number, list(part.columns), rows))
        call.keep(-size)

    @contextmanager
    def _suggesting_writes(self) -> Iterator[None]:
        """Name the option that this procedure lacks, unless a nested procedure was refused."""
        try:
            yield
        except ReadOnlyProcedure as error:
            if error.procedure == self._name:
                error.procedure = ""  # the outer calls of a recursion must not repeat the advice
                error.detail += ": declare it with @procedure(writes=True)"
            raise

    def _failed_at(self, location: str) -> str:
        return f"{self._name}() failed at {location or self._location}"
