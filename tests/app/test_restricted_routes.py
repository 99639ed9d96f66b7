"""Tests that every route is closed to a restricted user, unless it is listed here.

The user is an ``architect`` of all databases, with one denial in one of them. A route that is
missing from ``ROUTES`` is closed to everyone.
"""

import asyncio

import pytest

from kotoba_server.gateway.access.roles import ADMIN, ROUTES, WEBSOCKET
from tests.app.asgi import Socket
from tests.app.test_database_isolation import (
    HTTP_ROUTES,
    OF_A_DATABASE,
    OTHER,
    OWN,
    ROOT,
    TENANT,
    path_for,
    require_no_leak,
    tenancy,
)

pytestmark = pytest.mark.slow

CYPHER = {
    *(f"/v1/cypher{path}" for path in ("", "/statements", "/transactions")),
    *(f"/v1/cypher/transactions/{{id}}{path}" for path in ("", "/commit")),
    *(
        f"/db/{{database}}{api}/tx{path}"
        for api in ("", "/query/v2")
        for path in ("", "/{id}", "/{id}/commit")
    ),
    "/db/{database}/query/v2",
    "/db/{database}/tx/commit",
}
"""Each statement is authorized by its requirements, and reads under the policy."""
TOPOLOGY = {
    *("/", "/v1/status", "/v1/health", "/v1/issues", "/v1/members", "/v1/databases"),
    *("/v1/databases/{database}", "/v1/partitions", "/v1/partitions/of"),
}
"""The clients and the dashboard get these, which show nothing of a graph."""


async def restrict(served, database):
    await served.cluster.execute_cypher("GRANT ROLE architect TO tenant")
    await served.cluster.execute_cypher(f"DENY READ {{v}} ON GRAPH `{database}` TO owner")


@pytest.mark.parametrize("database", ["neo4j", OTHER])
async def test_only_the_listed_routes_admit_a_restricted_user(database):
    async with tenancy() as served:
        await restrict(served, database)
        known = served.known[database]._replace(transaction="none-transaction-1")
        prefix = None if database == "neo4j" else database
        for method, path in HTTP_ROUTES:
            response = await served.send((method, path), prefix, known)
            if path in CYPHER:
                assert "This request" not in response.text, (method, path)
            else:
                expected = 200 if method == "GET" and path in TOPOLOGY else 403
                assert response.status_code == expected, (method, path, response.text)
        headers = [(b"authorization", TENANT["authorization"].encode())]
        for path in (path for method, path in ROUTES if method == WEBSOCKET):
            socket = Socket(served.gateway, path=path_for(path, prefix, known), headers=headers)
            assert (await socket.next())["status"] == 403, path
            await socket.task


async def test_a_denial_closes_no_route_of_another_database():
    async with tenancy() as served:
        await restrict(served, "neo4j")
        for route in OF_A_DATABASE:
            own = served.known[OWN]._replace(transaction=await served.begin(OWN, TENANT))
            response = await served.send(route, OWN, own)
            assert response.is_success or ROUTES[route] is ADMIN, (route, response.text)
            require_no_leak(response)


async def test_a_denial_ends_a_subscription_and_hides_that_values_are_equal():
    async with tenancy() as served:

        async def sees_duplicates(headers):
            response = await served.client.get("/v1/issues", headers=headers)
            return "index_conflicted" in response.raise_for_status().text

        await served.cypher(OWN, "CREATE (:Twin {v: 1}), (:Twin {v: 1})")
        await served.cluster.database(OWN).declare_index("Twin", "v", unique=True)
        while not await sees_duplicates(TENANT):  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        headers = [(b"authorization", TENANT["authorization"].encode())]
        socket = Socket(served.gateway, path=f"/v1/databases/{OWN}/events", headers=headers)
        assert (await socket.next())["type"] == "websocket.accept"

        await restrict(served, OWN)
        assert (await sees_duplicates(ROOT), await sees_duplicates(TENANT)) == (True, False)
        while (message := await socket.next())["type"] != "websocket.close":
            pass
        assert message["code"] == 4403
        await socket.task


async def test_the_audit_log_has_each_change_of_a_rule(caplog):
    statements = (
        "DENY READ {v} ON GRAPH shop TO $role",
        "GRANT IMPERSONATE ($user) ON DBMS TO admin",
    )
    async with tenancy() as served:
        with caplog.at_level("INFO", "kotoba.audit"):
            for statement in statements:
                names = {"role": "owner", "user": "tenant"}
                (await served.cypher(OWN, statement, ROOT, parameters=names)).raise_for_status()
    logged = str([vars(record) for record in caplog.records if record.name == "kotoba.audit"])
    assert all(text in logged for text in (*statements, "$role=owner", "$user=tenant"))
