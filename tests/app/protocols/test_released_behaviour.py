"""One table of what the four protocols do, for this tree and for the previous release."""

import json
from contextlib import suppress
from uuid import uuid4

import httpx
import pytest

from tests.app.protocols.sessions import PROTOCOLS, Refused, sessions_of
from tests.app.query_log.logged_server import PASSWORD, new_user
from tests.oracle.runs import bolt_url_of, kotoba_cluster
from tests.previous_release import PREVIOUS
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.process]

SETUP = (
    *map(new_user, ("root", "ada", "bob", "service")),
    "GRANT ROLE editor TO ada",
    "GRANT ROLE reader TO bob",
    "CREATE ROLE proxy",
    "GRANT IMPERSONATE (bob) ON DBMS TO proxy",
    "GRANT ROLE proxy TO service",
    "CREATE DATABASE shop WAIT",
    "USE shop CREATE (:Item {id: 1})",
    "CREATE CONSTRAINT FOR (n:Key) REQUIRE n.id IS UNIQUE",
    "CREATE (:Key {id: 1})",
)
ITEMS = "MATCH (n:Item) RETURN count(n)"
BATCHES = "UNWIND [1, 2] AS i CALL (i) { CREATE () } IN TRANSACTIONS"
OWN = "SHOW TRANSACTIONS YIELD * WHERE currentQuery STARTS WITH 'SHOW' RETURN "
WEAK = {"kotoba.isolation": "read-committed"}
WEEK_S = 7 * 86_400


def auto_commit(statement, user="ada", **options):
    async def scenario(connect, server):
        return await (await connect(user, **options)).run(statement)

    return scenario


def transaction(*statements, user="ada", **options):
    async def scenario(connect, server):
        return await (await connect(user, **options)).transact(*statements)

    return scenario


def ending(end):
    """Count a new node inside its transaction, outside it, and after ``end``."""

    async def scenario(connect, server):
        writer, reader, label = await connect("ada"), await connect("bob"), f"L{uuid4().hex}"
        count = f"MATCH (n:{label}) RETURN count(n)"
        await writer.begin()
        await writer.run(f"CREATE (:{label})")
        counts = await writer.run(count) + await reader.run(count)
        with suppress(Refused):
            await end(writer)
        return counts + await reader.run(count)

    return scenario


async def commit_after_failure(connect, server):
    session = await connect("ada")
    await session.begin()
    with pytest.raises(Refused):
        await session.run("RETRN")
    await session.commit()


async def commit_after_revocation(connect, server):
    session, root = await connect("ada"), await connect("root")
    await session.begin()
    await session.run("CREATE ()")
    await root.run("REVOKE ROLE editor FROM ada")
    try:
        await session.commit()
    finally:
        await root.run("GRANT ROLE editor TO ada")


async def commit_by_another_user(connect, server):
    session = await connect("ada")
    await session.begin()
    session.user = "root"
    try:
        await session.commit()
    finally:
        session.user = "ada"
        await session.rollback()


def logged(scenario, *fields):
    """Return these fields of the lines that ``scenario`` adds to the query log."""

    async def observe(connect, server):
        session, marker = await connect("root"), f"RETURN '{uuid4()}'"
        log = server.query_log
        await session.run(marker)
        with suppress(Refused):
            await scenario(connect, server)
        await session.run(marker)
        eventually(lambda: log.read_text().count(marker) == 2, 60)
        lines = map(json.loads, log.read_text().split(marker)[1].splitlines()[1:-1])
        return [tuple(line[field] for field in fields) for line in lines]

    return observe


def audited(scenario):
    """Return the user, outcome, method and path of the lines that it adds to the audit log."""

    async def observe(connect, server):
        log = server.nodes["node1"].log
        start = len(log.read_text())
        with suppress(Refused):
            await scenario(connect, server)
        lines = [json.loads(line) for line in log.read_text()[start:].splitlines()]
        return [
            "{user} {outcome} {method} {path}".format(**line) for line in lines if "user" in line
        ]

    return observe


def everywhere(outcome):
    return (outcome,) * 4


