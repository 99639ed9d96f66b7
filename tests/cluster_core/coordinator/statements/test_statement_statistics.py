"""Tests of the statement statistics and the index advice on one server."""

import asyncio
import re
import tracemalloc
from random import Random

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.reports.statement_usage import Usage
from cluster_core.coordinator.statements.activity import reports, statistics
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser.fingerprints import fingerprint_of
from cluster_core.errors import Terminated
from cluster_core.server.diagnostics import statements as rule
from tests.cluster_core.cypher.town import NO_CACHE, plan_of, resample, rows_of, value_of
from tests.cluster_core.single_node import single_node

NODES = 600
FILL = f"""UNWIND range(1, {NODES}) AS i
    CREATE (n:Title {{title: 't' + i, year: i % 3, rank: i}})-[:OF {{code: i}}]->(n)"""
MERGE = "MERGE (t:Title {title: $title}) SET t.seen = true"
ON_TITLE = "CREATE INDEX IF NOT EXISTS FOR (n:Title) ON (n.title)"


@pytest.fixture
async def cluster():
    async with single_node(ClusterConfig(partition_count=2)) as node:
        yield node


@pytest.fixture
async def titles():
    async with single_node(ClusterConfig(partition_count=2, storage=NO_CACHE)) as node:
        await rows_of(node, FILL)
        await resample(node)
        await node.reset_statement_statistics()
        yield node


def user(name):
    return ClientInfo(name, f"key of {name}", is_admin=False)


async def summaries(cluster, **how):
    return {each.statement: each for each in (await cluster.statement_statistics(**how)).statements}


async def commands(cluster):
    return [advice.command for advice in (await cluster.statement_statistics()).advice]


async def test_statements_that_differ_in_values_share_a_row(cluster):
    for number, comment in enumerate(("", "/* one */", "// two\n")):
        await rows_of(
            cluster, f"UNWIND {[*range(number + 1)]} AS i {comment}\n CREATE (n) RETURN i"
        )
    with pytest.raises(CypherError):
        await rows_of(cluster, "RETURN 1 / $zero", zero=0)
    found = await summaries(cluster)
    created, failed = found["UNWIND ? AS i CREATE (n) RETURN i"], found["RETURN ? / $zero"]
    assert (created.calls, created.rows_returned, created.errors) == (3, 6, 0)
    assert 0 < created.wait_ms < created.total_ms
    assert created.mean_ms <= created.p99_ms <= created.total_ms
    assert created.plan["children"][0]["name"] == "Create"
    assert (failed.calls, failed.errors) == (1, 1)


@pytest.mark.parametrize(
    "statement",
    [
        "MATCH (n {a: 'zqxj'}) WHERE n.b > 90210 RETURN 'zqxj', n.c + 90210.5e3",
        "RETURN 0x90210, .90210, 0o702100, -90210, [90210, 'zqxj', {a: \"zqxj\"}] // zqxj",
        "MATCH (n) /* it's zqxj */ WHERE n.a = /* zqxj */ 'zqxj' RETURN n.a AS `it's`, 'zqxj'",
        f"MATCH (n) WHERE n.a > '{'zqxj' * 80}' AND n.b < 'zqxj' RETURN n",
        f"MATCH (n) WHERE n.a > '{'zqxj' * 8_000}' RETURN n ORDER BY n.b + 'zqxj' LIMIT 90210",
        "MATCH (n) RETURN 'zq\\'zqxj' + n.a, count(*) ORDER BY 'zqxj'",
        "UNWIND range(90210, 90211) AS i WITH [i][90210..90212] AS j CREATE ({a: $secret})",
        "PROFILE MATCH (n)-[*..2]-({a: 'zqxj'}) RETURN [x IN [1] | x * 90210][90210..]",
        "CALL apoc.cypher.run('MATCH (zqxj) RETURN zqxj', {})",
        "CREATE INDEX $secret FOR (n:A) ON n.a OPTIONS {indexProvider: 'range-1.0'}",
        "CREATE USER ann SET PASSWORD 'zqxj-zqxj-zqxj'",
        "MATCH (`a'`) WHERE `a'`.b > 'zqxj' RETURN '`.b > '",
        "MATCH (n) WHERE n.`a``` > 90210 + n.`b` RETURN n",
    ],
    ids=range(13),
)
async def test_no_literal_parameter_comment_or_password_is_kept(cluster, statement):
    await rows_of(cluster, statement, secret="zqxj")
    kept = repr([*cluster.node.activity.local.statements.entries(None, None)])
    assert "zqxj" not in kept
    assert "0210" not in re.sub(r"(_m?s|weight)=[\d.]+", "", kept)  # times have any digits
    assert "Entry" in kept or "USER" in statement


