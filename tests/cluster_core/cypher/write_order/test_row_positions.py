"""Lists, sorts, walks and procedures order the rows of a write group; unsorted matches tie."""

from contextlib import nullcontext
from random import Random

import pytest

from cluster_core.common.config import ClusterConfig, ImportConfig
from cluster_core.cypher.binder.queries import bind_statement
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.rewriter import rewrite
from cluster_core.cypher.values import Kind
from cluster_core.cypher.write_order import list_functions as lists
from cluster_core.cypher.write_order import part_positions, positions
from cluster_core.cypher.write_order.part_positions import PositionsInParts
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node
from tests.seeds import reported_seed
from tests.simulation.harness.eager_cache import eager_cache

CHAIN = """UNWIND range(1, $length) AS i CREATE (n:N {i: i, odd: i % 2, same: 0})
    WITH collect(n) AS made UNWIND range(1, $length - 1) AS i
    WITH made[i - 1] AS a, made[i] AS b CREATE (a)-[:T]->(b)"""
VALUES = "MATCH (n:N) WITH n ORDER BY n.i RETURN collect(coalesce(n.v, 0))"
HOP = "MATCH (p:N)-[:T]->(c)"
LOOKUP = "MATCH (p:N {i: i})-[:T]->(c)"
LISTED = f"UNWIND range(1, 99) AS i {LOOKUP}"
AGAIN = "WITH collect(p) AS parents UNWIND parents AS p MATCH (p)-[:T]->(c)"
YIELDED = "YIELD value WITH value.p AS p, value.c AS c"
MARK = "SET p.v = 1 SET c.v = 2"
IDS = f"{HOP} WITH collect(p.i) AS ids"
SORTED_IDS = f"{HOP} WITH * ORDER BY p.i WITH collect(p.i) AS ids"
KEEPING_ORDER = [
    *(f"apoc.coll.{name}(ids, [99])" for name in ("subtract", "removeAll", "union", "unionAll")),
    "apoc.coll.disjunction([], ids)",
    "apoc.coll.intersection(ids, range(99, 1, -1))",
    "apoc.coll.duplicates(ids + ids)",
    "apoc.coll.dropDuplicateNeighbors(apoc.convert.toSet(ids))",
    "apoc.coll.insert(ids, 0, 99)",
    "apoc.coll.flatten([k IN ids | [k]])",
    "apoc.coll.flatten(apoc.coll.partition(ids, 5))",
    "apoc.coll.flatten([[ids]], true)",
    "[pair IN apoc.coll.zip(ids, range(1, 99)) | pair[0]]",
    "[entry IN apoc.coll.frequencies(ids) | entry.item]",
    "apoc.map.get({k: ids + [99]}, 'k')",
    "toIntegerList(toStringList(ids))",
    "coll.distinct(coll.flatten([ids]))",
]

