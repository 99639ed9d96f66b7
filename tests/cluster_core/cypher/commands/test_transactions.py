"""Tests of schema and administration commands in explicit transactions."""

import asyncio
from itertools import product

import pytest

from cluster_core.common.config import ClusterConfig, KeyConfig
from cluster_core.common.ports import Protocols
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.versioning.versions import FLOOR
from cluster_core.coordinator.statements.execution.services import constraint_scan
from cluster_core.cypher.errors import (
    CypherError,
    MixedTransaction,
    ProcedureCallFailed,
    SchemaError,
)
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    Forbidden,
    InvalidRequest,
    Terminated,
    TooLarge,
)
from cluster_core.server import lifecycle
from tests.cluster_core.single_node import single_node

CONFIG = ClusterConfig(partition_count=2, keys=KeyConfig(password_cost=4))
PASSWORD = "SET PASSWORD 'long-password' CHANGE NOT REQUIRED"
INDEXES = "SHOW INDEXES YIELD name RETURN collect(name)"
CONSTRAINTS = "SHOW CONSTRAINTS YIELD name RETURN collect(name)"
DATABASES = "SHOW DATABASES YIELD name RETURN collect(name)"
USERS = "SHOW USERS YIELD user, roles"
ASSERT = "CALL apoc.schema.assert({B: ['x']}, {C: ['x']})"


def index(name, key=None):
    return f"CREATE INDEX {name} FOR (n:A) ON (n.{key or name})"


def unique(name, key=None):
    return f"CREATE CONSTRAINT {name} FOR (n:A) REQUIRE n.{key or name} IS UNIQUE"


@pytest.fixture
async def node():
    async with single_node(CONFIG) as node:
        yield node


@pytest.fixture
async def old_node(monkeypatch):
    """A server at the cluster version of the previous release."""
    monkeypatch.setattr(lifecycle, "SPOKEN", Protocols(FLOOR, FLOOR))
    async with single_node(CONFIG) as node:
        assert node.node.router.cluster_version() == FLOOR
        yield node


async def run(node, *statements):
    return [(await node.execute_cypher(statement)).rows for statement in statements][-1]


async def begun(node, *statements, **options):
    transaction = node.begin_cypher(**options)
    for statement in statements:
        await transaction.run(statement)
    return transaction


async def commit(node, *statements):
    await (await begun(node, *statements)).commit()


async def test_only_the_transaction_sees_its_changes_until_it_commits(node):
    await run(node, index("old"), unique("key"), index("due"), "CALL db.awaitIndexes()")
    await run(node, f"CREATE USER root {PASSWORD}", "CREATE DATABASE shop")
    for statements, listing in (
        ([index("new")], INDEXES),
        (
            ["CALL kotoba.expiry.set('due', duration('P1D'))"],
            "CALL kotoba.expiry.list() YIELD name",
        ),
        (["DROP INDEX old", index("old", "other"), index("more")], INDEXES),
        (["DROP CONSTRAINT key", unique("renamed", "key")], CONSTRAINTS),
        (["CREATE FULLTEXT INDEX words FOR (n:A) ON EACH [n.text]", unique("two")], INDEXES),
        ([ASSERT], INDEXES),
        ([f"CREATE USER ada {PASSWORD}", "CREATE ROLE r", "GRANT ROLE r, admin TO ada"], USERS),
        (["GRANT ACCESS ON DATABASE shop TO r"], "SHOW ROLE r PRIVILEGES"),
        (["DROP DATABASE shop"], "SHOW ROLE r PRIVILEGES"),
        (["CREATE DATABASE crm", "CREATE DATABASE web", "DROP DATABASE web"], DATABASES),
        (
            ["CREATE DATABASE erp", "CREATE ALIAS app FOR DATABASE erp"],
            "SHOW ALIASES FOR DATABASES",
        ),
        (["DROP DATABASE erp CASCADE ALIASES", "DROP DATABASE crm"], DATABASES),
    ):
        before = await run(node, listing)
        (await begun(node, *statements)).rollback()
        transaction = await begun(node, *statements)
        inside = (await transaction.run(listing)).rows
        assert inside != before == await run(node, listing), statements
        await transaction.commit()
        assert await run(node, listing) == inside, statements


