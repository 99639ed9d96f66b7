"""Tests the arguments and refusals of ``kotoba.expiry`` and ``apoc.ttl``."""

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.cypher_names import backticked, expiry_command
from cluster_core.cypher.errors import CypherError
from tests.cluster_core.single_node import single_node

LIST = "CALL kotoba.expiry.list() YIELD name, after RETURN name, toString(after)"
REFUSED = {
    "'none', duration('P1D')": "No such index",
    "null, duration('P1D')": "cannot be null",
    "'ttl', null": "cannot be null",
    "'ttl', duration('PT-0.0001S')": "cannot be negative",
    "'ttl', duration('P999999D')": "longer than",
    "'ttl', duration('P1M')": "months",
    "'ttl', duration('P1D'), {deleteExsting: true}": "the only option",
    "'pair', duration('P1D')": "range index on one property",
    "'text', duration('P1D')": "range index on one property",
    "'key', duration('P1D')": "range index on one property",
}


@pytest.fixture
async def run():
    async with single_node(ClusterConfig(partition_count=1)) as server:
        await server.execute_cypher("CREATE INDEX ttl FOR (n:TTL) ON (n.ttl)")
        await server.execute_cypher("CALL db.awaitIndexes()")
        yield server.execute_cypher


async def test_bad_arguments_set_no_policy(run):
    await run("CREATE INDEX pair FOR (n:A) ON (n.a, n.b)")
    await run("CREATE TEXT INDEX text FOR (n:A) ON (n.a)")
    await run("CREATE CONSTRAINT key FOR (n:A) REQUIRE n.c IS UNIQUE")
    for arguments, message in REFUSED.items():
        with pytest.raises(CypherError, match=message):
            await run(f"CALL kotoba.expiry.set({arguments})")
    assert (await run(LIST)).rows == []


async def test_a_due_value_is_refused_and_shown_as_a_date(run):
    for value, date in {
        "1800000000": "1970-01-21T20:00.*not seconds",
        "1800000000.5": "1970-01-21T20:00",
        "-1.0 / 0": "0001-01-01",
        "datetime('2001-02-03T04:05+01:00')": "2001-02-03T04:05",
        "localdatetime('2002-02-03T04:05')": r"2002-02-03T04:05\. To",
        "date('2003-02-03')": r"2003-02-03\. To",
    }.items():
        await run(f"MERGE (n:TTL) SET n.ttl = {value}")
        with pytest.raises(CypherError, match=f"{date}.*deleteExisting"):
            await run("CALL kotoba.expiry.set('ttl', duration('P1D'))")
    assert (await run(LIST)).rows == []


@pytest.mark.parametrize("isolation", ["serializable", "read-committed"])
async def test_uncommitted_values_cannot_justify_a_policy(run, isolation):
    await run("CREATE (:TTL {ttl: timestamp() / 1000})")
    convert, command = "MATCH (n:TTL) SET n.ttl = n.ttl * 1000", expiry_command("ttl", "P1D")
    with pytest.raises(CypherError, match="writes first"):
        await run(f"{convert} WITH count(*) AS converted {command}")
    transaction = run.__self__.begin_cypher(isolation=isolation)
    await transaction.run(convert)
    with pytest.raises(CypherError, match="writes first"):
        await transaction.run(command)
    assert (await run(LIST)).rows == []


async def test_only_a_shorter_duration_is_checked_again(run):
    await run(expiry_command("ttl", "P2D"))
    await run(f"CREATE (:TTL {{ttl: 0}}) WITH 1 AS row {expiry_command('ttl', 'P2D')}")
    await run("CREATE (:TTL {ttl: datetime() - duration('PT25H')})")
    with pytest.raises(CypherError, match="already due"):
        await run(expiry_command("ttl", "P1D"))
    assert (await run(LIST)).rows == [["ttl", "P2D"]]


async def test_a_policy_ends_with_its_index_which_an_assertion_spares(run):
    name = "a\"b'`\\ é"
    create = f"CREATE INDEX {backticked(name)} FOR (n:`a``b`) ON (n.`c d`)"
    for statement in (create, "CALL db.awaitIndexes()", expiry_command(name, "PT1.5S")):
        await run(statement)
    await run("CALL apoc.schema.assert({}, {})")
    assert (await run(LIST)).rows == [[name, "PT1.5S"]]
    await run(f"DROP INDEX {backticked(name)}")
    await run(create)
    assert (await run(LIST)).rows == []


async def test_apoc_marks_a_node_and_warns_without_a_policy(run):
    mark = "CREATE (n) WITH n CALL apoc.ttl.{} RETURN n:TTL, {}, apoc.ttl.config().enabled".format
    result = await run(mark("expire(n, 9000000000, 's')", "n.ttl"))
    assert result.rows == [[True, 9_000_000_000_000, False]]
    (warning,) = result.notifications
    await run(warning.description.split("; ")[-1])
    result = await run(mark("expireIn(n, 2, 'h')", "n.ttl - timestamp()"))
    assert result.rows == [[True, 7_200_000, True]]
    assert not result.notifications
    for arguments in ("n, 1, 'weeks'", "n, null, 's'", "null, 1, 's'", f"n, {2**62}, 'd'"):
        with pytest.raises(CypherError):
            await run(mark(f"expireIn({arguments})", "1"))


@pytest.mark.parametrize("pattern", ["(e:Event)", "()-[e:EVENT]->()"])
async def test_a_value_that_never_expires_causes_a_warning(run, pattern):
    await run(f"CREATE INDEX events FOR {pattern} ON (e.at)")
    await run("CALL db.awaitIndexes()")
    times = "[timestamp(), datetime(), localdatetime(), date()]"
    await run(f"UNWIND {times} AS at CREATE {pattern} SET e.at = at")
    command = expiry_command("events", "P1D")
    assert not (await run(command)).notifications
    await run(f"CREATE {pattern} SET e.at = toString(datetime())")
    (warning,) = (await run(command)).notifications
    assert "`at` are strings, which never expire" in warning.description


async def test_the_search_for_such_values_does_not_fail_on_a_large_index():
    config = ClusterConfig(partition_count=1, limits=LimitConfig(query_scanned_max=100))
    async with single_node(config) as server:
        run = server.execute_cypher
        await run("CREATE INDEX events FOR ()-[e:EVENT]->() ON (e.at)")
        await run("CALL db.awaitIndexes()")
        await run("UNWIND range(1, 200) AS i CREATE ()-[:EVENT {at: toString(date())}]->()")
        (warning,) = (await run(expiry_command("events", "P1D"))).notifications
        assert "are strings" in warning.description
        assert (await run(LIST)).rows == [["events", "P1D"]]