TIED = [
    HOP,
    *(f"{IDS} UNWIND {items} AS i {LOOKUP}" for items in KEEPING_ORDER),
    f"{HOP} WITH collect([p.i]) AS lists UNWIND apoc.coll.flatten(lists) AS i {LOOKUP}",
    f"{HOP} WITH * ORDER BY p.same",
    f"{HOP} WITH * ORDER BY p",
    f"{HOP} WITH *, elementId(p) AS id ORDER BY id",
    f"UNWIND [1, 2] AS copy {HOP}",
    f"{HOP} UNWIND range(1, p.i % 3 + 1) AS copy",
    f"{HOP} WITH DISTINCT p, c",
    f"{HOP} UNWIND [1, 2] AS copy WITH p, c, count(*) AS copies",
    f"MATCH (n:N) UNWIND [n.i, n.i + 1] AS i WITH DISTINCT i {LOOKUP}",
    f"{HOP} {AGAIN}",
    f"UNWIND [1, 2] AS copy {HOP} {AGAIN}",
    f"MATCH (p:N)-[:T*]->() {AGAIN}",
    f"UNWIND [1] AS once {HOP} {AGAIN}",
    f"{HOP} WITH collect(p.i) AS ids UNWIND [k IN ids[..99] WHERE k > 0 | k + 0] AS i {LOOKUP}",
    f"{HOP} WITH collect(p.i) AS ids UNWIND CASE ids WHEN [] THEN [0] ELSE ids END AS i {LOOKUP}",
    f"{HOP} WITH [{{ids: collect(p.i)}}] AS maps UNWIND maps AS map UNWIND map.ids AS i {LOOKUP}",
    f"CALL apoc.cypher.run('{HOP} RETURN p, c', {{}}) {YIELDED}",
    f"CALL apoc.cypher.run('{HOP} RETURN p, c', {{}}) {YIELDED} {AGAIN}",
    f"UNWIND COLLECT {{ MATCH (n:N) RETURN n.i }} AS i {LOOKUP}",
    f"CALL () {{ {HOP} RETURN p, c ORDER BY p.same }}",
    f"CALL () {{ MATCH (n:N) RETURN collect(n.i) AS ids }} UNWIND ids AS i {LOOKUP}",
    f"CALL () {{ {HOP} RETURN p, c UNION {HOP} RETURN p, c }}",
    "MATCH (p:N)-[:T*]->(c)",
    "MATCH (c)<-[:T]-+(p:N)",
]
ORDERED = [
    LISTED,
    *(f"{SORTED_IDS} UNWIND {items} AS i {LOOKUP}" for items in KEEPING_ORDER),
    f"{IDS} UNWIND apoc.coll.intersection(range(1, 99), ids) AS i {LOOKUP}",
    f"{IDS} WITH {{k: ids + [], sorted: coll.sort(ids)}} AS map UNWIND map.sorted AS i {LOOKUP}",
    f"{HOP} WITH collect(range(1, 99)) AS lists UNWIND apoc.coll.flatten(lists) AS i {LOOKUP}",
    f"{LISTED} MATCH (n:N) WHERE n.i < 3 {AGAIN}",
    f"UNWIND range(-3, 99) AS i OPTIONAL {LOOKUP} {AGAIN}",
    f"{HOP} MATCH (n:N) WHERE n.i < 3 WITH * ORDER BY p.i {AGAIN}",
    f"{HOP} MATCH (n:N) WHERE n.i < 3 WITH * ORDER BY n, p.i, id(p)",
    f"{LISTED} MATCH (n:N) WHERE n.i < 3 WITH * ORDER BY elementId(n)",
    f"{HOP} WITH p, c, p {{.i, id: elementId(p), key: randomUUID()}} AS map ORDER BY map.i",
    f"{HOP} WITH collect(p.i) AS known UNWIND [k IN range(1, 99) WHERE k IN known] AS i {LOOKUP}",
    f"{HOP} WITH {{all: collect(p), ids: range(1, 99)}} AS map UNWIND map.ids AS i {LOOKUP}",
    f"UNWIND COLLECT {{ {LISTED} RETURN i }} AS i {LOOKUP}",
    f"UNWIND [(:N {{i: 1}})-[*0..]->(n) | n.i] AS i {LOOKUP}",
    f"CALL () {{ {LISTED} RETURN collect(i) AS ids }} UNWIND ids AS i {LOOKUP}",
    f"{LISTED} WITH collect(i) AS ids CALL (ids) {{ UNWIND ids AS i RETURN i }} {LOOKUP}",
    f"CALL apoc.cypher.run('{HOP} RETURN p, c ORDER BY p.i', {{}}) {YIELDED}",
    f"CALL apoc.when(true, '{LISTED} RETURN p, c') {YIELDED} {AGAIN}",
    """MATCH (n:N {i: 1}) CALL apoc.path.subgraphNodes(n, {}) YIELD node AS p
        MATCH (p)-[:T]->(c)""",
    f"{HOP} WITH * ORDER BY p.i",
    f"{HOP} WITH * ORDER BY p.same, p.i, p",
    f"{LISTED} WITH * ORDER BY p.same",
    "MATCH path = (:N {i: 1})-[*0..]->(p)-->(c) WITH * ORDER BY length(path)",
    "MATCH (:N {i: 1})-[*0..]->(p)-->(c)",
    "MATCH (:N)-[*0..]->(p)-->(c)",
    "MATCH (c:N)<--(p:N)<-[*0..]-(:N {i: 1})",
    "MATCH (c)<--(p)<-[*0..]-(first:N) WHERE first.i IN [1]",
    "MATCH (first:N {i: 1}) OPTIONAL MATCH (c)<--(p)<-[*0..]-(first)",
    "MATCH (n:N) OPTIONAL MATCH (n {i: 1})-[*0..]->(p)-->(c)",
    "MATCH (:N {i: 1}) ((a)-[:T]->(b) WHERE a.i < b.i)* (p)-->(c)",
    "MATCH (:N {i: 1})-[*0..1]->()-[*0..]->(p)-->(c)",
    "MATCH ANY SHORTEST (:N {i: 1})-->*(p) MATCH (p)-->(c)",
    "MATCH SHORTEST 2 (:N {i: 1})-->*(p)-->(c)",
    "MATCH (:N {i: 1})-[*0..]-(p) WITH DISTINCT p MATCH (p)-->(c)",
    f"MATCH (:N {{i: 1}})-[*0..]->(p) {AGAIN}",
    "CALL () { MATCH (:N {i: 1})-[*0..]->(p) RETURN p } MATCH (p)-->(c)",
    f"MATCH (n:N) WHERE n.i < 3 {LISTED}",
    f"{LISTED} WITH DISTINCT p, c",
    f"{LISTED} MATCH (n:N) WHERE n.i < 3 WITH p, c, count(n) AS others",
    f"MATCH (n:N {{i: 1}}) {LISTED} WITH n, p, c, count(*) AS copies",
    f"{LISTED} {AGAIN}",
    f"{LISTED} MATCH (n:N) WHERE n.i < 3 {AGAIN.replace('collect(', 'collect(DISTINCT ')}",
    f"{HOP} WITH * ORDER BY p.i {AGAIN}",
    f"{LISTED} WITH collect(i) AS ids WITH ids, count(*) AS lists UNWIND ids AS i {LOOKUP}",
    f"MATCH (n:N) WITH collect(n.i) AS ids UNWIND apoc.coll.sort(ids) AS i {LOOKUP}",
    f"UNWIND COLLECT {{ MATCH (n:N) RETURN n.i ORDER BY n.i }} AS i {LOOKUP}",
    f"CALL () {{ {HOP} RETURN p, c ORDER BY p.i }}",
    f"UNWIND range(0, 99) AS k OPTIONAL CALL (k) {{ UNWIND [k] AS i {LOOKUP} RETURN p, c }}",
    f"""CALL () {{ WITH 1 AS i {LOOKUP} RETURN p, c
        UNION ALL UNWIND range(2, 99) AS i {LOOKUP} RETURN p, c }}""",
]
PARTLY_ORDERED = [
    f"{HOP} WITH * ORDER BY p.i / 3",
    f"{HOP} WITH * ORDER BY p.odd, id(p)",
    "UNWIND [1, 0] AS odd MATCH (p:N {odd: odd})-[:T]->(c)",
    "UNWIND [1, 0] AS odd MATCH (p:N {odd: odd})-[:T]->(c) WITH DISTINCT p, c",
    f"MATCH (n:N) UNWIND [n.i + 1, n.i] AS i {LOOKUP}",
    "MATCH (:N {odd: 1})-[*1..3]-(p)--(c)",
    "MATCH (p:N {odd: 0})-[*]-(c) WITH DISTINCT p, c",
    "CALL db.labels() YIELD label MATCH (p:$(label))-[:T]->(c)",
]
WRITES = [
    "SET @.v = #",
    "SET @ += {v: #}",
    "REMOVE @.v",
    "SET @:Marked",
    "REMOVE @:Marked",
    "FOREACH (_ IN range(1, p.i % 3) | SET @.v = #)",
    "WITH * CALL (@) { SET @.v = # }",
]


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("imports")


