"""Write-ahead log sync thread: waits for the disk so that the event loop does not.

Every write waits for a sync on each of its servers, so this uses a plain queue. An executor would
cost two futures, three locks and a semaphore per call.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from threading import Thread

__all__ = ["SyncThread"]


_Call = tuple[Callable[[], None], asyncio.Future[None]]


class SyncThread:
    """Runs sync calls on one thread, in submission order."""

    def __init__(self) -> None:
        self._queue: SimpleQueue[_Call | None] = SimpleQueue()
        self._thread = Thread(target=self._serve, name="wal-sync", daemon=True)
        self._thread.start()

    def run(self, sync: Callable[[], None]) -> asyncio.Future[None]:
        """Queue ``sync``. The future completes when it returns, or fails with its exception."""
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._queue.put((sync, done))
        return done

    def close(self) -> None:
        """Wait for all queued calls, then stop the thread."""
        self._queue.put(None)
        self._thread.join()

    def _serve(self) -> None:
        for sync, done in iter(self._queue.get, None):
            failure = None
            try:
                sync()
            except BaseException as error:  # a Rust panic must not end this thread
                failure = error.with_traceback(None)  # its frames would keep the store open
            with suppress(RuntimeError):  # the loop is closed, so there is no waiter
                done.get_loop().call_soon_threadsafe(_tell, done, failure)


def _tell(done: asyncio.Future[None], failure: BaseException | None) -> None:
    if done.cancelled():
        return
    if failure is None:
        done.set_result(None)
    else:
        done.set_exception(failure)