async def test_a_command_reports_its_counters_and_errors_at_once(node):
    await run(node, "CREATE (:A {same: 1})-[:T {same: 1}]->(:A {same: 1.0})-[:T {same: 1}]->()")
    transaction = node.begin_cypher()
    assert (await transaction.run(index("x"))).effects.indexes_added == 1
    assert (await transaction.run(index("x IF NOT EXISTS", "x"))).effects.indexes_added == 0
    assert (await transaction.run("DROP INDEX x")).effects.indexes_removed == 1
    assert (await transaction.run(unique("x"))).effects.constraints_added == 1
    await run(node, f"CREATE USER root {PASSWORD}", "CREATE DATABASE shop")
    for *earlier, failing, message in (
        (index("x"), index("x"), "An equivalent index already exists"),
        (index("x"), unique("x", "y"), "There already exists an index called `x`"),
        (index("x"), "DROP INDEX x", "DROP INDEX x", "no such index"),
        (unique("same"), "nodes .* have the same same"),
        ("CREATE CONSTRAINT FOR ()-[t:T]-() REQUIRE t.same IS UNIQUE", "relationships .* the same"),
        ("CREATE CONSTRAINT FOR (n:A) REQUIRE n.x IS NOT NULL", "Unable to create Constraint"),
        ("CREATE CONSTRAINT FOR (n:A) REQUIRE n.same IS :: FLOAT", "Unable to create Constraint"),
        ("CREATE ROLE r", "CREATE ROLE r", "already exists"),
        ("REVOKE ROLE admin FROM root", "without an administrator"),
        ("CREATE DATABASE crm", "CREATE DATABASE crm", "already exists"),
        ("DROP DATABASE shop", "CREATE ALIAS app FOR DATABASE shop", "no database"),
        ("DROP DATABASE shop", "CREATE ALIAS shop FOR DATABASE neo4j", "until its drop"),
        ("CREATE ALIAS app FOR DATABASE shop", "DROP DATABASE shop", "has the alias"),
    ):
        transaction = await begun(node, *earlier)
        with pytest.raises(Exception, match=message):
            await transaction.run(failing)
        assert not transaction.is_open
    assert await run(node, INDEXES) == [[[]]]


@pytest.mark.parametrize(
    "statements", [[unique("a")], ["DROP INDEX old", unique("b"), unique("a")]]
)
async def test_a_violation_that_the_statement_missed_fails_the_commit(
    node, monkeypatch, statements
):
    monkeypatch.setattr(constraint_scan, "SCANNED_MAX", 0)
    await run(node, index("old"), "CREATE (:A {a: 1, b: 1})")
    transaction = await begun(node, *statements)
    await run(node, "CREATE (:A {a: 1})")
    with pytest.raises(SchemaError, match="have the same a"):
        await transaction.commit()
    assert await run(node, "CREATE (:A {a: 1, b: 1})", INDEXES) == [[["old"]]]


async def test_a_constraint_that_replaces_another_is_enforced_and_found(node):
    await run(node, "CREATE DATABASE shop OPTIONS {partitions: 2}")
    node = node.database("shop")
    await run(node, unique("key"), "CREATE (:A {key: 1})")
    key = "CREATE CONSTRAINT key FOR (n:A) REQUIRE n.key IS NODE KEY"
    await commit(node, "DROP CONSTRAINT key", key)
    assert await run(node, "SHOW CONSTRAINTS YIELD name, type") == [["key", "NODE_KEY"]]
    assert await run(node, "MERGE (:A {key: 1})", "MATCH (n:A {key: 1}) RETURN count(n)") == [[1]]
    with pytest.raises(AlreadyExists):
        await run(node, "CREATE (:A {key: 1})")
    with pytest.raises(SchemaError, match="called `key`"):
        await run(node, index("key", "other"))


async def test_the_commit_waits_for_the_indexes_that_the_transaction_awaited(node):
    await run(node, "UNWIND range(1, 200) AS x CREATE (:A {x: x})")
    await commit(node, index("x"), index("y"), "CALL db.awaitIndex('x')", "CALL db.awaitIndexes()")
    assert await run(node, "SHOW INDEXES YIELD state") == [["ONLINE"], ["ONLINE"]]


async def test_a_replaced_database_is_empty_and_usable_after_the_commit(node):
    await run(node, "CREATE DATABASE shop", "USE shop CREATE (:Order)")
    count, replace = "USE shop MATCH (n) RETURN count(n)", "CREATE OR REPLACE DATABASE shop"
    (await begun(node, replace)).rollback()
    assert await run(node, count) == [[1]]
    await commit(node.database("shop"), replace)
    assert await run(node, count) == [[0]]