@pytest.fixture(params=["store", "cache"])
async def node(request, folder):
    """A shared server would read the deleted chains of all earlier tests."""
    config = ClusterConfig(partition_count=2, imports=ImportConfig(folder=str(folder)))
    on_cache = request.param == "cache"
    with eager_cache(patience_s=30, for_writes=True) if on_cache else nullcontext():
        async with single_node(config) as node:
            yield node


async def run_on_new_chain(node, statement, length):
    await rows_of(node, "MATCH (n) DETACH DELETE n")
    await rows_of(node, CHAIN, length=length)
    await rows_of(node, statement)


@pytest.mark.parametrize("rows", TIED)
async def test_among_tied_rows_the_later_clause_wins(node, rows):
    await run_on_new_chain(node, f"{rows} SET p.v = 1 SET c.v = 2", 12)
    assert await value_of(node, VALUES) == [1] + [2] * 11


@pytest.mark.parametrize("rows", ORDERED)
async def test_among_ordered_rows_the_later_row_wins(node, rows):
    await run_on_new_chain(node, f"{rows} SET p.v = 1 SET c.v = 2", 12)
    assert await value_of(node, VALUES) == [1] * 11 + [2]


@pytest.mark.parametrize(
    "items",
    [
        "low + high",
        "apoc.coll.union(low, high)",
        "[k IN apoc.coll.toSet(low + high + low) WHERE k > 0 | k + 0]",
        "apoc.coll.flatten([low, high])",
        "reverse(high + low)",
        "apoc.coll.toSet(reverse(low + high + low))",
        "apoc.coll.insertAll(high, 0, low)",
    ],
)
@pytest.mark.parametrize("unwind", ["UNWIND @ AS i", "WITH @ AS l UNWIND l AS i"])
async def test_joined_lists_are_ordered_and_the_items_of_each_tied(node, items, unwind):
    halves = (
        "collect(CASE WHEN p.i < 6 THEN p.i END) AS low, collect(CASE WHEN p.i > 5 THEN p.i END)"
    )
    rows = f"{HOP} WITH {halves} AS high {unwind.replace('@', items)} {LOOKUP}"
    await run_on_new_chain(node, f"{rows} {MARK}", 12)
    assert await value_of(node, VALUES) == [1, 2, 2, 2, 2, 1, 2, 2, 2, 2, 2, 2]


