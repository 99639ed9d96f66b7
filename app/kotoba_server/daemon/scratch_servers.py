"""A process that runs throwaway servers in memory, for the pytest plugin.

Each line of its standard input is ``start NAME`` or ``stop NAME``, and gets one line of JSON in
reply. It exits at the end of its input.
"""

from __future__ import annotations

import asyncio
import gc
import json
import logging
import os
import random
import secrets
import sys
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Annotated, Final, Literal

from pydantic import BeforeValidator
from pydantic_settings import BaseSettings, NoDecode, SettingsConfigDict

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import (
    ClusterConfig,
    ImportConfig,
    KeyConfig,
    LimitConfig,
    Neo4jBehaviour,
)
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.errors import CannotListen
from cluster_core.topology.membership import bootstrap
from kotoba_server.bolt.connection import BoltConnection
from kotoba_server.client_settings import PREFIX
from kotoba_server.daemon.dev_cluster import HOST, free_ports
from kotoba_server.gateway.main import create_app
from kotoba_server.logs import configure_logs
from kotoba_server.peers.transport import HttpTransport
from kotoba_server.settings import load_settings
from kotoba_server.settings.values import split_list

__all__ = ["main"]

_ATTEMPTS: Final = 5
"""Another process may take a free port before it is bound."""


class _Options(BaseSettings):
    """The server settings that a test suite may choose by variables."""

    model_config = SettingsConfigDict(env_prefix=PREFIX, env_ignore_empty=True)

    stay_open: bool = False
    row_order: Literal["any", "created"] = "any"
    neo4j_behaviours: Annotated[
        tuple[Neo4jBehaviour, ...], NoDecode, BeforeValidator(split_list)
    ] = ()
    expiry_interval_ms: int = LimitConfig().expiry_interval_ms


def _folder(variable: str) -> str | None:
    return str(Path(path).absolute()) if (path := os.environ.get(variable)) else None


async def _start(attempts: int = _ATTEMPTS) -> tuple[KotobaCluster, dict[str, str]]:
    address, bolt_address = (f"{HOST}:{port}" for port in free_ports(2))
    transport = HttpTransport(secret=secrets.token_hex(), random=random.Random())
    files = ImportConfig(
        folder=_folder("KOTOBA_IMPORT_DIR"), export_folder=_folder("KOTOBA_EXPORT_DIR")
    )
    options = load_settings(_Options, {})
    keys = KeyConfig(stay_open=options.stay_open)
    limits = LimitConfig(
        row_order=options.row_order,
        neo4j_behaviours=options.neo4j_behaviours,
        expiry_interval_ms=options.expiry_interval_ms,
    )
    config = ClusterConfig(partition_count=1, imports=files, keys=keys, limits=limits)
    cluster = KotobaCluster("node1", config, bolt_address=bolt_address, transport=transport)
    transport.app = gateway = create_app(cluster)
    try:
        await transport.bind(address)
        await transport.bind_beside(bolt_address, partial(BoltConnection, gateway))
        await cluster.start(address)
    except CannotListen:
        if attempts == 1:
            raise
        await transport.close()
        return await _start(attempts - 1)
    await cluster.ready()
    return cluster, {"bolt_url": f"bolt://{bolt_address}", "http_url": f"http://{address}"}


async def _register_plugins(folder: str) -> None:
    from cluster_core.common.resources.memory import MemoryBudget
    from kotoba_server.plugins.protocol import LoadFailed
    from kotoba_server.plugins.startup import Plugins
    from kotoba_server.settings import NodeSettings
    from kotoba_server.settings.values import check_plugin_variables, split_list

    names = split_list(os.environ.get("KOTOBA_PLUGIN_VARIABLES", ""))
    assert isinstance(names, tuple)
    try:
        variables = check_plugin_variables(names)
    except ValueError as error:
        sys.exit(f"KOTOBA_PLUGIN_VARIABLES: {error}")
    default = NodeSettings.model_fields["plugin_memory_bytes_max"].default
    limit = int(os.environ.get("KOTOBA_PLUGIN_MEMORY_BYTES_MAX") or default)
    logging.getLogger("kotoba.plugins").setLevel(logging.WARNING)  # A failed test shows prints.
    try:
        await Plugins(Path(folder), limit, variables).register(MemoryBudget())
    except LoadFailed as error:
        sys.exit(f"KOTOBA_PLUGINS_DIR: {error}")


async def _serve() -> None:
    if folder := _folder("KOTOBA_PLUGINS_DIR"):
        await _register_plugins(folder)
    running: dict[str, KotobaCluster] = {}
    stopping: set[asyncio.Task[None]] = set()
    requests = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(requests)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    async for line in requests:
        action, name = line.decode().split()
        reply: dict[str, str] = {}
        if action == "start":
            running[name], reply = await _start()
        elif name in running:
            spawn(running.pop(name).stop(), stopping)  # The next test need not wait for it.
        print(json.dumps(reply), flush=True)
    os._exit(0)  # Nothing is worth an orderly stop.


def main() -> None:
    configure_logs("error", "text")
    logging.disable(logging.INFO)  # The audit log ignores the level.
    bootstrap.PATIENCE_S = 0.0  # No cluster can be searching for these servers.
    import_module("cluster_core.coordinator.statements.execution.statements")
    gc.freeze()  # Collections then skip the modules.
    asyncio.run(_serve())


if __name__ == "__main__":
    main()
