"""A server in this process with a query log, a few users, and clients for HTTP and Bolt."""

import json
from contextlib import asynccontextmanager, closing
from unittest.mock import AsyncMock

import httpx
from neo4j import AsyncGraphDatabase

from kotoba_server.gateway.main import create_app
from kotoba_server.query_log import LogFile, QueryLog
from tests.app.bolt.wire import serving_bolt
from tests.app.test_database_isolation import CONFIG, Tenancy
from tests.cluster_core.single_node import single_node

PASSWORD = "long-password"


def new_user(name):
    return f"CREATE OR REPLACE USER {name} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED"


class LoggedServer(Tenancy):
    def __init__(self, cluster, gateway, client, bolt):
        super().__init__(cluster, gateway, client)
        self.bolt, self.file = bolt, gateway.access.query_log.outputs[0]
        self._lines_read = 0

    async def administer(self, *statements):
        for statement in statements:
            await self.cluster.execute_cypher(statement)

    def driver(self, user, **options):
        return AsyncGraphDatabase.driver(
            self.bolt.url.replace("bolt", "neo4j"), auth=(user, PASSWORD), **options
        )

    async def post(self, user, path, **body):
        return await self.client.post(path, json=body, auth=(user, PASSWORD))

    def new_lines(self, *fields):
        """Return the lines since the last call, or only these fields of them."""
        self.file.flush()
        lines = list(map(json.loads, self.file.path.read_bytes().splitlines()[self._lines_read :]))
        self._lines_read += len(lines)
        return [tuple(line[field] for field in fields) for line in lines] if fields else lines


@asynccontextmanager
async def logged_server(folder, **options):
    """``ada`` may write, ``bob`` may read, and ``service`` has no role."""
    with closing(LogFile(folder / "log" / "node1.jsonl")) as file:
        async with single_node(CONFIG) as cluster:
            gateway = create_app(cluster, query_log=QueryLog(file), **options)
            transport = httpx.ASGITransport(gateway)
            async with (
                httpx.AsyncClient(transport=transport, base_url="http://localhost") as client,
                serving_bolt(gateway) as bolt,
            ):
                address = bolt.url.removeprefix("bolt://")
                cluster.ready_bolt_addresses = AsyncMock(return_value=[address])
                server = LoggedServer(cluster, gateway, client, bolt)
                await server.administer(*map(new_user, ("ada", "bob", "service")))
                await server.administer("GRANT ROLE editor TO ada", "GRANT ROLE reader TO bob")
                yield server