@pytest.mark.parametrize(
    "clauses",
    [
        "WITH doomed, [d IN doomed | d.i] + [3] AS ids FOREACH (d IN doomed | DETACH DELETE d)",
        "WITH doomed, [d IN doomed | 24 / d.i] + [3] AS ids FOREACH (d IN doomed | SET d.i = 0)",
        "WITH CASE WHEN size(doomed) > 5 THEN doomed ELSE 1 END + 2 AS ids",
    ],
)
async def test_finding_the_parts_of_a_list_never_fails(node, clauses):
    doomed = "MATCH (d:N) WHERE d.i = 12 WITH collect(d) AS doomed"
    rows = f"{doomed} {clauses} WITH ids UNWIND ids AS i {LOOKUP}"
    await run_on_new_chain(node, f"{rows} {MARK}", 12)
    assert await value_of(node, "MATCH (n:N {i: 3}) RETURN n.v") == 1


@pytest.mark.parametrize(
    "rows",
    [
        "MATCH (n:N) WITH both, collect(n) AS nodes UNWIND both AS i",
        "UNWIND range(0, 9) AS at UNWIND both[at..at + 2] AS i",
    ],
)
async def test_no_row_pays_for_the_parts_of_a_list_that_it_does_not_unwind(node, rows, monkeypatch):
    monkeypatch.delattr(PositionsInParts, "_positions")
    await run_on_new_chain(node, f"{IDS} WITH ids + ids AS both {rows} {LOOKUP} {MARK}", 12)
    assert await value_of(node, "MATCH (n:N) RETURN count(n.v)") == 12


