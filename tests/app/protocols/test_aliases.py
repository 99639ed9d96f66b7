"""Tests the commands on aliases, and their use and privileges over Bolt and HTTP."""

import json
from functools import partial

import httpx
import pytest
import pytest_asyncio
import websockets
from neo4j import Query
from neo4j.exceptions import ClientError
from neo4j.time import Date

from cluster_core.errors import NoLeader
from kotoba_server.gateway.transaction_options import CONSISTENCY_KEY
from tests.app.bolt.test_administration import PASSWORD, add_user, code_of, rows
from tests.app.bolt.test_databases import connect
from tests.fuzz.runs import KEY, serving

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

NAME = "MATCH (n:Own) RETURN n.name"
SECRET = "MATCH (n:Own) RETURN n.secret"
SWITCH = "ALTER ALIAS app SET DATABASE TARGET green"
FIND = {"query": {"kind": "find_nodes"}}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with serving(keys=True) as served, connect(served, "", KEY) as admin:
        for name in ("blue", "green"):
            await rows(admin, f"CREATE DATABASE {name}")
            await rows(admin, f"CREATE (:Own {{name: '{name}', secret: 1}})", name)
        yield served


@pytest_asyncio.fixture(loop_scope="module")
async def admin(server):
    async with connect(server, "", KEY) as driver:
        for (user,) in await rows(driver, "SHOW USERS YIELD user"):  # its denials may bar a switch
            await rows(driver, f"DROP USER {user}")
        await rows(driver, "CREATE OR REPLACE ALIAS app FOR DATABASE blue")
        yield driver


@pytest_asyncio.fixture(loop_scope="module")
async def http(server, admin):
    async with httpx.AsyncClient(base_url=f"http://{server[1]}", auth=("", KEY)) as client:
        yield client


async def test_an_alias_is_created_altered_listed_and_dropped(admin):
    async def updates(statement):
        result = await admin.execute_query(statement, name="Old Shop", target="GREEN")
        return result.summary.counters.system_updates

    create = "CREATE ALIAS $name IF NOT EXISTS FOR DATABASE blue PROPERTIES {since: date('2020')}"
    assert [await updates(create), await updates(create)] == [1, 0]
    assert await updates("ALTER ALIAS $name SET DATABASE TARGET $target") == 1
    assert await rows(admin, "SHOW ALIAS `OLD shop` FOR DATABASE YIELD *") == [
        ["old shop", None, "green", "local", None, None, None, {"since": Date(2020, 1, 1)}]
    ]
    assert await updates("ALTER ALIAS $name SET DATABASE PROPERTIES {}") == 1
    shown = await rows(admin, "SHOW DATABASE `old shop` YIELD name, aliases")
    assert shown == [["green", ["old shop"]]]
    assert await updates("DROP ALIAS $name FOR DATABASE") == 1
    for statement in (
        "DROP ALIAS $name IF EXISTS FOR DATABASE",
        "ALTER ALIAS $name IF EXISTS SET DATABASE TARGET blue",
        "CREATE ALIAS green IF NOT EXISTS FOR DATABASE blue",
        "CREATE DATABASE app IF NOT EXISTS",
    ):
        assert await updates(statement) == 0
    assert await code_of(admin, NAME, "old shop") == "Database.DatabaseNotFound"


async def test_a_bad_command_is_refused_and_changes_nothing(admin):
    for statement, reason in {
        "CREATE ALIAS app FOR DATABASE green": "alias already exists",
        "CREATE OR REPLACE ALIAS neo4j FOR DATABASE blue": "Database exists",
        "CREATE ALIAS other FOR DATABASE app": "cannot be an alias",
        "CREATE ALIAS other FOR DATABASE system": "cannot be an alias",
        "CREATE ALIAS `a/b` FOR DATABASE blue": "1 to 63",
        "CREATE ALIAS system FOR DATABASE blue": "1 to 63",
        "CREATE ALIAS a FOR DATABASE b AT 'url' USER c PASSWORD 'd'": "no remote aliases",
        "ALTER ALIAS app SET DATABASE TARGET missing": "Database does not exist",
        "ALTER ALIAS app SET DATABASE": "`TARGET` or `PROPERTIES`",
        "ALTER ALIAS app SET DATABASE PROPERTIES {a: {b: 1}}": "cannot hold a map",
        "ALTER ALIAS app SET DATABASE PROPERTIES {a: range(1, 5000)}": "4096 bytes",
        "DROP ALIAS blue FOR DATABASE": "alias does not exist",
        "CREATE OR REPLACE DATABASE app": "alias already exists",
        "CREATE OR REPLACE DATABASE blue": "has the alias `app`",
        "DROP DATABASE blue IF EXISTS RESTRICT": "has the alias `app`",
        "DROP DATABASE app": "has the alias `app`",
    }.items():
        with pytest.raises(ClientError, match=reason):
            await rows(admin, statement)
    assert await rows(admin, NAME, "app") == [["blue"]]


