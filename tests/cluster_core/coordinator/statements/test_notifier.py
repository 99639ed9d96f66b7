"""Tests of notifications on one server: what is reported, what never is, and what it costs."""

from contextlib import nullcontext
from datetime import date
from functools import partial
from uuid import uuid4

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.coordinator.statements.execution import mismatch_suspicion, notifier
from cluster_core.coordinator.statements.execution.notifier import Notifier
from cluster_core.coordinator.statements.reads import statistics
from cluster_core.errors import NoLeader
from kotoba_client import Uuid
from tests.cluster_core.cypher.restricted.pruned_copy import client_of, denying
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import eager_cache


@pytest.fixture
async def cluster(monkeypatch):
    monkeypatch.setattr(notifier, "SEARCH_S_MAX", 60)
    monkeypatch.setattr(notifier, "WINDOW_S", 3_600)
    async with single_node(ClusterConfig(partition_count=3)) as node:
        await node.execute_cypher(
            "CREATE (:Ship {name: 'Argo'})-[:CALLS {day: 1}]->(:Port {id: 1})"
        )
        yield node


@pytest.fixture
def searches(monkeypatch):
    searched, search = [], Notifier._search

    def noted(self, reader, names):
        searched.append([name for _, name in names])
        return search(self, reader, names)

    monkeypatch.setattr(Notifier, "_search", noted)
    return searched


def client():
    return ClientInfo(wants_notifications=True)


def marked(statement, result):
    """Return the kind of each notification, and the four characters at its position."""
    return [
        (it.code.rpartition(".")[2].removeprefix("Unknown")[:4], statement[at : at + 4])
        for it in result.notifications
        for at in [it.position.offset]
    ]


async def told(cluster, statement, **options):
    return marked(statement, await cluster.execute_cypher(statement, client=client(), **options))


async def test_an_unknown_weight_of_an_algorithm_is_reported(cluster):
    statement = """CALL algo.wcc({nodeLabels: ['Ship', 'Port'], relationshipTypes: 'CALLS',
        relationshipWeightProperty: 'days', defaultWeight: 1}) YIELD node RETURN count(node)"""
    assert await told(cluster, statement) == [("Prop", "days")]


async def test_unknown_names_are_reported_once_at_their_positions(cluster):
    for statement, expected in {
        "MATCH (Shp:Shp) RETURN Shp": [("Labe", "Shp)")],
        "EXPLAIN MATCH (s:Ship|`A b`)--(:`A b`) RETURN s": [("Labe", "`A b")],
        "MATCH (s) WHERE s:Ship:Boat RETURN count(*)": [("Labe", "Boat")],
        "MATCH (:CALLS)-[:Ship*]->() RETURN 1": [("Labe", "CALL"), ("Rela", "Ship")],
        "MATCH ()-[r]->() WHERE r:SAILS RETURN r.day, r.dya": [("Rela", "SAIL"), ("Prop", "dya")],
        "MATCH (s {nmae: 1}) RETURN s {.name, .size} AS m": [("Prop", "nmae"), ("Prop", "size")],
        "MATCH (:Ship) (()-[:TOWS]->({tons: 1}))+ RETURN 1": [
            ("Rela", "TOWS"),
            ("Prop", "tons"),
        ],
        "MATCH (s:Ship) RETURN s['name'], s['nmae']": [("Prop", "nmae")],
        "RETURN COUNT { (:Port)<-[:LEFT]-() }": [("Rela", "LEFT")],
        "MATCH (s:Shp) SET s.seen = true": [("Labe", "Shp)")],
    }.items():
        assert await told(cluster, statement) == expected, statement
    result = await cluster.execute_cypher("MATCH (s)\n WHERE s:Shp RETURN s", client=client())
    (only,) = result.notifications
    assert (only.position.line, only.position.column) == (2, 10)
    assert "`Shp`" in only.description