@pytest.mark.parametrize(
    "both",
    [
        "ids + ids",
        "[x IN ids WHERE x >= 0] + ids",
        "[x IN ids WHERE x <= top] + ids",
        "[x IN ids WHERE x > some.i - 12] + ids",
    ],
)
async def test_rows_that_filter_the_same_parts_examine_them_once(node, both, monkeypatch):
    examined = []
    monkeypatch.setattr(part_positions, "equivalence_key", lambda it: examined.append(it) or it)
    rows = "UNWIND range(0, 11) AS at UNWIND [x IN both WHERE x = at] AS i"
    bounds = "max(p.i + 0.5) AS top, head(collect(p)) AS some"
    await run_on_new_chain(node, f"{IDS}, {bounds} WITH {both} AS both {rows} {LOOKUP} {MARK}", 12)
    assert 0 < len(examined) <= 2 * 24


@pytest.mark.parametrize(
    "pairs", ["apoc.coll.pairsMin(nodes)", "apoc.coll.zip(nodes[..-1], tail(nodes))"]
)
async def test_neighbours_in_an_unsorted_list_form_a_chain_with_one_end(node, pairs):
    rows = f"MATCH (n:N) WITH collect(n) AS nodes UNWIND {pairs} AS pair"
    await run_on_new_chain(node, f"{rows} WITH pair[0] AS p, pair[1] AS c {MARK}", 12)
    assert sorted(await value_of(node, VALUES)) == [1] * 11 + [2]


async def test_each_function_from_lists_to_a_list_says_where_its_order_comes_from():
    tables = (lists.SELECTING, lists.JOINING, lists.FLATTENING, lists.REGROUPING, lists.ORDERING)
    assert sorted(name for table in tables for name in table) == sorted(
        name
        for name, function in FUNCTIONS.items()
        if (function.gives is not Kind.ANY or name == "nullif")
        and function.gives & Kind.LIST
        and any(taken & Kind.LIST for taken in function.takes)
    )


@pytest.mark.parametrize(
    "statement",
    [
        "CALL apoc.periodic.iterate('@ RETURN p, c', '#', {})",
        "CALL apoc.periodic.iterate('@ RETURN collect([p, c]) AS pairs', '& #', {})",
        "@ WITH collect([p, c]) AS l CALL apoc.cypher.doIt('& #', {pairs: l}) YIELD value FINISH",
        """@ WITH collect({p: p, c: c}) AS rows CALL apoc.do.when(true,
            'UNWIND $rows AS row SET (row.p).v = 1 SET (row.c).v = 2', '', {rows: rows})
            YIELD value FINISH""",
        """CALL apoc.periodic.iterate('@ RETURN p, c', 'WITH collect([p, c]) AS l
            CALL apoc.cypher.doIt("& #", {pairs: l}) YIELD value FINISH', {})""",
        """CALL apoc.periodic.iterate('@ RETURN p, c', 'CALL apoc.cypher.doIt(
            "UNWIND rows AS row SET (row.p).v = 1 SET (row.c).v = 2", {rows: $_batch})',
            {batchMode: 'BATCH_SINGLE'})""",
        """CALL apoc.periodic.iterate('@ RETURN p, c',
            'WITH * WHERE $all OR p.v IS NULL #', {params: {all: true}})""",
        "CALL apoc.cypher.doIt('@ SET p.v = 1 SET c += $map', {map: {v: 2}})",
    ],
)
async def test_dynamic_cypher_has_the_order_of_its_input(node, statement):
    pairs = "UNWIND pairs AS pair WITH pair[0] AS p, pair[1] AS c"
    statement = statement.replace("&", pairs).replace("#", MARK)
    for rows, inner in ((HOP, 2), (f"{HOP} WITH * ORDER BY p.i", 1)):
        await run_on_new_chain(node, statement.replace("@", rows), 12)
        assert await value_of(node, VALUES) == [1] + [inner] * 10 + [2]


@pytest.mark.parametrize(
    "items",
    ["CASE WHEN true THEN [c] ELSE [] END", "[m IN [c] | m]", "reverse([c])[0..]", "[c] + [c]"],
)
async def test_a_procedure_does_not_move_the_barrier_before_an_untyped_foreach(node, items):
    rows = f"CALL apoc.cypher.run('{HOP} RETURN p, c ORDER BY p.i', {{}}) {YIELDED}"
    writes = f"SET p.v = 1 FOREACH (n IN {items} | SET n.v = 2)"
    await run_on_new_chain(node, f"{rows} {writes}", 8)
    assert await value_of(node, VALUES) == [1] + [2] * 7


