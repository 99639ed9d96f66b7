"""Tests that a user of one database can read or change nothing of another.

The requests come from the tables of routes, procedures and SHOW commands, so a new one is covered
or fails here. The other databases have MARKER in their data, schema and running statements, and one
in its name. The user also knows their CIDs, cursors, transaction ids and idempotency keys.
``bolt/test_isolation.py`` does the same over Bolt.
"""

import asyncio
import base64
import re
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

import httpx
import pytest

from cluster_core.common.config import ClusterConfig, KeyConfig, LimitConfig
from cluster_core.cypher.procedures import PROCEDURES, SHOWN
from cluster_core.cypher.procedures.algo.table import BY_NODE
from cluster_core.cypher.values import Kind
from kotoba_server.gateway.access import digest_of
from kotoba_server.gateway.access.roles import OPEN, ROUTES, WATCH_ALL, WEBSOCKET
from kotoba_server.gateway.databases import has_prefix_form
from kotoba_server.gateway.main import create_app
from tests.app.asgi import Socket
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.slow

MARKER = "zqxj"
OWN, OTHER, ABSENT = "shop", f"{MARKER}-vault", "absent-one"
ROOT_KEY = "k" * 64
ROOT = {"authorization": f"Bearer {ROOT_KEY}"}
TENANT = {"authorization": "Basic " + base64.b64encode(b"tenant:long-password").decode()}
CONFIG = ClusterConfig(
    partition_count=2,
    keys=KeyConfig(admin=digest_of(ROOT_KEY), password_cost=2),
    limits=LimitConfig(key_requests_per_s_max=1 << 30),
)
GRANTS = (
    "CREATE USER tenant SET PASSWORD 'long-password' CHANGE NOT REQUIRED SET HOME DATABASE shop",
    "CREATE ROLE owner",
    f"GRANT ACCESS ON DATABASE {OWN} TO owner",
    f"GRANT MATCH {{*}} ON GRAPH {OWN} TO owner",
    f"GRANT WRITE ON GRAPH {OWN} TO owner",
    f"GRANT INDEX MANAGEMENT ON DATABASE {OWN} TO owner",
    f"GRANT CONSTRAINT MANAGEMENT ON DATABASE {OWN} TO owner",
    "GRANT ROLE owner TO tenant",
    f"CREATE ROLE {MARKER}",
    f"GRANT ACCESS ON DATABASE `{OTHER}` TO {MARKER}",
)
DUMP = "MATCH (n) OPTIONAL MATCH (n)-[r]->() RETURN n, r ORDER BY elementId(n), elementId(r)"
STATEMENTS = {"statements": [{"statement": DUMP, "resultDataContents": ["row", "graph"]}]}
OF_NEO4J = [route for route in ROUTES if route[1].startswith("/db/")]


class Known(NamedTuple):
    """The identifiers of one database. ``word`` is its label, property and index name."""

    word: str
    node: str
    edge: str
    cursor: str
    transaction: str


def samples(known: Known) -> dict[tuple[str, str], dict[str, Any]]:
    """The arguments of a valid request, for each route of a database that needs any."""
    word, node = known.word, known.node
    update = {"op": "update_node", "cid": node, "properties": {"seen": 1}}
    return {
        ("GET", "/v1/partitions/of"): {"params": {"key": node}},
        ("POST", "/v1/blocks"): {"json": {"cids": [node, known.edge]}},
        ("POST", "/v1/query"): {
            "json": {"query": {"kind": "find_nodes", "limit": 1, "cursor": known.cursor}}
        },
        ("POST", "/v1/query/explain"): {
            "json": {"query": {"kind": "find_nodes", "labels": [word]}}
        },
        ("POST", "/v1/search"): {"json": {"index": word, "text": word}},
        ("POST", "/v1/cypher"): {
            "json": {"statement": "MATCH (n) RETURN n", "transaction": known.transaction}
        },
        ("POST", "/v1/cypher/transactions"): {"json": {}},
        ("POST", "/v1/cypher/transactions/{id}/commit"): {"json": {}},
        **{
            route: {"json": {"statement": DUMP} if "/query/" in route[1] else STATEMENTS}
            for route in OF_NEO4J
            if route[0] == "POST"
        },
        ("POST", "/v1/operations"): {"json": update, "headers": {"idempotency-key": "one"}},
        ("POST", "/v1/operations/batch"): {
            "json": {"operations": [update]},
            "headers": {"idempotency-key": "batch"},
        },
        ("POST", "/v1/transactions"): {
            "json": {"operations": [update]},
            "headers": {"idempotency-key": "transaction"},
        },
        ("DELETE", "/v1/nodes"): {"params": {"label": f"{word}Spare"}},
        ("DELETE", "/v1/edges"): {"params": {"label": f"{word}Spare"}},
        ("POST", "/v1/indexes"): {"json": {"label": word, "property": "other"}},
    }