async def test_names_that_exist_or_are_created_are_not_reported(cluster):
    await cluster.execute_cypher("CREATE CONSTRAINT FOR (c:Crew) REQUIRE c.badge IS UNIQUE")
    for statement in (
        "MATCH (s:Ship {name: 'none'})-[c:CALLS]->(p:Port) RETURN c.day, p.id, p.name",
        "MATCH (c:Crew {badge: 1}) RETURN c",
        "MATCH (s:Ship) WITH {tons: 1} AS m, date() AS d RETURN m.tons, d.year",
        "MATCH (s:Ship) WITH {tons: 1} AS s RETURN s.tons",
        "EXPLAIN MERGE (:Dock {berth: 1})-[:IN]->(:Bay)",
        "EXPLAIN MATCH (d:Dock)-[:IN]->() WHERE d.berth = 1 CREATE (:Dock {berth: 2})-[:IN]->(d)",
        "EXPLAIN MATCH (s:Ship) WHERE NOT s:Old AND s.age > 1 SET s:Old, s += $more",
        "EXPLAIN MATCH (s:Old) SET s:$($label)",
        "EXPLAIN MATCH (s:Old) CREATE (:$($label))",
        "MATCH (s:Ship {id: 0}) WHERE s.age IS NULL SET s.age = 1",
    ):
        parameters = {"more": {}, "label": "New"}
        assert await told(cluster, statement, parameters=parameters) == [], statement


async def test_a_name_is_known_from_its_first_write_to_its_deletion(cluster):
    statement = "MATCH (b:Buoy) RETURN b.lit"
    assert len(await told(cluster, statement)) == 2
    before = await cluster.execute_cypher("CREATE (:Buoy {lit: true}), (:Wreck)")
    assert await told(cluster, statement) == []
    assert await told(cluster, "MATCH (w:Wreck) DELETE w") == []
    assert await told(cluster, "MATCH (w:Wreck) RETURN w", as_of=before.timestamp) == []


async def test_a_transaction_knows_its_own_names_and_reads_no_more(cluster):
    transaction = cluster.begin_cypher(client=client())
    statement = "MATCH (s:Ship) RETURN s.flag"
    assert marked(statement, await transaction.run(statement)) == [("Prop", "flag")]
    await transaction.run("CREATE (:Buoy)")
    assert not (await transaction.run("MATCH (b:Buoy) RETURN b")).notifications
    await cluster.execute_cypher("CREATE (:Port {flag: 'blue'})")
    transaction._isolation._history.drop()  # without a replay, any conflict fails the commit
    await transaction.commit()


async def test_only_disconnected_patterns_are_a_cartesian_product(cluster):
    for patterns, is_product in {
        "(a), (b)": True,
        "(a {id: 1}), (b {id: 2}) WHERE a.id = 1 AND a.id < b.id": True,
        "(a)--(b), (c), (b)--(d)": True,
        "(x)--(a), (b)": True,
        "(a {id: x.id}), (b {id: x.id})": True,
        "(a)--(b), (c)--(d), (b)--(c)": False,
        "(a), (b), p = shortestPath((a)-[*]-(b))": False,
        "(a), (b) WHERE a.id = b.id": False,
        "(a), (b {id: a.id})": False,
        "(x)--(a), (y)--(b)": False,
    }.items():
        found = await told(cluster, f"MATCH (x)--(y) OPTIONAL MATCH {patterns} RETURN 1")
        assert found == [("Cart", "OPTI")] * is_product, patterns


async def test_known_names_are_searched_for_once_and_only_on_request(cluster, searches):
    await cluster.execute_cypher("MATCH (s:Shp) RETURN s")
    for limit in (1, 2):
        await told(cluster, f"MATCH (s:Ship) RETURN s.name LIMIT {limit}")
    assert searches == [["Ship", "name"]]


@pytest.mark.parametrize("limit", ["ELEMENTS_MAX", "SCANNED_MAX"])
async def test_keys_are_not_reported_in_a_large_graph(cluster, monkeypatch, searches, limit):
    monkeypatch.setattr(notifier, limit, 2)
    statements = cluster.node.default.statements
    statements._notifier = Notifier(statements._context)
    for _ in range(2):
        assert await told(cluster, "MATCH (s) RETURN s.flag") == []
    assert len(searches) == 1