@pytest.mark.parametrize("write", ["FOREACH (n IN [c] | SET n.v = 2)", "SET c.v = pair.v"])
async def test_the_keys_of_collected_maps_cause_no_barrier(node, write):
    pairs = f"{HOP} WITH * ORDER BY p.i WITH collect({{p: p, c: c, v: 2}}) AS pairs"
    rows = "UNWIND pairs AS pair WITH pair, pair.p AS p, pair.c AS c"
    await run_on_new_chain(node, f"{pairs} {rows} SET p.v = 1 {write}", 8)
    assert await value_of(node, VALUES) == [1] * 7 + [2]


@pytest.mark.parametrize(
    "statement",
    [
        f"CALL apoc.periodic.iterate('@', '{MARK}', {{}})",
        f"CALL apoc.cypher.run('@', {{}}) {YIELDED} {MARK}",
    ],
)
async def test_the_rows_of_dynamic_cypher_keep_their_positions(node, statement):
    for query, values in {
        f"{HOP} RETURN p, c ORDER BY p.i / 3": [1, 2, 1, 2, 2, 1, 2, 2],
        f"UNWIND [1, 2] AS copy {HOP} RETURN p, c": [1] + [2] * 7,
        f"{LISTED} RETURN p, c UNION {HOP} RETURN p, c": [1] * 7 + [2],
        "MATCH (:N)-[*0..]->(p)-->(c) RETURN p, c": [1] * 7 + [2],
    }.items():
        await run_on_new_chain(node, statement.replace("@", query), 8)
        assert await value_of(node, VALUES) == values, query


@pytest.mark.parametrize("source", ["parents", "$parents"])
async def test_a_partly_ordered_list_keeps_its_ties_in_dynamic_cypher(node, source):
    statement = f"""UNWIND [0, 1, 2] AS third MATCH (p:N) WHERE p.i / 3 = third
        WITH collect(p) AS list CALL apoc.cypher.doIt(
            'UNWIND {source} AS p MATCH (p)-->(c) {MARK} RETURN *', {{parents: list}})
        YIELD value RETURN DISTINCT apoc.coll.sort(keys(value))"""
    await run_on_new_chain(node, "RETURN 1", 8)
    assert await value_of(node, statement) == ["c", "p", "parents"]
    assert await value_of(node, VALUES) == [1, 2, 1, 2, 2, 1, 2, 2]


async def test_a_computed_key_of_a_map_separates_the_writes_of_dynamic_cypher_too(node):
    inner = f"{LISTED} SET p.v = 1 SET c.v = $map[$key]"
    statement = f"CALL apoc.cypher.doIt('{inner}', {{map: {{k: 2}}, key: 'k'}})"
    await run_on_new_chain(node, statement, 4)
    assert await value_of(node, VALUES) == [1, 2, 2, 2]


@pytest.mark.parametrize("sort", ["", "ORDER BY n.odd", "ORDER BY n.odd, elementId(n)"])
@pytest.mark.parametrize(
    "pairs",
    [
        "UNWIND range(1, size(nodes) - 1) AS k WITH nodes[k - 1] AS p, nodes[k] AS c",
        "UNWIND apoc.coll.pairsMin(nodes) AS pair WITH pair[0] AS p, pair[1] AS c",
    ],
)
async def test_the_neighbours_in_any_list_have_one_last(node, sort, pairs):
    statement = f"MATCH (n:N) WITH n {sort} WITH collect(n) AS nodes {pairs} {MARK}"
    await run_on_new_chain(node, statement, 8)
    assert sorted(await value_of(node, VALUES)) == [1] * 7 + [2]


async def test_a_list_with_too_many_positions_keeps_its_own_order(node, monkeypatch):
    monkeypatch.setattr(positions, "POSITIONED_ITEMS_MAX", 3)
    await run_on_new_chain(node, f"{LISTED} MATCH (n:N) WHERE n.i < 3 {AGAIN} {MARK}", 6)
    assert await value_of(node, VALUES) == [1] * 5 + [2]