async def test_use_keeps_its_target_for_the_whole_transaction(admin):
    async with admin.session() as session, await session.begin_transaction() as transaction:
        for statement in (f"USE app {NAME}", f"USE app CALL () {{ USE app {NAME} AS a }} RETURN a"):
            result = await transaction.run(statement)
            assert (await result.value(), (await result.consume()).database) == (["blue"], "blue")
            await rows(admin, SWITCH)
    assert await rows(admin, f"USE app {NAME}") == [["green"]]


async def test_a_stale_read_sees_what_the_target_had_at_the_switch(admin, http):
    count, causal = "MATCH (n:Edition) RETURN count(n)", {CONSISTENCY_KEY: "read_your_writes"}
    stale = {"consistency": "eventual", "max_staleness_ms": 60_000}

    async def over_bolt(database, use, is_explicit):
        async with admin.session(database=database, default_access_mode="READ") as session:
            if not is_explicit:
                return (await (await session.run(Query(use + count, causal))).value())[0]
            async with await session.begin_transaction(causal) as transaction:
                return (await (await transaction.run(use + count)).value())[0]

    async def over_http(route, body):
        answer = await http.post(f"/v1/databases/app/{route}", json=body | stale)
        return answer.raise_for_status().json()["rows"]

    async def as_cypher():
        return (await over_http("cypher", {"statement": count}))[0][0]

    async def as_json():
        return len(
            await over_http("query", {"query": {"kind": "find_nodes", "labels": ["Edition"]}})
        )

    names = ("app", ""), ("green", "USE app "), ("neo4j", "USE app ")
    reads = [partial(over_bolt, *name, explicit) for name in names for explicit in (False, True)]
    for edition, read in enumerate([*reads, as_cypher, as_json], 1):
        await rows(admin, "ALTER ALIAS app SET DATABASE TARGET blue")
        await rows(admin, "CREATE (:Edition)", "neo4j")
        await rows(admin, "ALTER ALIAS app SET DATABASE TARGET neo4j")
        assert await read() == edition


async def test_a_cursor_does_not_cross_a_switch(admin, http):
    async def page(database, cursor=None):
        query = {"kind": "find_nodes", "labels": ["Draft"], "limit": 1, "cursor": cursor}
        return await http.post(f"/v1/databases/{database}/query", json={"query": query})

    async def delete(database, **cursor):
        parameters = {"label": "Draft", "limit": 1, **cursor}
        return await http.delete(f"/v1/databases/{database}/nodes", params=parameters)

    for name in ("blue", "green"):
        await rows(admin, "UNWIND range(1, 5) AS i CREATE (:Draft)", name)
    cursors = []
    for step in (page, delete):
        first = (await step("app")).json()["cursor"]
        cursors.append((await step("app", cursor=first)).raise_for_status().json()["cursor"])
    await rows(admin, SWITCH)
    for step, cursor in zip((page, delete), cursors, strict=True):
        assert (await step("app", cursor=cursor)).json()["code"] == "history_lost"
        assert (await step("blue", cursor=cursor)).status_code == 200
    for name, left in {"blue": 2, "green": 5}.items():
        assert await rows(admin, "MATCH (n:Draft) DELETE n RETURN count(*)", name) == [[left]]


async def test_json_routes_and_limited_keys_take_an_alias(admin, http):
    shown = (await http.get("/v1/databases/APP")).json()
    assert (shown["name"], shown["aliases"]) == ("blue", ["app"])
    limited = {"name": "job", "role": "reader", "databases": ["app"]}
    key = (await http.post("/v1/keys", json=limited)).json()
    assert key["databases"] == ["blue"]
    path, auth = "/v1/databases/app/query", ("", key["key"])
    assert "blue" in (await http.post(path, json=FIND, auth=auth)).raise_for_status().text
    await rows(admin, SWITCH)
    assert "green" in (await http.post(path, json=FIND)).raise_for_status().text
    refusal = await http.post(path, json=FIND, auth=auth)
    assert (refusal.status_code, "green" in refusal.text) == (403, False)


async def deny_as_advised(admin, refused):
    with pytest.raises(ClientError, match="would escape denials") as refusal:
        await rows(admin, refused)
    for command in refusal.value.message.splitlines()[1:-1]:
        await rows(admin, command)


