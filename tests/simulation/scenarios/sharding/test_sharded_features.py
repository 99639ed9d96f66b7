"""Tests that features answer alike before and after a database is sharded, and check privileges."""

import sys
from contextlib import closing
from dataclasses import replace
from functools import partial

import httpx
import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.cypher.prepared import offloading
from cluster_core.cypher.procedures.algo import jobs
from cluster_core.cypher.runtime import result as result_buffer
from cluster_core.cypher.values import Element
from cluster_core.errors import KotobaError
from cluster_core.graph.model.events import Change
from cluster_core.replication.messaging.rpc import PeerRpc
from kotoba_server.bolt.framing import Chunks, Version
from kotoba_server.bolt.handler import BoltHandler
from kotoba_server.bolt.packstream import Structure
from kotoba_server.gateway.main import create_app
from tests.app.bolt import wire
from tests.simulation.harness.eager_cache import eager_cache
from tests.simulation.harness.forced_sharding import forced_sharding, set_sharded, traffic_of
from tests.simulation.harness.loop import run_at_once
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import play
from tests.simulation.schedules import users
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.standby import caught_up, come_to, insist
from tests.simulation.schedules.steps import IDLE, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow, pytest.mark.full]

CONFIG = replace(IDLE, partition_count=3, replication_factor=1)
TOWNS = 18
SETUP = (
    f"""
    UNWIND range(1, {TOWNS}) AS n
    CREATE (t:Town {{n: n, size: n % 4, at: [n / 2.0, 1.0], text: 'town w' + n % 3 + ' w' + n}})
    SET t.odd = CASE WHEN n % 2 = 1 THEN n END, t.code = n % {TOWNS - 1},
      t.rank = nullIf(n, 7), t.zip = CASE n WHEN 8 THEN 'none' ELSE n END
    WITH collect(t) AS towns UNWIND towns AS a UNWIND [1, 5] AS step
    WITH a, towns[(a.n + step - 1) % size(towns)] AS b, step
    CREATE (a)-[:ROAD {{km: a.n * step + 0.5, n: a.n * 10 + step, name: a.text}}]->(b)
    """,
    "CREATE FULLTEXT INDEX words FOR (t:Town) ON EACH [t.text]",
    "CREATE CONSTRAINT FOR (t:Town) REQUIRE t.odd IS UNIQUE",
    "CREATE VECTOR INDEX near FOR (t:Town) ON t.at",
)
SCATTERED = "MATCH (t:Town) RETURN t.n, t.size, t.text"
GATHERED = "OPTIONAL MATCH (t:Town)-[r]->() RETURN t.at, t.text, r.km"
SEARCHED = "CALL db.index.fulltext.queryNodes('words', 'w1') YIELD node, score RETURN node.n, score"
BASIC = SCATTERED, GATHERED, SEARCHED

ALL = "MATCH (t:Town) WITH t ORDER BY t.n WITH collect(t) AS towns "
FIRST = "MATCH (a:Town {n: 1}) "
KM = "relationshipWeightProperty: 'km'"
STREAM = "{stream: true}) YIELD data, properties RETURN data, properties"
PROJECT = (
    "CALL gds.graph.project('g', {Town: {properties: {size: {}, at: {}, odd: {defaultValue: -1}}}},"
    " {ROAD: {orientation: 'UNDIRECTED', properties: 'km'}}) YIELD nodeCount RETURN nodeCount"
)
NODE_PROPERTIES = "CALL gds.graph.nodeProperties.stream('g', {})"
WEIGHTS = "CALL gds.graph.relationshipProperty.stream('g', 'km')"
DROP = "CALL gds.graph.drop('g') YIELD graphName RETURN graphName"
WEIGHTED = "pageRank", "degree", "betweenness", "louvain", "nodeSimilarity"

