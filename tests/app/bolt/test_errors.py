"""Error codes and message fragments that programs written for Neo4j test for."""

import asyncio
from contextlib import closing

import pytest
import pytest_asyncio
from neo4j import AsyncGraphDatabase, Query
from neo4j.exceptions import ConstraintError, Neo4jError

from cluster_core.errors import KotobaError
from tests.app.bolt.wire import ALL, BEGIN, COMMIT, DISCARD, RUN, Wire, greeting, handshake
from tests.fuzz.runs import serving

pytestmark = pytest.mark.asyncio(loop_scope="module")

SCHEMA = (
    "CREATE INDEX by_a FOR (n:A) ON (n.a)",
    "CREATE INDEX FOR (n:A) ON (n.b)",
    "CREATE INDEX by_r FOR ()-[r:R]-() ON (r.a)",
    "CREATE CONSTRAINT one_key FOR (n:U) REQUIRE n.key IS UNIQUE",
    "CREATE CONSTRAINT FOR (n:Pair) REQUIRE (n.b, n.a) IS UNIQUE",
    "CREATE CONSTRAINT FOR (n:U) REQUIRE n.key IS NOT NULL",
)
EQUIVALENT = "ClientError.Schema.EquivalentSchemaRuleAlreadyExists"
INDEX_EXISTS = "ClientError.Schema.IndexAlreadyExists"
CONSTRAINT_EXISTS = "ClientError.Schema.ConstraintAlreadyExists"
INDEX_NAMED = "ClientError.Schema.IndexWithNameAlreadyExists"
CONSTRAINT_NAMED = "ClientError.Schema.ConstraintWithNameAlreadyExists"
INDEX_DROP_FAILED = "DatabaseError.Schema.IndexDropFailed"
SYNTAX = "ClientError.Statement.SyntaxError"
UNSUPPORTED = "ClientError.Statement.UnsupportedAdministrationCommand"
ENDLESS = "UNWIND range(1, 4000000000) AS j WITH count(j % 7) AS n"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster():
    async with serving(keys=False) as (running, _):
        data = "CREATE (:U {key: 1}), (:U {key: 2}), (:V {key: 1}), (:V {key: 1})"
        for statement in (*SCHEMA, data):
            await running.execute_cypher(statement, timeout_ms=60_000)
        await running.execute_cypher("CALL db.awaitIndexes()", timeout_ms=60_000)
        yield running


@pytest_asyncio.fixture(loop_scope="module")
async def session(cluster):
    url = f"bolt://{cluster.bolt_addresses()[0]}"
    async with AsyncGraphDatabase.driver(url) as driver, driver.session() as opened:
        yield opened


async def run(runner, statement):
    return await (await runner.run(statement)).values()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "code", "fragment"),
    [
        (SCHEMA[0], EQUIVALENT, "An equivalent index already exists"),
        (SCHEMA[1], EQUIVALENT, "An equivalent index already exists"),
        (SCHEMA[2], EQUIVALENT, "An equivalent index already exists"),
        (SCHEMA[3], EQUIVALENT, "An equivalent constraint already exists"),
        (SCHEMA[4], EQUIVALENT, "An equivalent constraint already exists"),
        ("CREATE INDEX other FOR (n:A) ON (n.a)", INDEX_EXISTS, "already exists an index"),
        ("CREATE INDEX by_a FOR (n:B) ON (n.a)", INDEX_NAMED, "an index called `by_a`"),
        ("CREATE INDEX one_key FOR (n:B) ON (n.a)", CONSTRAINT_NAMED, "a constraint called"),
        (
            "CREATE CONSTRAINT FOR (n:U) REQUIRE n.key IS UNIQUE",
            CONSTRAINT_EXISTS,
            "Constraint already exists",
        ),
        (
            "CREATE CONSTRAINT FOR (n:V) REQUIRE n.key IS UNIQUE",
            "DatabaseError.Schema.ConstraintCreationFailed",
            "have the same key",
        ),
        (
            "CREATE (:U)",
            "ClientError.Schema.ConstraintValidationFailed",
            "with label `U` must have the property `key`",
        ),
        ("DROP INDEX absent", INDEX_DROP_FAILED, "There is no such index"),
        ("DROP INDEX one_key", INDEX_DROP_FAILED, "Index belongs to constraint"),
        ("DROP CONSTRAINT by_a", "DatabaseError.Schema.ConstraintDropFailed", "No such constraint"),
        (
            "CALL { CREATE () } IN TRANSACTIONS",
            "DatabaseError.Transaction.TransactionStartFailed",
            "in an implicit transaction",
        ),
        ("SHOW INDEXES YIELD name, absent", SYNTAX, "SHOW INDEXES has no column `absent`"),
        ("CREATE BTREE INDEX FOR (n:A) ON n.v", SYNTAX, "BTREE indexes are not supported"),
        (
            "UNWIND range(0, 300000) AS i CREATE ()",
            "ClientError.Request.Invalid",
            "changes more than 300,000 nodes and relationships",
        ),
    ],
)
async def test_an_error_has_the_neo4j_code_and_message(session, statement, code, fragment):
    transaction = await session.begin_transaction(timeout=60)
    with pytest.raises(Neo4jError) as raised:
        await run(transaction, statement)
    assert raised.value.code == f"Neo.{code}"
    assert fragment in raised.value.message