def error(neo4j_code, problem="422 invalid_request", statuses=(400, 200)):
    return (neo4j_code, *(f"{status} {neo4j_code}" for status in statuses), problem)


ABSENT = object()
"""The protocol, or its client, cannot express the request."""
FORBIDDEN = error("Forbidden", "403 forbidden", (403, 200))
NO_DATABASE = error("DatabaseNotFound", "404 not_found", (404, 404))
ROUTES = ("BOLT RUN", "POST /db/neo4j/query/v2", "POST /db/neo4j/tx/commit", "POST /v1/cypher")

# Each row has a scenario, and its outcomes over Bolt, the Query API, /db/x/tx and /v1.
TABLE = {
    # Logs come first, since the audit log limits the rate of refusals.
    "query log of a commit": (
        logged(transaction(ITEMS, database="shop"), "event", "query", "database"),
        everywhere([("success", ITEMS, "shop"), ("commit", None, "shop")]),
    ),
    "query log of a refusal": (
        logged(transaction("CREATE ()", user="bob"), "event", "executingUser", "failureReason"),
        everywhere([("fail", "bob", "forbidden"), ("rollback", "bob", None)]),
    ),
    "query log of metadata": (
        logged(transaction("RETRN", metadata=WEAK), "query", "annotationData"),
        [[("RETRN", shown), (None, shown)] for shown in (WEAK, WEAK, {}, WEAK)],
    ),
    "audit of a refusal": (
        audited(auto_commit("SHOW USERS")),
        [[f"ada forbidden {route}"] for route in ROUTES],
    ),
    "audit of a command": (
        audited(auto_commit("DROP ROLE absent IF EXISTS", "root")),
        [[f"root 200 {route}"] for route in ROUTES],
    ),
    # Statements.
    "read": (auto_commit(ITEMS, database="shop"), everywhere([[1]])),
    "commit": (ending(lambda session: session.commit()), everywhere([[1], [0], [1]])),
    "rollback": (ending(lambda session: session.rollback()), everywhere([[1], [0], [0]])),
    "integer ids": (
        transaction("MATCH (n:Key) RETURN id(n) IS :: INTEGER"),
        ([[True]], [[True]], [[True]], [[False]]),
    ),
    "syntax error": (auto_commit("RETRN"), error("SyntaxError")),
    "failing read": (
        auto_commit("UNWIND [0] AS n RETURN 1 / n"),
        error("ArithmeticError", statuses=(202, 200)),
    ),
    "failing write": (auto_commit("CREATE (n {v: 0}) RETURN 1 / n.v"), error("ArithmeticError")),
    "a constraint fails the statement": (
        transaction("CREATE (:Key {id: 1})", "RETRN"),
        error("ConstraintValidationFailed", "409 already_exists"),
    ),
    "commit after a failure": (
        commit_after_failure,
        (ABSENT, "404 Invalid", "404 TransactionNotFound", "422 invalid_request"),
    ),
    "batches": (auto_commit(BATCHES), everywhere([])),
    "batches in a transaction": (
        transaction(BATCHES),
        error("TransactionStartFailed", statuses=(500, 200)),
    ),
    # Databases.
    "USE": (auto_commit(f"USE shop {ITEMS}"), everywhere([[1]])),
    "USE in a transaction": (
        transaction(f"USE shop {ITEMS}"),
        ([[1]], *error("SemanticError")[1:]),
    ),
    "USE of a second database": (transaction(ITEMS, f"USE shop {ITEMS}"), error("SemanticError")),
    "missing database": (auto_commit(ITEMS, database="absent"), NO_DATABASE),
    "transaction on a missing database": (transaction(ITEMS, database="absent"), NO_DATABASE),
    "command on a missing database": (
        auto_commit("SHOW CURRENT USER YIELD user", database="absent"),
        (*NO_DATABASE[:3], [["ada"]]),
    ),
    "hidden missing database": (auto_commit(ITEMS, "service", database="absent"), FORBIDDEN),
    # Privileges.
    "unknown user": (
        auto_commit(ITEMS, "nobody"),
        error("Unauthorized", "401 unauthorized", (401, 401)),
    ),
    "write by a reader": (transaction("CREATE ()", user="bob"), FORBIDDEN),
    "transaction without access": (
        transaction("SHOW CURRENT USER YIELD user", user="service", database="shop"),
        ([["service"]], "403 Forbidden", "200 Forbidden", [["service"]]),
    ),
    "commit after a revocation": (commit_after_revocation, FORBIDDEN),
    "commit by another user": (
        commit_by_another_user,
        (ABSENT, "404 Invalid", "404 TransactionNotFound", "404 not_found"),
    ),
    "impersonation": (
        transaction("SHOW CURRENT USER YIELD user", user="service", impersonated="bob"),
        ([["bob"]], [["bob"]], [["service"]], [["bob"]]),
    ),
    "forbidden impersonation": (
        auto_commit("SHOW CURRENT USER YIELD user", impersonated="bob"),
        ("Forbidden", "403 Forbidden", [["ada"]], ABSENT),
    ),
    # Options.
    "read mode": (auto_commit("CREATE ()", read_only=True), error("AccessMode", ABSENT)),
    "read-only transaction": (
        transaction("CREATE ()", read_only=True),
        error("AccessMode", "422 invalid_request"),
    ),
    "foreign bookmark": (auto_commit(ITEMS, bookmarks=["FB:a"]), error("InvalidBookmark", ABSENT)),
    "long timeout": (
        auto_commit("RETURN 1", timeout_s=WEEK_S),
        ([[1]], [[1]], [[1]], "422 invalid_request"),
    ),
    "long timeout of a transaction": (
        transaction("RETURN 1", timeout_s=WEEK_S),
        everywhere([[1]]),
    ),
    "isolation": (
        transaction(OWN + "isolation = 'read-committed'", metadata=WEAK),
        ([[True]], [[True]], [[False]], [[True]]),
    ),
    "unknown isolation": (
        transaction("RETURN 1", metadata={"kotoba.isolation": "none"}),
        ("Invalid", "400 Invalid", [[1]], "422 invalid_request"),
    ),
    "causal reads": (
        transaction("CREATE ()", metadata={"kotoba.consistency": "read_your_writes"}),
        ("AccessMode", [], [], []),
    ),
    "other metadata": (
        transaction(OWN + "metaData.traceparent", metadata={"traceparent": 7, "kotoba-app": [1]}),
        ([[7]], [[7]], [[None]], [[7]]),
    ),
}
INTENDED_BREAKS = {
    "impersonation": ([["bob"]], [["bob"]], "200 Invalid", [["bob"]]),
    "forbidden impersonation": ("Forbidden", "403 Forbidden", "200 Invalid", ABSENT),
}
"""The outcomes in this tree, where the changelog announces a change."""


