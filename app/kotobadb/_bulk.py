"""Sends the tables of ``load_graph`` through the bulk import, if the database never had data.

The import only takes the rows that it can store. It leaves all others to ``load_nodes`` and
``load_edges``, which thus decide and word every failure that needs a server.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Hashable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple

import msgspec

from cluster_core.common.scheduling.shielding import shielded
from kotoba_client import (
    AsyncClient,
    Client,
    InvalidRequest,
    KotobaError,
    LoadResult,
    NotFound,
)
from kotoba_client._async.connection import AsyncConnection
from kotoba_client._async.transport import ConnectError, Response
from kotoba_client.routing import Place, Request
from kotoba_client.row_batches import Batch, End, batches_of, comparable
from kotoba_client.values import to_json
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api, GaveUp
from kotoba_server.importer.ledger import Counts, Ledger
from kotoba_server.importer.loading.bulk_load import BulkLoad
from kotoba_server.importer.loading.restore_progress import PATH
from kotoba_server.importer.model.rows import ColumnBatch, Names
from kotoba_server.importer.progress import Meter
from kotoba_server.standalone.abandoned_loads import PREFIX, is_abandoned
from kotobadb._connection import OpenedConnection
from kotobadb._disk_room import disk_full, require_room
from kotobadb._tables import EdgeTable, NodeTable, Tables

__all__ = ["Loaded", "bulk_load", "give_up_abandoned"]

_PATIENCE_S: Final = 300.0
_CLEANUP_S: Final = 8.0
"""The longest wait for each of the two steps that follow an error or an interrupt."""
_DISK_POLL_S: Final = 0.5
_ROW_BYTES: Final = 100
"""The size of a row without its properties."""


class Loaded(NamedTuple):
    """The outcome for one table, and the positions of the rows that are left."""

    result: LoadResult
    left: list[int]


def give_up_abandoned(db: Client) -> None:
    """End the load of a killed program, if the server has not noticed it yet."""
    with suppress(NotFound, InvalidRequest):  # there was none, or it has just opened the database
        last = db.request("GET", PATH)
        if is_abandoned(last["initial"], last["state"]):
            db.request("DELETE", PATH)


def bulk_load(
    opened: OpenedConnection, tables: Tables, advance: Callable[[int], None], *, is_quiet: bool
) -> list[Loaded] | None:
    """Return an outcome for each table, or None if the database takes no bulk load.

    The work has its own thread, since a notebook's already runs an event loop. That thread reopens
    the database after an error or an interrupt. If it cannot, the folder's server does so later.
    """
    loop = asyncio.new_event_loop()
    task = loop.create_task(_run(opened, tables, advance, _Meter(is_quiet)))

    def run() -> list[Loaded] | None:
        with closing(loop):
            return loop.run_until_complete(task)

    with ThreadPoolExecutor(1, "kotoba load_graph") as thread:
        try:
            return thread.submit(run).result()
        except CommandFailed as error:
            raise KotobaError(f"the graph was not loaded: {error}") from error
        finally:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(task.cancel)


class _Meter(Meter):
    """Shows the long phases after the last row."""

    def __init__(self, is_quiet: bool) -> None:
        super().__init__(None)
        self._is_quiet = is_quiet

    def text(self, position: float) -> str:
        return "" if self._is_quiet else super().text(position)

    def note(self, line: str) -> None:
        if not self._is_quiet and line.startswith("waiting"):
            super().note(line)


class _Connection(AsyncConnection):
    """Starts another server if the folder's has died. That one continues the load."""

    def __init__(self, opened: OpenedConnection) -> None:
        super().__init__(opened.cluster.given, opened.key, None, None, None)
        self._opened = opened

    async def recognise(self, url: str) -> None:
        if moved := self._opened.follow_server(self.cluster, url):
            raise ConnectError(moved)

    async def _send(self, request: Request, place: Place, path: str) -> Response:
        await self.recognise(place.url)
        return await super()._send(request, place, path)


async def _run(
    opened: OpenedConnection, tables: Tables, advance: Callable[[int], None], meter: Meter
) -> list[Loaded] | None:
    url = opened.endpoints().http_url
    client = AsyncClient(url)
    client._connection = _Connection(opened)
    with TemporaryDirectory() as folder, closing(Ledger(Path(folder, "state"), PREFIX)) as ledger:
        async with Api(url, patience_s=_PATIENCE_S, client=client) as api:
            bulk = BulkLoad(api, ledger, meter)
            sender = _Sender(bulk, ledger, advance, opened.folder)
            try:
                return await _while_disk_has_room(api, _load(bulk, sender, tables))
            except BaseException:
                with suppress(TimeoutError, CommandFailed):
                    await asyncio.wait_for(bulk.abandon(), _CLEANUP_S)
                raise