async def test_the_denials_of_the_target_hold_through_an_alias(server, admin, http):
    await add_user(admin, "ada", "ACCESS ON DATABASE *", "MATCH {*} ON GRAPH *")
    await rows(admin, "DENY READ {secret} ON GRAPH app TO ada")
    await rows(admin, "ALTER USER ada SET HOME DATABASE app")
    http.auth, body = ("ada", PASSWORD), {"statement": SECRET}
    async with connect(server, "ada") as ada:
        for use, database in (("", "app"), ("", None), ("", "blue"), ("USE app ", "green")):
            assert await rows(ada, use + SECRET, database) == [[None]]
        assert (await http.post("/v1/databases/app/cypher", json=body)).json()["rows"] == [[None]]
        answer = (await http.post("/db/app/query/v2", json=body)).json()
        assert answer["data"]["values"] == [[None]]
        assert (await http.post("/v1/databases/app/query", json=FIND)).status_code == 403
        for statement in (SWITCH, "SHOW ALIASES FOR DATABASES"):
            assert await code_of(ada, statement) == "Security.Forbidden"
        await deny_as_advised(admin, SWITCH)
        await rows(admin, SWITCH)
        assert await rows(ada, "MATCH (n:Own) RETURN n.name, n.secret") == [["green", None]]


@pytest.mark.parametrize(("use", "database"), [("", "app"), ("USE app ", "neo4j")])
async def test_a_denial_that_arrives_with_the_switch_holds(
    server, admin, monkeypatch, use, database
):
    """As on a server whose catalog lags, both arrive after the request was authenticated."""
    user, resolve = f"in_{database}", server[0].resolve_for_session
    await add_user(admin, user, "ACCESS ON DATABASE *", "MATCH {*} ON GRAPH *")

    async def catch_up(name):
        await rows(admin, f"DENY READ {{secret}} ON GRAPH green TO {user}")
        await rows(admin, SWITCH)
        return await resolve(name)

    monkeypatch.setattr(server[0], "resolve_for_session", catch_up)
    async with (
        connect(server, user, scheme="bolt") as driver,
        driver.session(database=database) as session,
    ):
        assert await (await session.run(use + SECRET)).value() == [None]


async def test_the_privileges_on_a_home_follow_its_alias(server, admin):
    await add_user(admin, "bob", "ALL ON HOME GRAPH")
    await rows(admin, "ALTER USER bob SET HOME DATABASE app")
    async with connect(server, "bob") as bob, bob.session() as session:
        transaction = await session.begin_transaction()
        assert await (await transaction.run(NAME)).value() == ["blue"]
        await rows(admin, SWITCH)
        with pytest.raises(ClientError, match="revoked"):
            await transaction.commit()
        assert await (await session.run(NAME)).value() == ["green"]
        assert await rows(bob, "SHOW HOME DATABASE YIELD name") == [["green"]]
        assert await code_of(bob, NAME, "blue") == "Security.Forbidden"


async def warnings_of(admin, statement):
    statuses = (await admin.execute_query(statement)).summary.gql_status_objects
    return [status.status_description for status in statuses if status.is_notification]


@pytest.mark.parametrize(
    "command",
    [
        "ALTER ALIAS Live SET DATABASE TARGET green",
        "CREATE OR REPLACE ALIAS Live FOR DATABASE green",
        "DROP ALIAS Live FOR DATABASE",
    ],
)
async def test_a_switch_names_those_whose_privileges_it_changes(admin, http, command):
    word = command.split()[0].lower()
    homed, named, safe = (f"{word}_{kind}" for kind in ("homed", "named", "safe"))
    await rows(admin, "CREATE OR REPLACE ALIAS live FOR DATABASE blue")
    await add_user(admin, homed, "MATCH {*} ON GRAPH *")
    await add_user(admin, named, "ACCESS ON DATABASE blue")
    await rows(admin, f"DENY ACCESS ON DATABASE green TO {named}")
    await add_user(admin, safe, "ACCESS ON DATABASE *", "TRAVERSE ON GRAPH blue, green")
    await rows(admin, f"DENY READ {{secret}} ON HOME GRAPH TO {homed}, {safe}")
    await rows(admin, f"DENY READ {{*}} ON GRAPH * TO {safe}")
    for user in (homed, safe):
        await rows(admin, f"ALTER USER {user} SET HOME DATABASE live")
    await http.post("/v1/keys", json={"name": word, "role": "reader", "databases": ["live"]})
    assert await warnings_of(admin, "ALTER ALIAS live SET DATABASE PROPERTIES {a: 1}") == []
    for home in ("blue", "live"):
        assert await warnings_of(admin, f"ALTER USER {homed} SET HOME DATABASE {home}") == []

    warnings = await warnings_of(admin, command)  # the denials on HOME leave with the access

    def names(subject, text):
        return any(text in warning and subject in warning for warning in warnings)

    assert names(homed, "Grants on the home database")
    assert names(named, "grants on `blue` that they lack on `green`") == (word != "drop")
    assert names(named, "denials on `green` that they lack on `blue`") == (word != "drop")
    assert names(word, "API keys") == (word != "drop")
    assert not names(safe, "")
    for user in (homed, named, safe):
        await rows(admin, f"DROP USER {user}")
    await rows(admin, "DROP ALIAS live IF EXISTS FOR DATABASE")
    assert await warnings_of(admin, "CREATE ALIAS live FOR DATABASE blue") == []
    await rows(admin, "DROP ALIAS live FOR DATABASE")