@pytest.mark.parametrize("others", [[], [index("bystander")]], ids=["alone", "batch"])
async def test_a_concurrent_change_of_the_same_index_is_a_conflict(node, others):
    for own, rival in ((index("x"), index("x")), ("DROP INDEX x", "DROP INDEX x")):
        transaction = await begun(node, *others, own)
        await run(node, rival)
        with pytest.raises(Conflict, match=r"a concurrent command has .* the index `x`.*again$"):
            await transaction.commit()
    assert await run(node, INDEXES) == [[[]]]


async def test_concurrent_commands_that_tolerate_each_other_all_commit(node):
    await run(node, f"CREATE USER root {PASSWORD}", index("old"))
    for statements in (
        [unique("a IF NOT EXISTS", "a")],
        [unique("b IF NOT EXISTS", "b"), index("c IF NOT EXISTS", "c"), "DROP INDEX old IF EXISTS"],
        ["CREATE DATABASE shop IF NOT EXISTS", f"CREATE USER ada IF NOT EXISTS {PASSWORD}"],
    ):
        transactions = [await begun(node, *statements) for _ in range(3)]
        await asyncio.gather(*(transaction.commit() for transaction in transactions))
    assert await run(node, INDEXES) == [[["a", "b", "c"]]]
    transactions = [await begun(node, f"CREATE ROLE r{number}") for number in range(3)]
    await asyncio.gather(*(transaction.commit() for transaction in transactions))
    assert len(await run(node, "SHOW ROLES WHERE role =~ 'r[0-9]'")) == 3


async def test_a_concurrent_administration_command_is_a_conflict(node):
    await run(node, "CREATE DATABASE shop", "CREATE ROLE old")
    for own, rival, reason in (
        ("CREATE ROLE new", "CREATE ROLE new", "would now fail"),
        ("GRANT ACCESS ON DATABASE shop TO old", "DROP ROLE old", "would now fail"),
        ("DROP DATABASE shop", "CREATE OR REPLACE DATABASE shop", "another database"),
        ("DROP ROLE late IF EXISTS", "CREATE ROLE late", "changed nothing"),
    ):
        transaction = await begun(node, "CREATE ROLE bystander", own)
        await run(node, rival)
        with pytest.raises(Conflict, match=reason):
            await transaction.commit()
    assert await run(node, "SHOW ROLES WHERE role = 'bystander'") == []
    assert await run(node, DATABASES) == [[["neo4j", "shop", "system"]]]


async def test_a_user_who_has_lost_a_privilege_cannot_commit_its_command(node):
    await run(node, f"CREATE USER root {PASSWORD}", f"CREATE USER ada {PASSWORD}", "CREATE ROLE hr")
    await run(node, "GRANT ROLE hr TO ada")
    for grant, revoke in (
        ("GRANT ROLE admin TO ada", "REVOKE ROLE admin FROM ada"),
        ("GRANT CREATE ROLE ON DBMS TO hr", "REVOKE CREATE ROLE ON DBMS FROM hr"),
        ("GRANT CREATE ROLE ON DBMS TO hr", "ALTER USER ada SET STATUS SUSPENDED"),
    ):
        await run(node, grant)
        principal = node.node.credentials.principals().of_user("ada")
        client = ClientInfo("ada", is_admin=principal.is_admin, principal=principal)
        transaction = await begun(node, "CREATE ROLE own", client=client)
        await run(node, revoke)
        with pytest.raises(Forbidden):
            await transaction.commit()


async def test_a_timeout_or_a_termination_discards_the_commands(node):
    transaction = await begun(node, index("x"))
    assert (await node.terminate_transaction(transaction.id)).outcome == "terminated"
    with pytest.raises(Terminated):
        await transaction.commit()
    transaction = await begun(node, index("x"))
    transaction._expire()
    with pytest.raises(TooLarge, match="rolled back"):
        await transaction.commit()
    assert await run(node, INDEXES) == [[[]]]


KINDS = {
    "Read query": ["RETURN 1", "SHOW INDEXES", "CALL dbms.components()"],
    "Write query": ["MATCH (n:None) SET n.x = 1", "CALL apoc.schema.assert({}, {}, false)"],
    "Schema modification": ["DROP INDEX none IF EXISTS"],
    "Administration command": ["DROP ROLE none IF EXISTS", "SHOW DATABASES"],
}
"""Neo4j 5.26 judges a statement by its kind, even if it changes nothing."""


