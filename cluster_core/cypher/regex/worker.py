"""The worker process, which runs the backtracking matches that are too slow for the event loop.

A thread would not do. The ``regex`` library retakes the interpreter lock every 256 operations, and
its timeout counts the CPU time of all threads, so a busy server would starve a harmless match and
then fail it.

The process runs this file as a script, which therefore imports nothing of the project. It starts
with the first slow match, and ends when its input closes, even if the server was killed.
"""

from __future__ import annotations

import asyncio
import atexit
import logging
import os
import pickle
import signal
import subprocess
import sys
from array import array
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import chain
from pathlib import Path
from time import thread_time
from typing import Any, Final, TypeAlias

__all__ = ["MATCH_WORK", "Outcome", "Worker", "find"]

log = logging.getLogger("kotoba.cypher")

MATCH_WORK: Final = 10
"""The microseconds of a match that is found at once. Each group takes one more."""

Outcome: TypeAlias = "tuple[array[int], bool]"
"""The start and end of each match and of its groups, and whether those are all matches."""


def find(program: Any, text: str, searches: bool, limit_s: float, work_max: int) -> Outcome:
    """Match all of ``text``, or search it from left to right, for at most ``limit_s`` of CPU time.

    With a ``work_max``, the fixed work of each match extends the limit, and is itself limited.
    """
    spans, position, work, end_s = array("i"), 0, 0, thread_time() + limit_s
    method = program.search if searches else program.fullmatch
    while position <= len(text):
        if work > work_max or (left_s := end_s + work / 1e6 - thread_time()) <= 0:
            return spans, False
        try:
            match = method(text, position, concurrent=False, timeout=left_s)
        except TimeoutError:
            return spans, False
        if match is not None:
            spans.extend(chain.from_iterable(match.regs))
        if match is None or not searches:
            break
        position = match.end() + (match.start() == match.end())
        work += MATCH_WORK + program.groups if work_max else 0
    return spans, True


class Worker:
    """Runs :func:`find` in the process, one call at a time. A thread waits for the pipes."""

    def __init__(self) -> None:
        self._reset()
        atexit.register(self.stop)
        os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        """A fork of a program that embeds a server has lost the thread, and must share no pipe."""
        self._thread = ThreadPoolExecutor(1, "regex")
        self._process: subprocess.Popen[bytes] | None = None

    async def find(self, *arguments: object) -> Outcome | None:
        """Return None if the process fails. Cancellation drops a call that has not started."""
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._thread, self._call, arguments)

    def stop(self) -> None:
        """End the process. No call may be running."""
        process, self._process = self._process, None
        if process is not None:
            with suppress(OSError), process:
                process.kill()

    def _call(self, arguments: tuple[object, ...]) -> Outcome | None:
        for _ in range(2):  # the process may have been killed since the last call
            try:
                return self._exchange(arguments)
            except Exception as error:  # an unread response would answer the next call
                log.warning("the process for slow regular expressions has failed: %s", error)
                self.stop()
        return None

    def _exchange(self, arguments: tuple[object, ...]) -> Outcome:
        if self._process is None:
            pipe = subprocess.PIPE
            self._process = subprocess.Popen(_command(), stdin=pipe, stdout=pipe)
        requests, responses = self._process.stdin, self._process.stdout
        assert requests is not None
        assert responses is not None
        requests.write(pickle.dumps(arguments))
        requests.flush()
        outcome: Outcome = pickle.load(responses)
        return outcome


def _command() -> list[str]:
    """``-S`` skips the site's startup hooks, whose output would be read as a response. The library
    comes from where this process found it, because a compiled pattern fits only one version."""
    import regex

    return [sys.executable, "-P", "-S", __file__, str(Path(regex.__file__).parents[1])]


def _serve(library_folder: str) -> None:
    sys.path.insert(0, library_folder)
    for number in (signal.SIGINT, signal.SIGTERM):  # a server that shuts down ends its statements
        signal.signal(number, signal.SIG_IGN)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    with suppress(EOFError):
        while True:
            sys.stdout.buffer.write(pickle.dumps(find(*pickle.load(sys.stdin.buffer))))
            sys.stdout.buffer.flush()


if __name__ == "__main__":
    _serve(sys.argv[1])