async def _load(bulk: BulkLoad, sender: _Sender, tables: Tables) -> list[Loaded] | None:
    beginning = asyncio.ensure_future(bulk.begin(again=False))
    try:
        await shielded(beginning)
    except CommandFailed as error:
        if isinstance(error, GaveUp):
            raise
        return None
    finally:
        with suppress(TimeoutError, CommandFailed):  # a load must not begin after its abandonment
            await asyncio.wait_for(beginning, _CLEANUP_S)
    loaded = [await sender.nodes(table) for table in tables.nodes]
    loaded += [await sender.edges(table) for table in tables.edges]
    await bulk.finish()
    return loaded


async def _while_disk_has_room[T](api: Api, work: Awaitable[T]) -> T:
    """Cancel ``work`` and raise StorageFull if the disk fills, since it would wait for room."""
    task = asyncio.ensure_future(work)
    try:
        while not (await asyncio.wait([task], timeout=_DISK_POLL_S))[0]:
            if (await api.request("GET", "/v1/status")).json()["storage"]["state"] == "full":
                raise disk_full("the disk is full")
        return task.result()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


class _Sender:
    def __init__(
        self, bulk: BulkLoad, ledger: Ledger, advance: Callable[[int], None], folder: str | None
    ) -> None:
        self._bulk, self._ledger, self._advance, self._folder = bulk, ledger, advance, folder
        self._names = defaultdict[str, dict[Hashable, list[str]]](dict)
        """For each label, the ledger's name for the stored node of each key."""
        self._unfinished: set[str] = set()
        """The labels of tables with rows that are left, which a later table must not overtake."""

    async def nodes(self, table: NodeTable) -> Loaded:
        if self._unfinished.isdisjoint(table.labels):
            loaded = await self._nodes(table)
        else:
            loaded = Loaded(LoadResult(), list(range(len(table.frame))))
        self._unfinished.update(table.labels if loaded.left else ())
        return loaded

    async def _nodes(self, table: NodeTable) -> Loaded:
        file, loaded = self._file(table), Loaded(LoadResult(), [])
        for batch in batches_of(table.frame, key=[table.key]):
            loaded.result.failures += batch.failures
            names = [f"{file}.{position}" for position in batch.positions]
            left = await self._send(file, batch, table.labels, [names], loaded)
            rows = zip(batch.positions, map(comparable, batch.key[table.key]), names, strict=True)
            stored = {key: [name] for position, key, name in rows if position not in left}
            self._names[table.labels[0]] |= stored
            self._advance(len(batch.failures))
        return loaded

    async def edges(self, table: EdgeTable) -> Loaded:
        file, loaded = self._file(table), Loaded(LoadResult(), [])
        columns = zip(table.columns, table.keys, strict=True)
        ends = [End(column, key, self._names[key[0]]) for column, key in columns]
        for batch in batches_of(table.frame, ends=ends):
            loaded.left.extend(failure.row for failure in batch.failures)
            await self._send(file, batch, table.label, batch.ends, loaded)
        return loaded

    def _file(self, table: NodeTable | EdgeTable) -> int:
        return self._ledger.files.open(repr(table.name).encode(), table.title, 1).file

    async def _send(
        self, file: int, batch: Batch, labels: Any, names: Sequence[list[str]], loaded: Loaded
    ) -> set[int]:
        """Return the positions of the rows that are left."""
        left, count = set(batch.positions), len(batch.positions)
        if count and (text := _as_json(batch.key | batch.properties)):
            require_room(self._folder, len(text) + _ROW_BYTES * count)
            properties = msgspec.json.decode(text, type=dict[str, Sequence[Any]])
            named = tuple(Names("", column) for column in names)
            rows = ColumnBatch(batch.positions, named, [labels] * count, properties)
            key = f"{self._ledger.import_id}:{file}"
            arrived = await self._bulk.carry(file, key, [rows])
            counts = Counts(count, arrived.created)
            self._ledger.chunks.finish(file, batch.start, counts, arrived.nodes, [], arrived.total)
            left = {error.line for error in arrived.errors}
        loaded.result.created += count - len(left)
        loaded.left.extend(left)
        self._advance(count - len(left))
        return left


def _as_json(columns: dict[str, list[Any]]) -> bytes | None:
    with suppress(TypeError, ValueError):
        return to_json(columns)
    return None
