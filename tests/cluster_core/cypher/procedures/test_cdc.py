"""Tests of ``db.cdc.*`` on one server: events, identifiers, selectors and the database option."""

from functools import cache

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.changefeed import feed
from cluster_core.cypher.errors import CypherError, InvalidChangeIdentifier
from cluster_core.errors import KotobaError
from cluster_core.scan.scatter_gather import ScatterGather
from kotoba_server.bolt.failures import failure_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

HISTORY = (
    "CREATE (:P {k: 1, v: 'a'})-[:R {w: 1}]->(:Q {k: 2})",
    "MATCH (p:P) SET p.v = 'b', p:New",
    "MATCH ()-[r:R]->() SET r.w = 2",
    "MATCH (p:P) DETACH DELETE p",
)


async def rows(node, statement, **parameters):
    return (await node.execute_cypher(statement, parameters, timeout_ms=60_000)).rows


async def current(node):
    return (await rows(node, "CALL db.cdc.current()"))[0][0]


async def changes(node, start, *selectors):
    query = "CALL db.cdc.query($start, $selectors)"
    return await rows(node, query, start=start, selectors=list(selectors))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await rows(node, "CREATE CONSTRAINT FOR (p:P) REQUIRE p.k IS NODE KEY")
        yield node


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def history(node):
    """The identifier before ``HISTORY``, and its seven changes."""
    start = await current(node)
    for statement in HISTORY:
        await rows(node, statement)
    return start, await changes(node, start)


async def test_the_earliest_identifier_is_as_young_as_the_oldest_change():
    async with single_node(ClusterConfig(partition_count=2)) as node:
        ((while_empty,),) = await rows(node, "CALL db.cdc.earliest()")
        before = await current(node)
        await rows(node, "CREATE ()")
        assert len(await changes(node, while_empty)) == 1
        ((earliest,),) = await rows(node, "CALL db.cdc.earliest()")
        assert earliest >= before
        assert len(await changes(node, earliest)) == 1


async def test_the_earliest_identifier_does_not_wait_for_the_present(node, history, monkeypatch):
    expected = await rows(node, "CALL db.cdc.earliest()")
    # The closed timestamp stays at its first answer, as behind a long commit.
    monkeypatch.setattr(feed.Feed, "closed_everywhere", cache(feed.Feed.closed_everywhere))
    for _ in range(2):
        assert await rows(node, "CALL db.cdc.earliest()") == expected


async def test_events_have_states_keys_and_ends(node, history):
    ids, transactions, numbers, metadata, events = zip(*history[1], strict=True)
    kinds = [event["eventType"] + event["operation"] for event in events]
    assert kinds == ["nc", "nc", "rc", "nu", "ru", "rd", "nd"]
    assert numbers == (0, 1, 2, 0, 0, 0, 1)
    assert [transactions.count(number) for number in sorted(set(transactions))] == [3, 1, 1, 2]
    assert list(ids) == sorted(set(ids))
    assert {type(metadata[0][key]) for key in ("serverId", "connectionType", "databaseId")} == {str}
    assert metadata[0]["authenticatedUser"] == metadata[0]["executingUser"] == ""
    assert events[3]["state"] == {
        "before": {"labels": ["P"], "properties": {"k": 1, "v": "a"}},
        "after": {"labels": ["New", "P"], "properties": {"k": 1, "v": "b"}},
    }
    ((target,),) = await rows(node, "MATCH (q:Q) RETURN elementId(q)")
    assert events[5]["end"] == {"elementId": target, "labels": ["Q"], "keys": {}}
    assert events[5]["start"]["keys"] == events[6]["keys"] == {"P": [{"k": 1}]}
    assert events[5]["state"] == {"before": {"properties": {"w": 2}}, "after": None}
    ((earliest,),) = await rows(node, "CALL cdc.earliest()")
    assert history[1][0] in await changes(node, earliest)