@pytest.mark.parametrize(
    ("statement", "code", "tck_type"),
    [
        ("CYPHER runtime=fast RETURN 1", "Statement.ArgumentError", "SyntaxError"),
        ("EXPLAIN PROFILE RETURN 1", "Statement.ArgumentError", "SyntaxError"),
        ("RETURN 1 LIMIT $negative", "Statement.ArgumentError", "SyntaxError"),
        ("RETURN 1 SKIP $nothing", "Statement.TypeError", "SyntaxError"),
        ("RETURN 1 SKIP null", "Statement.SyntaxError", "SyntaxError"),
        ("WITH $nothing AS n CREATE (n)-[:R]->()", "Statement.ArgumentError", "TypeError"),
        ("UNWIND [$negative] AS n SET n.a = 1", "Statement.ArgumentError", "TypeError"),
        ("CALL db.awaitIndex('absent')", "Schema.IndexNotFound", "ArgumentError"),
    ],
)
async def test_only_bolt_has_neo4js_code_where_it_differs_from_the_type(
    session, cluster, statement, code, tck_type
):
    parameters = {"negative": -1, "nothing": None}
    with pytest.raises(Neo4jError) as over_bolt:
        await (await session.run(statement, parameters)).values()
    with pytest.raises(KotobaError) as embedded:
        await cluster.execute_cypher(statement, parameters)
    assert (over_bolt.value.code, embedded.value.type) == (f"Neo.ClientError.{code}", tck_type)


@pytest.mark.parametrize(
    ("statement", "code", "wording"),
    [
        ("Invalid Cypher", SYNTAX, "Invalid input 'Invalid': "),
        ("RETURN 'open", SYNTAX, "Invalid input: "),
        ("RETURN 1; RETURN 2", SYNTAX, "Expected exactly one statement per query"),
        ("RETURN my.noSuch()", SYNTAX, "Unknown function 'my.noSuch'"),
        ("RETURN x", SYNTAX, "Variable `x` not defined"),
        ("RETURN toUpper(1)", SYNTAX, "Type mismatch"),
        (
            "CALL my.noSuch()",
            "ClientError.Procedure.ProcedureNotFound",
            "There is no procedure with the name `my.noSuch` registered for this database instance",
        ),
        ("RETURN $a, $b", "ClientError.Statement.ParameterMissing", "Expected parameter(s): a, b"),
        (
            "CREATE ({a: {}})",
            "ClientError.Statement.TypeError",
            "Property values can only be of primitive types or arrays thereof. Encountered: Map{}.",
        ),
        ("STOP DATABASE neo4j", UNSUPPORTED, "Unsupported administration command"),
        ("GRANT STOP ON DATABASE * TO reader", UNSUPPORTED, "Unsupported administration command"),
    ],
)
async def test_only_bolt_puts_the_words_of_neo4j_before_a_message(
    session, cluster, statement, code, wording
):
    with pytest.raises(Neo4jError) as over_bolt:
        await run(session, statement)
    with pytest.raises(KotobaError) as embedded:
        await cluster.execute_cypher(statement)
    assert over_bolt.value.code == f"Neo.{code}"
    assert over_bolt.value.message.startswith(wording)
    assert embedded.value.detail in over_bolt.value.message.removeprefix(wording)


