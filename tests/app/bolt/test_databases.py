"""Tests several databases with the official driver: their commands, selection and isolation."""

import httpx
import pytest
import pytest_asyncio
from neo4j import AsyncGraphDatabase, RoutingControl
from neo4j.exceptions import ClientError

from tests.app.bolt.test_administration import PASSWORD, add_user, code_of, rows
from tests.fuzz.runs import KEY, serving

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

NAMES = "MATCH (n:Own) RETURN n.name"


def connect(server, name, password=PASSWORD, scheme="neo4j"):
    url = f"{scheme}://{server[0].bolt_addresses()[0]}"
    return AsyncGraphDatabase.driver(url, auth=(name, password), max_transaction_retry_time=0)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    """Each database has a node with its name. ``ada`` is at home in ``shop``, and only there."""
    async with serving(keys=True) as served, connect(served, "", KEY) as admin:
        for name in ("neo4j", "shop", "crm"):
            await rows(admin, f"CREATE DATABASE {name} IF NOT EXISTS")
            await rows(admin, f"CREATE (:Own {{name: '{name}'}})", name)
        await add_user(admin, "ada", "ALL ON GRAPH shop")
        await rows(admin, "ALTER USER ada SET HOME DATABASE shop")
        yield served


@pytest_asyncio.fixture(loop_scope="module")
async def admin(server):
    async with connect(server, "", KEY) as driver:
        yield driver


async def test_a_database_is_created_replaced_and_dropped(admin):
    async def updates(statement, database="system"):
        result = await admin.execute_query(statement, name="My.Db", n=2.0, database_=database)
        return result.summary.counters.system_updates, [row["success"] for row in result.records]

    create = "CREATE DATABASE $name IF NOT EXISTS OPTIONS {partitions: $n}"
    assert await updates(f"{create} WAIT 10 SECONDS") == (1, [True])
    assert await updates(f"{create} NOWAIT") == (0, [])
    assert await code_of(admin, "CREATE DATABASE my.db") == "Database.ExistingDatabaseFound"
    shown = "SHOW DATABASE MY.DB YIELD databaseID, name, creationTime, options, currentStatus"
    ((public_id, name, created, *rest),) = await rows(admin, shown)
    assert rest == [{"partitions": 2}, "online"]
    info = "CALL db.info() YIELD id, name, creationDate RETURN id, name, datetime(creationDate)"
    assert await rows(admin, info, "my.db") == [[public_id, name, created]]

    await rows(admin, "CREATE ()", "my.db")
    for refused in ("{partitions: 0}", "{partitions: 1.5}", "{storeFormat: 'block'}"):
        replace = f"CREATE OR REPLACE DATABASE my.db OPTIONS {refused}"
        assert await code_of(admin, replace) == "Statement.ArgumentError"
    assert await rows(admin, "MATCH (n) RETURN count(n)", "my.db") == [[1]]
    assert await updates("CREATE OR REPLACE DATABASE $name") == (1, [])
    assert await rows(admin, "MATCH (n) RETURN count(n)", "my.db") == [[0]]
    assert (await rows(admin, shown))[0][0] != public_id

    assert await updates("DROP DATABASE $name DESTROY DATA WAIT", "my.db") == (1, [True])
    assert await updates("DROP DATABASE $name IF EXISTS") == (0, [])
    for statement, database in (
        ("DROP DATABASE my.db", None),
        ("USE my.db RETURN 1", None),
        ("RETURN 1", "my.db"),
        ("RETURN 1", "never"),
    ):
        assert await code_of(admin, statement, database) == "Database.DatabaseNotFound"
    for statement in ("DROP DATABASE neo4j", "DROP DATABASE system", "CREATE DATABASE `../a`"):
        assert await code_of(admin, statement) == "Statement.ArgumentError"


@pytest.mark.parametrize("scheme", ["neo4j", "bolt"])
async def test_use_overrides_the_session_which_overrides_the_home_database(server, scheme):
    async with (
        connect(server, "", KEY, scheme) as admin,
        connect(server, "ada", scheme=scheme) as ada,
    ):
        for driver, use, database, expected in (
            (admin, "", None, "neo4j"),
            (ada, "", None, "shop"),
            (admin, "", "CRM", "crm"),
            (admin, "USE Shop", "crm", "shop"),
            (admin, "USE neo4j", "crm", "neo4j"),
            (ada, "USE shop", "system", "shop"),
        ):
            statement = f"{use} {NAMES}, db.nameFromElementId(elementId(n))"
            managed = await driver.execute_query(statement, database_=database)
            assert (managed.records[0].values(), managed.summary.database) == (
                [expected] * 2,
                expected,
            )
            async with driver.session(database=database) as session:
                assert await (await session.run(statement)).value() == [expected]


