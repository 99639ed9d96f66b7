"""SST exchange: writes and ingests files that are too large for memory or for one time slice.

Ingestion holds the GIL. So a thread first syncs the file, and flushes the memtable if that has a
key or a range deletion within the file's range. RocksDB would otherwise do both while it ingests.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Final

from rocksdict import Rdict

from cluster_core.common.durable_files import sync_path
from cluster_core.errors import KotobaError
from cluster_core.storage.sst import SstFiles, ingest_file, remove_file
from cluster_core.storage.sst_spool import WORKER, RocksSstSpool

__all__ = ["RocksSstExchange"]

_WORKER_IDLE_S: Final = 30.0
"""The worker process ends after so long without a file, to release its memory."""


class RocksSstExchange:
    """An :class:`~cluster_core.common.ports.SstExchange`.

    ``data()`` returns the DATA family for one change, or raises if the store takes no writes.
    ``record()`` adds new files to the inventory. ``fail(error)`` stops the store.
    """

    format = "rocksdb-5"
    bytes_min = 1 << 20
    bytes_max = 64 << 20

    def __init__(
        self,
        files: SstFiles,
        data: Callable[[], Rdict],
        record: Callable[[], Awaitable[None]],
        fail: Callable[[Exception], KotobaError],
    ) -> None:
        self._files = files
        self._data = data
        self._record = record
        self._fail = fail
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="sst")
        self._is_closed = False
        self._spooled_at: float | None = None

    @contextmanager
    def spool(self) -> Iterator[RocksSstSpool]:
        with self._temporary() as spool, self._temporary() as table:
            try:
                yield RocksSstSpool(spool, table)
            finally:
                self._spooled_at = monotonic()

    async def ingest(self, parts: AsyncIterator[bytes]) -> None:
        in_thread = partial(asyncio.get_running_loop().run_in_executor, self._thread)
        with self._temporary() as path:
            try:
                with path.open("wb") as file:
                    async for part in parts:
                        file.write(part)
                await in_thread(sync_path, path)
                if not ingest_file(self._data(), path, may_flush=False):
                    await in_thread(self._data().flush)
                    ingest_file(self._data(), path)
            except KotobaError:
                raise
            except Exception as error:
                raise self._fail(error) from error
        # No log covers the file, so only the inventory would notice a MANIFEST without it.
        await self._record()

    def tidy(self, now: float) -> None:
        if self._spooled_at is not None and now - self._spooled_at >= _WORKER_IDLE_S:
            self._spooled_at = None
            WORKER.stop_when_idle()

    def close(self) -> None:
        """Wait for the work in progress."""
        self._is_closed = True
        self._thread.shutdown(wait=True)
        self.tidy(float("inf"))

    @contextmanager
    def _temporary(self) -> Iterator[Path]:
        path = self._files.new_path().absolute()
        try:
            yield path
        finally:
            if self._is_closed:
                remove_file(path)
            else:
                self._thread.submit(remove_file, path)  # it takes time in proportion to the size