STATEMENTS = {
    "APOC export": (
        f"CALL apoc.export.json.all(null, {STREAM}",
        f"CALL apoc.export.csv.all(null, {STREAM}",
        f"CALL apoc.export.csv.query('{SCATTERED} ORDER BY t.n', null, {STREAM}",
        f"CALL apoc.export.json.query('MATCH (t)-[r]->() RETURN t, r ORDER BY r.n', null, {STREAM}",
        f"{ALL} CALL apoc.export.json.data(towns, [], null, {STREAM}",
    ),
    "schema procedures": (
        "CALL apoc.meta.data()",
        "CALL apoc.meta.nodeTypeProperties()",
        "CALL apoc.meta.relTypeProperties()",
        "CALL apoc.schema.properties.distinct('Town', 'size') YIELD value"
        " UNWIND value AS size RETURN size",
        "CALL db.schema.nodeTypeProperties()",
        "CALL db.propertyKeys()",
    ),
    "APOC reads": (
        f"{FIRST} CALL apoc.path.subgraphNodes(a, {{maxLevel: 2}}) YIELD node RETURN node.text",
        f"{FIRST} CALL apoc.neighbors.tohop(a, 'ROAD>', 2) YIELD node RETURN node",
        f"CALL apoc.cypher.run('{SCATTERED}', {{}})",
        "MATCH (t:Town) CALL apoc.cypher.run('RETURN $t.at', {t: t}) YIELD value RETURN t.n, value",
        "MATCH (t:Town)-[r]->() RETURN apoc.convert.toJson(t), apoc.convert.toJson(r)",
        "MATCH (t:Town) RETURN apoc.map.removeKey(properties(t), 'at')",
        "MATCH (t:Town) WITH t.size AS size, apoc.coll.sort(collect(t.n)) AS all RETURN size, all",
        "MATCH (t:Town) CALL apoc.create.vNode(['V'], properties(t)) YIELD node RETURN node.text",
        "MATCH (t:Town)-[r]->() RETURN apoc.hashing.fingerprint(r), apoc.node.degree(t, 'ROAD')",
        "MATCH (t:Town) RETURN t.size, apoc.agg.median(t.n), apoc.agg.percentiles(t.odd, [0.5])",
        "MATCH (t:Town) RETURN t.size, apoc.agg.maxItems(t, t.n).items[0].text",
        "MATCH (t:Town) RETURN apoc.agg.product(DISTINCT t.size + 1), count(*)",
        "MATCH (t:Town) WITH t ORDER BY t.n RETURN t.size, apoc.agg.slice(t.text, 1, 2)",
    ),
    "APOC writes": (
        "CALL apoc.periodic.iterate('MATCH (t:Town) WHERE t.size > 0 RETURN t, t.n AS n',"
        " 'CREATE (:Copy {n: n, text: t.text})', {batchSize: 4}) YIELD total RETURN total",
        "MATCH (t:Town {size: 0}) CALL apoc.merge.node(['Copy'], {n: t.n}, t {.text}) YIELD node"
        " RETURN node.text",
        "MATCH (c:Copy) CALL apoc.atomic.add(c, 'n', 100) YIELD newValue RETURN newValue",
        "CALL apoc.refactor.rename.nodeProperty('text', 'name',"
        " COLLECT { MATCH (c:Copy) RETURN c }) YIELD total RETURN total",
        "MATCH (c:Copy) WHERE c.n < 104 CALL apoc.refactor.cloneNodes([c]) YIELD output"
        " RETURN output.name",
        "MATCH (c:Copy) WITH c.n AS n, collect(c) AS all CALL apoc.refactor.mergeNodes(all)"
        " YIELD node RETURN properties(node)",
        "MATCH (c:Copy) DELETE c RETURN count(*)",
    ),
    "weighted algorithms": (
        *(f"CALL algo.{it}({{{KM}}})" for it in WEIGHTED),
        f"{FIRST} CALL algo.dijkstra({{sourceNode: a, {KM}}}) YIELD totalCost RETURN totalCost",
        "MATCH ()-[r:ROAD]->() SET r.km = r.km + 1 RETURN count(*)",
        f"CALL algo.degree({{{KM}}}) YIELD node, score RETURN node.n, score",
        "MATCH ()-[r:ROAD]->() SET r.km = r.km - 1 RETURN count(*)",
    ),
    "native projection": (
        PROJECT,
        NODE_PROPERTIES.format(["size", "at", "odd"]),
        WEIGHTS,
        *(f"CALL gds.{it}.stream('g', {{{KM}}})" for it in WEIGHTED),
        "CALL gds.wcc.stream('g') YIELD nodeId, componentId"
        " RETURN gds.util.asNode(nodeId).text, componentId",
        f"CALL gds.degree.write('g', {{{KM}, writeProperty: 'sum'}}) YIELD writeMillis RETURN 1",
        "MATCH (t:Town) WITH t, t.sum AS sum REMOVE t.sum RETURN t.n, sum",
        DROP,
    ),
    "Cypher projection": (
        "MATCH (a:Town)-[r]->(b) WHERE r.km > 3 WITH gds.graph.project('g', a, b, {"
        "sourceNodeProperties: a {.size, .at}, targetNodeProperties: b {.size, .at},"
        " relationshipProperties: r {.km}}) AS g RETURN g.nodeCount, g.relationshipCount",
        NODE_PROPERTIES.format(["size", "at"]),
        WEIGHTS,
        DROP,
    ),
    "constraints and indexes": (
        "CREATE CONSTRAINT key FOR (t:Town) REQUIRE t.n IS UNIQUE",
        "CREATE CONSTRAINT road FOR ()-[r:ROAD]-() REQUIRE r.n IS UNIQUE",
        "CREATE CONSTRAINT sized FOR (t:Town) REQUIRE t.size IS NOT NULL",
        "CREATE INDEX size FOR (t:Town) ON t.size",
        "CREATE INDEX km FOR ()-[r:ROAD]-() ON r.km",
        "CALL db.awaitIndexes()",
        f"UNWIND range(1, {TOWNS}) AS n MERGE (t:Town {{n: n}}) RETURN t.text",
        "MATCH (t:Town) WHERE t.size > 1 RETURN t.n",
        "MATCH ()-[r:ROAD]->() WHERE r.km < 9 RETURN r.n",
        *(f"DROP CONSTRAINT {it}" for it in ("key", "road", "sized")),
        *(f"DROP INDEX {it}" for it in ("size", "km")),
    ),
}
"""Each case leaves the graph as it was."""
REFUSED = (
    # Each has exactly one violation. Of several, the error names whichever is found first.
    "CREATE CONSTRAINT FOR (t:Town) REQUIRE t.code IS UNIQUE",
    "CREATE CONSTRAINT FOR (t:Town) REQUIRE t.rank IS NOT NULL",
    "CREATE CONSTRAINT FOR (t:Town) REQUIRE t.zip IS :: INTEGER",
    "CALL gds.graph.project('g', {Town: {properties: 'text'}}, '*')",
    "CALL algo.degree({relationshipWeightProperty: 'name'})",
    "MATCH (t:Town) WHERE t.n > 1 SET t.odd = t.odd - 2",
    *(f"CREATE (:Town {{odd: {odd}}})" for odd in range(1, TOWNS, 2)),
)