@pytest.mark.parametrize("seed", range(3))
def test_a_fingerprint_hides_any_string(seed):
    chance = Random(seed)
    pieces = ["zq", "\\'", '"', "`", "//", "/*", "*/", "\n", "\\\\", " ", "1"]
    for _ in range(300):
        string = "".join(chance.choices(pieces, k=8))
        text = f"RETURN `a'b` /* ' */ + '{string}' // \"\n + '{string}'"
        assert fingerprint_of(text) == "RETURN `a'b` + ? + ?", text


def test_a_fingerprint_keeps_the_length_of_a_pattern_but_not_the_bounds_of_a_slice():
    pattern = "MATCH (a)-[*1..3]->()<-[:R*..4]-()-[*2.. {b: $b}]-()"
    assert fingerprint_of(f"{pattern} RETURN $l[a.n*907..908]") == f"{pattern} RETURN $l[a.n*?..?]"


async def test_a_client_sees_and_resets_only_its_own_statements(cluster):
    for name in ("ann", "bob"):
        await cluster.execute_cypher(f"RETURN 1 AS {name}", client=user(name))
        await cluster.execute_cypher("RETURN 1 AS both", client=user(name))
    listing = "CALL kotoba.statements() YIELD statement, calls RETURN * ORDER BY statement"
    own = await cluster.execute_cypher(listing, client=user("ann"))
    assert own.rows == [[1, "RETURN ? AS ann"], [1, "RETURN ? AS both"]]
    assert (await summaries(cluster))["RETURN ? AS both"].calls == 2
    await cluster.execute_cypher("CALL kotoba.resetStatements()", client=user("ann"))
    left = await summaries(cluster)
    assert ("RETURN ? AS ann" in left, left["RETURN ? AS both"].calls) == (False, 1)


@pytest.mark.parametrize(
    "statement",
    ["CALL () { CREATE () } " * 40, "CALL () { " * 20 + "CREATE () " * 30 + "} " * 20],
    ids=["long", "nested"],
)
async def test_the_procedure_cuts_a_plan_that_is_too_deep_for_a_value(cluster, statement):
    await rows_of(cluster, statement)
    listing = "CALL kotoba.statements() YIELD plan RETURN collect({plan: plan})"
    (entry,) = await value_of(cluster, listing)
    steps = [entry["plan"]]
    for step in steps:
        steps += step["children"]
    assert {step["name"] for step in steps} >= {"Result", "Apply", "…"}


async def test_a_new_database_does_not_inherit_the_statements_of_its_name(cluster):
    await cluster.create_database("shop")
    await rows_of(cluster.database("shop"), "RETURN 1")
    assert (len(await summaries(cluster.database("shop"))), await summaries(cluster)) == (1, {})
    await cluster.drop_database("shop")
    await cluster.create_database("shop")
    assert await summaries(cluster.database("shop")) == {}


async def test_a_statement_that_a_drop_terminates_is_not_counted(cluster):
    await cluster.create_database("shop")
    running = asyncio.create_task(rows_of(cluster.database("shop"), "CALL apoc.util.sleep(60000)"))
    while not cluster.node.activity.local.running:  # noqa: ASYNC110
        await asyncio.sleep(0)
    await cluster.drop_database("shop")
    with pytest.raises(Terminated):
        await running
    await cluster.create_database("shop")
    assert await summaries(cluster.database("shop")) == {}


async def test_a_commit_has_its_own_row_with_its_replays(cluster):
    await rows_of(cluster, "CREATE (:Counter {n: 0})")
    transaction = cluster.begin_cypher()
    await transaction.run("MATCH (c:Counter) CREATE (:Copy {n: c.n})")
    await rows_of(cluster, "MATCH (c:Counter) SET c.n = 1")
    await transaction.commit()
    reader = cluster.begin_cypher()
    await reader.run("RETURN 1")
    await reader.commit()
    commit = (await summaries(cluster))["COMMIT"]
    assert (commit.calls, commit.retries, commit.errors) == (1, 1, 0)


