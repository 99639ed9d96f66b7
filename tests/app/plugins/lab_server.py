"""A server in the test's process, with plugins that are removed afterwards."""

from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import patch

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher import engine
from cluster_core.cypher.procedures import GRAPH_FUNCTIONS, PROCEDURES
from kotoba_server.plugins.startup import Plugins
from tests.cluster_core.single_node import single_node

SAMPLE = Path(__file__).with_name("sample")


def line_of(comment):
    before, _ = (SAMPLE / "lab.py").read_text().split(f"  # {comment}\n")
    return f"lab.py, line {len(before.splitlines())}"


@asynccontextmanager
async def lab_server(folder=SAMPLE, worker_mib=512, variables=(), **settings):
    config = ClusterConfig(partition_count=1, limits=LimitConfig(timeout_ms=60_000), **settings)
    with (
        patch.dict(PROCEDURES),
        patch.dict(GRAPH_FUNCTIONS),
        patch.object(engine, "_programs", engine._ProgramCache()),
    ):
        async with single_node(config) as server:
            await Plugins(folder, worker_mib << 20, variables).register(server.memory)
            yield server


async def column(server, statement, parameters=None, **options):
    return [row[0] for row in (await server.execute_cypher(statement, parameters, **options)).rows]