async def test_a_switch_counts_those_whom_its_user_may_not_list(server, admin, http):
    await add_user(admin, "switcher", "ALIAS MANAGEMENT ON DBMS")
    await add_user(admin, "unlisted", "ACCESS ON DATABASE blue", "MATCH {*} ON HOME GRAPH")
    await rows(admin, "ALTER USER unlisted SET HOME DATABASE app")
    await http.post("/v1/keys", json={"name": "unlisted", "role": "reader", "databases": ["app"]})
    async with connect(server, "switcher") as switcher:
        warnings = await warnings_of(switcher, SWITCH)
    for subject in ("roles have grants", "API keys", "Grants on the home database"):
        assert any(subject in text and "that you may not list" in text for text in warnings)
    assert "unlisted" not in "".join(warnings)


async def test_each_command_needs_its_own_privilege(server, admin, http):
    actions = ("CREATE ALIAS", "ALTER ALIAS", "SHOW ALIAS", "DROP DATABASE")
    await add_user(admin, "eve", "ACCESS ON DATABASE *", *(f"{name} ON DBMS" for name in actions))
    await rows(admin, "DENY ACCESS ON DATABASE green TO eve")
    async with connect(server, "eve") as eve:
        await rows(eve, SWITCH)
        assert await rows(eve, "SHOW ALIAS app FOR DATABASE YIELD database") == [["green"]]
        for statement in (
            "USE app RETURN 1",
            "DROP ALIAS app FOR DATABASE",
            "CREATE OR REPLACE ALIAS app FOR DATABASE blue",
            "DROP DATABASE green CASCADE ALIASES",
        ):
            assert await code_of(eve, statement) == "Security.Forbidden"
    assert (await http.get("/v1/databases/app/status", auth=("eve", PASSWORD))).status_code == 403


async def test_an_unknown_name_needs_no_leader_without_a_graph(server, admin, http, monkeypatch):
    async def no_leader(_deadline):
        raise NoLeader("the cluster has no leader")

    await add_user(admin, "kim")
    monkeypatch.setattr(server[0].node.database_catalog, "catch_up", no_leader)
    for name, statement, status in (
        ("missing", "CALL db.ping()", 200),
        ("neo4j", "USE missing CALL db.ping()", 200),
        ("missing", NAME, 503),
        ("app", NAME, 503),
    ):
        response = await http.post(f"/v1/databases/{name}/cypher", json={"statement": statement})
        assert response.status_code == status, response.text
    for path in ("/v1/databases/missing", "/v1/databases/missing/status"):
        assert (await http.get(path, auth=("kim", PASSWORD))).status_code == 403
    async with connect(server, "kim") as kim:
        assert await rows(kim, "CALL db.ping()", "missing") == [[True]]
        assert await code_of(kim, NAME, "missing") == "Security.Forbidden"


async def test_a_rule_from_before_its_name_became_an_alias_can_be_revoked(admin):
    for statement in (
        "CREATE ROLE early",
        "DENY WRITE ON GRAPH former, neo4j TO early",
        "CREATE ALIAS former FOR DATABASE neo4j",
        "REVOKE DENY WRITE ON GRAPH former FROM early",
        "DROP ALIAS former FOR DATABASE",
    ):
        await rows(admin, statement)
    assert await rows(admin, "SHOW ROLE early PRIVILEGES") == []


@pytest.mark.full
async def test_an_event_stream_keeps_its_target_and_obeys_its_denials(server, admin):
    await add_user(admin, "lou", "ACCESS ON DATABASE *", "MATCH {*} ON GRAPH *")
    url = f"ws://{server[1]}/v1/databases/app/events?types=Change,Resolved"
    async with websockets.connect(url, proxy=None) as stream:
        await stream.send(json.dumps({"user": "lou", "password": PASSWORD}))
        await stream.recv()
        await rows(admin, SWITCH)
        for name in ("green", "blue"):
            await rows(admin, f"CREATE (:In_{name})", name)
        assert "In_blue" in await anext(event async for event in stream if "Change" in event)
        await rows(admin, "DENY ACCESS ON DATABASE blue TO lou")
        await stream.wait_closed()
        assert stream.close_code == 4403
