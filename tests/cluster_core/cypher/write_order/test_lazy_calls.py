"""Tests of what a row sees after a procedure that writes."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.coordinator.statements.writes import adjacency_cache
from cluster_core.coordinator.statements.writes.write_overlay import WriteOverlay
from cluster_core.cypher.runtime.operators.updates import Write
from tests.cluster_core.cypher.town import resample, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

ROWS = "UNWIND range(1, $count) AS i"
LITERAL = (
    "CALL apoc.merge.node(['T'], {k: i % 2}, {v: i, new: true}, {v: i, new: false}) YIELD node AS n"
)
COMPUTED = LITERAL.replace("'T'", "$label").replace(
    "{v: i, new: false}", "head([{v: i, new: false}])"
)
AFTERWARDS = "WITH count(*) AS rows MATCH"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with single_node(ClusterConfig(partition_count=2)) as running:
        yield running


async def column(server, clauses, count=3):
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    await resample(server)
    rows = await rows_of(server, f"{ROWS} {clauses}", count=count, label="T")
    await resample(server)
    return sorted(value for (value,) in rows)


def calls_of(monkeypatch, owner, name):
    calls, method = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *given: calls.append(given) or method(*given))
    return calls


@pytest.mark.parametrize(
    ("clauses", "expected"),
    [
        ("RETURN n.v", [1, 2, 3]),
        ("RETURN sum(n.v)", [6]),
        ("RETURN n.v ORDER BY n.v", [1, 2, 3]),
        ("WITH * WHERE n.new CREATE (:P) RETURN i", [1, 2]),
        ("MATCH (t:T) RETURN i", [1, 2, 2, 3, 3]),
        ("RETURN COUNT { (:T) }", [1, 2, 2]),
        (f"CREATE (:P {{w: n.v}}) {AFTERWARDS} (p:P) RETURN p.w", [1, 2, 3]),
        (f"SET n.v = n.v * 10 {AFTERWARDS} (t:T) RETURN t.v", [20, 30]),
        ("CALL apoc.atomic.add(n, 'v', 10) YIELD newValue RETURN newValue", [11, 12, 13]),
        ("CALL apoc.merge.node(['T'], {k: 0}) YIELD node RETURN n.new", [False, False, True]),
        ("RETURN n.v ORDER BY i", [2, 3, 3]),
        (f"WITH * WHERE n.new MERGE (:P {{w: n.v}}) {AFTERWARDS} (p:P) RETURN p.w", [2, 3]),
        ("SET n.w = i RETURN n.v + n.w", [4, 6, 6]),
    ],
)
async def test_a_row_sees_later_calls_only_after_a_barrier(server, clauses, expected):
    for call in (LITERAL, COMPUTED, f"CALL (i) {{ {LITERAL} RETURN n }}"):
        assert await column(server, f"{call} {clauses}") == expected, call


@pytest.mark.parametrize(
    ("clauses", "expected"),
    [
        ("UNWIND [1 - i % 2] AS k MATCH (t:T {k: k}) RETURN i", [1, 2, 3]),
        ("UNWIND [1 - i % 2] AS k MATCH (t:T {k: k}) RETURN n.v", [1, 2, 3]),
        ("UNWIND [1] AS once RETURN COUNT { (:T) }", [2, 2, 2]),
        ("UNWIND [1] AS once WITH * WHERE n.new RETURN i", [1, 2]),
        ("UNWIND [1] AS once MERGE (p:P) CREATE (n)-[r:R {v: n.v}]->(p) RETURN r.v", [1, 2, 3]),
    ],
)
async def test_after_unwind_only_a_pattern_sees_later_calls(server, clauses, expected):
    for call in (LITERAL, COMPUTED, f"CALL (i) {{ {LITERAL} RETURN n }}"):
        assert await column(server, f"{call} {clauses}") == expected, call


@pytest.mark.parametrize(
    ("clauses", "expected"),
    [
        ("RETURN n.v", [1, 2, 3]),
        ("RETURN n['v'] + n {.*}.v", [2, 4, 6]),
        (f"WITH value.n AS m SET m.v = 7 {AFTERWARDS} (t:T) RETURN t.v", [7, 7]),
        (f"DETACH DELETE value.n {AFTERWARDS} (t:T) RETURN count(t)", [0]),
        ("CALL apoc.create.setProperty(value.n, 'v', 9) YIELD node RETURN n.v", [9] * 3),
        (
            "CALL apoc.do.when(true, 'CREATE (:P {v: v})', null, {a: n, v: n.v}) YIELD value AS x "
            f"{AFTERWARDS} (p:P) RETURN p.v",
            [1, 2, 3],
        ),
        ("CALL apoc.create.setProperty(t, 'v', 9) YIELD node RETURN n.v", [1, 3, 9]),
        ("CALL apoc.create.addLabels(value.n, ['X']) YIELD node RETURN n:X", [True] * 3),
        *(
            (f"WITH *, [n] AS list CALL {call} {AFTERWARDS} (t:T) RETURN t.v", [12, 23])
            for call in (
                "apoc.create.setProperty(value.n, 'v', n.v + 10) YIELD node",
                "apoc.create.setProperty(elementId(n), 'v', n.v + 10) YIELD node",
                "apoc.cypher.doIt('MATCH (a:T {k: k}) SET a.v = v RETURN 1', "
                "{k: list[0].k, v: n.v + 10}) YIELD value AS x",
                "apoc.cypher.doIt('UNWIND list AS a SET a += {v: v} RETURN 1', "
                "{list: list, v: n.v + 10}) YIELD value AS x",
                *(
                    f"apoc.cypher.doIt('{text} RETURN 1', {{t: t, k: list[0].k, v: n.v + 10}}) "
                    "YIELD value AS x"
                    for text in (
                        "MATCH (a:T {k: k}) SET a = {k: k, v: v}",
                        "MATCH (a:T {k: k}) MERGE (a)-[:R]->(:P {v: v}) ON CREATE SET a.v = v",
                        "WITH k, v MATCH (t:T {k: k}) SET t.v = v",
                    )
                ),
                "apoc.create.setProperty(list, 'v', n.v + 10) YIELD node",
                "apoc.cypher.doIt('SET a.v = v RETURN 1', {a: value.n, v: n.v + 10}) "
                "YIELD value AS x",
            )
        ),
        ("RETURN properties(n).v + size(labels(n))", [2, 3, 4]),
        ("WITH * WHERE n.new RETURN i", [1, 2]),
        ("RETURN CASE WHEN i < 0 THEN number.v ELSE n.v END", [1, 2, 3]),
        (f"SET t.sum = coalesce(t.sum, 0) + n.v {AFTERWARDS} (t:T) RETURN sum(t.sum)", [6]),
    ],
)
async def test_after_a_pattern_a_row_still_sees_its_own_dynamic_call(server, clauses, expected):
    call = """CALL apoc.cypher.doIt('MERGE (n:T {k: $i % 2}) ON CREATE SET n.new = true
        ON MATCH SET n.new = false SET n.v = $i RETURN n, 1 AS number', {i: i})
        YIELD value WITH i, value, value.n AS n, value.number AS number"""
    pattern = "UNWIND [0] AS k MATCH (t:T {k: k})"
    assert await column(server, f"{call} {pattern} {clauses}") == expected


@pytest.mark.parametrize(
    ("clauses", "expected"),
    [
        (f"CREATE (p:P) SET p.v = n.v {AFTERWARDS} (p:P) RETURN p.v", [1, 2, 3]),
        (f"CREATE (n)-[:R]->(:P {{v: n.v}}) {AFTERWARDS} (p:P) RETURN p.v", [1, 2, 3]),
        (
            "CALL apoc.do.when(n.new, 'CREATE (a)-[:R]->(b)', '', {a: n, b: t}) YIELD value "
            f"{AFTERWARDS} (a)-->() RETURN a.k",
            [0, 1],
        ),
        # The second row's node is t, so that row reads what the first has written.
        (f"SET t.v = t.v + n.v {AFTERWARDS} (t:T {{k: 0}}) RETURN t.v", [9]),
        ("SET n.new = false RETURN n.new", [False] * 3),
        (f"SET n.v = n.v + 10 {AFTERWARDS} (t:T) RETURN t.v", [12, 23]),
        (f"CREATE (p:P) SET p.v = n.v, n.seen = true {AFTERWARDS} (p:P) RETURN p.v", [1, 2, 3]),
        # No row undoes the last call on its own node.
        (f"MATCH (m:T {{k: n.k}}) SET m.v = n.v + 10 {AFTERWARDS} (t:T) RETURN t.v", [12, 23]),
        (
            "CALL apoc.do.when(n.v = 1, 'DETACH DELETE a', '', {a: n}) YIELD value "
            f"{AFTERWARDS} (t:T) RETURN t.v",
            [2, 3],
        ),
    ],
)
async def test_after_a_pattern_a_row_sees_its_own_call_until_a_write(server, clauses, expected):
    pattern = "UNWIND [0] AS k MATCH (t:T {k: k})"
    for call in (LITERAL, COMPUTED):
        assert await column(server, f"{call} {pattern} {clauses}") == expected, call


@pytest.mark.parametrize(
    "clause",
    [
        "FOREACH (x IN [1] | SET p.v = n.v)",
        "FOREACH (x IN range(1, n.v) | SET p.v = x)",
        "CALL (n, p) { SET p.v = n.v }",
        "CALL (n, i) { MATCH (q:P {i: i}) SET q.v = n.v }",
        "WITH *, {p: p} AS map SET (map.p).v = n.v",
        "CALL apoc.create.setProperty(p, 'v', n.v) YIELD node AS q",
        "CALL apoc.merge.node(['P'], {i: i}, {}, {v: n.v}) YIELD node AS q",
        "CALL apoc.cypher.doIt('SET p.v' + ' = v', {p: p, v: n.v}) YIELD value AS q",
        "CALL apoc.do.when(n.new, 'SET a.asset = 1, p.v = i', 'SET p.v = 3', {a: n, p: p, i: i}) "
        "YIELD value AS q",
        "CALL apoc.do.when(n['new'], 'SET a.w = 1, p.v = i', 'SET p.v = 3', {a: n, p: p, i: i}) "
        "YIELD value AS q",
        "WITH *, {data: {v: i}} AS row CALL apoc.do.when(n.new, 'SET p += data', 'SET p.v = 3', "
        "{p: p, data: row.data}) YIELD value AS q",
        "WITH *, {data: {v: i}} AS row CALL apoc.do.when(n.v = i, "
        "'MERGE (q:P {i: i}) SET q += data', '', {i: i, data: row.data}) YIELD value AS q",
        "WITH *, {i: i} AS row CALL apoc.cypher.doIt('CREATE (q:Log) SET q = row, p.v = v', "
        "{p: p, row: row, v: n.v}) YIELD value AS q",
        "CALL apoc.cypher.doIt('SET q.v = v', {q: CASE WHEN n.v = i THEN p END, v: n.v}) "
        "YIELD value AS q",
        "CALL apoc.cypher.doIt('SET q.v = v', {q: CASE WHEN rand() < 2 THEN p END, v: n.v}) "
        "YIELD value AS q",
        "WITH *, [n, p] AS both CALL apoc.cypher.doIt('SET p.v = v', {p: both[1], v: n.v}) "
        "YIELD value AS q",
        "CALL apoc.create.removeProperties(p, ['v']) YIELD node AS q SET p.v = n.v",
        "CALL apoc.do.case([n.new, 'SET a:Fresh, p.v = i'], 'SET p.v = 3', {a: n, p: p, i: i}) "
        "YIELD value AS q",
    ],
)
async def test_after_a_pattern_a_row_copies_its_own_call_to_another_node(server, clause):
    call = """UNWIND [1, 2, 3] AS i CALL apoc.cypher.doIt('MERGE (n:T {k: $i % 2})
        ON CREATE SET n.new = true ON MATCH SET n.new = false SET n.v = $i RETURN n', {i: i})
        YIELD value WITH i, value.n AS n"""
    graph = "CREATE (:P {i: i}) WITH count(*) AS nodes"
    statement = f"{graph} {call} UNWIND [i] AS j MATCH (p:P {{i: j}}) {clause}"
    assert await column(server, f"{statement} {AFTERWARDS} (p:P) RETURN p.v") == [1, 2, 3]


@pytest.mark.parametrize(
    ("update", "target"),
    [
        ("MERGE (n)-[r:L]->(p) SET r = {since: 1}", "p"),
        ("MERGE (n)-[r:L]->(p) ON CREATE SET r = {since: 1}", "p"),
        ("MERGE (n)-[r:L]->(p) SET r.new = true, r[$key] = 1", "p"),
        ("MERGE (n)-[:L]->(p) SET p.new = false", "p"),
        ("WITH n, p MERGE (n)-[:L]->(p) SET p.new = false", "p"),
        ("MERGE (n)-[:L]->(p) MERGE (l:Log {i: p.i}) SET l = {i: p.i}", "p"),
        ("MERGE (n)-[:L]->(p) MERGE (t:T {k: -p.i}) ON CREATE SET t.new = true", "p"),
        ("MERGE (t:T {k: -p.i}) ON CREATE SET t.new = true MERGE (t)<-[:M]-(n)-[:L]->(p)", "p"),
        ("MERGE (n)-[:L]->(p) SET p += data", "coalesce(p, n)"),
        ("MERGE (n)-[:L]->(p) SET p += data", "CASE WHEN row.key IS NULL THEN n ELSE p END"),
        ("MERGE (n)-[:L]->(p) SET p += data", "head([p, n])"),
    ],
)
async def test_a_loader_links_its_new_nodes_while_it_updates_other_elements(server, update, target):
    dynamic = """CALL apoc.cypher.doIt('MERGE (n:T {k: $i % 2}) ON CREATE SET n.new = true
        ON MATCH SET n.new = false RETURN n', {i: i}) YIELD value AS own WITH i, own.n AS n"""
    for call in (LITERAL, dynamic):
        statement = f"""CREATE (:P {{i: i}}) WITH count(*) AS nodes UNWIND [1, 2, 3] AS i {call}
            UNWIND [{{i: i, key: 'w', data: {{w: i}}}}] AS row
            MATCH (p:P|T {{i: row.i}})
            CALL apoc.do.when(n.new, '{update}', '',
                {{n: n, p: {target}, key: row.key, data: row.data}}) YIELD value
            {AFTERWARDS} ()-[:L]->(p) RETURN p.i"""
        assert await column(server, statement) == [1, 2], call


@pytest.mark.parametrize(
    ("start", "pattern"),
    [
        (
            "MATCH (e:P {i: i}) CALL apoc.merge.node(['T'], {k: i}, {}, {v: 0}) YIELD node",
            "(x:P {i: i})",
        ),
        (
            "CALL apoc.cypher.doIt('CREATE (:T)-[r:R {i: i}]->(:T) RETURN r', {i: i}) "
            "YIELD value AS own WITH i, own.r AS e",
            "()-[x:R {i: i}]->()",
        ),
        (
            "CALL apoc.cypher.doIt('MERGE (n:T {i: i}) MERGE (l:Log) SET l.v = i RETURN n', "
            "{i: i}) YIELD value AS own WITH i, own.n AS e",
            "(x:T {i: i})",
        ),
    ],
)
async def test_a_row_sees_its_update_of_an_element_that_seemed_another(server, start, pattern):
    statement = f"""UNWIND [1, 2, 3] AS i {start} UNWIND [0] AS k MATCH (:T {{k: k}})
        CALL apoc.cypher.doIt('MATCH {pattern} SET x.v = i RETURN 1', {{i: i}}) YIELD value"""
    for read in ("e.v", "properties(e).v"):
        await column(server, "CREATE (:P {i: i}) MERGE (:T {k: 0}) RETURN i")
        assert sorted(await rows_of(server, f"{statement} RETURN {read}")) == [[1], [2], [3]]


@pytest.mark.parametrize(
    "start",
    [
        "MATCH (e:P {i: i % 2}) CALL apoc.cypher.doIt('MATCH (x:P {i: i % 2}) SET x.v = i "
        "RETURN 1', {i: i}) YIELD value AS own",
        "MATCH (e:P {i: i % 2}) CALL apoc.cypher.doIt('SET e.v = i RETURN 1', {e: e, i: i}) "
        "YIELD value AS own",
        "MATCH (:P {i: i % 2})-[e]->() CALL apoc.cypher.doIt('SET e.v = i RETURN 1', {e: e, i: i}) "
        "YIELD value AS own",
        "CALL apoc.cypher.doIt('MATCH (x:P {i: i % 2}) SET x.v = i RETURN x', {i: i}) "
        "YIELD value AS own WITH i, own.x AS e",
    ],
)
@pytest.mark.parametrize(
    "later",
    [
        "apoc.cypher.doIt('MERGE (l:Log {k: k}) SET l.v = 9 RETURN 1', {k: k}) YIELD value",
        "apoc.cypher.doIt('MATCH (l) WHERE l:T SET l += m RETURN 1', {m: {v: 9}}) YIELD value",
        "apoc.merge.relationship(t, 'L', {}, {}, t, {v: 9}) YIELD rel",
    ],
)
async def test_a_later_call_on_other_elements_leaves_a_row_its_own_value(server, start, later):
    statement = f"UNWIND [1, 2, 3] AS i {start} UNWIND [0] AS k MATCH (t:T {{k: k}}) CALL {later}"
    await column(server, "MERGE (t:T {k: 0}) CREATE (:P {i: i - 1})-[:R]->(t) RETURN i")
    assert sorted(await rows_of(server, f"{statement} RETURN e.v")) == [[1], [2], [3]]
    elements = await rows_of(server, f"{statement} RETURN e")
    assert sorted(element.properties["v"] for (element,) in elements) == [1, 2, 3]


@pytest.mark.parametrize(
    "call",
    [
        "apoc.cypher.doIt('SET e.v = i RETURN 1', {e: e, i: i}) YIELD value AS own",
        "apoc.create.setProperty(e, 'v', i) YIELD node AS own",
    ],
)
async def test_a_loader_decides_by_the_own_value_of_a_node_that_it_has_matched(server, call):
    statement = f"""CREATE (:P {{i: i - 1}}) WITH count(*) AS nodes UNWIND [1, 2, 3] AS i
        MATCH (e:P {{i: i % 2}}) CALL {call} UNWIND [2] AS k MATCH (p:P {{i: k}}) WHERE p.v IS NULL
        CALL apoc.do.when(e.v < 3, 'MERGE (l:Log {{i: i}}) SET l.v = 1 MERGE (e)-[:R]->(l)', '',
            {{e: e, i: i}}) YIELD value {AFTERWARDS} (l:Log) RETURN l.i"""
    assert await column(server, statement) == [1, 2]


@pytest.mark.parametrize("label", ["P", "Q"])
async def test_a_call_that_finds_a_node_by_any_of_its_labels_undoes_no_later_call(server, label):
    await column(server, "MERGE (:T {k: 0}) CREATE (:P:Q {i: i, v: 0}) RETURN i")
    statement = f"""UNWIND [[1, 2], [3, 1]] AS row MATCH (e:P {{i: row[0]}}), (b:Q {{i: row[1]}})
        CALL apoc.cypher.doIt('SET b.v = b.v + v RETURN 1', {{b: b, v: row[0]}}) YIELD value AS own
        UNWIND [0] AS k MATCH (:T {{k: k}})
        CALL apoc.cypher.doIt('MATCH (x:{label} {{i: i}}) SET x.v = v + 10 RETURN 1',
            {{i: row[0], v: e.v}}) YIELD value {AFTERWARDS} (p:P {{i: 1}}) RETURN p.v"""
    assert await rows_of(server, statement) == [[13]]


@pytest.mark.parametrize(
    "clauses",
    [
        "@ MERGE (e)-[r:R]->(t) SET r.seen = e.v",
        "CALL (i) { @ RETURN count(*) AS calls } SET t.seen = e.v WITH t AS r",
    ],
)
async def test_the_copies_for_one_call_put_no_barrier_after_the_next(server, clauses):
    await column(server, "CREATE (:P {i: i}), (:T {k: i}) RETURN i")
    call = "CALL apoc.cypher.doIt('MATCH (x:P {i: i}) SET x.v = x.v + 10 RETURN 1', {i: i})"
    statement = f"""UNWIND [1] AS i MATCH (e:P {{i: i}})
        CALL apoc.cypher.doIt('SET e.v = 1 RETURN 1', {{e: e}}) YIELD value AS own
        UNWIND [1, 2] AS k MATCH (t:T {{k: k}}) {clauses.replace("@", f"{call} YIELD value")}"""
    assert sorted(await rows_of(server, f"{statement} RETURN r.seen")) == [[11], [21]]


@pytest.mark.parametrize(
    "update",
    [
        "MATCH (x {i: i}) WHERE NOT EXISTS { MATCH (x:T) } SET x.v = v + 10",
        "MATCH (x:T) WITH i, v MATCH (x {i: i}) SET x.v = v + 10",
        "MATCH (y:P {i: i}) SET y:New WITH i, v MATCH (x:New) SET x.v = v + 10",
    ],
)
async def test_a_label_that_the_own_node_lacks_does_not_hide_its_update(server, update):
    await column(server, "MERGE (:T {k: 0}) CREATE (:P:Q {i: i}) RETURN i")
    statement = f"""UNWIND [[1, 1], [2, 2], [1, 3]] AS row MATCH (e:P {{i: row[0]}})
        CALL apoc.cypher.doIt('SET e.v = v RETURN 1', {{e: e, v: row[1]}}) YIELD value AS own
        UNWIND [row[1] - 1] AS k MATCH (:T {{k: k}})
        CALL apoc.cypher.doIt('{update} RETURN 1', {{i: row[0], v: e.v}}) YIELD value
        {AFTERWARDS} (p:P {{i: 1}}) RETURN p.v"""
    assert await rows_of(server, statement) == [[13]]


async def test_a_returned_node_lacks_the_label_that_a_later_row_has_added(server):
    statement = """UNWIND [1, 2, 3] AS i
        CALL apoc.cypher.doIt('MERGE (n:T {k: i % 2}) ON MATCH SET n:Seen RETURN n', {i: i})
        YIELD value AS own WITH i, own.n AS n UNWIND [0] AS k MATCH (:T {k: k})
        CALL apoc.cypher.doIt('MERGE (l:Log) SET l:Seen RETURN 1', {}) YIELD value RETURN n"""
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    nodes = await rows_of(server, statement)
    assert sorted("Seen" in node.labels for (node,) in nodes) == [False, False, True]


async def test_a_row_sees_a_label_that_a_later_row_has_added_too(server):
    statement = """CALL apoc.cypher.doIt('MERGE (n:T {k: i % 2}) ON MATCH SET n:Seen RETURN n',
        {i: i}) YIELD value AS own WITH i, own.n AS n UNWIND [0] AS k MATCH (:T {k: k})
        CALL apoc.create.addLabels(elementId(n), ['Seen']) YIELD node RETURN n:Seen"""
    assert await column(server, statement) == [True] * 3


async def test_a_row_sees_an_update_that_changes_only_the_type(server):
    await column(server, "CREATE (:P {i: i, v: 1}) MERGE (:T {k: 0}) RETURN i")
    statement = """UNWIND [1, 2] AS i MATCH (e:P {i: i})
        CALL apoc.merge.node(['T'], {k: i}, {}, {v: 0}) YIELD node UNWIND [0] AS k MATCH (:T {k: k})
        CALL apoc.cypher.doIt('MATCH (x:P {i: i}) SET x.v = 1.0 RETURN 1', {i: i}) YIELD value
        RETURN e.v / 2"""
    assert await rows_of(server, statement) == [[0.5], [0.5]]


@pytest.mark.parametrize("updates", ["", ", {}, {v: 9}"])
async def test_an_unrelated_call_does_not_make_a_row_read_its_deleted_node(server, updates):
    statement = f"""CALL apoc.cypher.doIt('OPTIONAL MATCH (old:T {{k: i % 2}}) DELETE old
        CREATE (n:T {{k: i % 2, v: i}}) RETURN n', {{i: i}}) YIELD value WITH value.n AS n
        UNWIND [0] AS k MATCH (:T {{k: k}}) CALL apoc.merge.node(['Log'], {{k: k}}{updates})
        YIELD node RETURN n.v"""
    assert await column(server, statement) == [1, 2, 3]


async def test_no_row_undoes_a_later_call_on_an_untyped_relationship(server):
    statement = f"""CALL apoc.cypher.doIt('MERGE (t:T) MERGE (t)-[r:R {{k: $i % 2}}]->(t)
        SET r.v = $i RETURN r', {{i: i}}) YIELD value AS own WITH i, own.r AS r
        UNWIND [{{k: i % 2}}] AS row MATCH (:T)
        CALL apoc.cypher.doIt('MATCH ()-[e:R {{k: k}}]->() SET e.v = v', {{k: row.k, v: r.v}})
        YIELD value {AFTERWARDS} ()-[r]->() RETURN r.v"""
    assert await column(server, statement) == [2, 3]


@pytest.mark.parametrize(
    "merge",
    [
        "{i: j}) ON CREATE SET p += properties(n)",
        "{i: j}) ON CREATE SET p.v = n.v ON MATCH SET p.v = n.v",
        "{i: j, w: n.v}) ON CREATE SET p.v = n.v",
    ],
)
async def test_a_merge_after_an_unwind_copies_the_own_call_of_its_row(server, merge):
    statement = f"{LITERAL} UNWIND [i] AS j MERGE (p:P {merge} {AFTERWARDS} (p:P)"
    assert await column(server, f"{statement} RETURN coalesce(p.w, p.v)") == [1, 2, 3]


async def test_after_a_pattern_a_row_sees_what_a_later_call_has_found_and_changed(server):
    later = "CALL apoc.cypher.doIt('MATCH (a:T) SET a.new = false RETURN count(*)', {})"
    statement = f"{LITERAL} UNWIND [0] AS k MATCH (t:T {{k: k}}) {later} YIELD value RETURN n.new"
    assert await column(server, statement) == [False] * 3


@pytest.mark.parametrize("test", ["t.v % 2 = like", "t.k = like OR t.k = 5"])
async def test_an_equality_keeps_a_scan_before_a_creation_row_by_row(server, test):
    scan = f"WITH i, n, [1 - i % 2, ''][0] AS like MATCH (t:T) WHERE {test}"
    assert await column(server, f"{LITERAL} {scan} CREATE (:P) RETURN i") == [2, 3]


@pytest.mark.parametrize("test", ["toInteger(t.k) = like", "NOT t.k = 1 - like"])
async def test_a_scan_by_a_function_or_a_negation_finds_the_nodes_of_later_rows(server, test):
    scan = f"WITH i, n, [1 - i % 2, ''][0] AS like MATCH (t:T) WHERE {test}"
    assert await column(server, f"{LITERAL} {scan} CREATE (:P) RETURN i") == [1, 2, 3]


async def test_the_eager_form_ends_before_its_filter(server):
    eager = LITERAL.replace("node(", "node.eager(")
    assert await column(server, f"{eager} WHERE n.new RETURN i") == [2]


async def test_a_deleted_element_is_not_read_early(server):
    clauses = f"CREATE (x) DELETE x WITH * {LITERAL} RETURN CASE WHEN i < 0 THEN x.v ELSE n.v END"
    assert await column(server, clauses) == [1, 2, 3]


@pytest.mark.parametrize("call", [LITERAL, COMPUTED])
async def test_a_write_that_cannot_affect_the_calls_runs_once_for_all_rows(
    server, call, monkeypatch
):
    writes = calls_of(monkeypatch, Write, "finish")
    await column(server, f"{call} SET n.total = coalesce(n.total, 0) + n.v", count=1100)
    assert len(writes) == 1
    assert await value_of(server, "MATCH (t:T) RETURN sum(t.total)") == sum(range(1101))


async def test_the_lookups_of_a_later_call_are_prefetched(server, monkeypatch):
    lookups = calls_of(monkeypatch, WriteOverlay, "_seek")
    second = "CALL apoc.merge.node(['T'], {k: -i}) YIELD node RETURN count(*)"
    assert await column(server, f"{LITERAL} WITH * WHERE n.v > 0 {second}", count=50) == [50]
    assert len(lookups) == 2


@pytest.mark.parametrize("is_too_large", [False, True])
@pytest.mark.parametrize(
    "clauses",
    [
        "RETURN i, COUNT { (n)--() }",
        "MATCH (n)--(:P) RETURN i, count(*)",
        "OPTIONAL MATCH (n)-[r:R]->() RETURN i, count(r)",
    ],
)
async def test_a_hop_after_a_call_is_prefetched(server, monkeypatch, clauses, is_too_large):
    await column(server, "CREATE (:P)<-[:R {old: true}]-(:T {k: i})-[:R]->(:P)", count=10)
    statement = f"""MATCH ()-[old:R {{old: true}}]->() DELETE old WITH count(*) AS deleted
        UNWIND range(0, 19) AS i MATCH (n:T {{k: 1 + i % 10}}) CREATE (p:P) WITH *
        CALL apoc.merge.relationship(n, 'R', {{}}, {{}}, p) YIELD rel {clauses}"""
    if is_too_large:
        monkeypatch.setattr(adjacency_cache, "LINKS_MAX", 4)
    reads = calls_of(monkeypatch, SnapshotReader, "adjacent")
    loads = calls_of(monkeypatch, SnapshotReader, "entities")
    assert sorted(await rows_of(server, statement)) == [[i, 2 + i // 10] for i in range(20)]
    assert (len(reads) + len(loads) >= 10) == is_too_large


@pytest.mark.parametrize(
    "clauses",
    [
        "MATCH (n)-->(:P)-->(end) RETURN end.v",
        "OPTIONAL MATCH (n)-->(p) OPTIONAL MATCH (p)-->(end) RETURN end.v",
        "RETURN head([(n)-->()-->(end) | end.v])",
    ],
)
async def test_a_second_hop_is_prefetched_too(server, monkeypatch, clauses):
    await column(server, "CREATE (:T {k: i})-[:R]->(:P)-[:R]->({v: i})", count=10)
    call = "CALL apoc.merge.node(['T'], {k: i}, {}, {v: 0}) YIELD node AS n"
    reads = calls_of(monkeypatch, SnapshotReader, "adjacent")
    rows = await rows_of(server, f"{ROWS} {call} {clauses}", count=10)
    assert rows == [[i] for i in range(1, 11)]
    assert len(reads) == 2


@pytest.mark.parametrize(
    ("clauses", "expected"),
    [
        ("RETURN n", [1, 2, 3]),
        ("CREATE (:P) RETURN n AS node", [1, 2, 3]),
        (
            "CALL apoc.merge.relationship(n, 'R', {}, {v: i}, n, {v: i}) YIELD rel RETURN rel",
            [1, 2, 3],
        ),
        ("SET n.w = i RETURN n", [3, 2, 3]),
        ("RETURN n ORDER BY i", [3, 2, 3]),
    ],
)
async def test_a_returned_element_has_the_state_of_its_row(server, clauses, expected):
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    for _ in ("created", "matched"):
        result = await server.execute_cypher(f"UNWIND range(1, 3) AS i {LITERAL} {clauses}")
        records = [element.record for (element,) in result.rows]
        assert [record.properties["v"] for record in records] == expected
        stored = await server.execute_cypher(
            "MATCH (n:T {v: 3}) OPTIONAL MATCH (n)-[r]->() RETURN coalesce(r, n)"
        )
        assert records[0].digest == records[2].digest
        assert records[2].version == stored.rows[0][0].record.version


@pytest.mark.parametrize("ending", ["", "RETURN count(*) AS calls"])
async def test_a_barrier_follows_a_subquery_that_adds_no_rows(server, ending):
    result = await server.execute_cypher(f"""UNWIND [1, 2] AS i MERGE (n:V) SET n.w = i WITH *
        CALL (n, i) {{ CALL db.create.setNodeVectorProperty(n, 'e', [i, 1]) {ending} }} RETURN n""")
    assert [node.properties["e"][0] for (node,) in result.rows] == [2, 2]
