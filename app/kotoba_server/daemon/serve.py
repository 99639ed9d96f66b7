"""Server main loop of ``kotoba-cluster``: startup, and graceful shutdown on a signal."""

import asyncio
import gc
import logging
import os
import sys
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from cluster_core.common.scheduling.supervision import spawn
from cluster_core.errors import Refused
from cluster_core.migrations.ignored_credentials import refuse_ignored_credentials
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.composition import Mode, Running, running
from kotoba_server.daemon.drain import DRAIN_REQUEST, DRAINED
from kotoba_server.daemon.multi_process import check_folders, nodes_of
from kotoba_server.daemon.process import run_process, say, stop_on_signals
from kotoba_server.daemon.systemd import tell_manager
from kotoba_server.logs import configure_logs
from kotoba_server.private_files import write_privately
from kotoba_server.settings import (
    NodeSettings,
    SettingError,
    load_settings,
    unknown_variable_warnings,
)
from kotoba_server.tls import NodeTls

if TYPE_CHECKING:
    from cluster_core.cluster import KotobaCluster
    from kotoba_server.query_log import QueryLog

__all__ = ["serve"]

log = logging.getLogger("kotoba.server")

_FIRST_REMINDER_S: Final = 3.0
_REMINDER_S: Final = 15.0
"""Interval at which a server that is not ready repeats what it is waiting for."""


def serve(given: dict[str, Any], *, is_standalone: bool = False) -> None:
    """Run the server that the settings describe; return after a graceful stop."""
    try:
        settings = load_settings(NodeSettings, given)
        check_folders(settings)
        nodes = [] if settings.processes is None else nodes_of(settings)
        for node in nodes or [settings]:  # before anything is written, even a permission
            refuse_ignored_credentials(node.data_path, node.cluster_config().keys)
    except (SettingError, Refused) as error:
        raise CommandFailed(str(error), exit_code=2) from None
    write_privately()
    configure_logs(settings.log_level, settings.log_format)
    for warning in unknown_variable_warnings(os.environ):
        log.warning("%s", warning)
    if nodes:
        asyncio.run(_serve_machine(settings, nodes))
    else:
        run_process(settings, partial(_serve, settings, Mode(is_standalone)))


async def _serve_machine(settings: NodeSettings, nodes: list[NodeSettings]) -> None:
    from kotoba_server.daemon.supervisor import Processes

    stopped = asyncio.Event()
    processes = Processes(nodes, stopped)
    stop_on_signals(stopped, processes.kill)
    if settings.stop_on_stdin_eof:
        await _Stdin(stopped).watch()
    await processes.run()


async def _serve(
    settings: NodeSettings, mode: Mode, tls: NodeTls | None, query_log: QueryLog | None
) -> None:
    stopped = asyncio.Event()
    stop_on_signals(stopped)
    stdin = _Stdin(stopped)
    if settings.stop_on_stdin_eof:
        await stdin.watch()
    async with running(settings, mode, tls, query_log, say) as server:
        announcing = spawn(_announce(server.cluster, settings))
        try:
            await stopped.wait()
        finally:
            announcing.cancel()
        await _wind_down(server)
        await stdin.wait_for_siblings()
    say("stopped")


async def _wind_down(server: Running) -> None:
    tell_manager(state="STOPPING")
    if wait_ms := server.settings.stop_wait_ms:
        await server.cluster.lifecycle.wait_until_dispensable(wait_ms / 1000)
    say("stopping: handing over leaderships, finishing requests in flight")
    await server.drain()


class _Stdin(asyncio.Protocol):
    """The pipe from the parent process. Its end stops the server, as does a drain request."""

    def __init__(self, stopped: asyncio.Event) -> None:
        self._stopped = stopped
        self._closed = asyncio.Event()
        self._has_siblings = False

    async def watch(self) -> None:
        await asyncio.get_running_loop().connect_read_pipe(lambda: self, sys.stdin)

    def data_received(self, data: bytes) -> None:
        if data == DRAIN_REQUEST:
            self._has_siblings = True
            self._stopped.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._closed.set()
        self._stopped.set()

    async def wait_for_siblings(self) -> None:
        """Wait until all servers of ``--processes`` have drained: their commits need a quorum."""
        if self._has_siblings:
            tell_manager(status=DRAINED)
            await self._closed.wait()


async def _announce(cluster: KotobaCluster, settings: NodeSettings) -> None:
    """Report when the server is ready and, periodically until then, what is missing.

    Refusals do not count: ``systemctl start`` must not wait for an identity provider.
    """
    from cluster_core.server.health import readiness_of

    loop = asyncio.get_running_loop()
    began = loop.time()
    remind_at = began + _FIRST_REMINDER_S
    ready = readiness_of(cluster.observed)
    if not ready.joined:  # systemd may start its peers only after it
        tell_manager(state="READY", status="waiting for a cluster")
    while not (ready := readiness_of(cluster.observed)).is_ready:
        if ready.joined and loop.time() >= remind_at:  # bootstrap logs its own obstacles
            remind_at += _REMINDER_S
            missing = "; ".join(ready.missing) or "not ready yet"
            say(f"still waiting: {missing}")
            tell_manager(status=missing)
        await asyncio.sleep(0.05)
    status = await cluster.get_status()
    names = ", ".join(member.node_id for member in status.membership.nodes)
    tell_manager(state="READY", status=f"cluster of {names}")
    say(f"ready in {loop.time() - began:.1f} s: cluster of {names}; see {settings.url}")
    # Objects alive now live as long as the process, so the garbage collector can skip them.
    gc.collect()
    gc.freeze()