async def test_the_refused_mixtures_are_those_of_neo4j(node):
    for before, after in product(KINDS, repeat=2):
        kinds = {before, after}
        is_allowed = len(kinds) == 1 or (
            "Read query" in kinds and "Administration command" not in kinds
        )
        for first, second in product(KINDS[before], KINDS[after]):
            if is_allowed:
                await commit(node, first, second)
                continue
            with pytest.raises(MixedTransaction, match=f"execute {after} after executing {before}"):
                await commit(node, first, second)
    with pytest.raises(MixedTransaction):
        await commit(node, index("x"), "RETURN 1", "CREATE ()")


async def test_a_procedure_changes_the_schema_only_without_changes_of_the_graph(node):
    for way, separator in ((commit, None), (run, " YIELD label ")):
        statements = [ASSERT, "CREATE ()"]
        with pytest.raises(MixedTransaction, match="Cannot perform data updates"):
            await way(node, *([separator.join(statements)] if separator else statements))
    with pytest.raises(ProcedureCallFailed, match="Cannot perform schema updates"):
        await commit(node, "CREATE ()", ASSERT)
    assert await run(node, INDEXES) == [[[]]]
    await run(node, ASSERT)
    await commit(node, "CREATE ()", ASSERT, "CREATE ()")


async def test_expiry_policies_change_together_with_their_indexes(node):
    policies = "CALL kotoba.expiry.list() YIELD name RETURN collect(name)"
    set_on, remove = (
        "CALL kotoba.expiry.set('{}', duration('P1D'))",
        "CALL kotoba.expiry.remove('{}')",
    )
    await run(node, "CREATE (:A {due: datetime('2001-01-01')})")
    for statements, indexes, expiring in (
        ([index("x"), "CALL db.awaitIndexes()", set_on.format("x")], ["x"], ["x"]),
        ([remove.format("x"), "DROP INDEX x", index("y")], ["y"], []),
        ([set_on.format("y"), index("z"), set_on.format("z"), "DROP INDEX z"], ["y"], ["y"]),
        ([index("z"), set_on.format("z"), remove.format("z")], ["y", "z"], ["y"]),
        ([remove.format("y"), "CALL apoc.schema.assert({}, {})"], [], []),
    ):
        transaction = await begun(node, *statements)
        assert (await transaction.run(policies)).rows == [[expiring]], statements
        await transaction.commit()
        assert await run(node, "CALL db.awaitIndexes()", policies) == [[expiring]], statements
        assert await run(node, INDEXES) == [[indexes]], statements
    with pytest.raises(CypherError, match="deleteExisting"):
        await commit(node, index("due"), set_on.format("due"))
    await run(node, index("x"), "CALL db.awaitIndexes()")
    for statements in (
        [set_on.format("x"), "CREATE ()"],
        [index("y"), f"{set_on.format('x')} CREATE ()"],
        [set_on.format("x"), "CREATE ROLE r"],
    ):
        with pytest.raises(MixedTransaction):
            await commit(node, *statements)


async def test_a_procedure_that_fails_keeps_what_it_had_dropped(node):
    await run(node, unique("key"), "CREATE (:C {x: 1}), (:C {x: 1})")
    with pytest.raises(CypherError, match="Unable to create Constraint"):
        await run(node, ASSERT)
    assert await run(node, INDEXES) == [[["key"]]]


async def test_during_an_upgrade_only_what_fits_one_old_request_is_accepted(old_node):
    node = old_node
    for statements in ([index("x"), index("y")], ["CREATE ROLE r", "CREATE DATABASE shop"]):
        with pytest.raises(InvalidRequest, match="needs cluster version 14"):
            await commit(node, *statements)
    (await begun(node, "CREATE DATABASE crm")).rollback()
    await commit(node, unique("x"), unique("x IF NOT EXISTS", "x"))
    await commit(node, f"CREATE USER root {PASSWORD}", "CREATE ROLE r", "GRANT ROLE r TO root")
    await commit(node, "CREATE OR REPLACE DATABASE shop")
    assert await run(node, DATABASES) == [[["neo4j", "shop", "system"]]]
    assert await run(node, INDEXES) == [[["x"]]]
    assert len(await run(node, ASSERT)) == 3