async def test_a_frequent_statement_spends_only_its_share(cluster, monkeypatch, searches):
    monkeypatch.setattr(notifier, "NAME_COST_MAX", 2 * notifier.SEARCH_COST)
    found = [await told(cluster, "MATCH (s:Shp) RETURN s") for _ in range(4)]
    assert list(map(len, found)) == [1, 1, 0, 0]
    assert await told(cluster, "MATCH (p:Prt) RETURN p")
    assert len(searches) == 3


async def test_a_failed_search_fails_no_statement(cluster, monkeypatch, searches):
    async def fail(*_arguments):
        raise NoLeader("as it was told")

    monkeypatch.setattr(Notifier, "_finds", fail)
    for label in ("Shp", "Prt"):
        assert await told(cluster, f"MATCH (s:{label}) RETURN s") == []
    assert len(searches) == 1


PEOPLE = """CREATE (:Person {age: '42', zip: 75001, name: 'Ada'})-[:KNOWS {since: '1833'}]->
    (:Person {age: '7', zip: 10115, name: 'Bob'}), (:Firm {age: 3, zip: 'N1'})"""
GIVEN = {"n": 30, "s": "75001", "ns": [None, 42], "rows": [{"zip": "75001"}], "none": None}
GIVEN["day"] = date(1900, 1, 1)
MISMATCHED = [
    "MATCH (p:Person) WHERE §p.age > 30 RETURN p",
    "MATCH (p:Person) WHERE -1.5 < §p.age < 99 RETURN count(*)",
    "MATCH (p:Person) WHERE §p.age <> $n RETURN p",
    "MATCH (p:Person) RETURN §p.age >= 3 * 10",
    "MATCH (p:Person) WHERE §p.name = true RETURN p",
    "MATCH ()-[k:KNOWS]->() WHERE §k.since > date('1800-01-01') RETURN k",
    "MATCH ()-[k:KNOWS]->() WHERE §k.since < $day RETURN k",
    "MATCH (p:Person) WHERE §p.zip = '75001' RETURN p",
    "MATCH (p:Person) WHERE §p.zip STARTS WITH '75' RETURN p",
    "MATCH (p:Person) WHERE §p.zip IN ['75001', '10115'] RETURN p",
    "MATCH (p:Person) WHERE §p.age IN $ns RETURN p",
    "MATCH (p:Person) WITH p, 30 AS limit WHERE §p.age > limit RETURN p",
    "MATCH (p:Person {name: 'Ada', zip: §$s}) RETURN p",
    "MATCH (:Person {age: §toInteger($s)}) RETURN count(*)",
    "MATCH ()-[k:KNOWS]->() WHERE §k.since < 1900 RETURN k",
    "MATCH (a)-[{since: §1833}]->() RETURN a",
    "MATCH (f:Firm) WHERE EXISTS { (:Person {age: §42}) } RETURN f",
    "UNWIND $rows AS row MATCH (p:Person {zip: §row.zip}) SET p.seen = true",
    "UNWIND [42, 7] AS age MATCH (p:Person {age: §age}) RETURN p",
    "MERGE (p:Person {zip: §'75001'}) DELETE p",
]
MATCHED = [
    "MATCH (p:Person) WHERE p.age > '30' AND p.zip = 1.0 RETURN p",
    "MATCH (p:Person) WHERE toInteger(p.age) > 30 RETURN p",
    "MATCH (p:Person) WHERE p.age = 42 OR p.age = '42' RETURN p",
    "MATCH (p:Person) WHERE p.age IN [42, '42'] OR p.zip = $none RETURN p",
    "MATCH (p:Person) WHERE p.age IS :: INTEGER AND p.age > 30 RETURN p",
    "MATCH (p:Person) WHERE p.age = 1 SET p.age = '1'",
    "MATCH (p:Firm) WHERE p.age > 30 RETURN p",
    "MATCH (p) WHERE p:Firm AND p.age > 30 RETURN p",
    "MATCH (p) WHERE p.age = 3 RETURN p",
    "MATCH (p:Person) WITH {age: 1} AS p WHERE p.age > 30 RETURN p",
    "MATCH (p:Person) RETURN p UNION MATCH (p:Firm) WHERE p.age > 30 RETURN p",
    "EXPLAIN CREATE (:Person {age: 1})",
]