@pytest.mark.parametrize("explicit", [False, True])
async def test_a_read_fails_only_when_its_rows_are_pulled(session, explicit):
    runner = await session.begin_transaction() if explicit else session
    result = await runner.run("UNWIND [0] AS x RETURN 1 / x AS ratio")
    assert result.keys() == ["ratio"]
    with pytest.raises(Neo4jError, match="by zero"):
        await result.consume()


async def test_a_missing_database_has_the_whole_message_of_neo4j(session):
    with pytest.raises(Neo4jError) as raised:
        await run(session, "USE absent RETURN 1")
    assert raised.value.message == "Database does not exist. Database name: 'absent'."


async def test_a_division_by_zero_has_the_whole_message_of_neo4j(session):
    with pytest.raises(Neo4jError) as raised:
        await run(session, "RETURN 7 / 0")
    assert raised.value.message == "/ by zero"


async def test_a_write_fails_at_once(session):
    with pytest.raises(Neo4jError, match="by zero"):
        await session.run("CREATE (n {a: 0}) RETURN 1 / n.a")


@pytest.mark.parametrize("last", [(COMMIT,), (DISCARD, {"n": -1})], ids=["commit", "discard"])
async def test_a_failed_read_ends_its_transaction_even_if_it_is_not_pulled(cluster, last):
    host, port = cluster.bolt_addresses()[0].split(":")
    wire = Wire(*await asyncio.open_connection(host, port))
    with closing(wire.writer):
        wire.writer.write(handshake())
        await wire.reader.readexactly(4)
        write = (BEGIN, {}), (RUN, "CREATE (:Lost)", {}, {}), ALL
        *before, outcome = await wire.ask(*greeting(""), *write, (RUN, "RETURN 1/0", {}, {}), last)
    assert set(before) == {"SUCCESS"}
    assert outcome.startswith("ClientError")
    assert (await cluster.execute_cypher("MATCH (n:Lost) RETURN n")).rows == []


@pytest.mark.parametrize(
    ("statement", "kind", "detail"),
    [
        (SCHEMA[0], "SemanticError", "AlreadyExists"),
        ("DROP INDEX absent", "SemanticError", "NotFound"),
        (
            "CREATE CONSTRAINT FOR (n:V) REQUIRE n.key IS UNIQUE",
            "ConstraintVerificationFailed",
            "NotUnique",
        ),
    ],
)
async def test_schema_errors_keep_their_http_fields(cluster, statement, kind, detail):
    with pytest.raises(KotobaError) as raised:
        await cluster.execute_cypher(statement, timeout_ms=60_000)
    assert raised.value.code == "invalid_request"
    assert raised.value.extra == {"cypher": {"type": kind, "phase": "runtime", "detail": detail}}


async def test_show_indexes_reports_the_entity_type(session):
    assert await run(session, "SHOW INDEXES YIELD name, entityType") == [
        ["by_a", "NODE"],
        ["by_r", "RELATIONSHIP"],
        ["index_A_b", "NODE"],
        ["one_key", "NODE"],
        ["unique_Pair_a_b", "NODE"],
    ]


async def test_a_unique_violation_names_label_property_and_value(session):
    with pytest.raises(ConstraintError, match="exists with label `U` and property `key` = 1,"):
        await run(session, "CREATE (:U {key: 1})")
    with pytest.raises(ConstraintError, match="exists with label `U` and property `key`,"):
        await run(session, "CREATE (:U {key: 9}), (:U {key: 1})")
    transaction = await session.begin_transaction()
    with pytest.raises(ConstraintError, match="and properties `a` = 'x', `b` = true,"):
        await run(transaction, "UNWIND ['w', 'x', 'x'] AS a CREATE (:Pair {a: a, b: true})")