@pytest.mark.parametrize(
    "writes",
    [
        "REMOVE p:Marked SET c:Marked",
        "SET p:Marked REMOVE c:Marked SET c:Marked REMOVE p:Marked",
        "REMOVE p.v SET c.v = 1",
        "SET p.v = 1 REMOVE c.v",
        "SET p.same = 1 REMOVE c.same",
    ],
)
async def test_the_counters_are_those_of_one_row_after_the_other(node, writes):
    counters = []
    for statement in (f"{LISTED} {writes}", f"{LISTED} CALL (p, c) {{ {writes} }}"):
        await run_on_new_chain(node, "RETURN 1", 40)
        counters.append((await node.execute_cypher(statement, timeout_ms=60_000)).operations)
    assert counters[0] == counters[1]


async def test_a_sorted_list_orders_its_ties(node):
    statement = f"""MATCH (n:N) WITH n ORDER BY n.odd WITH collect(n) AS nodes
        UNWIND nodes AS c MATCH (p:N) WHERE p <> c {MARK}"""
    await run_on_new_chain(node, statement, 8)
    assert sorted(await value_of(node, VALUES)) == [1] * 7 + [2]


@pytest.mark.parametrize(
    ("query", "values"), [("w1^9 w2^3 w3", [1, 1, 1, 2]), ("w1 w2 w3", [1, 2, 2, 2])]
)
async def test_hits_are_ordered_by_their_scores(node, query, values):
    await rows_of(node, "CREATE FULLTEXT INDEX words IF NOT EXISTS FOR (n:Text) ON EACH [n.word]")
    await rows_of(node, "CALL db.awaitIndexes()")
    await run_on_new_chain(node, "MATCH (n:N) SET n:Text, n.word = 'w' + n.i", 4)
    hits = f"CALL db.index.fulltext.queryNodes('words', '{query}') YIELD node AS p"
    await rows_of(node, f"{hits} MATCH (p)-[:T]->(c) {MARK}")
    assert await value_of(node, VALUES) == values


@pytest.mark.parametrize(
    "rest",
    [
        "WITH b, count(*) AS paths SET b.v = 1 SET b.v = paths",
        f"WITH p, count(*) AS paths MATCH (p)-->(c) {MARK}",
    ],
)
async def test_paths_get_no_positions_that_cannot_matter(rest):
    query, info = bind_statement(parse(f"MATCH (p {{i: 1}})-[*1..8]->(b) {rest}", 1000).body)
    rewrite(query, info, Assumptions())
    assert not any(clause.group for clause in query.branches[0])


@pytest.mark.parametrize(
    "call", ["cypher.doIt('@'", "do.when(l <> [], '@', ''", "do.case([l <> [], '@'], ''"]
)
async def test_dynamic_cypher_gets_positions_only_if_it_may_unwind_them(node, call):
    statement = (
        f"EXPLAIN {LISTED} WITH collect(p) AS l CALL apoc.{call}, {{l: l}}) YIELD value FINISH"
    )
    for inner, expected in (("CREATE ({size: size(l)})", False), ("unwind l AS p DELETE p", True)):
        result = await node.execute_cypher(statement.replace("@", inner))
        assert (positions.ITEM_POSITIONS in repr(result.plan)) == expected


async def test_a_sort_orders_only_the_rows_whose_keys_differ(node):
    await run_on_new_chain(node, f"{HOP} WITH * ORDER BY p.i / 3 SET p.v = 1 SET c.v = 2", 8)
    assert await value_of(node, VALUES) == [1, 2, 1, 2, 2, 1, 2, 2]


@pytest.mark.parametrize(
    "rows", ["MATCH (p:N)", "MATCH (n:N) WITH collect(n) AS nodes UNWIND nodes AS p"]
)
async def test_each_tied_row_keeps_the_order_of_its_own_list(node, rows):
    statement = f"""{rows} UNWIND [1, 2] AS step
        FOREACH (_ IN CASE step WHEN 2 THEN [1] END | SET p.v = 2)
        FOREACH (_ IN CASE step WHEN 1 THEN [1] END | SET p.v = 1)"""
    await run_on_new_chain(node, statement, 5)
    assert await value_of(node, VALUES) == [2] * 5


