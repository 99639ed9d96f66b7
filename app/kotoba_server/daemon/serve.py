"""Server main loop of ``kotoba-cluster``: startup, wiring and graceful shutdown on a signal."""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import random
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, cast

from cluster_core.common.release import VERSION
from cluster_core.common.resources.descriptors import raise_limit
from cluster_core.common.scheduling.supervision import Supervisor, spawn
from cluster_core.common.versioning.data_format import check_folder
from cluster_core.errors import CannotListen, KotobaError, StorageDamaged, StorageFailed
from cluster_core.server.migration import migrate, needs_migration
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.drain import DRAIN_REQUEST, DRAINED, drain
from kotoba_server.daemon.exposure import is_exposed, missing_defences, way_past_keys
from kotoba_server.daemon.multi_process import check_folders, nodes_of
from kotoba_server.daemon.process_memory import ProcessMemory, limit_arenas
from kotoba_server.daemon.query_log import open_query_log
from kotoba_server.daemon.systemd import tell_manager
from kotoba_server.gateway.dialled_routing import DialledRouting
from kotoba_server.logs import configure_logs
from kotoba_server.plugins.protocol import LoadFailed
from kotoba_server.private_files import close_to_others, write_privately
from kotoba_server.settings import NodeSettings, SettingError, load_settings
from kotoba_server.settings.listing import listed_settings
from kotoba_server.settings.oidc import read_oidc_file
from kotoba_server.settings.uniform import uniform_settings
from kotoba_server.tls import BadCertificate, NodeTls, TlsFiles
from kotoba_server.traces import start_traces

if TYPE_CHECKING:
    from cluster_core.cluster import KotobaCluster
    from kotoba_server.gateway.access.tokens import SingleSignOn
    from kotoba_server.gateway.main import Gateway
    from kotoba_server.http.server import ProtocolFactory
    from kotoba_server.peers.transport import HttpTransport
    from kotoba_server.plugins.startup import Plugins
    from kotoba_server.query_log import QueryLog

__all__ = ["serve"]

log = logging.getLogger("kotoba.server")

_STORE_FILE: Final = "CURRENT"
"""Present in every folder that holds a RocksDB store."""

_FIRST_REMINDER_S: Final = 3.0
_REMINDER_S: Final = 15.0
"""Interval at which a server that is not ready repeats what it is waiting for."""


def serve(given: dict[str, Any]) -> None:
    """Run the server that the settings describe; return after a graceful stop."""
    try:
        settings = load_settings(NodeSettings, given)
        check_folders(settings)
        nodes = [] if settings.processes is None else nodes_of(settings)
    except SettingError as error:
        raise CommandFailed(str(error), exit_code=2) from None
    write_privately()
    if nodes:
        configure_logs(settings.log_level, settings.log_format)
        asyncio.run(_serve_machine(settings, nodes))
    else:
        _run_node(settings)


async def _serve_machine(settings: NodeSettings, nodes: list[NodeSettings]) -> None:
    from kotoba_server.daemon.supervisor import Processes

    stopped = asyncio.Event()
    processes = Processes(nodes, stopped)
    _stop_on_signals(stopped, processes.kill)
    if settings.stop_on_stdin_eof:
        await _Stdin(stopped).watch()
    await processes.run()


def _run_node(settings: NodeSettings) -> None:
    tls = _tls(settings)
    _check_data_path(settings.data_path)
    raise_limit()
    limit_arenas()
    # A restore imports numpy, which would start a thread per core for linear algebra.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    configure_logs(settings.log_level, settings.log_format)
    _close_data_path(settings.data_path)
    _migrate(settings.data_path)
    send_last_traces = _start_traces(settings.node_id)
    try:
        with (
            open_query_log(settings) as query_log,
            asyncio.Runner(loop_factory=_loop_factory()) as runner,
        ):
            runner.run(_serve(settings, tls, query_log))
    finally:
        send_last_traces()