async def mismatches(run, statement):
    found = (await run(statement, GIVEN)).notifications
    return [it.position.offset for it in found if it.code.endswith("PropertyTypeMismatchWarning")]


@pytest.fixture
async def run(cluster):
    await cluster.execute_cypher(PEOPLE)
    return partial(cluster.execute_cypher, client=client())


@pytest.mark.parametrize("access", ["scan", "index", "cache"])
async def test_a_comparison_of_text_with_a_number_is_reported(run, access):
    for key in ("age", "zip") if access == "index" else ():
        await run(f"CREATE INDEX FOR (p:Person) ON p.{key}")
        await run("CALL db.awaitIndexes()")
    with eager_cache(patience_s=30) if access == "cache" else nullcontext():
        for statement in MISMATCHED:
            found = await mismatches(run, statement.replace("§", ""))
            assert found == [statement.index("§")], statement
        for statement in MATCHED:
            assert await mismatches(run, statement) == [], statement


async def test_a_mismatch_is_placed_in_each_text_and_ends_with_a_conversion(cluster, run):
    for name in ("Ada", "Adelaide"):
        statement = f"MATCH (p:Person {{name: '{name}', age: 42}}) RETURN p"
        assert await mismatches(run, statement) == [statement.index("42")]
    (found,) = (await run(statement)).notifications
    assert found.description.startswith("The property `age` of some `Person` nodes is text")
    transaction = cluster.begin_cypher(client=client())
    assert await mismatches(transaction.run, "MERGE (:Person {age: 42})")
    transaction.rollback()
    await run("MATCH (p:Person) SET p.age = toInteger(p.age)")
    assert await mismatches(run, statement) == []


async def test_the_advice_for_text_that_is_compared_with_a_uuid_names_its_conversion(run):
    (found,) = (
        await run("MATCH (p:Person {name: $id}) RETURN p", {"id": Uuid(uuid4())})
    ).notifications
    assert "a UUID" in found.description
    assert "uuid()" in found.description


async def test_a_restricted_user_learns_of_no_stored_type(cluster, run):
    restricted = client_of(denying(("read", "nodes", "Person", "age")))
    restricted.wants_notifications = True
    statement = "MATCH (p:Person) WHERE p.age > 30 RETURN p"
    assert await mismatches(run, statement)
    assert await mismatches(partial(cluster.execute_cypher, client=restricted), statement) == []


async def test_ordinary_comparisons_are_rarely_searched_for(run, monkeypatch):
    searched, is_stored = [], Notifier._is_stored
    monkeypatch.setattr(Notifier, "_is_stored", lambda *it: searched.append(1) or is_stored(*it))
    monkeypatch.setattr(mismatch_suspicion, "PAUSE_S", (3_600, 3_600))
    for zip_code, searches in ((75001, 0), (1, 1)):
        for _ in range(3):
            await run("MATCH (p:Person {zip: $zip}) RETURN p", {"zip": zip_code})
        assert len(searched) == searches


async def test_a_sample_that_was_evicted_is_not_drawn_for_each_statement(run, monkeypatch):
    drawn, draw = [], statistics.Sampler._draw
    await run("CREATE CONSTRAINT FOR (p:Person) REQUIRE p.zip IS UNIQUE")
    await run("CREATE CONSTRAINT FOR (f:Firm) REQUIRE f.age IS UNIQUE")
    monkeypatch.setattr(statistics.Sampler, "_draw", lambda *it: drawn.append(it[2]) or draw(*it))
    monkeypatch.setattr(statistics, "SAMPLES_MAX", 1)
    monkeypatch.setattr(mismatch_suspicion, "PAUSE_S", (3_600, 3_600))
    for _ in range(3):
        await run("MATCH (p:Person {zip: 75001}) RETURN p")
        await run("MATCH (f:Firm {age: 3}) RETURN f")
    assert [label for label in drawn if label] == ["Person", "Firm"]