async def test_streamed_results_are_counted_apart(cluster):
    transaction, wide = cluster.begin_cypher(stream=True), "x" * 1_000
    texts = [f"UNWIND range(1, $n) AS {name} RETURN $wide" for name in "ab"]
    parts = [await transaction.run(texts[0], {"n": 3_000, "wide": wide})]
    parts.append(await transaction.run(texts[1], {"n": 4_000, "wide": wide}))
    assert all(part.rest for part in parts)
    for part in parts:
        latest = part
        while latest.rest is not None:
            latest = await latest.rest.next()
    await transaction.commit()
    found = await summaries(cluster)
    assert [found[fingerprint_of(text)].rows_returned for text in texts] == [3_000, 4_000]


async def test_waiting_is_told_from_work(cluster):
    await rows_of(cluster, sleep := "CALL apoc.util.sleep($ms)", ms=50)
    assert (await summaries(cluster))[sleep].wait_ms >= 45


async def test_a_cancelled_statement_counts_as_an_error(cluster):
    running = asyncio.create_task(rows_of(cluster, sleep := "CALL apoc.util.sleep($ms)", ms=60_000))
    while not cluster.node.activity.local.running:  # noqa: ASYNC110
        await asyncio.sleep(0)
    running.cancel()
    await asyncio.wait([running])
    assert running.cancelled()
    assert (await summaries(cluster))[sleep].errors == 1


def test_a_flood_of_statements_displaces_only_cheap_ones_of_its_own_client(monkeypatch):
    monkeypatch.setattr(statistics, "BYTES_MAX", 200_000)
    table = statistics.StatementTable()

    def record(key, text, seconds):
        table.record("neo4j", key, Usage(text, 0, float), seconds, has_failed=False)

    record("quiet", "cheap", 1e-6)
    record("noisy", "costly", 1.0)
    tracemalloc.start()
    for number in range(3_000):
        record("noisy", f"RETURN n{number}", 1e-3)
    size_bytes, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert {"cheap", "costly"} < {entry.fingerprint for entry in table.entries(None, None)}
    assert size_bytes < statistics.BYTES_MAX


@pytest.mark.parametrize(
    ("statement", "index"),
    [
        ("MERGE (t:Title {title: 't5'})", "(n:Title) ON (n.title)"),
        (
            "UNWIND ['t1', 't2'] AS x MATCH (t:Title {title: x}) SET t.a = 1",
            "(n:Title) ON (n.title)",
        ),
        ("MATCH (t:Title) WHERE t.rank < 4 RETURN count(*)", "(n:Title) ON (n.rank)"),
        ("MATCH (t:Title) WHERE t.title STARTS WITH 't59' RETURN t", "(n:Title) ON (n.title)"),
        ("MATCH (t:Title {year: 1}) WHERE t.rank < 9 RETURN t", "(n:Title) ON (n.year, n.rank)"),
        ("MATCH ()-[r:OF {code: 7}]->() RETURN r", "()-[r:OF]-() ON (r.code)"),
        ("CALL apoc.merge.node(['Title'], {rank: 3})", "(n:Title) ON (n.rank)"),
        (
            "UNWIND [1] AS i CALL (i) { MERGE (:Title {rank: i}) } IN TRANSACTIONS",
            "(n:Title) ON (n.rank)",
        ),
    ],
)
async def test_the_advice_cuts_the_rows_read_tenfold_and_then_disappears(titles, statement, index):
    await rows_of(titles, statement)
    (before,) = (await summaries(titles)).values()
    assert before.advice == [f"CREATE INDEX IF NOT EXISTS FOR {index}"] == await commands(titles)
    await rows_of(titles, before.advice[0])
    assert await commands(titles) == []
    await rows_of(titles, "CALL db.awaitIndexes()")
    await rows_of(titles, statement)
    after = (await summaries(titles))[before.statement]
    assert (after.calls, after.advice) == (2, [])
    assert 10 * (after.rows_read - before.rows_read) < before.rows_read


@pytest.mark.parametrize(
    "statement",
    [
        "MATCH (t:Title) WHERE t.rank > 4 RETURN count(t.title)",
        "MATCH (t:Title) WHERE t.title CONTAINS '77' RETURN t",
        "MATCH (t:Title) WHERE t.rank > 0 AND t.title CONTAINS '599' RETURN t",
        "MATCH (t:Title) WHERE t.year >= 0 AND t.rank < 5 RETURN t",
        "MATCH (t {title: 't7'}) RETURN t",
        "MATCH (t:Title {year: 1}) RETURN t LIMIT 1",
        "MERGE (t:Absent {title: 't7'})",
        "EXPLAIN MERGE (t:Title {title: 't7'})",
    ],
)
async def test_no_index_is_advised_that_would_not_help(titles, statement):
    await rows_of(titles, statement)
    assert await commands(titles) == []