def path_for(template: str, database: str | None, known: Known) -> str:
    path = template.replace(":text", "").replace(":path", "")
    if database is not None and has_prefix_form(path):
        path = f"/v1/databases/{database}{path[3:]}"
    return path.format(
        cid=known.edge if "/edges/" in template else known.node,
        id=known.transaction.rpartition("-")[2] if path.startswith("/db/") else known.transaction,
        label=known.word,
        property=known.word,
        database=database or "neo4j",
        **dict.fromkeys(("partition", "node_id", "name", "initial", "file"), "0"),
    )


class Tenancy:
    """A server with three databases, of which the user ``tenant`` may access only OWN."""

    def __init__(self, cluster, gateway, client) -> None:
        self.cluster, self.gateway, self.client = cluster, gateway, client
        self.known: dict[str, Known] = {}

    async def cypher(self, database, statement, headers=TENANT, **fields) -> httpx.Response:
        body = {"statement": statement, **fields}
        return await self.client.post(
            f"/v1/databases/{database}/cypher", json=body, headers=headers
        )

    async def send(self, route, database, known, headers=TENANT) -> httpx.Response:
        sample = samples(known).get(route, {})
        sample = {**sample, "headers": {**headers, **sample.get("headers", {})}}
        return await self.client.request(route[0], path_for(route[1], database, known), **sample)

    async def begin(self, database, headers) -> str:
        path = f"/v1/databases/{database}/cypher/transactions"
        begun = await self.client.post(path, json={"timeout_ms": 600_000}, headers=headers)
        return begun.raise_for_status().json()["id"]

    async def fill(self, database, word, headers) -> None:
        graph = self.cluster.database(database)
        for statement in (
            f"CREATE (:{word} {{{word}: '{word}', v: [1.0]}})-[:{word} {{{word}: '{word}'}}]->"
            f"(:{word})-[:{word}Spare]->(:{word}Spare)",
            f"CREATE INDEX {word}Range FOR (n:{word}) ON n.{word}",
            f"CREATE CONSTRAINT {word}Unique FOR (n:{word}) REQUIRE n.{word}Key IS UNIQUE",
            f"CREATE FULLTEXT INDEX {word} FOR (n:{word}) ON EACH [n.{word}]",
            "CALL db.awaitIndexes()",
        ):
            await graph.execute_cypher(statement)
        found = f"MATCH (n)-[r:{word}]->() RETURN elementId(n), elementId(r)"
        ((node, edge),) = (await graph.execute_cypher(found)).rows
        query = {"query": {"kind": "find_nodes", "limit": 1}}
        page = await self.client.post(
            f"/v1/databases/{database}/query", json=query, headers=headers
        )
        transaction = await self.begin(database, headers)
        self.known[database] = known = Known(word, node, edge, page.json()["cursor"], transaction)
        for route in samples(known):
            if "headers" in samples(known)[route] and headers is ROOT:
                (await self.send(route, database, known, ROOT)).raise_for_status()

    async def state_of_others(self) -> list[object]:
        state: list[object] = [await self.cluster.databases()]
        for name in (OTHER, "neo4j"):
            graph = self.cluster.database(name)
            running = (await graph.running_transactions()).transactions
            state.append((await self.cypher(name, DUMP, ROOT)).json()["rows"])
            state.append([(index.name, index.kind) for index in await graph.indexes()])
            state.append({(each.id, each.state) for each in running if each.username != "tenant"})
        return state


