"""Among write clauses that no read separates, the last row wins. The values are Neo4j 5.26's."""

from collections import Counter
from random import Random

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.runtime.cached.overlay import Overlay
from tests.cluster_core.cypher.runtime.test_shared_values import spy
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import eager_cache

pytestmark = pytest.mark.asyncio(loop_scope="module")

GRAPH = "UNWIND range(1, 3) AS i CREATE (:Host {i: i})-[:PORT]->(:Port {i: i})"
EVENTS = "UNWIND ['close', 'open'] AS op MERGE (h:Host {i: 1}) "
ON_OPEN = "FOREACH (_ IN CASE op WHEN 'open' THEN [1] END | "
ON_CLOSE = "FOREACH (_ IN CASE op WHEN 'close' THEN [1] END | "
PAIRS = "UNWIND [{a: 1, b: 2, t: 10}, {a: 2, b: 3, t: 20}] AS r "
BOTH = PAIRS + "MATCH (x:Host {i: r.a}), (y:Host {i: r.b}) "
COLUMNS = BOTH + "WITH x, y, r.a AS a, r.b AS b, r.t AS t "
VALUES = "MATCH (h:Host) WITH h ORDER BY h.i RETURN collect(coalesce(h.v, 0))"

CASES = {
    "foreach": (f"{EVENTS}{ON_OPEN}SET h.v = 1) {ON_CLOSE}SET h.v = 2)", [1, 0, 0]),
    "remove": (f"{EVENTS}{ON_OPEN}SET h.v = 1) {ON_CLOSE}REMOVE h.v)", [1, 0, 0]),
    "subqueries": (
        EVENTS
        + """WITH * CALL (*) { WITH * WHERE op = 'open' SET h.v = 1 }
        CALL (*) { WITH * WHERE op = 'close' SET h.v = 2 }""",
        [1, 0, 0],
    ),
    "counting subqueries": (
        EVENTS
        + """WITH * CALL (*) { WITH * WHERE op = 'open' SET h.v = 1 RETURN count(*) AS opened }
        CALL (*) { WITH * WHERE op = 'close' SET h.v = 2 RETURN count(*) AS closed } FINISH""",
        [1, 0, 0],
    ),
    "functions of elements": (
        f"{EVENTS}{ON_OPEN}SET h.v = size(labels(head([h])))) {ON_CLOSE}SET h.v = 2)",
        [1, 0, 0],
    ),
    "labels": (
        f"""{EVENTS}{ON_OPEN}SET h:Open) {ON_CLOSE}REMOVE h:Open)
        WITH count(*) AS done MATCH (h:Open) SET h.v = 1""",
        [1, 0, 0],
    ),
    "both ends": (BOTH + "SET x.v = r.t SET y.v = r.t", [10, 20, 20]),
    "maps": (BOTH + "SET x += {v: r.t} SET y += {v: r.t}", [10, 20, 20]),
    "replacing first": (f"{COLUMNS}SET x = {{i: a}} SET y.v = t", [0, 0, 20]),
    "replacing last": (
        COLUMNS + "WITH *, count(*) AS n ORDER BY t SET x.v = t SET y = {i: b}",
        [10, 20, 0],
    ),
    "rows that are lists": (
        """UNWIND [[1, 2, 10], [2, 3, 20]] AS r MATCH (x:Host {i: r[0]}), (y:Host {i: r[1]})
        SET x.v = r[2] SET y.v = r[2]""",
        [10, 20, 20],
    ),
    "subscripts": (BOTH + "SET x['v'] = r['t'] SET y['v'] = r['t']", [10, 20, 20]),
    "a map projection": (
        BOTH + "SET x.v = r.t * size(labels(x)) SET head([y]).v = r.t + 0 * y {.i}.i",
        [10, 20, 20],
    ),
    "a merge afterwards": (
        PAIRS
        + """MATCH (y:Host {i: r.b}) MERGE (x:Host {i: r.a}) ON MATCH SET x.v = r.t
        SET y.v = r.t MERGE (:Host {i: 1})""",
        [10, 20, 20],
    ),
    "a lookup before the rows": (
        """MATCH (x:Host {i: 1}) UNWIND [1, 2] AS t
        FOREACH (_ IN CASE t WHEN 2 THEN [1] END | SET x.v = 2)
        FOREACH (_ IN CASE t WHEN 1 THEN [1] END | SET x = {i: 1, v: 1})""",
        [2, 0, 0],
    ),
    "on match": (
        PAIRS
        + """MATCH (y:Host {i: r.b}) MERGE (x:Host {i: r.a}) ON MATCH SET x.v = r.t
        SET y.v = r.t""",
        [10, 20, 20],
    ),
    "a lookup between": (
        PAIRS
        + "MATCH (x:Host {i: r.a}) SET x.v = r.t WITH r MATCH (y:Host {i: r.b}) SET y.v = r.t",
        [10, 20, 20],
    ),
    "in a subquery": (
        f"UNWIND [1, 2] AS n CALL (n) {{ {BOTH} SET x.v = r.t + n SET y.v = r.t + n }}",
        [12, 22, 22],
    ),
    "in transactions": (
        f"CALL () {{ {BOTH} SET x.v = r.t SET y.v = r.t }} IN TRANSACTIONS",
        [10, 20, 20],
    ),
    "a function of a type": (
        BOTH + "MATCH (y)-[port]->() SET x.v = r.t SET y.v = size(toLower(type(port)))",
        [10, 20, 4],
    ),
    "a choice of labels": (
        PAIRS
        + """MATCH (x:Host {i: r.a}) SET x:Busy WITH r MATCH (y:Host|Proxy {i: r.b}) REMOVE y:Busy
        WITH count(*) AS done MATCH (h:Busy) SET h.v = 1""",
        [1, 1, 0],
    ),
    "an item of a parameter": (BOTH + "SET x.v = r.t SET y.v = $list[r.a]", [10, 20, 7]),
    "a list of nodes": (BOTH + "SET x.v = r.t FOREACH (n IN [y] | SET n.v = 1)", [10, 20, 1]),
    # A read between the clauses, or a sort, makes each run for all rows.
    "a read of the property": (BOTH + "SET x.v = r.t SET y.v = coalesce(y.v, 0) + 1", [10, 21, 1]),
    "a key of the same name": (
        BOTH.replace(" t:", " v:") + "SET x.v = r.v SET y.v = r.v",
        [10, 10, 20],
    ),
    "a map after a lookup": (f"{COLUMNS}SET x.v = t SET y = {{i: b}}", [10, 0, 0]),
    "a key beside a map": (BOTH + "SET x.v = r.t SET y = {i: r.b}", [10, 0, 0]),
    "a key of a parameter": (BOTH + "SET x.v = r.t SET y.v = $map.v", [10, 1, 1]),
    "a computed key": (BOTH + "SET x.v = r.t SET y.v = $map[left('v', r.t)]", [10, 1, 1]),
    "a key of a function's result": (BOTH + "SET x.v = r.t SET y.v = head([$map]).v", [10, 1, 1]),
    **{
        f"untyped items of {items}": (
            f"{BOTH}SET x.v = r.t FOREACH (n IN {items} | SET n.v = 1)",
            [10, 1, 1],
        )
        for items in (
            "[(y)-->() | y]",
            "COLLECT { MATCH (y) RETURN y }",
            "CASE WHEN y IS NULL THEN [] ELSE [y] END",
        )
    },
    "a second merge": (
        PAIRS + "MERGE (x:Host {i: r.a}) SET x.v = r.t MERGE (y:Host {i: r.b}) SET y.v = r.t",
        [10, 10, 20],
    ),
    "a sort": (BOTH + "SET x.v = r.t WITH * ORDER BY -r.t SET y.v = r.t", [10, 10, 20]),
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def running():
    async with single_node(ClusterConfig(partition_count=2)) as node:
        yield node


@pytest_asyncio.fixture(loop_scope="module")
async def node(running):
    await rows_of(running, "MATCH (n) DETACH DELETE n")
    await rows_of(running, GRAPH)
    return running


@pytest.mark.parametrize(("statement", "values"), CASES.values(), ids=CASES)
async def test_the_last_row_wins_unless_a_read_separates_the_clauses(node, statement, values):
    await rows_of(node, statement, list=[5, 6, 7], map={"v": 1})
    assert await value_of(node, VALUES) == values


async def test_one_text_tells_a_map_parameter_from_a_list(node):
    statement = f"{BOTH}SET x.v = r.t SET y.v = $values[$key]"
    for values, key, second in [([7], 0, 20), ({"k": 7}, "k", 7), ([7], 0, 20)]:
        await rows_of(node, statement, values=values, key=key)
        assert await value_of(node, VALUES) == [10, second, 7]


@pytest.mark.parametrize("place", ["COUNT { (:Item) }", "size([(h)-->() | 1])"])
async def test_a_lone_create_in_foreach_sees_the_earlier_items(node, place):
    create = f"CREATE (h)-[:HAS]->(:Item {{place: {place}}})"
    await rows_of(node, f"MATCH (h:Host {{i: 1}}) FOREACH (x IN [1, 2, 3] | {create})")
    assert await value_of(node, "MATCH (n:Item) RETURN count(DISTINCT n.place)") == 3


COUNTERS = ("properties_set", "labels_added", "labels_removed")


def _clause(random, depth=0):
    subject, key, label = random.choice("xy"), random.choice("vw"), random.choice("AB")
    simple = [
        f"SET {subject}.{key} = t + {random.randrange(10) / 10}",
        f"SET {subject} += map",
        f"SET {subject} = map",
        f"REMOVE {subject}.{key}",
        f"SET {subject}:{label}",
        f"REMOVE {subject}:{label}",
    ]
    if depth == 2 or random.random() < 0.6:
        return random.choice(simple)
    body = " ".join(_clause(random, depth + 1) for _ in range(random.randint(1, 2)))
    items = f"range(1, (t + {random.randrange(3)}) % 3)"
    return f"FOREACH (item{depth} IN {items} | {body})"


async def counted(node, statement, rows):
    operations = (await node.execute_cypher(statement, {"rows": rows})).operations
    return +Counter({name: getattr(operations, name) for name in COUNTERS})


async def test_a_batch_of_events_equals_the_events_one_by_one(node):
    state = """MATCH (:Port)<--(h) WITH h, COLLECT { MATCH (h)-->(p) RETURN p.i } AS i ORDER BY i
        RETURN collect([h.v, h.w, h:A, h:B])"""
    reset = "MATCH (h:Host) SET h = {} REMOVE h:A:B"
    random = Random(78)
    for _ in range(25):
        clauses = [_clause(random) for _ in range(random.randint(2, 4))]
        clauses.insert(random.randrange(3), "WITH * UNWIND range(1, 1 + t % 2) AS copy")
        statement = f"""UNWIND $rows AS r WITH r.a AS a, r.b AS b, r.t AS t, r.map AS map
            MATCH (x)-->(:Port {{i: a}})
            MATCH (y)-->(:Port {{i: b}}) WITH * ORDER BY t {" ".join(clauses)} FINISH"""
        rows = [
            {"a": a, "b": b, "t": t, "map": {random.choice("vw"): -t}}
            for t in range(5)
            for a, b in [random.sample([1, 2, 3], 2)]
        ]
        await rows_of(node, reset)
        batched = await counted(node, statement, rows), await value_of(node, state)
        await rows_of(node, reset)
        counts = sum([await counted(node, statement, [row]) for row in rows], Counter())
        assert batched == (counts, await value_of(node, state)), f"{statement} with {rows}"


async def test_the_order_survives_a_lookup_on_the_column_cache():
    statement, values = CASES["a lookup between"]
    with eager_cache(patience_s=30, for_writes=True), spy(Overlay, "finish") as overlays:
        async with single_node(ClusterConfig(partition_count=2)) as node:
            await rows_of(node, GRAPH)
            await rows_of(node, statement)
            assert await value_of(node, VALUES) == values
    assert overlays.call_count