@pytest.mark.parametrize(
    ("constraint", "statement"),
    [
        ("(t:Title) REQUIRE t.rank IS UNIQUE", "MATCH (t:Title) WHERE t.rank < 3 RETURN t"),
        (
            "(t:Title) REQUIRE (t.year, t.rank) IS NODE KEY",
            "MATCH (t:Title {year: 1}) WHERE t.rank < 9 RETURN t",
        ),
        ("()-[r:OF]-() REQUIRE r.code IS UNIQUE", "MATCH ()-[r:OF {code: 3}]->() RETURN r"),
    ],
)
async def test_an_index_is_advised_for_what_a_constraint_cannot_serve(
    titles, constraint, statement
):
    await rows_of(titles, f"CREATE CONSTRAINT FOR {constraint}")
    await rows_of(titles, statement)
    before = (await summaries(titles))[fingerprint_of(statement)]
    (command,) = before.advice
    for text in (command, "CALL db.awaitIndexes()", statement):
        await rows_of(titles, text)
    after = (await summaries(titles))[before.statement]
    assert after.advice == []
    assert 10 * (after.rows_read - before.rows_read) < before.rows_read


async def test_a_frequent_merge_on_a_plain_index_is_advised_a_constraint(titles, monkeypatch):
    monkeypatch.setattr(reports, "_MERGE_CALLS_MIN", 3)
    for text in (ON_TITLE, "CALL db.awaitIndexes()"):
        await rows_of(titles, text)
    for title in "abc":
        assert await commands(titles) == []
        await rows_of(titles, MERGE, title=title)
    (advice,) = (await titles.statement_statistics()).advice
    assert (advice.index, advice.merge_calls, advice.statements) == ("Title.title", 3, 1)
    assert [each.advice for each in (await summaries(titles)).values() if each.advice] == [
        ["CREATE CONSTRAINT IF NOT EXISTS FOR (n:Title) REQUIRE (n.title) IS UNIQUE"]
    ]
    assert (await titles.statement_statistics(client=user("bob"))).advice == []
    await rows_of(titles, advice.command)
    assert await commands(titles) == []


async def test_other_merges_are_advised_no_constraint(cluster, monkeypatch):
    monkeypatch.setattr(reports, "_MERGE_CALLS_MIN", 1)
    for text in (
        ON_TITLE,
        "CREATE CONSTRAINT FOR (t:Title) REQUIRE t.id IS UNIQUE",
        "MERGE (:Title {title: 'a', id: 1})",
        "MERGE (:Title {year: 1})",
        "MERGE (:Title:Film {title: 'a'})",
        "MERGE (:Title {title: 'a'})-[:OF]->(:Studio)",
        "MERGE (:Title)",
        "EXPLAIN MERGE (:Title {title: 'a'})",
    ):
        await rows_of(cluster, text)
        assert await commands(cluster) == [], text


async def test_the_advice_quotes_its_names(titles):
    label, key = "`a``b) //`", "`the key`"
    await rows_of(titles, f"MATCH (t:Title) SET t:{label}, t.{key} = t.rank")
    await rows_of(titles, f"MERGE (t:{label} {{{key}: 1}})")
    (command,) = await commands(titles)
    await rows_of(titles, command)
    shown = await rows_of(titles, "SHOW RANGE INDEXES YIELD labelsOrTypes, properties")
    assert shown == [[["a`b) //"], ["the key"]]]


async def test_the_advice_is_ranked_and_a_constraint_satisfies_it(titles, monkeypatch):
    monkeypatch.setattr(rule, "_SAVED_MS_MIN", 0)
    await rows_of(titles, "MERGE (t:Title {rank: 1})")
    for number in range(3):
        await rows_of(titles, MERGE, title=f"t{number}")
    assert await commands(titles) == [ON_TITLE, ON_TITLE.replace("n.title", "n.rank")]
    (issue,) = (each for each in await titles.issues() if each.code == "index_missing")
    assert (issue.command, issue.indexes) == (
        f"kotoba cypher '{ON_TITLE}'",
        ["Title.title", "Title.rank"],
    )
    await rows_of(titles, "CREATE CONSTRAINT FOR (t:Title) REQUIRE t.title IS UNIQUE")
    assert ON_TITLE not in await commands(titles)


