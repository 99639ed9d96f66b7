"""Tests transactions in a cluster that still has a server of the previous release."""

from contextlib import closing

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.app.protocols.sessions import V1, Bolt, QueryApi, sessions_of
from tests.previous_release import PREVIOUS, extract, start_from

pytestmark = [pytest.mark.slow, pytest.mark.process]

COUNT = "MATCH (n) RETURN count(n)"


@pytest.fixture
def servers():
    with closing(LocalCluster(2, options={"partition_count": 2}, bolt_port=free_run(2))) as cluster:
        _, current = start_from(extract(PREVIOUS, cluster.folder / "source"), cluster)
        cluster.nodes["node2"].command = current["node2"]
        cluster.start()
        cluster.wait_settled(120)
        yield cluster.nodes.values()


async def test_either_release_forwards_transactions_and_reads_the_past(servers):
    old, new = (
        httpx.AsyncClient(base_url=node.url, trust_env=False, timeout=60) for node in servers
    )

    async def transact(protocol, route, statement, bolt_url=None, **options):
        async with sessions_of(protocol, route, bolt_url) as connect:
            return await (await connect("anyone", **options)).transact(statement)

    async with old, new:
        large = "UNWIND range(1, 40000) AS i RETURN i, apoc.text.repeat('x', 1000)"
        assert len(await transact(V1, [new, old, old], large)) == 40_000
        first = (await old.post("/v1/cypher", json={"statement": "CREATE ()"})).json()["timestamp"]
        await old.post("/v1/cypher", json={"statement": "CREATE DATABASE shop WAIT"})
        for database, before in ("neo4j", 1), ("shop", 0):
            for protocol in QueryApi, V1:
                for route in [old, new, new], [new, old, old]:
                    await transact(protocol, route, "CREATE ()", database=database)
            assert await transact(V1, [old], COUNT, database=database) == [[before + 4]]
    past = {"kotoba.as_of": first}
    urls = [f"bolt://{node.bolt_address}" for node in servers]
    assert [await transact(Bolt, [], COUNT, url, metadata=past) for url in urls] == [[[1]], [[1]]]