def _import_server(settings: NodeSettings) -> None:
    """Import the server's modules. They are never freed, so the garbage collector skips them."""
    gc.disable()
    import_module("cluster_core.cluster")
    import_module("kotoba_server.gateway.main")
    if settings.column_cache_bytes or settings.bolt_address is not None:
        # Otherwise the first statement loads the Cypher engine, and delays heartbeats meanwhile.
        import_module("cluster_core.coordinator.statements.execution.statements")
    gc.freeze()
    gc.enable()


def _start_traces(node_id: str) -> Callable[[], None]:
    try:
        return start_traces(node_id)
    except ImportError as error:
        raise CommandFailed(
            f"OTEL_* variables ask for traces, and {error.name} is not installed: "
            "pip install 'kotoba-db-cluster[telemetry]'",
            exit_code=2,
        ) from None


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


def _loop_factory() -> Any:
    try:
        from kotoba_server.peers.dns import LookupLoop
    except ImportError:  # uvloop does not exist for every platform
        return None
    return LookupLoop


async def _serve(settings: NodeSettings, tls: NodeTls | None, query_log: QueryLog | None) -> None:
    stopped = asyncio.Event()
    _stop_on_signals(stopped)
    stdin = _Stdin(stopped)
    if settings.stop_on_stdin_eof:
        await stdin.watch()
    transport = _transport(settings, tls)
    try:
        bound = await transport.bind(settings.address)
        if settings.bolt_address is not None:
            bound += await transport.bind_beside(settings.bolt_address, _bolt_of(transport))
        lacks = _check_exposure(settings, bound)
        wants_keys = is_exposed(bound) and not settings.insecure
        _import_server(settings)
        sign_on, plugins = _single_sign_on(settings), _plugins(settings)
        cluster = _compose(
            settings,
            transport,
            tls,
            lacks,
            sign_on,
            query_log,
            plugins=plugins,
            wants_keys=wants_keys,
        )
        if tls is not None:
            tls.on_refused = cluster.report_certificate
        _print_introduction(settings, _insecurity(lacks))
        if plugins is not None:
            _say(f"  plugins in    {settings.plugins_dir}")
            _say(
                f"  they define   {', '.join(await plugins.register(cluster.memory)) or 'nothing'}"
            )
        await cluster.start(settings.address)
    except LoadFailed as error:
        raise CommandFailed(f"--plugins-dir: {error}", exit_code=2) from None
    except CannotListen as error:
        options = {settings.address: "--address", settings.bolt_address: "--bolt-address"}
        option = options.get(error.extra["address"], "--peer-address")
        raise CommandFailed(f"{option}: {error}", exit_code=2) from None
    except KotobaError as error:
        raise CommandFailed(f"cannot start: {error}") from None
    following = _follow_certificates(tls, transport.supervisor)
    refreshing = transport.supervisor.start("signing keys", sign_on.run) if sign_on else None
    announcing = spawn(_announce(cluster, settings))
    try:
        await stopped.wait()
        announcing.cancel()
        await _wind_down(cluster, transport, settings.stop_wait_ms)
        await stdin.wait_for_siblings()
    finally:
        announcing.cancel()
        following.cancel()
        if refreshing is not None:
            refreshing.cancel()
        await cluster.stop()
    _say("stopped")


async def _wind_down(cluster: KotobaCluster, transport: HttpTransport, wait_ms: int) -> None:
    tell_manager(state="STOPPING")
    if wait_ms:
        await cluster.lifecycle.wait_until_dispensable(wait_ms / 1000)
    _say("stopping: handing over leaderships, finishing requests in flight")
    await drain(cluster, cast("Gateway", transport.app), transport.client_server)


def _check_exposure(settings: NodeSettings, bound: list[str]) -> list[str]:
    """Return the protections that an exposed server lacks. Raises CommandFailed if it lacks any and
    ``--insecure`` is not given.
    """
    missing = missing_defences(settings) if is_exposed(bound) else []
    if not missing or settings.insecure:
        return missing
    raise CommandFailed(
        f"other machines would reach this server: add {'; '.join(missing)}; or --insecure to do "
        "without",
        exit_code=2,
    )


def _insecurity(lacks: list[str]) -> list[str]:
    """Return the warning that stays active while the server runs."""
    return lacks and [f"insecure: reachable from other machines without {'; '.join(lacks)}"]


