"""Composition root: builds one server from its settings, and runs it in the current event loop."""

import asyncio
import gc
import logging
import os
import random
import signal
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import cache, partial
from importlib import import_module
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from cluster_core.common.release import VERSION
from cluster_core.common.scheduling.supervision import Supervisor, spawn
from cluster_core.errors import CannotListen, KotobaError
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.bolt_port import DefaultBolt
from kotoba_server.daemon.drain import DRAIN_S, drain
from kotoba_server.daemon.exposure import is_exposed, missing_defences
from kotoba_server.daemon.process_memory import ProcessMemory
from kotoba_server.gateway.dialled_routing import DialledRouting
from kotoba_server.plugins.protocol import LoadFailed
from kotoba_server.settings import NodeSettings
from kotoba_server.settings.listing import listed_settings
from kotoba_server.settings.oidc import read_oidc_file
from kotoba_server.settings.uniform import uniform_settings
from kotoba_server.tls import NodeTls

if TYPE_CHECKING:
    from cluster_core.cluster import KotobaCluster
    from kotoba_server.gateway.access.tokens import SingleSignOn
    from kotoba_server.gateway.main import Gateway
    from kotoba_server.peers.transport import HttpTransport
    from kotoba_server.plugins.startup import Plugins
    from kotoba_server.query_log import QueryLog

__all__ = ["Mode", "Running", "running"]

log = logging.getLogger("kotoba.server")

_API_DELAY_S: Final = 5.0


class Mode(NamedTuple):
    """The choices of the program that starts a server. No operator's setting makes them."""

    is_standalone: bool = False
    """No cluster can be searching for the server. It loads its rarer routes after its start."""
    is_in_memory: bool = False
    admin_is_owner: bool = False
    """As in ``KeyConfig``."""


class Running(NamedTuple):
    settings: NodeSettings
    cluster: KotobaCluster
    transport: HttpTransport

    async def drain(self, patience_s: float = DRAIN_S) -> None:
        gateway = cast("Gateway", self.transport.app)
        await drain(self.cluster, gateway, self.transport.client_server, patience_s)


@asynccontextmanager
async def running(
    settings: NodeSettings,
    mode: Mode,
    tls: NodeTls | None = None,
    query_log: QueryLog | None = None,
    say: Callable[[str], None] = log.debug,
) -> AsyncIterator[Running]:
    """Yield a server that listens, but may not be ready. Raises CommandFailed."""
    transport = _transport(settings, tls)
    default_bolt = DefaultBolt(settings)
    try:
        bound = await transport.bind(settings.address)
        bind_bolt = partial(_bind_bolt, transport)
        if settings.bolt_address is not None:
            bound += await bind_bolt(settings.bolt_address)
        elif default_bolt.applies:
            address = await default_bolt.bind(bind_bolt)
            settings = settings.model_copy(update={"bolt_address": address})
        lacks = _check_exposure(settings, bound)
        wants_keys = is_exposed(bound) and not settings.insecure
        _import_server(
            with_engine=bool(settings.column_cache_bytes or settings.bolt_address),
            is_standalone=mode.is_standalone,
        )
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
            mode=mode,
            notices=default_bolt.cautions,
        )
        if tls is not None:
            tls.on_refused = cluster.report_certificate
        _print_introduction(settings, [*_insecurity(lacks), *default_bolt.cautions], say)
        if plugins is not None:
            say(f"  plugins in    {settings.plugins_dir}")
            say(f"  they define   {', '.join(await plugins.register(cluster.memory)) or 'nothing'}")
        if not mode.is_in_memory:
            default_bolt.save()
        await cluster.start(settings.address)
    except LoadFailed as error:
        raise CommandFailed(f"--plugins-dir: {error}", exit_code=2) from None
    except CannotListen as error:
        await transport.close()
        options = {settings.address: "--address", settings.bolt_address: "--bolt-address"}
        option = options.get(error.extra["address"], "--peer-address")
        raise CommandFailed(f"{option}: {error}", exit_code=2) from error
    except KotobaError as error:
        raise CommandFailed(f"cannot start: {error}") from None
    following = _follow_certificates(tls, transport.supervisor)
    refreshing = transport.supervisor.start("signing keys", sign_on.run) if sign_on else None
    loading = spawn(_load_api_soon(cast("Gateway", transport.app)))
    try:
        yield Running(settings, cluster, transport)
    finally:
        loading.cancel()
        following.cancel()
        if refreshing is not None:
            refreshing.cancel()
        await cluster.stop()