@asynccontextmanager
async def tenancy():
    """On exit, checks that the other databases and their transactions are unchanged."""
    async with single_node(CONFIG) as cluster:
        gateway = create_app(cluster)
        transport = httpx.ASGITransport(gateway)
        async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client:
            served = Tenancy(cluster, gateway, client)
            await cluster.create_database(OTHER, 3)
            await cluster.create_database(OWN)
            for statement in GRANTS:
                await cluster.execute_cypher(statement)
            await served.fill(OWN, "Item", TENANT)
            for name in (OTHER, "neo4j"):
                await served.fill(name, MARKER, ROOT)
            waiting = f"CALL apoc.util.sleep(600000) RETURN $value AS {MARKER}"
            running = asyncio.ensure_future(
                cluster.database(OTHER).execute_cypher(
                    waiting, {"value": MARKER}, timeout_ms=600_000
                )
            )
            while len(cluster.node.activity.local.running) < 4:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            before = await served.state_of_others()
            try:
                yield served
                assert await served.state_of_others() == before
            finally:
                running.cancel()
                await asyncio.gather(running, return_exceptions=True)


def require_no_leak(response: httpx.Response) -> None:
    """A response may only repeat a marker that the request had, and only in an error or a plan."""
    request = response.request
    was_sent = MARKER in f"{request.url} {request.content.decode()}"
    shown = f"{response.headers} {response.text}"
    assert response.status_code < 500, shown
    if was_sent and (response.is_error or request.url.path.endswith(("/explain", "/indexes"))):
        return
    assert MARKER not in shown, f"{request.method} {request.url} {request.content!r}"


def outcome(response: httpx.Response, name: str) -> tuple[int, object]:
    return response.status_code, response.json().get("detail", "").replace(name, "…")


HTTP_ROUTES = [
    route for route, need in ROUTES.items() if route[0] != WEBSOCKET and need is not OPEN
]
OF_A_DATABASE = [route for route in HTTP_ROUTES if has_prefix_form(route[1])]


async def test_every_route_serves_the_own_database_and_shows_nothing_of_another():
    async with tenancy() as served:
        for route in HTTP_ROUTES:
            own = served.known[OWN]._replace(transaction=await served.begin(OWN, TENANT))
            response = await served.send(route, OWN, own)
            require_no_leak(response)
            if ROUTES[route].administers or ROUTES[route] is WATCH_ALL:
                assert response.status_code == 403, route
            else:
                assert response.is_success, f"add {route} to samples(): {response.text}"


async def test_the_identifiers_of_another_database_reach_nothing_in_it():
    async with tenancy() as served:
        for route in OF_A_DATABASE:
            for name in (OTHER, "neo4j"):
                known = served.known[name]
                response = await served.send(route, OWN, known._replace(word="Item"))
                require_no_leak(response)
                if "{cid}" in route[1] or "{id}" in route[1]:
                    assert response.status_code == 404, (route, response.text)


async def test_a_refusal_is_the_same_whether_or_not_the_database_exists():
    async with tenancy() as served:
        known = served.known[OTHER]._replace(transaction="none-transaction-1")
        for route in [*OF_A_DATABASE, ("GET", "/v1/databases/{database}")]:
            other, absent = [await served.send(route, name, known) for name in (OTHER, ABSENT)]
            assert outcome(other, OTHER) == outcome(absent, ABSENT), route
            is_begin = route == ("POST", "/v1/cypher/transactions")  # its statements are refused
            assert other.status_code in (403, 404) or is_begin, route
        for statement in ("MATCH (n) RETURN n", "CREATE ()", "SHOW INDEXES", "DROP INDEX x"):
            for way in (lambda name: (name, ""), lambda name: (OWN, f"USE `{name}` ")):
                other, absent = [
                    await served.cypher(way(name)[0], way(name)[1] + statement)
                    for name in (OTHER, ABSENT)
                ]
                assert outcome(other, OTHER) == outcome(absent, ABSENT), statement
                assert other.status_code == 403, other.text