async def test_a_transaction_and_a_statement_use_one_database(admin):
    async with admin.session(database="crm") as session:
        transaction = await session.begin_transaction()
        await transaction.run("CALL db.ping()")
        await transaction.run("USE shop CREATE (:Lost)")
        with pytest.raises(ClientError, match="only one database, here `shop`"):
            await transaction.run("CREATE (:Lost)")
    for database in ("shop", "crm"):
        assert await rows(admin, "MATCH (n:Lost) RETURN n", database) == []
    nested = f"CALL {{ USE shop {NAMES} AS name }} RETURN name"
    assert await code_of(admin, nested, "crm") == "Statement.SemanticError"
    assert await rows(admin, nested, "shop") == [["shop"]]
    dynamic = f"CALL apoc.periodic.iterate('USE shop {NAMES}', 'RETURN 1', {{}})"
    assert await code_of(admin, dynamic, "crm") == "Statement.ArgumentError"


async def test_a_tenant_cannot_tell_which_other_databases_exist(server):
    async with connect(server, "ada") as ada:

        async def outcomes(name):
            found = [await rows(ada, "SHOW DATABASES YIELD name, home", name)]
            found.append(await rows(ada, f"SHOW DATABASE {name}"))
            found.append(await rows(ada, "SHOW TRANSACTIONS YIELD database", name))
            for statement, database in (
                *((text, name) for text in ("RETURN 1", "CALL db.info()", "EXPLAIN CREATE ()")),
                (f"USE {name} {NAMES}", None),
                (f"CREATE DATABASE {name}", None),
                (f"DROP DATABASE {name}", None),
            ):
                with pytest.raises(ClientError) as caught:
                    await rows(ada, statement, database)
                assert caught.value.code == "Neo.ClientError.Security.Forbidden"
                found.append(caught.value.message.replace(name, ""))
            return found

        unknown = await outcomes("unknown")
        assert unknown == await outcomes("crm") == await outcomes("neo4j")
        assert unknown[:3] == [[["shop", True], ["system", False]], [], [["system"]]]


async def test_a_user_whose_home_database_is_missing_can_send_commands(server, admin):
    await add_user(admin, "homeless")
    await rows(admin, "ALTER USER homeless SET HOME DATABASE gone")
    async with connect(server, "homeless") as user:
        assert await rows(user, "SHOW HOME DATABASE") == []
        assert await code_of(user, "RETURN 1") == "Database.DatabaseNotFound"


async def test_transactions_are_listed_with_their_database_while_it_is_accessible(server, admin):
    await add_user(admin, "bob", "ACCESS ON DATABASE crm")
    listing = "SHOW TRANSACTIONS YIELD database, transactionId WHERE database = 'crm'"
    async with connect(server, "bob") as bob, bob.session(database="crm") as session:
        await session.begin_transaction()  # it uses no privilege yet, so it outlasts the revocation
        ((_, begun),) = await rows(bob, listing)
        await rows(admin, "REVOKE ACCESS ON DATABASE crm FROM bob")
        terminate = f"TERMINATE TRANSACTION '{begun}' YIELD message"
        assert await rows(bob, listing) == []
        assert await rows(bob, terminate) == [["Transaction not found."]]
        assert await rows(admin, terminate) == [["Transaction terminated."]]


async def test_a_bookmark_of_one_database_is_valid_in_another(admin):
    async with admin.session(database="shop") as session:
        await session.run("CREATE (:Marked)")
        bookmarks = await session.last_bookmarks()
    for database, count in (("crm", 0), ("shop", 1)):
        async with admin.session(database=database, bookmarks=bookmarks) as session:
            causal = {"kotoba.consistency": "read_your_writes"}
            async with await session.begin_transaction(metadata=causal) as transaction:
                result = await transaction.run("MATCH (n:Marked) RETURN count(n)")
                assert await result.value() == [count]
    read = await admin.execute_query(NAMES, database_="crm", routing_=RoutingControl.READ)
    assert read.records[0][0] == "crm"