async def _load_api_soon(gateway: Gateway) -> None:
    """Load the deferred routes unasked, before an upgrade of the package can replace them."""
    await asyncio.sleep(_API_DELAY_S)
    await gateway.load_api()


@cache  # Later servers of a process must not freeze the earlier ones.
def _import_server(*, with_engine: bool, is_standalone: bool) -> None:
    """Import the server's modules. They are never freed, so the garbage collector skips them."""
    gc.disable()
    import_module("cluster_core.cluster")
    import_module("kotoba_server.gateway.main")
    if not is_standalone:
        import_module("kotoba_server.gateway.api")
        import_module("kotoba_server.peers.outgoing")
    if with_engine:
        # Otherwise the first statement loads the Cypher engine, and delays heartbeats meanwhile.
        import_module("cluster_core.coordinator.statements.execution.statements")
    gc.freeze()
    gc.enable()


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


async def _bind_bolt(transport: HttpTransport, address: str) -> list[str]:
    """Bolt's connections use the HTTP gateway, which is set before any client can connect."""
    from kotoba_server.bolt.connection import BoltConnection

    return await transport.bind_beside(
        address, lambda *server: BoltConnection(cast("Gateway", transport.app), *server)
    )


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
    mode: Mode,
    notices: list[str],
) -> KotobaCluster:
    from cluster_core.cluster import KotobaCluster
    from cluster_core.server.diagnostics import Certificate, Surroundings
    from kotoba_server.gateway.main import create_app
    from kotoba_server.peers.http_get import http_get
    from kotoba_server.peers.standby_client import HttpPrimaryClient

    uniform = uniform_settings(settings)

    def surroundings() -> Surroundings:
        known = Surroundings(lacks, uniform_settings=uniform)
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

    config = settings.cluster_config()
    membership = replace(config.membership, may_be_sought=not mode.is_standalone)
    keys = replace(config.keys, admin_is_owner=mode.admin_is_owner)
    cluster = KotobaCluster(
        settings.node_id,
        replace(config, membership=membership, keys=keys),
        data_dir=None if mode.is_in_memory else settings.data_path,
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
        http_get=http_get,
        settings=lambda: listed_settings(settings),
    )
    cluster.memory.process = ProcessMemory()

    def has_keys() -> bool:
        return cluster.identify(None, may_be_old=True) is None

    def cautions() -> list[str]:
        return [
            *_insecurity(lacks),
            *notices,
            *(tls.cautions() if tls else []),
            *cluster.cautions(),
        ]

    transport.app = gateway = create_app(
        cluster,
        defer_api=mode.is_standalone,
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


def _print_introduction(
    settings: NodeSettings, cautions: list[str], say: Callable[[str], None]
) -> None:
    say(f"kotoba-db-cluster {VERSION}: {settings.node_id}")
    say(f"  listening on  {settings.url.partition(':')[0]}://{settings.address}")
    if settings.advertised != settings.address:
        say(f"  reachable at  {settings.url}")
    if settings.bolt_address is not None:
        say(f"  for drivers   {settings.bolt_url}")
    else:
        say("  for drivers   Bolt is off; --bolt turns it on")
    if settings.peer_address is not None:
        say(f"  for peers at  {settings.peer_advertised}")
    say(f"  data in       {settings.data_path}")
    if settings.query_log_dir is not None:
        say(f"  query log in  {settings.query_log_dir}")
    if settings.query_log_stdout:
        say("  query log on  standard output")
    own = settings.peer_advertised or settings.advertised
    peers = [peer for peer in settings.peers if peer != own]
    if peers:
        say(f"  peers         {', '.join(peers)}")
    for caution in cautions:
        log.warning("%s", caution)