async def test_the_apis_of_neo4j_reach_no_other_database_and_none_of_its_transactions():
    async with tenancy() as served:
        known = served.known[OTHER]
        for route in OF_NEO4J:
            other, absent, own = [
                await served.send(route, it, known) for it in (OTHER, ABSENT, OWN)
            ]
            errors = [str(it.json().get("errors")) for it in (other, absent)]
            assert other.status_code == absent.status_code, route
            assert errors[0].replace(OTHER, "…") == errors[1].replace(ABSENT, "…"), route
            assert other.status_code == 404 if "{id}" in route[1] else "Forbidden" in errors[0]
            assert "elementId" not in other.text
            require_no_leak(own)
            assert own.status_code == 404 if "{id}" in route[1] else own.is_success
        for path, body in (
            ("query/v2", {"statement": f"USE `{OTHER}` {DUMP}"}),
            ("tx", {"statements": [{"statement": f"USE `{OTHER}` {DUMP}"}]}),
        ):
            response = await served.client.post(f"/db/{OWN}/{path}", json=body, headers=TENANT)
            assert response.json()["errors"][0]["code"].endswith("Forbidden")


async def test_routes_without_a_prefix_show_nothing_of_neo4j_or_another_database():
    async with tenancy() as served:
        known = served.known["neo4j"]._replace(word="Item")
        for route in HTTP_ROUTES:
            require_no_leak(await served.send(route, None, known))
        status = (await served.client.get("/v1/status", headers=TENANT)).json()
        assert [node["replicas"] for node in status["membership"]["nodes"]] == [0]
        assert status["partitions"]["partition_count"] == 0
        assert status["replication"]["operations_processed"] == 0
        members = (await served.client.get("/v1/members", headers=TENANT)).json()["members"]
        assert [member["replicas"] for member in members] == [1]
        listed = (await served.client.get("/v1/databases", headers=TENANT)).json()["databases"]
        assert [database["name"] for database in listed] == [OWN]
        assert OTHER in (await served.client.get("/v1/databases", headers=ROOT)).text
        assert MARKER not in (await served.client.get("/metrics", headers=ROOT)).text


ARGUMENTS = {
    Kind.NODE: "n",
    Kind.RELATIONSHIP: "r",
    Kind.STRING: "'Item'",
    Kind.INTEGER: "1",
    Kind.FLOAT: "1.0",
    Kind.BOOLEAN: "true",
    Kind.LIST: "[]",
    Kind.MAP: "{}",
    Kind.DURATION: "duration('P1D')",
}


PROJECT = "CALL gds.graph.project('Item', '*', '*', {nodeProperties: {size: {defaultValue: 1}}})"
"""Makes the named graph that :func:`call_of` uses. ``gds.graph.drop`` drops it."""


def gds_call_of(name) -> str | None:
    """Return a call with its required options, if ``name`` is a mode of an algorithm."""
    if not (found := re.fullmatch(r"gds\.(\w+)\.(stream|stats|write|mutate)(\.estimate)?", name)):
        return None
    algorithm, mode, _ = found.groups()
    options = ["embeddingDimension: 2"] if algorithm == "fastRP" else []
    options += ["nodeProperties: 'size'"] if algorithm == "knn" else []
    if mode in ("write", "mutate"):
        options.append(f"{mode}Property: '{algorithm}'")
        if algorithm in ("nodeSimilarity", "knn"):
            options.append(f"{mode}RelationshipType: '{algorithm}'")
    return f"CALL {name}('Item', {{{', '.join(options)}}})"


def call_of(procedure, arguments) -> str:
    """Return a statement that calls ``procedure`` with its required arguments."""
    if call := gds_call_of(procedure.name):
        return call
    kinds = list(procedure.takes.values())[: len(procedure.takes) - procedure.optional]
    given = [next(text for kind, text in arguments.items() if kind & wanted) for wanted in kinds]
    call = f"CALL {procedure.name}({', '.join(given)})"
    if not {"n", "r"}.intersection(given):
        return call
    outputs = ", ".join(f"{name} AS out{at}" for at, name in enumerate(procedure.gives))
    match = "MATCH (n)-[r]->() WITH n, r LIMIT 1"
    return f"{match} {call} YIELD {outputs} RETURN *" if outputs else f"{match} {call}"