def _follow_certificates(tls: NodeTls | None, supervisor: Supervisor) -> asyncio.Future[None]:
    loop = asyncio.get_running_loop()
    if tls is None:
        return loop.create_future()
    loop.add_signal_handler(signal.SIGHUP, tls.reload)
    return supervisor.start("certificate reload", tls.follow)


def _single_sign_on(settings: NodeSettings) -> SingleSignOn | None:
    if settings.oidc_file is None:
        return None
    from kotoba_server.gateway.access.tokens import SingleSignOn
    from kotoba_server.peers.http_get import http_get, trust_also

    trusted = trust_also(settings.oidc_ca) if settings.oidc_ca else None
    proxy = settings.oidc_proxy.get_secret_value() if settings.oidc_proxy else None
    fetch = partial(http_get, trusted=trusted, proxy=proxy)
    return SingleSignOn(read_oidc_file(settings.oidc_file), fetch)


def _plugins(settings: NodeSettings) -> Plugins | None:
    if settings.plugins_dir is None:
        return None
    from kotoba_server.plugins.startup import Plugins

    return Plugins(
        settings.plugins_dir, settings.plugin_memory_bytes_max, settings.plugin_variables
    )


def _transport(settings: NodeSettings, tls: NodeTls | None) -> HttpTransport:
    # Imported late, so that a wrong option is reported before half a second of imports.
    from kotoba_server.peers.transport import HttpTransport

    secret, accepted = settings.cluster_secret, settings.accepted_secret
    return HttpTransport(
        secret=secret.get_secret_value() if secret else "",
        accepted_secret=accepted.get_secret_value() if accepted else "",
        config=settings.cluster_config().raft,
        random=random.Random(),
        peer_address=settings.peer_address,
        tls=tls,
    )


def _bolt_of(transport: HttpTransport) -> ProtocolFactory:
    """Return the Bolt connection factory. It uses the HTTP gateway, which is set before any client
    can connect.
    """
    from kotoba_server.bolt.connection import BoltConnection

    return lambda *server: BoltConnection(cast("Gateway", transport.app), *server)


def _dialled_routing(settings: NodeSettings) -> DialledRouting | None:
    listening, advertised = settings.bolt_address, settings.bolt_advertised
    if settings.bolt_routing == "servers" or listening is None or advertised is None:
        return None
    internal = settings.advertised if settings.bolt_routing == "internal" else None
    return DialledRouting(listening, advertised, internal)