async def test_the_scans_for_an_index_that_now_exists_do_not_hide_the_next_one(titles):
    await rows_of(titles, "MERGE (t:Title {rank: 1})")
    await rows_of(titles, MERGE, title="t1")
    before = await titles.statement_statistics()
    await titles.declare_index("Title", "title")
    ((left,), total_ms) = (await titles.lifecycle.examine()).advice["neo4j"]
    (spared,) = (advice.saved_ms for advice in before.advice if advice.command == ON_TITLE)
    assert (left.index, total_ms) == (
        "Title.rank",
        pytest.approx(before.total_ms - spared, abs=0.1),
    )


@pytest.mark.usefixtures("patient_statements")
async def test_a_lookup_that_the_column_cache_serves_gets_no_advice(cluster):
    await rows_of(cluster, "UNWIND range(1, 2000) AS i CREATE (:Title {title: 't' + i})")
    await resample(cluster)
    await rows_of(cluster, "MATCH (t:Title {title: $title}) RETURN t.rank", title="t7")
    for _ in range(3):  # the later ones speculate
        await rows_of(cluster, "MATCH (t:Title {title: $title}) SET t.a = rand()", title="t7")
    assert await commands(cluster) == []
    await rows_of(cluster, MERGE, title="t7")
    assert await commands(cluster) == [ON_TITLE]


@pytest.mark.usefixtures("patient_statements")
@pytest.mark.parametrize("storage", [{}, {"storage": NO_CACHE}], ids=["cache", "store"])
async def test_show_indexes_counts_the_reads(storage):
    async with single_node(ClusterConfig(partition_count=2, **storage)) as cluster:
        for statement in (
            FILL,
            "CREATE INDEX a FOR (t:Title) ON t.title",
            "CREATE CONSTRAINT b FOR (t:Title) REQUIRE t.rank IS UNIQUE",
            "CREATE FULLTEXT INDEX c FOR (t:Title) ON EACH [t.title]",
            "CREATE INDEX unused FOR (t:Title) ON t.year",
            "CALL db.awaitIndexes()",
        ):
            await rows_of(cluster, statement)
        await resample(cluster)
        for _ in range(8):
            await rows_of(cluster, "MATCH (t:Title {title: 't7'}) RETURN t.year")
            await rows_of(cluster, "MATCH (t:Title {rank: 7}) RETURN t.year")
            await rows_of(cluster, "CALL db.index.fulltext.queryNodes('c', 't7')")
        shown = """SHOW INDEXES YIELD name, type, readCount, lastRead, trackedSince
            WHERE type <> 'LOOKUP' RETURN name, readCount, lastRead >= trackedSince"""
        assert await rows_of(cluster, shown) == [
            *([name, 8, True] for name in "abc"),
            ["unused", 0, None],
        ]


@pytest.mark.parametrize(
    "statement",
    [
        "MATCH (t:Title {title: 't7'}) RETURN t",
        "MATCH (t:Title {title: 't7'}) SET t.a = 1",
        "MERGE (t:Title {title: 't7'})",
        "UNWIND ['t7', 't8'] AS x MERGE (t:Title {title: x})",
        "UNWIND ['t7', 't8'] AS x MERGE (t:Title {title: x})-[:OF]->(t)",
    ],
)
async def test_a_profile_counts_what_a_filtering_scan_examined(titles, statement):
    steps = await plan_of(titles, f"PROFILE {statement}")
    (scan,) = (step for step in steps if step.name in ("NodeScan", "NodeJoin"))
    assert scan.scanned >= NODES
    assert await value_of(titles, "MATCH (t:Title) RETURN count(*)") == NODES


@pytest.mark.usefixtures("patient_statements")
async def test_a_profile_names_the_value_index_that_spares_a_scan(cluster):
    await rows_of(cluster, FILL)
    await resample(cluster)
    statement = "PROFILE MATCH (t:Title {title: $title}) RETURN t.rank"
    scan, *_ = await plan_of(cluster, statement, title="t7")
    assert (scan.name, scan.scanned) == ("NodeScan", 1)
    assert scan.details.endswith("by a value index of the cache")
