"""The process of one server: its limits, data folder, logs, event loop and signals."""

import asyncio
import logging
import os
import signal
import sys
from collections.abc import Callable, Coroutine
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from cluster_core.common.liveness_file import exit_when_lost
from cluster_core.common.resources.descriptors import raise_limit
from cluster_core.common.versioning.data_format import check_folder
from cluster_core.errors import StorageDamaged, StorageFailed
from cluster_core.migrations import migrate, needs_migration
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.process_memory import limit_arenas
from kotoba_server.daemon.query_log import open_query_log
from kotoba_server.logs import configure_logs
from kotoba_server.private_files import close_to_others
from kotoba_server.settings import NodeSettings
from kotoba_server.tls import BadCertificate, NodeTls, TlsFiles
from kotoba_server.traces import start_traces

if TYPE_CHECKING:
    from kotoba_server.query_log import QueryLog

__all__ = ["run_process", "say", "stop_on_signals"]

log = logging.getLogger("kotoba.server")

_STORE_FILE: Final = "CURRENT"
"""Present in every folder that holds a RocksDB store."""


def run_process(
    settings: NodeSettings,
    main: Callable[[NodeTls | None, QueryLog | None], Coroutine[Any, Any, None]],
    *,
    has_folder: bool = True,
) -> None:
    """Prepare this process for a server, and run ``main``. Raises CommandFailed."""
    tls = _tls(settings)
    is_outdated = has_folder and _check_data_path(settings.data_path)
    raise_limit()
    limit_arenas()
    # A restore imports numpy, which would start a thread per core for linear algebra.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    configure_logs(settings.log_level, settings.log_format)
    if has_folder:
        _close_data_path(settings.data_path)
        if is_outdated:
            _migrate(settings.data_path)
        exit_when_lost()
    send_last_traces = _start_traces(settings.node_id)
    try:
        with (
            open_query_log(settings) as query_log,
            asyncio.Runner(loop_factory=_loop_factory()) as runner,
        ):
            runner.run(main(tls, query_log))
    finally:
        send_last_traces()


def _tls(settings: NodeSettings) -> NodeTls | None:
    if settings.tls_cert is None or settings.tls_key is None:
        return None
    authorities = settings.tls_ca if settings.peer_address else None
    files = TlsFiles(settings.tls_cert, settings.tls_key, authorities, settings.tls_shared_name)
    cert, key = settings.client_tls_cert, settings.client_tls_key
    client_facing = TlsFiles(cert, key, option="--client-tls") if cert and key else None
    try:
        return NodeTls(files, settings.node_id, client_facing)
    except BadCertificate as error:
        raise CommandFailed(str(error), exit_code=2) from None


def _start_traces(node_id: str) -> Callable[[], None]:
    try:
        return start_traces(node_id)
    except ImportError as error:
        raise CommandFailed(
            f"OTEL_* variables ask for traces, and {error.name} is not installed: "
            "pip install 'kotoba-db-cluster[telemetry]'",
            exit_code=2,
        ) from None


def _loop_factory() -> Any:
    try:
        from kotoba_server.peers.dns import LookupLoop
    except ImportError:  # uvloop does not exist for every platform
        return None
    return LookupLoop


def stop_on_signals(stopped: asyncio.Event, last: Callable[[], None] = lambda: None) -> None:
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        # A shell without job control deliberately ignores SIGINT for background processes.
        if signal.getsignal(number) is not signal.SIG_IGN:
            loop.add_signal_handler(number, _stop_or_exit, stopped, number, last)


def _stop_or_exit(stopped: asyncio.Event, number: int, last: Callable[[], None]) -> None:
    if stopped.is_set():
        say("stopping at once")
        last()
        os._exit(128 + number)
    stopped.set()


def say(line: str) -> None:
    try:
        print(line, flush=True)
    except OSError:  # the reader of stdout is gone; keep running
        sys.stdout = open(os.devnull, "w")  # noqa: SIM115


def _migrate(path: Path) -> None:
    """Runs before the signal handlers are installed, so that a signal interrupts it."""
    try:
        migrate(path)
    except StorageFailed as error:
        raise CommandFailed(f"cannot start: {error}") from None


def _check_data_path(path: Path) -> bool:
    """Return True if the folder needs a migration. Finding that out opens its store."""
    try:
        if not (is_outdated := needs_migration(path)):
            with suppress(StorageDamaged):  # the server repairs or reports it
                check_folder(path)
    except StorageFailed as error:
        raise CommandFailed(f"cannot start: {error}") from None
    probe = path / ".writable"
    try:
        path.mkdir(parents=True, exist_ok=True)
        probe.touch()
        probe.unlink()
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise CommandFailed(f"--data-dir: cannot write in {path}: {why}", exit_code=2) from None
    return is_outdated


def _close_data_path(path: Path) -> None:
    """Remove other users' permissions from an existing data folder.

    A non-empty folder without a store is left alone, so that a mistake cannot lock ``/tmp``.
    """
    try:
        found = list(path.iterdir())
        is_ours = not found or path / _STORE_FILE in found
        closed = close_to_others(path.resolve(), *found) if is_ours else []
    except OSError as error:
        log.warning("others may read what is in %s: %s", path, error.strerror)
        return
    if closed:
        log.warning("%s was open to other users of this machine, and is not any more", path)