async def test_use_is_authorized_over_http_and_cannot_leave_a_transaction(server):
    async with httpx.AsyncClient(base_url=f"http://{server[1]}/v1") as http:

        async def post(auth, statement, **more):
            body = {"statement": statement, **more}
            return (await http.post("/cypher", json=body, auth=auth)).json()

        ada, admin = ("ada", PASSWORD), ("anybody", KEY)
        assert (await post(ada, f"USE shop {NAMES}"))["rows"] == [["shop"]]
        for statement in (NAMES, f"USE crm {NAMES}", f"USE unknown {NAMES}"):
            assert (await post(ada, statement))["code"] == "forbidden"
        assert (await post(admin, f"USE unknown {NAMES}"))["code"] == "not_found"
        for auth in (ada, admin):
            begun = (await http.post("/cypher/transactions", json={}, auth=auth)).json()["id"]
            refused = await post(auth, f"USE shop {NAMES}", transaction=begun)
            assert "only one database" in refused["detail"]


async def test_a_transaction_cannot_be_reached_through_the_path_of_another_database(server):
    url, admin = f"http://{server[1]}/v1/databases", ("anybody", KEY)
    async with httpx.AsyncClient(base_url=url, auth=admin) as http:
        begun = (await http.post("/crm/cypher/transactions", json={})).json()["id"]
        body = {"statement": NAMES, "transaction": begun}
        assert (await http.post("/crm/cypher", json=body)).json()["rows"] == [["crm"]]
        assert "only one database" in (await http.post("/shop/cypher", json=body)).json()["detail"]
        for statement, status in (("SHOW DATABASES", 200), (NAMES, 422)):
            response = await http.post("/system/cypher", json={"statement": statement})
            assert response.status_code == status


@pytest.mark.parametrize("scheme", ["bolt", "neo4j"])
async def test_an_empty_name_means_the_home_database(server, scheme):
    async with connect(server, "ada", scheme=scheme) as driver:
        for database in ("", None, ""):
            async with driver.session(database=database) as session:
                assert await (await session.run(NAMES)).value() == ["shop"]


async def test_the_audit_log_has_names_from_parameters_and_bodies(server, admin, caplog):
    for statement in (
        "CREATE USER $u SET PASSWORD $p",
        "GRANT ROLE $r TO $u",
        "ALTER USER $p IF EXISTS SET PASSWORD $p",
        "DROP USER eve",
    ):
        await admin.execute_query(statement, u="eve", r="reader", p="hunter2hunter2")
    async with httpx.AsyncClient(headers={"authorization": f"Bearer {KEY}"}) as http:
        await http.post(f"http://{server[1]}/v1/databases", json={"name": "shop"})
    lines = [vars(record) for record in caplog.records if record.msg == "administration"]
    names = [line.get("names") for line in lines if line.get("statement") != "COMMIT"]
    assert names == ["$u=eve", "$r=reader, $u=eve", None, None, "shop"]
    assert "hunter2" not in repr(lines)


async def test_the_log_names_the_database_of_a_ready_index(admin, caplog):
    caplog.set_level("INFO")
    await rows(admin, "CREATE INDEX logged FOR (n:Own) ON (n.logged)", "crm")
    await rows(admin, "CALL db.awaitIndexes()", "crm")
    await rows(admin, "DROP INDEX logged", "crm")
    assert "is ready in the database crm" in caplog.text


async def test_apoc_runs_in_the_database_and_access_mode_of_its_session(admin):
    statement = """CALL apoc.cypher.run('MATCH (n:Own) RETURN n', {}) YIELD value
        WITH value.n AS n, apoc.create.vNode(['View'], {of: value.n.name}) AS view
        RETURN view, apoc.create.vRelationship(n, 'AS', {}, view) AS link, n"""
    reading = {"database_": "shop", "routing_": RoutingControl.READ}
    ((view, link, own),) = (await admin.execute_query(statement, **reading)).records
    assert (view.labels, dict(view), link.nodes) == ({"View"}, {"of": "shop"}, (own, view))
    with pytest.raises(ClientError, match="read access mode"):
        await admin.execute_query("CALL apoc.cypher.doIt('CREATE ()', {})", **reading)
