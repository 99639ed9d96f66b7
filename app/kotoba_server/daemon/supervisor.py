"""Process supervisor for ``kotoba-cluster --processes``.

It takes no part in requests. Each server holds a pipe from the supervisor and stops gracefully when
the pipe closes, so none outlives it, even after SIGKILL. A server that exits is restarted while the
others keep running. If one fails on its first start, all stop, because an operator is present to
read the error. At a stop, the pipes close once all servers have drained.
"""

import asyncio
import contextlib
import logging
import signal
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from subprocess import PIPE
from typing import Final, TextIO

from cluster_core.common.scheduling.pauses import DoublingPause
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.dev_cluster import node_command, node_environment
from kotoba_server.daemon.drain import DRAIN_REQUEST, DRAINED, STOP_S_MAX
from kotoba_server.daemon.systemd import tell_manager
from kotoba_server.settings import NodeSettings, variables_of

__all__ = ["Processes"]

log = logging.getLogger("kotoba.processes")

_PAUSE_S_MIN: Final = 0.5
_PAUSE_S_MAX: Final = 30.0
"""The restart backoff doubles up to this, and resets once a server has run this long."""
_CHUNK_BYTES: Final = 1 << 16


class Processes:
    """Runs one child process for each of ``nodes`` until ``stopped`` is set."""

    def __init__(self, nodes: Sequence[NodeSettings], stopped: asyncio.Event) -> None:
        self._stopped = stopped
        self._children = [_Child(node, stopped, self._on_change) for node in nodes]

    async def run(self) -> None:
        """Return when all children have exited. Raises CommandFailed if one cannot start."""
        asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, self._reload)
        with tempfile.TemporaryDirectory(prefix="kotoba-") as sockets:
            lives = [
                asyncio.create_task(child.keep_running(Path(sockets, str(place))))
                for place, child in enumerate(self._children)
            ]
            await self._stopped.wait()
            tell_manager(state="STOPPING")
            wait_s = self._children[0].settings.stop_wait_ms / 1000
            await asyncio.wait(lives, timeout=wait_s + STOP_S_MAX)
            self.kill()
            for outcome in await asyncio.gather(*lives, return_exceptions=True):
                if outcome is not None:
                    raise outcome

    def kill(self) -> None:
        """Kill all running children immediately."""
        for child in self._children:
            child.send(signal.SIGKILL)

    def _reload(self) -> None:
        """Forward SIGHUP, except to servers that it would end: those without TLS or still
        starting.
        """
        for child in self._children:
            if child.is_ready and child.settings.tls_cert is not None:
                child.send(signal.SIGHUP)

    def _on_change(self) -> None:
        if not self._stopped.is_set():
            self._report()
        elif all(child.is_drained for child in self._children):
            for child in self._children:
                child.close_stdin()

    def _report(self) -> None:
        """Notify systemd. The machine is ready when all its servers are."""
        said = {child.name: child.status for child in self._children}
        alike = set(said.values())
        status = alike.pop() if len(alike) == 1 else "; ".join(map(": ".join, said.items()))
        is_ready = all(child.is_ready for child in self._children)
        tell_manager(state="READY" if is_ready else None, status=status)


class _Child:
    """One supervised server, across its restarts."""

    def __init__(
        self, settings: NodeSettings, stopped: asyncio.Event, on_change: Callable[[], None]
    ) -> None:
        self.settings = settings
        self.name = settings.node_id
        self.status = "starting"
        self.is_ready = False
        self._stopped = stopped
        self._on_change = on_change
        self._has_started = False
        self._process: asyncio.subprocess.Process | None = None

    async def keep_running(self, notify: Path) -> None:
        """Run and restart the server. It reports its state to the sd_notify socket ``notify``."""
        loop = asyncio.get_running_loop()
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as heard:
                heard.bind(str(notify))
                loop.add_reader(heard, self._on_notification, heard)
                try:
                    await self._run_with_restarts(notify)
                finally:
                    loop.remove_reader(heard)
        except OSError as error:
            raise CommandFailed(f"{self.name} cannot be started: {error}") from None
        finally:
            self._stopped.set()
            self._on_change()

    @property
    def is_drained(self) -> bool:
        process = self._process
        return process is None or process.returncode is not None or self.status == DRAINED

    def close_stdin(self) -> None:
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.close()

    def send(self, number: signal.Signals) -> None:
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                self._process.send_signal(number)

    async def _run_with_restarts(self, notify: Path) -> None:
        pause = DoublingPause(_PAUSE_S_MIN, _PAUSE_S_MAX)
        while not self._stopped.is_set():
            began = time.monotonic()
            code = await self._run_once(notify)
            if self._stopped.is_set():
                return
            if code > 0 and not self._has_started:
                raise CommandFailed(f"{self.name} cannot start, so none runs", exit_code=code)
            if time.monotonic() - began > _PAUSE_S_MAX:
                pause.reset()
            pause_s = pause.take()
            self.is_ready = False
            self.status = f"ended by signal {-code}" if code < 0 else f"ended with code {code}"
            log.error("%s %s, and is started again in %g s", self.name, self.status, pause_s)
            self._on_change()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._stopped.wait(), pause_s)

    async def _run_once(self, notify: Path) -> int:
        """Run the server and return its exit code.

        Settings other than its name go through the environment, because all users can read a
        command line.
        """
        own = variables_of(self.settings, but="processes")
        process = self._process = await asyncio.create_subprocess_exec(
            *node_command({"node_id": self.name}),
            env={**node_environment(), **own, "NOTIFY_SOCKET": str(notify)},
            stdin=PIPE,
            stdout=PIPE,
            stderr=PIPE,
            start_new_session=True,  # only the supervisor receives Ctrl-C
        )
        log.info("%s runs as process %d", self.name, process.pid)
        stdin = process.stdin
        assert stdin is not None
        stopping = asyncio.create_task(self._stopped.wait())
        stopping.add_done_callback(
            lambda _: None if stdin.is_closing() else stdin.write(DRAIN_REQUEST)
        )
        try:
            await asyncio.gather(
                self._relay(process.stdout, sys.stdout), self._relay(process.stderr, sys.stderr)
            )
            return await process.wait()
        finally:
            stdin.close()
            stopping.cancel()

    def _on_notification(self, heard: socket.socket) -> None:
        self._has_started = True
        for line in heard.recv(_CHUNK_BYTES).decode(errors="replace").splitlines():
            self.is_ready |= line == "READY=1"
            if line.startswith("STATUS="):
                self.status = line.removeprefix("STATUS=")
        self._on_change()

    async def _relay(self, source: asyncio.StreamReader | None, target: TextIO) -> None:
        """Copy whole lines, so that the output of two servers does not interleave."""
        assert source is not None
        rest = b""
        while chunk := await source.read(_CHUNK_BYTES):
            *lines, rest = (rest + chunk).split(b"\n")
            with contextlib.suppress(OSError):  # the reader of our output is gone
                target.writelines(self._prefixed(line.decode(errors="replace")) for line in lines)
                target.flush()

    def _prefixed(self, line: str) -> str:
        has_json = self.settings.log_format == "json" or self.settings.query_log_stdout
        if has_json and line.startswith('{"'):
            return f'{{"process": "{self.name}", {line[1:]}\n'
        return f"{self.name} | {line}\n"