def _compose(
    settings: NodeSettings,
    transport: HttpTransport,
    tls: NodeTls | None,
    lacks: list[str],
    sign_on: SingleSignOn | None,
    query_log: QueryLog | None,
    *,
    plugins: Plugins | None,
    wants_keys: bool,
) -> KotobaCluster:
    from cluster_core.cluster import KotobaCluster
    from cluster_core.server.diagnostics import Certificate, Surroundings
    from kotoba_server.gateway.main import create_app
    from kotoba_server.peers.http_get import http_get
    from kotoba_server.peers.standby_client import HttpPrimaryClient

    uniform = uniform_settings(settings)

    def surroundings() -> Surroundings:
        known = Surroundings(lacks, keys_bypassed=bool(keys_bypassed()), uniform_settings=uniform)
        known.is_in_pod = "KUBERNETES_SERVICE_HOST" in os.environ
        if tls is not None:
            known.certificate = Certificate(
                int(tls.left_s),
                is_refused=tls.problem is not None,
                is_external=bool(settings.tls_shared_name or settings.client_tls_cert),
            )
        if sign_on is not None:
            known.oidc_fingerprint, known.oidc_problems = sign_on.fingerprint, sign_on.problems()
        if query_log is not None:
            known.query_log_problem = query_log.problem()
        if plugins is not None:
            known.plugins_fingerprint = plugins.fingerprint
        return known

    def refusals() -> list[str]:
        providers = sign_on.providers if sign_on else []
        causes = {
            "query_log": query_log is not None and query_log.problem() is not None,
            "no_credentials": (wants_keys or sign_on is not None) and not has_keys(),
            "certificate": tls is not None and tls.left_s <= 0,
            "signing_keys": any(provider.refuses_all_tokens for provider in providers),
        }
        return [cause for cause, applies in causes.items() if applies]

    cluster = KotobaCluster(
        settings.node_id,
        settings.cluster_config(),
        data_dir=settings.data_path,
        peers=settings.peers,
        advertise=settings.advertise,
        peer_address=settings.peer_advertised,
        bolt_address=settings.bolt_advertised,
        transport=transport,
        other_cluster=HttpPrimaryClient(
            settings.primary_addresses, settings.primary_key, settings.primary_ca
        ),
        surroundings=surroundings,
        refusals=refusals,
        is_balanced=settings.bolt_routing == "dialled",
        http_get=http_get,
        settings=lambda: listed_settings(settings),
    )
    cluster.memory.process = ProcessMemory()

    def has_keys() -> bool:
        return cluster.identify(None, may_be_old=True) is None

    def keys_bypassed() -> list[str]:
        return way_past_keys(settings) if has_keys() else []

    def cautions() -> list[str]:
        return [
            *_insecurity(lacks),
            *(tls.cautions() if tls else []),
            *keys_bypassed(),
            *cluster.cautions(),
        ]

    transport.app = gateway = create_app(
        cluster,
        forward_default=settings.forward,
        hosts=settings.hosts,
        allowed_origins=settings.allowed_origins,
        dialled_routing=_dialled_routing(settings),
        root_path=settings.root_path or "",
        trusted_proxies=settings.trusted_proxies,
        cautions=cautions,
        query_log=query_log,
        wants_keys=wants_keys,
        sign_on=sign_on,
        certificate_expires_at=lambda: None if tls is None else tls.expires_at,
    )
    transport.prompt = gateway.prompt
    return cluster


def _stop_on_signals(stopped: asyncio.Event, last: Callable[[], None] = lambda: None) -> None:
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        # A shell without job control deliberately ignores SIGINT for background processes.
        if signal.getsignal(number) is not signal.SIG_IGN:
            loop.add_signal_handler(number, _stop_or_exit, stopped, number, last)


def _stop_or_exit(stopped: asyncio.Event, number: int, last: Callable[[], None]) -> None:
    if stopped.is_set():
        _say("stopping at once")
        last()
        os._exit(128 + number)
    stopped.set()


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
            _say(f"still waiting: {missing}")
            tell_manager(status=missing)
        await asyncio.sleep(0.05)
    status = await cluster.get_status()
    names = ", ".join(member.node_id for member in status.membership.nodes)
    tell_manager(state="READY", status=f"cluster of {names}")
    _say(f"ready in {loop.time() - began:.1f} s: cluster of {names}; see {settings.url}")
    # Objects alive now live as long as the process, so the garbage collector can skip them.
    gc.collect()
    gc.freeze()


def _print_introduction(settings: NodeSettings, cautions: list[str]) -> None:
    _say(f"kotoba-db-cluster {VERSION}: {settings.node_id}")
    _say(f"  listening on  {settings.url.partition(':')[0]}://{settings.address}")
    if settings.advertised != settings.address:
        _say(f"  reachable at  {settings.url}")
    if settings.bolt_address is not None:
        _say(f"  for drivers   {settings.bolt_url}")
    else:
        _say("  for drivers   Bolt is off; --bolt-address turns it on")
    if settings.peer_address is not None:
        _say(f"  for peers at  {settings.peer_advertised}")
    _say(f"  data in       {settings.data_path}")
    if settings.query_log_dir is not None:
        _say(f"  query log in  {settings.query_log_dir}")
    if settings.query_log_stdout:
        _say("  query log on  standard output")
    own = settings.peer_advertised or settings.advertised
    peers = [peer for peer in settings.peers if peer != own]
    if peers:
        _say(f"  peers         {', '.join(peers)}")
    for caution in cautions:
        log.warning("%s", caution)


def _say(line: str) -> None:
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


def _check_data_path(path: Path) -> None:
    try:
        if not needs_migration(path):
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