@pytest.mark.parametrize(
    ("limit", "values"),
    [(1, [1, 2, 1, 1, 1, 0]), (3, [1, 1, 1, 2, 1, 0]), (100, [1, 1, 1, 1, 1, 2])],
)
async def test_the_row_that_reaches_a_limit_follows_all_earlier_writes(node, limit, values):
    await run_on_new_chain(node, f"{LISTED} SET p.v = 1 WITH * LIMIT {limit} SET c.v = 2", 6)
    assert await value_of(node, VALUES) == values


async def test_a_walk_orders_the_levels_of_a_tree(node):
    branch = "MATCH (n:N) WHERE n.i < 4 CREATE (n)-[:T]->(:N {i: n.i + 10})"
    await run_on_new_chain(node, branch, 4)
    await rows_of(node, "MATCH (:N {i: 1})-[*0..]->(p)-->(c) SET p.v = 1 SET c.v = 2")
    assert await value_of(node, VALUES) == [1, 1, 1, 2, 2, 2, 2]


async def test_the_lookup_of_a_walks_start_does_not_separate_the_writes(node):
    statement = """MATCH (:N {i: 1})-[*0..]->(p)-->(c) SET p.v = 1
        FOREACH (n IN [(p)--(neighbour) | neighbour] | SET n.v = 2)"""
    await run_on_new_chain(node, statement, 7)
    assert await value_of(node, VALUES) == [2, 2, 2, 2, 2, 1, 2]


async def test_a_map_that_may_change_the_key_of_a_walks_start_separates_the_writes(node):
    await run_on_new_chain(node, "RETURN 1", 4)
    statement = "MATCH (c)<--(p)<-[*0..]-(:N {i: 1}) SET p.v = 1 SET c += $map"
    await rows_of(node, statement, map={"v": 2})
    assert await value_of(node, VALUES) == [1, 2, 2, 2]


@pytest.mark.parametrize("between", ["", "WITH DISTINCT p"])
async def test_a_walk_that_needs_only_its_ends_does_not_list_all_paths(node, between):
    await run_on_new_chain(node, "MATCH (a:N), (b:N) CREATE (a)-[:ALL]->(b)", 12)
    statement = f"""MATCH (:N {{i: 1}})-[:ALL*0..]->(p) {between} MATCH (p)-[:T]->(c)
        SET p.v = 1 SET c.v = 2"""
    await rows_of(node, statement)
    assert await value_of(node, VALUES) == [1, 1] + [2] * 10


@pytest.mark.parametrize(
    ("lines", "values"), [("1\n2\n3\n", [1, 1, 1, 2]), ("3\n2\n1\n", [1, 2, 2, 2])]
)
async def test_the_later_line_of_a_file_wins(node, folder, lines, values):
    (folder / "steps.csv").write_text(f"i\n{lines}")
    statement = f"""LOAD CSV WITH HEADERS FROM 'file:///steps.csv' AS line
        WITH toInteger(line.i) AS i {LOOKUP} SET p.v = 1 SET c.v = 2"""
    await run_on_new_chain(node, statement, 4)
    assert await value_of(node, VALUES) == values


@pytest.mark.full
async def test_equal_graphs_with_different_cids_store_equal_results(node):
    random = Random(reported_seed())
    state = "MATCH (n:N) WITH n ORDER BY n.i RETURN collect([n.v, n:Marked]), collect(elementId(n))"
    for rows in PARTLY_ORDERED + random.sample(TIED + ORDERED, 6):
        writes = (
            random.choice(WRITES).replace("@", subject).replace("#", str(value))
            for value, subject in enumerate(random.sample("ppcc", 4))
        )
        statement, length = f"{rows} {' '.join(writes)}", random.choice([9, 40])
        outcomes = []
        for _ in range(2):
            await run_on_new_chain(node, statement, length)
            outcomes += await rows_of(node, state)
        (first, first_ids), (second, second_ids) = outcomes
        assert set(first_ids).isdisjoint(second_ids)
        assert first == second, statement
