"""Log file: a queue of lines, which one thread appends to a file in batches.

The file is reopened for each batch, so rotation needs no signal. Lines stay queued until they
are written; ``logging``'s handlers would drop them after an error.
"""

from __future__ import annotations

import logging
import os
import threading
from collections import deque
from functools import partial
from io import FileIO
from pathlib import Path
from typing import Final

__all__ = ["LogFile"]

log = logging.getLogger("kotoba.query_log")

QUEUE_BYTES_MAX: Final = 32 << 20
"""Only the lines of work that has already started can exceed it."""
FLUSH_INTERVAL_S: Final = 0.1
CLOSE_S_MAX: Final = 5.0
"""A stalled disk must not keep the server from stopping."""


class LogFile:
    """Creates the file and its folder, or raises OSError. Only one thread may append."""

    def __init__(self, path: Path) -> None:
        self.path: Final = path
        self._queue: deque[bytes] = deque()
        self._batch = b""
        """Lines that have left the queue, and are not written yet."""
        self._appended_bytes = self._written_bytes = 0
        """Each is changed by one thread, so appending takes no lock."""
        self._error: str | None = None
        self._flushing = threading.Lock()
        self._closed = threading.Event()
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._open().close()
        self._thread = threading.Thread(target=self._run, name="query log", daemon=True)
        self._thread.start()

    def problem(self) -> str | None:
        """Return the reason why no new work may start, if there is one."""
        if self._error is None and self._appended_bytes - self._written_bytes >= QUEUE_BYTES_MAX:
            return "its disk does not keep up"
        return self._error

    def append(self, line: bytes) -> None:
        self._appended_bytes += len(line)
        self._queue.append(line)

    def flush(self) -> None:
        """Try to write all queued lines. Without any, check that the file can be opened."""
        with self._flushing:
            self._batch += b"".join([self._queue.popleft() for _ in range(len(self._queue))])
            try:
                with self._open() as file:
                    if self._batch:
                        _append_whole(file, self._batch)
            except OSError as error:
                if self._error is None:
                    log.error("cannot write %s, so data requests are refused: %s", self.path, error)
                self._error = (error.strerror or "input/output error").lower()
                return
            if self._error is not None:
                log.warning("%s can be written again", self.path)
            self._written_bytes += len(self._batch)
            self._batch, self._error = b"", None

    def close(self) -> None:
        self._closed.set()
        self._thread.join(CLOSE_S_MAX)
        if lost_bytes := self._appended_bytes - self._written_bytes:
            log.error("%d bytes were never written to %s", lost_bytes, self.path)

    def _run(self) -> None:
        while not self._closed.wait(FLUSH_INTERVAL_S):
            self.flush()
        self.flush()

    def _open(self) -> FileIO:
        return FileIO(self.path, "a+", opener=partial(os.open, mode=0o600))


def _append_whole(file: FileIO, lines: bytes) -> None:
    """Append all of ``lines`` or none, so that a full disk neither tears nor repeats a line."""
    size = file.tell()
    is_torn = size > 0 and os.pread(file.fileno(), 1, size - 1) not in (b"\n", b"")  # by a crash
    rest = memoryview(b"\n" + lines if is_torn else lines)
    try:
        while rest:
            rest = rest[os.write(file.fileno(), rest) :]
    except OSError:
        if file.tell() > size:
            file.truncate(size)
        raise