@pytest.fixture(scope="module", params=[None, PREVIOUS], ids=["current", "previous"])
def server(request, tmp_path_factory):
    commit, logs = request.param, tmp_path_factory.mktemp("query-log")
    with (
        kotoba_cluster(commit, query_log_dir=logs, log_format="json") as cluster,
        httpx.Client(base_url=cluster.urls[0], trust_env=False, timeout=60) as http,
    ):
        cluster.query_log = logs / "node1.jsonl"
        cluster.intended_breaks = {} if commit else INTENDED_BREAKS
        for statement in SETUP:
            response = http.post(
                "/v1/cypher", json={"statement": statement}, auth=("root", PASSWORD)
            )
            assert response.is_success, response.text
        yield cluster


@pytest.mark.parametrize("row", TABLE)
async def test_each_protocol_behaves_as_released(server, row):
    scenario, released = TABLE[row]
    expected, outcomes = server.intended_breaks.get(row, released), []
    async with httpx.AsyncClient(base_url=server.urls[0], trust_env=False, timeout=60) as http:
        for protocol, outcome in zip(PROTOCOLS, expected, strict=True):
            async with sessions_of(protocol, [http], bolt_url_of(server)) as connect:
                try:
                    outcomes.append(
                        ABSENT if outcome is ABSENT else await scenario(connect, server)
                    )
                except Refused as refusal:
                    outcomes.append(refusal.code)
    assert outcomes == list(expected)