@pytest.mark.parametrize(
    "statements",
    [
        ["CREATE (:U {key: 1.0})"],
        ["CREATE (:U {key: 9}), (:U {key: 9})"],
        ["CREATE (:U {key: 9})", "CREATE (:U {key: 9})"],
        ["MATCH (n:U {key: 2}) SET n.key = 1"],
        ["MATCH (n:V) WITH n LIMIT 1 SET n:U"],
        ["MATCH (n:U {key: 1}) SET n.other = 1", "CREATE (:U {key: 1})"],
        ["CREATE (:U {key: 1}) WITH 1 AS a MATCH (n:U) SET n.other = 1"],
        [
            "MATCH (n:U {key: 1}) SET n.key = 7",
            "CREATE (:U {key: 1})",
            "MATCH (n:U {key: 7}) SET n.key = 1",
        ],
        ["CREATE (:Pair {a: 1, b: 1}), (:Pair {a: 1, b: 2})", "MATCH (n:Pair) SET n.b = 3"],
    ],
)
async def test_the_statement_raises_a_unique_violation_in_a_transaction(session, statements):
    transaction = await session.begin_transaction()
    for statement in statements[:-1]:
        await run(transaction, statement)
    with pytest.raises(ConstraintError, match="already exists with label"):
        await run(transaction, statements[-1])


@pytest.mark.parametrize(
    "statements",
    [
        ["MATCH (n:U) SET n.key = 3 - n.key"] * 2,
        ["MATCH (n:U {key: 1}) DELETE n", "CREATE (:U {key: 1})"],
        ["MATCH (n:U {key: 1}) REMOVE n:U", "CREATE (:U {key: 1})"],
        ["CREATE (:U {key: 9})", "MATCH (n:U {key: 9}) DELETE n"] * 2,
        ["CREATE (:Pair {a: 1}), (:Pair {a: 1})", "MATCH (n:Pair) DELETE n"],
    ],
)
async def test_a_key_that_was_released_can_be_taken_in_the_same_transaction(session, statements):
    async with await session.begin_transaction() as transaction:
        for statement in statements:
            await run(transaction, statement)
    assert await run(session, "MATCH (n:U) RETURN n.key ORDER BY n.key") == [[1], [2]]


async def test_the_commit_detects_a_concurrent_duplicate(session, cluster):
    transaction = await session.begin_transaction()
    await run(transaction, "CREATE (:Pair {a: 5, b: 5})")
    await cluster.execute_cypher("CREATE (:Pair {a: 5, b: 5})")
    with pytest.raises(ConstraintError, match="already exists with label `Pair`"):
        await transaction.commit()
    await cluster.execute_cypher("MATCH (n:Pair) DELETE n")


@pytest.mark.parametrize(
    "statement",
    [
        f"{ENDLESS} CREATE ()",
        f"{ENDLESS} CALL {{ CREATE () }} IN TRANSACTIONS",
        f"CALL {{ {ENDLESS} CREATE () }} IN TRANSACTIONS",
    ],
)
async def test_a_write_that_times_out_before_its_commit_is_not_in_doubt(session, statement):
    with pytest.raises(Neo4jError) as raised:
        await run(session, Query(statement, timeout=0.1))
    assert raised.value.code == "Neo.ClientError.Transaction.TransactionTimedOutClientConfiguration"


@pytest.mark.slow
async def test_a_timeout_after_a_committed_batch_does_not_claim_a_rollback(session):
    statement = """UNWIND [1, 4000000000] AS last
        CALL (last) { UNWIND range(1, last) AS j WITH count(j % 7) AS n CREATE (:Batch) }
        IN TRANSACTIONS OF 1 ROW"""
    with pytest.raises(Neo4jError, match="1 of its transactions are committed") as raised:
        await run(session, Query(statement, timeout=3))
    assert raised.value.code == "Neo.DatabaseError.Transaction.TransactionCommitFailed"
    assert "not known" not in raised.value.message


async def test_nan_is_stored_but_not_merged(session):
    value = [float("nan"), float("-inf")]
    result = await session.run("CREATE (n {a: $value[0], b: $value}) RETURN n", value=value)
    assert repr(dict((await result.single())["n"])) == "{'a': nan, 'b': [nan, -inf]}"
    with pytest.raises(Neo4jError, match="NaN") as caught:
        await (await session.run("MERGE ({a: $value[0]})", value=value)).consume()
    assert caught.value.code == "Neo.ClientError.Statement.SemanticError"
