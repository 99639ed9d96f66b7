"""Log writer: a queue of lines, which one thread writes to an output in batches.

Lines stay queued until they are written; ``logging``'s handlers would drop them after an error.
"""

import logging
import os
import select
import threading
from abc import ABC, abstractmethod
from collections import deque
from typing import Final

__all__ = ["LogStream", "LogWriter", "write_to_stream"]

log = logging.getLogger("kotoba.query_log")

QUEUE_BYTES_MAX: Final = 32 << 20
"""Only the lines of work that has already started can exceed it."""
FLUSH_INTERVAL_S: Final = 0.1
CLOSE_S_MAX: Final = 5.0
"""A stalled disk or reader must not keep the server from stopping."""


class LogWriter(ABC):
    """Writes from its creation until :meth:`close`. Only one thread may append."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._queue: deque[bytes] = deque()
        self._batch = bytearray()
        """Lines that have left the queue, and are not written yet."""
        self._appended_bytes = self._written_bytes = 0
        """Each is changed by one thread, so appending takes no lock."""
        self._error: str | None = None
        self._flushing = threading.Lock()
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run, name="query log", daemon=True)
        self._thread.start()

    def problem(self) -> str | None:
        """Return the reason why no new work may start, if there is one."""
        if self._error is None and self._appended_bytes - self._written_bytes >= QUEUE_BYTES_MAX:
            return "its disk or reader does not keep up"
        return self._error

    def append(self, line: bytes) -> None:
        self._appended_bytes += len(line)
        self._queue.append(line)

    def flush(self) -> None:
        """Try to write all queued lines, and check that the output can take more."""
        with self._flushing:
            self._batch += b"".join([self._queue.popleft() for _ in range(len(self._queue))])
            try:
                while self._batch:
                    written = self._write(self._batch)
                    del self._batch[:written]
                    self._written_bytes += written
                self._check()
            except OSError as error:
                reason = (error.strerror or "input/output error").lower()
                if self._error is None:
                    log.error(
                        "cannot write %s, so data requests are refused: %s", self._name, reason
                    )
                self._error = reason
                return
            if self._error is not None:
                log.warning("%s can be written again", self._name)
            self._error = None

    def close(self) -> None:
        self._closed.set()
        self._thread.join(CLOSE_S_MAX)
        if lost_bytes := self._appended_bytes - self._written_bytes:
            log.error("%d bytes were never written to %s", lost_bytes, self._name)

    def _run(self) -> None:
        while not self._closed.wait(FLUSH_INTERVAL_S):
            self.flush()
        self.flush()
        self._release()

    @abstractmethod
    def _write(self, lines: bytearray) -> int:
        """Write a prefix of ``lines``, and return its length. OSError means that it wrote none."""

    @abstractmethod
    def _check(self) -> None:
        """Raise OSError if no new work should start."""

    @abstractmethod
    def _release(self) -> None:
        """Close the output."""


class LogStream(LogWriter):
    """Writes to an open descriptor, which it owns."""

    def __init__(self, descriptor: int, name: str) -> None:
        self._descriptor = descriptor
        super().__init__(name)

    def _write(self, lines: bytearray) -> int:
        return write_to_stream(self._descriptor, lines)

    def _check(self) -> None:
        """Only a write reveals that the reader is gone."""

    def _release(self) -> None:
        os.close(self._descriptor)


def write_to_stream(descriptor: int, lines: bytearray) -> int:
    """Write to a pipe, socket or device. If a non-blocking one is full, wait briefly instead."""
    try:
        return os.write(descriptor, lines)
    except BlockingIOError:
        writable = select.poll()
        writable.register(descriptor, select.POLLOUT)
        writable.poll(1000 * FLUSH_INTERVAL_S)
        return 0