@pytest.mark.parametrize("is_exhaustive", [False, pytest.param(True, marks=pytest.mark.full)])
async def test_every_procedure_and_listing_stays_in_its_database(is_exhaustive):
    """In the gate, the degree stands for the GDS algorithms whose modes come from the same code."""
    others = tuple(f"gds.{algorithm.name}." for algorithm in BY_NODE if algorithm.name != "degree")
    procedures = [
        procedure
        for name, procedure in PROCEDURES.items()
        if is_exhaustive or not name.startswith(others)
    ]
    async with tenancy() as served:
        other = served.known[OTHER]
        foreign = {
            Kind.STRING: "$cid",
            Kind.LIST: "[$cid]",
            **{
                kind: text
                for kind, text in ARGUMENTS.items()
                if kind not in Kind.STRING | Kind.LIST
            },
        }
        succeeded = 0
        for procedure in procedures:
            if procedure.name.startswith("gds.graph."):
                await served.cypher(OWN, PROJECT)
            for arguments in (ARGUMENTS, foreign):
                statement = call_of(procedure, arguments)
                response = await served.cypher(OWN, statement, parameters={"cid": other.node})
                require_no_leak(response)
                succeeded += response.is_success
            for name in (OTHER, "neo4j") if is_exhaustive else (OTHER,):
                refused = await served.cypher(name, call_of(procedure, ARGUMENTS))
                require_no_leak(refused)
                assert refused.status_code == 403 or procedure.privilege is None, refused.text
        assert succeeded > len(procedures)
        listings = [f"SHOW {name.upper()} YIELD *" for name in SHOWN]
        terminations = [f"TERMINATE TRANSACTION '{served.known['neo4j'].transaction}'"]
        for statement in (*listings, *terminations):
            for name in (OWN, "system", "neo4j"):
                require_no_leak(await served.cypher(name, statement))
        await served.cypher(OWN, "TERMINATE TRANSACTION $id", parameters={"id": other.transaction})
        for statement in (
            "MATCH (n) WHERE elementId(n) = $cid RETURN n",
            "CALL apoc.periodic.iterate('USE neo4j MATCH (n) RETURN n', 'DELETE n', {})",
            "CALL { USE neo4j MATCH (n) RETURN n } RETURN n",
        ):
            require_no_leak(await served.cypher(OWN, statement, parameters={"cid": other.node}))


async def test_a_subscriber_gets_only_the_events_of_its_database():
    assert [path for method, path in ROUTES if method == WEBSOCKET] == ["/v1/events"]
    headers = [(b"authorization", TENANT["authorization"].encode())]
    async with tenancy() as served:
        for path in (
            f"/v1/databases/{OTHER}/events",
            f"/v1/databases/{ABSENT}/events",
            "/v1/events",
        ):
            socket = Socket(served.gateway, path=path, headers=headers)
            assert (await socket.next())["status"] == 403
            await socket.task
        path = f"/v1/databases/{OWN}/events"
        socket = Socket(served.gateway, "include=entity", path, headers=headers)
        assert (await socket.next())["type"] == "websocket.accept"
        assert "Resolved" in (await socket.next())["text"]
        for name in (OTHER, "neo4j"):
            await served.cluster.database(name).execute_cypher(f"CREATE (:{MARKER}Brief)")
            await served.cluster.database(name).execute_cypher(f"MATCH (n:{MARKER}Brief) DELETE n")
        await served.cluster.create_database(f"{MARKER}-brief")
        await served.cluster.drop_database(f"{MARKER}-brief")
        await served.cypher(OWN, "CREATE (:Last)")
        while "Last" not in (text := (await socket.next())["text"]):
            assert "Resolved" in text
        await socket.leave()