@pytest.fixture(autouse=True)
def _sharded(monkeypatch):
    monkeypatch.setattr(jobs, "run_steps", run_at_once)
    monkeypatch.setattr(offloading, "LONG_CHARACTERS", sys.maxsize)  # no threads in virtual time
    with forced_sharding(), eager_cache(patience_s=30, for_writes=True):
        yield


def plain(value):
    """Hide versions, the order of keys and the last digits of a float."""
    if isinstance(value, Element):
        return value.id, plain(value.properties)
    if isinstance(value, dict):
        return {key: plain(value[key]) for key in sorted(value.keys() - {"version", "updated_at"})}
    if isinstance(value, list):
        return list(map(plain, value))
    return f"{value:.12e}" if isinstance(value, float) else value


def unordered(rows):
    return sorted(repr(plain(row)) for row in rows)


async def rows_of(statements, cluster, **parameters):
    found = []
    for statement in statements:
        result = await cluster.execute_cypher(statement, parameters)
        found.append(unordered(result.rows))
    return found


async def refusals(cluster):
    errors = []
    for statement in REFUSED:
        with pytest.raises(KotobaError) as refusal:
            await cluster.execute_cypher(statement)
        errors.append((refusal.type, refusal.value.detail))
    return errors


async def changes(cluster):
    ((since,),) = (await cluster.execute_cypher("CALL db.cdc.current()")).rows
    writes = [f"MATCH (t:Town {{size: 1}}) SET t.n = {sign}t.n" for sign in "--"]
    query = (
        "CALL db.cdc.query($since, [{select: 'n', changesTo: ['n']}]) YIELD event "
        "MATCH (t) WHERE elementId(t) = event.elementId RETURN event.state, t.text"
    )
    found = await rows_of([*writes, query], cluster, since=since)
    assert len(found[-1]) == 10
    return found


