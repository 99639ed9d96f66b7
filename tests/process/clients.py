"""The client threads of a workload."""

import threading
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager

__all__ = ["Clients"]


class Clients:
    """Runs a thread for each of ``names``. Each counts its commits, and ends at ``_stop``."""

    def __init__(self, names: Iterable[Hashable]) -> None:
        self._commits = Counter(dict.fromkeys(names, 0))
        self._stop = threading.Event()
        self._threads: list[Future[None]] = []

    def commits(self) -> Counter:
        """Count the acknowledged writes of each client. Raises the error of a failed one."""
        for thread in self._threads:
            if thread.done():
                thread.result()
        return self._commits.copy()

    @contextmanager
    def _running(self, client: Callable[..., None]) -> Iterator[None]:
        with ThreadPoolExecutor(len(self._commits)) as pool:
            self._threads = [pool.submit(client, name) for name in self._commits]
            try:
                yield
            finally:
                self._stop.set()
        self.commits()
