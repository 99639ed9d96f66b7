"""A process that runs throwaway servers in memory, for the pytest plugin.

Each request starts or stops the server with a number. The process exits at the end of its input.
"""

import asyncio
import json
import logging
import os
import sys
from contextlib import AsyncExitStack
from dataclasses import asdict
from typing import Final

from cluster_core.common.config import LimitConfig, StorageConfig
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.supervision import spawn
from kotoba_server.client_settings import SettingError
from kotoba_server.daemon.child_servers import hide_variables, start_server, take_reply_pipe
from kotoba_server.daemon.composition import Mode
from kotoba_server.daemon.dev_cluster import HOST, free_run
from kotoba_server.logs import configure_logs
from kotoba_server.plugins.protocol import LoadFailed
from kotoba_server.settings import NodeSettings, load_settings

__all__ = ["main"]

_SCALED_LIMITS: Final = {
    name
    for name, field in NodeSettings.model_fields.items()
    if isinstance(extra := field.json_schema_extra, dict) and extra["budget_divisor"]
}
_FIXED: Final = {
    "partition_count": 1,
    "column_cache_bytes_max": StorageConfig().column_cache_bytes_max,
    "search_index_bytes_max": StorageConfig().search_index_bytes_max,
    "memory_bytes_max": 1 << 40,
    **{name: value for name, value in asdict(LimitConfig()).items() if name in _SCALED_LIMITS},
}
"""No limit follows the machine's memory, so that a test has one outcome everywhere."""
_CHOICES: Final = (
    *("stay_open", "row_order", "expiry_interval_ms"),
    *("import_dir", "export_dir", "plugins_dir", "plugin_variables", "plugin_memory_bytes_max"),
)
"""The settings that a test suite may choose by variables."""


async def _register_plugins(settings: NodeSettings) -> None:
    """Register them once, for all servers of this process."""
    if (folder := settings.plugins_dir) is not None:
        from kotoba_server.plugins.startup import Plugins

        logging.getLogger("kotoba.plugins").setLevel(logging.WARNING)  # A failed test shows prints.
        plugins = Plugins(folder, settings.plugin_memory_bytes_max, settings.plugin_variables)
        await plugins.register(MemoryBudget())


async def _serve(settings: NodeSettings) -> None:
    reply = take_reply_pipe()
    await _register_plugins(settings)
    settings = settings.model_copy(update={"plugins_dir": None})
    running: dict[int, AsyncExitStack] = {}
    stopping: set[asyncio.Task[None]] = set()
    requests = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(requests)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    async for line in requests:
        request = json.loads(line)
        if request["action"] == "start":
            stack = running[request["number"]] = AsyncExitStack()
            reply(await _start(stack, settings))
        else:
            stack = running.pop(request["number"], AsyncExitStack())
            spawn(stack.aclose(), stopping)  # The next test need not wait for it.
            reply({})
    os._exit(0)  # Nothing is worth an orderly stop.


async def _start(stack: AsyncExitStack, settings: NodeSettings) -> dict[str, str]:
    # Ports rotate, so that a driver left over from one test does not reach a later test's server.
    ports = {name: f"{HOST}:{free_run(1)}" for name in ("address", "bolt_address")}
    mode = Mode(is_standalone=True, is_in_memory=True)
    server = await start_server(stack, settings, mode, preferred=ports)
    await server.cluster.ready()
    return {"bolt_url": f"bolt://{server.settings.bolt_address}", "http_url": server.settings.url}


def main() -> None:
    configure_logs("error", "text")
    logging.disable(logging.INFO)  # The audit log ignores the level.
    hide_variables(but=_CHOICES)
    try:
        asyncio.run(_serve(load_settings(NodeSettings, _FIXED)))
    except SettingError as error:
        sys.exit(str(error))
    except LoadFailed as error:
        sys.exit(f"KOTOBA_PLUGINS_DIR: {error}")
