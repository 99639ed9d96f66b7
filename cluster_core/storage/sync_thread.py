"""The thread that waits for the disk, so that the event loop does not.

An executor would do, with two futures, three locks and a semaphore for each call. Every write waits
for a sync, on each of its nodes, so this does with a queue.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from threading import Thread

__all__ = ["SyncThread"]


_Asked = tuple[Callable[[], None], asyncio.Future[None]]


class SyncThread:
    """Does what it is asked to, one after the other."""

    def __init__(self) -> None:
        self._asked: SimpleQueue[_Asked | None] = SimpleQueue()
        self._thread = Thread(target=self._serve, name="wal-sync", daemon=True)
        self._thread.start()

    def run(self, sync: Callable[[], None]) -> asyncio.Future[None]:
        """Done when ``sync`` has returned; fails with what it raises."""
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._asked.put((sync, done))
        return done

    def close(self) -> None:
        """Wait for all that was asked for."""
        self._asked.put(None)
        self._thread.join()

    def _serve(self) -> None:
        for sync, done in iter(self._asked.get, None):
            failure = None
            try:
                sync()
            except BaseException as error:  # a Rust panic must not end this thread
                failure = error.with_traceback(None)  # whose frames would keep the store open
            with suppress(RuntimeError):  # the loop is closed: nobody waits
                done.get_loop().call_soon_threadsafe(_tell, done, failure)


def _tell(done: asyncio.Future[None], failure: BaseException | None) -> None:
    if done.cancelled():
        return
    if failure is None:
        done.set_result(None)
    else:
        done.set_exception(failure)
