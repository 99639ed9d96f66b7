"""The server process of ``kotobadb.open``. It runs for as long as it has an opener.

Its one request is a ``_Request``, and its reply a ``Manifest`` or an error.
"""

import asyncio
import gc
import json
import os
import sys
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path
from threading import Thread
from typing import IO, TYPE_CHECKING, Any, Final, NamedTuple

from cluster_core.common.scheduling.supervision import spawn
from kotoba_server.client_settings import SettingError
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.child_servers import Reply, hide_variables, start_server, take_reply_pipe
from kotoba_server.daemon.composition import Mode
from kotoba_server.daemon.process import run_process, stop_on_signals
from kotoba_server.private_files import give_to_owner, write_privately
from kotoba_server.settings import NodeSettings
from kotoba_server.standalone.abandoned_loads import give_up_abandoned, watch_loads
from kotoba_server.standalone.folder import CannotOpen, Manifest, SharedFolder, try_lock
from kotoba_server.standalone.options import OPENED, as_keywords, explicit_settings, values_of
from kotoba_server.standalone.store_checks import refuse_if_served, stored_settings

if TYPE_CHECKING:
    from cluster_core.cluster import KotobaCluster
    from kotoba_server.query_log import QueryLog
    from kotoba_server.tls import NodeTls

__all__ = ["main"]

_POLL_S: Final = 0.05
_READY_POLL_S: Final = 0.005
_READY_S_MAX: Final = 600
_UPGRADE_S_MAX: Final = 10


class _Request(NamedTuple):
    folder: str | None
    key: str
    given: dict[str, Any]
    lock: int = -1
    """The inherited descriptor of the folder's file ``server``."""
    preferred: dict[str, Any] | None = None
    """The settings of a server that has crashed."""


def main() -> None:
    reply = take_reply_pipe()
    if not (line := sys.stdin.readline()):
        return  # the opener was killed
    request = _Request(**json.loads(line))
    hide_variables()
    write_privately()
    try:
        if request.folder is None:
            Thread(target=_exit_with_opener, daemon=True).start()
            _run(request, reply, {}, None)
        else:
            path = Path(request.folder)
            refuse_if_served(path)
            stored = stored_settings(path, request.given)
            _run(request, reply, stored, _Watch(SharedFolder(path), request.lock))
            give_to_owner(path)
    except (CannotOpen, CommandFailed, SettingError, OSError) as error:
        reply({"error": as_keywords(str(error))})
        os._exit(1)
    os._exit(0)  # The last opener is waiting, and the store is closed.


def _exit_with_opener() -> None:
    os.read(sys.stdin.fileno(), 1)
    os._exit(0)  # Nothing in memory is worth an orderly stop.


class _Watch:
    """The server's side of the locks of ``standalone/folder.py``."""

    def __init__(self, folder: SharedFolder, lock: int) -> None:
        os.set_inheritable(lock, False)
        self.folder: Final = folder
        # Only the end of the process releases these locks.
        self._server: IO[bytes] = open(lock, "ab", buffering=0, closefd=False)  # noqa: SIM115
        self._openers = os.open(folder.state / "openers", os.O_RDWR)

    def publish(self, manifest: Manifest) -> None:
        content = json.dumps(manifest._asdict()).encode()
        if self._server.write(content) != len(content):
            raise CannotOpen(f"cannot open {self.folder.path}: no space left on device")

    async def run(self, stopped: asyncio.Event) -> None:
        with suppress(OSError):  # Without this watch, nothing would ever stop the server.
            while self.folder.contains("server", self._server):
                if not stopped.is_set() and try_lock(self._openers):
                    self._server.truncate(0)
                    stopped.set()
                await asyncio.sleep(_POLL_S)
        # The store writes by path, so even an orderly stop could damage a new graph at that path.
        os._exit(1)


def _run(request: _Request, reply: Reply, stored: dict[str, Any], watch: _Watch | None) -> None:
    own = {"data_dir": request.folder, "admin_key": request.key}
    settings = explicit_settings(OPENED | request.given | stored | own)
    serve = partial(_serve, settings, request, reply, watch)
    run_process(settings, serve, has_folder=watch is not None)


async def _serve(
    settings: NodeSettings,
    request: _Request,
    reply: Reply,
    watch: _Watch | None,
    _tls: NodeTls | None,
    query_log: QueryLog | None,
) -> None:
    stopped = asyncio.Event()
    stop_on_signals(stopped)
    mode = Mode(is_standalone=True, is_in_memory=watch is None, admin_is_owner=True)
    async with AsyncExitStack() as stack:
        if watch is not None:
            stack.callback(spawn(watch.run(stopped)).cancel)
        server = await start_server(stack, settings, mode, query_log, request.preferred)
        await _wait_ready(server.cluster, stopped)
        await _wait_upgraded(server.cluster)
        manifest = Manifest(request.folder, request.given, values_of(server.settings))
        if watch is not None:
            await give_up_abandoned(server.cluster, watch.folder)
            stack.callback(spawn(watch_loads(server.cluster, watch.folder)).cancel)
            watch.publish(manifest)
        reply(manifest._asdict())
        gc.freeze()  # These objects live as long as the process.
        await stopped.wait()
        await server.drain(patience_s=0)  # A forgotten session must not delay the last opener.


async def _wait_ready(cluster: KotobaCluster, stopped: asyncio.Event) -> None:
    """Wait for a recovery, but not for a fault that only the user can end."""
    deadline = asyncio.get_running_loop().time() + _READY_S_MAX
    while not (readiness := await cluster.readiness()).is_ready:
        view = cluster.observed
        if view.storage_state == "full" and view.has_replicas:
            return  # reads work, and each write says why it does not
        is_late = asyncio.get_running_loop().time() > deadline
        if stopped.is_set() or is_late or view.storage_state != "ok" or view.fatal_failures:
            raise CannotOpen(f"the server is not ready: {'; '.join(readiness.missing)}")
        await asyncio.sleep(_READY_POLL_S)


async def _wait_upgraded(cluster: KotobaCluster) -> None:
    """Wait for the newest cluster version, which a short script would otherwise never see.

    A folder that cannot be upgraded, as on a full disk, opens with the features that it has.
    """
    version = cluster.node.cluster_version
    newest = version.status().supported_version
    with suppress(TimeoutError):
        async with asyncio.timeout(_UPGRADE_S_MAX):
            while version.current < newest and cluster.observed.storage_state == "ok":  # noqa: ASYNC110
                await asyncio.sleep(_POLL_S)
