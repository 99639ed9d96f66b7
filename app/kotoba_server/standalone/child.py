"""A child process that runs servers. Each request and reply is a line of JSON on a pipe."""

import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from threading import Thread
from typing import IO, Any

from kotoba_server.import_path import module_command

__all__ = ["Child"]


class Child:
    """Runs a module of ``daemon/`` in its own session, out of reach of the parent's Ctrl-C.

    ``log`` takes its standard error, and it inherits the descriptors ``shared``.
    """

    def __init__(
        self, module: str, log: IO[bytes] | None = None, shared: Sequence[int] = ()
    ) -> None:
        self._process = subprocess.Popen(
            [*module_command("kotoba_server.daemon.child_main"), module],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            pass_fds=shared,
            env={"OPENBLAS_NUM_THREADS": "1", **os.environ},
            start_new_session=True,
        )
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._requests, self._replies = self._process.stdin, self._process.stdout

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    def request(self, message: Mapping[str, Any]) -> dict[str, Any] | None:
        """Return the reply, or None if the child has ended."""
        with suppress(BrokenPipeError):
            self._requests.write(json.dumps(message).encode() + b"\n")
            self._requests.flush()
        reply: dict[str, Any] | None = json.loads(self._replies.readline() or "null")
        return reply

    def wait(self) -> int:
        """Close the pipes, and return the exit code."""
        self._close_pipes()
        return self._process.wait()

    def kill(self) -> None:
        self._process.kill()
        self.wait()

    def detach(self) -> Thread:
        """Let the child run on. Return the thread that reaps it, so that it leaves no zombie."""
        self._close_pipes()
        reaper = Thread(target=self._process.wait, name="kotoba-reaper", daemon=True)
        reaper.start()
        return reaper

    def _close_pipes(self) -> None:
        self._replies.close()
        with suppress(BrokenPipeError):
            self._requests.close()
