"""Tests what the manual says of transactions in a cluster that still has a server of 0.7.0."""

from contextlib import closing

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.app.protocols.sessions import V1, Bolt, QueryApi, Refused, sessions_of
from tests.previous_release import extract, start_from

pytestmark = [pytest.mark.slow, pytest.mark.process]

COUNT = "MATCH (n) RETURN count(n)"


@pytest.fixture
def servers():
    with closing(LocalCluster(2, options={"partition_count": 2}, bolt_port=free_run(2))) as cluster:
        _, current = start_from(extract("451635f", cluster.folder / "source"), cluster)
        cluster.nodes["node2"].command = current["node2"]
        cluster.start()
        cluster.wait_settled(120)
        yield cluster.nodes.values()


async def test_an_older_server_forwards_only_neo4j_requests_and_reads_the_present(servers):
    old, new = (
        httpx.AsyncClient(base_url=node.url, trust_env=False, timeout=60) for node in servers
    )

    async def transact(protocol, route, statement, bolt_url=None, **options):
        async with sessions_of(protocol, route, bolt_url) as connect:
            return await (await connect("anyone", **options)).transact(statement)

    async with old, new:
        first = (await old.post("/v1/cypher", json={"statement": "CREATE ()"})).json()["timestamp"]
        await transact(QueryApi, [old, new, new], "CREATE ()")
        await transact(QueryApi, [new, old, old], "CREATE ()")
        await transact(V1, [old, new, new], "CREATE ()")
        await old.post("/v1/cypher", json={"statement": "CREATE DATABASE shop WAIT"})
        assert await transact(V1, [old], COUNT, database="shop") == [[0]]
        for route, database in ([new, old], "neo4j"), ([old, new], "shop"):
            with pytest.raises(Refused) as refusal:
                await transact(V1, route, "CREATE ()", database=database)
            assert refusal.value.code == "404 not_found"
    past = {"kotoba.as_of": first}
    urls = [f"bolt://{node.bolt_address}" for node in servers]
    assert [await transact(Bolt, [], COUNT, url, metadata=past) for url in urls] == [[[4]], [[1]]]
