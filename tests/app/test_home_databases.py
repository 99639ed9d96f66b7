"""Tests that a user with another home database than ``neo4j`` must name a database over HTTP."""

import pytest

from tests.app.query_log.logged_server import PASSWORD, logged_server

pytestmark = pytest.mark.slow

CLEAR = "MATCH (n) DETACH DELETE n"
COUNT = "MATCH (n) RETURN count(n)"
NAMED = "/v1/databases/neo4j"


@pytest.fixture
async def server(tmp_path):
    async with logged_server(tmp_path) as server:
        await server.cluster.create_database("shop")
        await server.administer("CREATE ()", "ALTER USER ada SET HOME DATABASE shop")
        yield server


def asks_for_a_name(response):
    return response.status_code == 422 and "home database is `shop`" in response.json()["detail"]


async def test_a_request_for_a_graph_needs_its_name(server):
    for method, path, body in (
        ("POST", "/cypher", {"statement": CLEAR}),
        ("POST", "/query", {"query": {"kind": "find_nodes"}}),
        ("POST", "/operations", {"op": "create_node", "labels": [], "properties": {}}),
        ("DELETE", "/nodes?all=true", None),
        ("GET", "/indexes", None),
    ):
        response = await server.client.request(
            method, f"/v1{path}", json=body, auth=("ada", PASSWORD)
        )
        assert asks_for_a_name(response), path
    for path, statement in (NAMED, COUNT), ("/v1", f"USE neo4j {COUNT}"):
        response = await server.post("ada", f"{path}/cypher", statement=statement)
        assert response.json()["rows"] == [[1]]
    assert (await server.post("ada", "/v1/cypher", statement="SHOW DATABASES")).is_success
    for path in "status", "databases", "partitions", "distribution":
        assert (await server.client.get(f"/v1/{path}", auth=("ada", PASSWORD))).is_success


async def test_a_refusal_names_access_first_so_that_kotoba_suggests_another_database(server):
    async def refusal():
        response = await server.post("service", "/v1/query", query={"kind": "find_nodes"})
        assert response.status_code == 403
        return response.json()["detail"]

    assert "the privilege read on database neo4j," in await refusal()
    await server.administer("ALTER USER service SET HOME DATABASE shop")
    assert "the privilege access on database neo4j," in await refusal()


async def test_a_bulk_load_needs_the_name_before_it_closes_a_database(server):
    async def begin(prefix):
        return await server.client.put(f"{prefix}/loads/{'0' * 32}", auth=("ada", PASSWORD))

    await server.administer("GRANT ROLE admin TO ada")
    assert asks_for_a_name(await begin("/v1"))
    assert (await begin("/v1/databases/shop")).status_code == 202


async def test_the_beginning_of_a_transaction_names_its_database(server):
    async def run(prefix, user="ada", **options):
        begun = await server.post(user, f"{prefix}/cypher/transactions", **options)
        return await server.post(
            user, "/v1/cypher", statement=COUNT, transaction=begun.json()["id"]
        )

    assert asks_for_a_name(await run("/v1"))
    assert (await run(NAMED)).is_success
    await server.administer(
        "CREATE ROLE proxy",
        "GRANT IMPERSONATE (ada) ON DBMS TO proxy",
        "GRANT ROLE proxy TO service",
    )
    assert asks_for_a_name(await run("/v1", "service", impersonated_user="ada"))


async def test_a_home_that_is_an_alias_counts_as_its_target(server):
    await server.administer(
        "CREATE ALIAS live FOR DATABASE neo4j", "ALTER USER ada SET HOME DATABASE live"
    )
    assert (await server.post("ada", "/v1/cypher", statement=COUNT)).is_success
    await server.administer("ALTER ALIAS live SET DATABASE TARGET shop")
    assert (await server.post("ada", "/v1/cypher", statement=COUNT)).status_code == 422