async def events(cluster):
    """Read the subscription behind ``/v1/events``, which sends whole entities."""
    found, subscription = [], cluster.subscribe_events(["Change"], entities=True)
    with closing(subscription):
        await anext(subscription)
        await rows_of([f"MATCH (t:Town {{size: 1}}) SET t.n = {it}t.n" for it in "--"], cluster)
        async for event in subscription:
            if isinstance(event, Change):
                found.append(event.entity.properties)
            if len(found) == 10:
                return unordered(found)
    pytest.fail("the subscription has ended")


def http_client(cluster, **options):
    transport = httpx.ASGITransport(create_app(cluster))
    return httpx.AsyncClient(transport=transport, base_url="http://server", **options)


async def json_routes(cluster):
    towns = (await cluster.execute_cypher("MATCH (t:Town) RETURN id(t) ORDER BY t.n")).rows
    (source,), (target,) = towns[:2]
    large = {"property": "size", "op": "gt", "value": 1}
    queries = [
        {"kind": "find_nodes", "labels": ["Town"], "where": large},
        {"kind": "find_edges", "label": "ROAD", "where": large | {"property": "km"}},
        {"kind": "count", "of": "nodes", "group_by": "size"},
        {"kind": "count", "of": "edges", "group_by": "@target"},
        {"kind": "traverse", "start": [source], "max_depth": 3, "where_node": large},
        {"kind": "shortest_path", "source": source, "target": target, "weight": "km"},
    ]
    async with http_client(cluster) as client:
        responses = [await client.post("/v1/query", json={"query": it}) for it in queries]
        responses += [await client.post("/v1/cypher", json={"statement": it}) for it in BASIC]
        found = [unordered(it.raise_for_status().json()["rows"]) for it in responses]
        for search in {"index": "words", "text": "w1"}, {"index": "near", "vector": [1, 3]}:
            response = await client.post("/v1/search", json=search)
            found.append(unordered(response.raise_for_status().json()["hits"]))
    assert all(found)
    return found


async def over_bolt(cluster, login, *messages):
    """Return the kind and the field of each answer after the greeting."""
    chunks = Chunks()

    async def flush():
        chunks.feed(bytes(handler.out))
        handler.out.clear()

    handler = BoltHandler(create_app(cluster), Version(5, 8), ("127.0.0.1", 1), flush, pytest.fail)
    for tag, *fields in (wire.HELLO, {"user_agent": "a test"}), (wire.LOGON, login), *messages:
        await handler.answer(wire.packed(Structure(tag, fields)))
    handler.end()
    await flush()
    answers = map(wire.unpacked, iter(partial(chunks.next, 1 << 30), None))
    return [(wire.ANSWERS[tag], *fields) for tag, fields in answers][2:]