@pytest.mark.parametrize(
    ("selectors", "expected"),
    [
        ([{"select": "e", "operation": "u"}], [3, 4]),
        ([{"select": "n", "labels": ["New", "P"]}], [3, 6]),
        ([{"select": "n", "key": {"k": 1}, "operation": "d"}], [6]),
        ([{"select": "n", "key": {"k": 2}}], []),
        ([{"select": "e", "operation": "u", "changesTo": ["v"]}], [3]),
        ([{"select": "e", "operation": "u", "changesTo": ["v", "k"]}], []),
        ([{"select": "r", "start": {"labels": ["New"]}, "end": {"labels": ["Q"]}}], [4, 5]),
        ([{"select": "r", "type": "R"}, {"select": "e", "operation": "d"}], [2, 4, 5, 6]),
    ],
)
async def test_selectors_choose_changes(node, history, selectors, expected):
    start, everything = history
    found = [row for row in await changes(node, start, *selectors) if row[0] <= everything[-1][0]]
    assert found == [everything[number] for number in expected]


@pytest.mark.parametrize(
    "selector",
    [
        {"select": "e", "executingUser": "ann"},
        {"select": "n", "type": "R"},
        {"select": "n", "labels": "P"},
        {"select": "r", "start": {"operation": "c"}},
        {"select": "e", "operation": "x"},
        {"select": []},
        1,
    ],
)
async def test_a_selector_that_cannot_be_honoured_is_refused(node, selector):
    with pytest.raises(CypherError, match="select"):
        await changes(node, "", selector)


@pytest.mark.full
async def test_a_large_transaction_has_the_same_order_in_pieces_and_resumes(node, monkeypatch):
    start = await current(node)
    await rows(node, "UNWIND range(1, 600) AS i CREATE (:Big {i: i})-[:B]->(:Big)")
    query = "CALL db.cdc.query($start) YIELD id, event RETURN id, event.elementId"
    monkeypatch.setattr(feed, "TIMESTAMP_CHANGES", 10_000)
    whole = await rows(node, query, start=start)
    assert len({element for _, element in whole}) == len(whole) == 1_800
    monkeypatch.setattr(feed, "TIMESTAMP_CHANGES", 1)
    monkeypatch.setattr(node.node.default.feed, "_limit", 16)
    assert await rows(node, query, start=whole[700][0]) == whole[701:]
    assert await rows(node, query, start=whole[-1][0]) == []


async def test_a_relationship_is_read_from_its_own_partition_alone(node, monkeypatch):
    start = await current(node)
    await rows(node, "UNWIND range(1, 40) AS i CREATE (:A {i: i})-[:R {i: i}]->(:B)")
    monkeypatch.delattr(ScatterGather, "locate")
    events = [row[4] for row in await changes(node, start, {"select": "r"})]
    assert sorted(it["state"]["after"]["properties"]["i"] for it in events) == [*range(1, 41)]


async def test_a_foreign_or_malformed_identifier_gets_the_code_of_neo4j(node):
    own = await current(node)
    for identifier in ("x", None, "0" * 16 + own[16:], own[:16] + "0" * 24):
        with pytest.raises(InvalidChangeIdentifier) as caught:
            await changes(node, identifier)
    code = failure_of(caught.value, (5, 0), commits=False)["code"]
    assert code == "Neo.ClientError.ChangeDataCapture.InvalidIdentifier"


async def test_only_full_enrichment_is_accepted(node):
    assert await rows(node, "ALTER DATABASE neo4j SET OPTION txLogEnrichment 'FULL'") == []
    for rest, message in (
        ("neo4j SET OPTION txLogEnrichment 'DIFF'", "always 'FULL'"),
        ("absent SET OPTION txLogEnrichment 'FULL'", "does not exist"),
        ("neo4j SET ACCESS READ ONLY", "not altered"),
    ):
        with pytest.raises(KotobaError, match=message):
            await rows(node, f"ALTER DATABASE {rest}")


@pytest.mark.parametrize(
    ("kind", "pattern"), [("n", "(e:U)"), pytest.param("r", "()-[e:U]->()", marks=pytest.mark.full)]
)
async def test_unique_properties_are_a_key_if_all_are_required(node, kind, pattern):
    for rule in ("e.a IS UNIQUE", "(e.a, e.b) IS UNIQUE", "e.a IS NOT NULL"):
        await rows(node, f"CREATE CONSTRAINT FOR {pattern} REQUIRE {rule}")
    start = await current(node)
    await rows(node, f"CREATE {pattern} SET e.a = 1, e.b = 2")
    ((*_, event),) = await changes(node, start, {"select": kind, "key": {"a": 1}})
    assert event["keys"] == ({"U": [{"a": 1}]} if kind == "n" else [{"a": 1}])