async def bolt_transaction(cluster):
    """Two results are open and partly read when the transaction writes what they return."""
    messages = (
        (wire.BEGIN, {}),
        *(it for text in BASIC for it in (wire.run(text), (wire.PULL, {"n": 2}))),
        wire.run("MATCH (t:Town) WHERE t.size > 0 SET t.text = 'w1', t.size = -1"),
        wire.ALL,
        *((wire.PULL, {"n": -1, "qid": qid}) for qid in range(len(BASIC))),
        *(it for text in BASIC for it in (wire.run(text), wire.ALL)),
        (wire.ROLLBACK,),
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(result_buffer, "PART_BYTES", 1)
        answers = await over_bolt(cluster, {"scheme": "none"}, *messages)
    assert [it for it in answers if it[0] not in ("SUCCESS", "RECORD")] == []
    return sorted(repr(it) for it in answers if it[0] == "RECORD")


CASES = {
    **{name: partial(rows_of, statements) for name, statements in STATEMENTS.items()},
    "refusals": refusals,
    "change data capture": changes,
    "events": events,
    "JSON routes": json_routes,
    "Bolt transaction": bolt_transaction,
}


async def load(world):
    await settle(world, 1)
    await world.nodes[0].ask(partial(rows_of, SETUP))


async def outcomes(pair, copy):
    """Return what each case has answered, and the cases in which servers exchanged properties."""
    primary, standby = pair.first, pair.second
    node, found, distributed = primary.nodes[0], {}, set()

    async def note(name, world, case):
        before = traffic_of(world)
        found[name] = await world.nodes[0].ask(case)
        if traffic_of(world) != before:
            distributed.add(name)

    for name, case in CASES.items():
        await note(name, primary, case)
    for sign in "-", "+":
        await node.ask(partial(rows_of, [f"MATCH (t:Town) SET t.size = {sign}abs(t.size)"]))
        await caught_up(primary, standby)
        await note(f"standby {sign}", standby, partial(rows_of, BASIC))
    site = Site(primary)
    await site.back_up(databases=["neo4j"])
    await site.restore(copy, source_database="neo4j")
    await site.restored(copy)
    await note("restore", primary, lambda it: rows_of(BASIC, it.database(copy)))
    assert found["restore"] == found["standby +"] != found["standby -"]
    return found, distributed


def test_features_answer_alike_with_and_without_sharding():
    async def scenario(world):
        pair = Pair(world)
        with pytest.MonkeyPatch.context() as patch:
            set_sharded(patch, is_sharded=False)
            await load(world)
            await settle(pair.second)
            await insist(pair.second, lambda it: it.follow(pair.to_first.addresses[0]))
            whole, distributed = await outcomes(pair, "whole")
            assert not distributed
        servers = [it.cluster.node for it in (*world.nodes, *pair.second.nodes)]
        await world.until(lambda: all(map(is_sharded, servers)), 30, "every server is sharded")
        sharded, distributed = await outcomes(pair, "sharded")
        for name, expected in whole.items():
            assert sharded[name] == expected, name
        assert whole.keys() - distributed <= {"schema procedures"}, "only these read the store"
        await insist(pair.second, KotobaCluster.promote)
        await come_to(pair.second, "open")
        promoted = await pair.second.nodes[0].ask(CASES["APOC writes"])
        assert promoted == whole["APOC writes"]

    def is_sharded(server):
        latest, indexes = server.default.statements.columns.latest, server.default.searches.local
        return (latest is None or latest.held) and all(it.is_sharded for it in indexes.values())

    play(0, scenario, config=CONFIG)


def test_nothing_is_sent_for_a_user_who_may_not_read(monkeypatch):
    grants = {
        "nobody": [],
        "visitor": ["ACCESS ON DATABASE neo4j"],
        "neighbour": ["ACCESS ON DATABASE other", "MATCH {*} ON GRAPH other"],
        "member": ["ACCESS ON DATABASE neo4j", "MATCH {*} ON GRAPH neo4j"],
    }
    texts = [it.format(text) for text in BASIC for it in ("{}", "PROFILE {}", "USE neo4j {}")]
    texts.append(f"CALL apoc.cypher.run('{SCATTERED}', {{}})")
    sent, send = set(), PeerRpc._send_request

    def noting(rpc, peer, request_id, method, *rest):
        sent.add(method.partition("@")[0])
        send(rpc, peer, request_id, method, *rest)

    async def statuses(cluster, name):
        """Return the statuses of the requests. Those with USE are sent to ``other``."""
        login = {"scheme": "basic", "principal": name, "credentials": users.PASSWORD}
        async with http_client(cluster, auth=(name, users.PASSWORD)) as client:
            responses = [await client.post("/v1/search", json={"index": "words", "text": "w1"})]
            for text in texts:
                path = "/v1/databases/other" if "USE" in text else "/v1"
                responses.append(await client.post(f"{path}/cypher", json={"statement": text}))
        found = [it.status_code for it in responses]
        for text in BASIC:
            answers = await over_bolt(cluster, login, (wire.BEGIN, {}), wire.run(text), wire.ALL)
            found.append(answers[1][1].get("neo4j_code", "success"))
        return set(found)

    async def scenario(world):
        await load(world)
        node, reads = world.nodes[0], {"fragment", "gather", "search"}
        await node.ask(lambda it: it.create_database("other", 3))
        for name, privileges in grants.items():
            commands = [f"CREATE ROLE {name}s", *(f"GRANT {it} TO {name}s" for it in privileges)]
            await node.ask(partial(rows_of, commands))
            await users.create(node, name, f"{name}s")
        monkeypatch.setattr(PeerRpc, "_send_request", noting)
        for name in "nobody", "visitor", "neighbour":
            refused = await node.ask(partial(statuses, name=name))
            assert refused == {403, "Neo.ClientError.Security.Forbidden"}, name
            assert not sent & reads, name
        assert await node.ask(partial(statuses, name="member")) == {200, "success"}
        assert sent >= reads

    play(0, scenario, config=replace(CONFIG, keys=users.FOUNDED.keys))
