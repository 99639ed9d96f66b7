"""Dynamic Cypher has its caller's transaction, limits and privileges. So have locks and atomics."""

import asyncio

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import CypherError, ValidationFailed
from cluster_core.errors import Conflict, InvalidRequest, OutcomeUnknown, TooLarge
from tests.cluster_core.cypher.town import TOWN, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.usefixtures("patient_statements"),
]

ADA = "MATCH (p:Person {name: 'Ada'})"
READING = [
    "CALL apoc.cypher.run($text, {})",
    "CALL apoc.cypher.runManyReadOnly($text, {})",
    "CALL apoc.cypher.runTimeboxed($text, {}, 60000)",
    "CALL apoc.when(true, $text)",
    "CALL apoc.case([false, ''], $text)",
    "CALL apoc.export.csv.query($text, null, {stream: true})",
    "RETURN apoc.cypher.runFirstColumnSingle($text, {})",
]
WRITING = [
    "CALL apoc.cypher.doIt($text, {})",
    "CALL apoc.cypher.runWrite($text, {})",
    "CALL apoc.cypher.runMany($text, {})",
    "CALL apoc.do.when(true, $text, '')",
    "CALL apoc.do.case([true, $text])",
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    limits = LimitConfig(cypher_memory_bytes_max=8 << 20)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as node:
        yield node


@pytest_asyncio.fixture(loop_scope="module")
async def town(server):
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    await rows_of(server, TOWN)
    return server


async def test_statements_get_parameters_as_variables_and_return_maps(town):
    knows = "'MATCH (p)-[:KNOWS]->(q) RETURN q.name AS name ORDER BY name', {p: p}"
    expected = {
        f"CALL apoc.cypher.run({knows}) YIELD value RETURN collect(value.name)": ["Bob", "Cy"],
        f"RETURN apoc.cypher.runFirstColumnMany({knows})": ["Bob", "Cy"],
        f"RETURN [p IN [p] | apoc.cypher.runFirstColumnSingle({knows})]": ["Bob"],
        "RETURN apoc.cypher.runFirstColumnSingle('RETURN n + $n', {n: count(*)})": 2,
        "RETURN apoc.cypher.runFirstColumnSingle('MATCH (n:No) RETURN n', null)": None,
        "CALL apoc.cypher.run('CYPHER 5 runtime=slotted RETURN x', {x: 1}) YIELD value"
        " RETURN value": {"x": 1},
        "RETURN sum(apoc.cypher.runFirstColumnSingle('RETURN p.age', {p: p}))": 36,
        "WHERE NOT apoc.schema.node.indexExists('Person', ['age']) RETURN p.age": 36,
        "CALL apoc.when(p.age > 40, 'RETURN 1 AS n') YIELD value RETURN value": {},
        "CALL apoc.case([null, 'RETURN 1 AS n', true, 'RETURN 2 AS n']) YIELD value"
        " RETURN value.n": 2,
        "CALL apoc.cypher.doIt('SET p.age = 1', {p: p}) YIELD value RETURN count(*)": 0,
    }
    assert {it: await value_of(town, f"{ADA} {it}") for it in expected} == expected


async def test_writes_belong_to_the_callers_statement(town):
    statement = """UNWIND [1, 2] AS i
        CALL apoc.do.when(true, 'MERGE (t:Tag) SET t.n = coalesce(t.n, 0) + i RETURN t', '', {i: i})
        YIELD value WITH value.t AS t MATCH (same:Tag) RETURN DISTINCT t.n, t = same"""
    with pytest.raises(CypherError, match="zero"):
        await rows_of(town, f"{statement}, 1 / (t.n - 3)")
    result = await town.execute_cypher(statement)
    assert (result.rows, result.effects.nodes_created) == ([[1, True], [3, True]], 1)


async def test_elements_of_an_inner_read_can_be_changed(town):
    statement = """CALL apoc.cypher.doIt('MATCH (:Person)-[:KNOWS*1..3]->(q) RETURN q', {})
        YIELD value WITH value.q AS q SET q.seen = true
        WITH DISTINCT 1 AS one MATCH (p:Person {seen: true}) RETURN count(p)"""
    assert await value_of(town, statement) == 3


async def test_a_script_reports_the_rows_and_counters_of_each_statement(town):
    script = ":begin\nCREATE (:Tag {t: ';'});\n:commit\nMATCH (t:Tag) RETURN t.t + $x AS t;"
    statement = """CALL apoc.cypher.runMany($script, {x: '!'}) YIELD row, result
        RETURN row, result.t, result.nodesCreated, result.rows"""
    rows = await rows_of(town, statement, script=script)
    assert rows == [[-1, None, 1, 0], [0, ";!", None, None], [-1, None, 0, 1]]


@pytest.mark.parametrize("call", READING)
async def test_a_reading_form_cannot_write_or_read_files(town, call):
    assert await town.cypher_access(call) == "read"
    for text in (
        "CREATE (n) RETURN n",
        "CALL apoc.cypher.doIt('CREATE ()', {})",
        "CALL apoc.cypher.run('CREATE ()', {})",
        "CALL apoc.schema.assert({}, {})",
        "CALL apoc.load.json('a.json')",
    ):
        with pytest.raises(CypherError, match="cannot write"):
            await rows_of(town, call, text=text)


@pytest.mark.parametrize("call", WRITING)
async def test_a_writing_form_is_a_write_and_stays_in_its_graph(town, call):
    with pytest.raises(InvalidRequest, match="read-only transaction cannot write"):
        await town.begin_cypher(read_only=True).run(call, {"text": "RETURN 1"})
    for text, message in {
        "CREATE USER eve SET PASSWORD 'long enough'": "cannot change the schema",
        "SHOW USERS": "administration command",
        "CREATE INDEX FOR (n:A) ON (n.a)": "cannot change the schema",
        "CALL { CREATE () } IN TRANSACTIONS": "commit batches",
        "USE other MATCH (n) RETURN n": "another database",
    }.items():
        with pytest.raises(CypherError, match=message):
            await rows_of(town, call, text=text)


async def test_the_callers_limits_apply(town):
    again = "CALL apoc.cypher.run($text, {text: $text}) YIELD value RETURN value"
    with pytest.raises(TooLarge, match="nested at most 8 deep"):
        await rows_of(town, again, text=again)
    with pytest.raises(OutcomeUnknown):
        await town.execute_cypher(
            READING[0], {"text": "CALL apoc.util.sleep(60000)"}, timeout_ms=50
        )
    hold = "WITH apoc.text.repeat('x', 5000000) AS big"
    inner = f"{hold} RETURN size(big)"
    assert await value_of(town, READING[-1], text=inner) == 5_000_000
    with pytest.raises(TooLarge, match="too much memory"):
        await rows_of(town, f"{hold} {READING[-1]}, size(big)", text=inner)


async def test_an_inner_guard_keeps_the_end_of_its_message(town):
    with pytest.raises(ValidationFailed, match=r"RuntimeException: no$"):
        await rows_of(town, WRITING[0], text="CALL apoc.util.validate(true, 'no', [])")


async def test_a_transaction_conflicts_with_a_change_of_what_a_dynamic_statement_read(town):
    transaction = town.begin_cypher()
    await transaction.run(f'RETURN apoc.cypher.runFirstColumnSingle("{ADA} RETURN p.age", {{}})')
    await transaction.run("CREATE (:Tag)")
    await rows_of(town, f"{ADA} SET p.age = 37")
    with pytest.raises(Conflict):
        await transaction.commit()


async def test_a_change_of_a_locked_node_waits_for_the_commit(town):
    transaction = town.begin_cypher()
    await transaction.run("MATCH (:City)<--(p) WITH collect(p) AS all CALL apoc.lock.nodes(all)")
    await transaction.run(f"{ADA} CREATE (:Tag {{age: p.age}})")
    change = asyncio.ensure_future(rows_of(town, f"{ADA} SET p.age = 37"))
    while not town.node.lock_metrics.waiting:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    await transaction.commit()
    await change
    assert await rows_of(town, f"{ADA} MATCH (t:Tag) RETURN t.age, p.age") == [[36, 37]]


async def test_concurrent_statements_behave_as_under_a_lock(town):
    numbering = """MATCH (c:City) CALL apoc.lock.nodes([c])
        OPTIONAL MATCH (c)-[:HAS]->(t) WITH c, count(t) AS n CREATE (c)-[:HAS]->(:Tag {n: n})"""
    adding = f"{ADA} CALL apoc.atomic.add(p, 'age', 1) YIELD oldValue RETURN oldValue"
    results = await asyncio.gather(*(rows_of(town, it) for it in [numbering, adding] * 8))
    assert sorted(rows[0][0] for rows in results[1::2]) == list(range(36, 44))
    assert sorted(await value_of(town, "MATCH (t:Tag) RETURN collect(t.n)")) == list(range(8))


async def test_overlapping_transactions_lose_no_atomic_change(town):
    adding = f"{ADA} CALL apoc.atomic.add(p, 'age', 1) YIELD newValue FINISH"
    first = town.begin_cypher()
    await first.run("MATCH (p:Person) RETURN count(p)")
    await rows_of(town, adding)
    await first.run(adding)
    await first.commit()
    assert await value_of(town, f"{ADA} RETURN p.age") == 38


async def test_atomic_changes_return_the_old_and_the_new_value(town):
    for call, values in {
        "subtract(p, 'age', 0.5)": [36, 35.5],
        "update(p, 'age', 'toInteger(n.age * 2)')": [35.5, 71],
        "insert(p, 'age', 9, 72)": [71, [71, 72]],
        "remove(p, 'age', 0)": [[71, 72], [72]],
        "concat(p, 'name', '!')": ["Ada", "Ada!"],
    }.items():
        statement = f"""{ADA} CALL apoc.atomic.{call} YIELD property, oldValue, newValue
            RETURN oldValue, newValue, p[property]"""
        assert await rows_of(town, statement) == [[*values, values[1]]]
    with pytest.raises(CypherError, match="no property `size`"):
        await rows_of(
            town, "MATCH (c:City) CALL apoc.atomic.add(c, 'size', 1) YIELD property FINISH"
        )


@pytest.mark.parametrize("graph", ["db.schema.visualization()", "apoc.meta.graph()"])
@pytest.mark.parametrize("write", ["SET n.a = 1", "CREATE (n)-[:OF]->(:Tag)", "DETACH DELETE n"])
async def test_a_virtual_graph_from_an_inner_statement_cannot_be_written(town, graph, write):
    call = "CALL apoc.cypher.run($text, {}) YIELD value UNWIND value.nodes AS n"
    with pytest.raises(CypherError, match="virtual"):
        await rows_of(town, f"{call} {write}", text=f"CALL {graph}")


async def test_dynamic_cypher_runs_in_the_batches_of_in_transactions(town):
    text = """UNWIND [1, 2] AS i CALL (i) {
        CALL apoc.cypher.doIt('CREATE (n {i: i}) RETURN n.i AS i', {i: i}) YIELD value RETURN value
    } IN TRANSACTIONS OF 1 ROW RETURN sum(value.i)"""
    assert await value_of(town, text) == 3


@pytest.mark.parametrize(
    "endless",
    [
        "CALL apoc.util.sleep(600000) RETURN 1",
        "MATCH (p:Person) UNWIND range(1, 9999) AS a UNWIND range(1, 9999) AS b "
        "MATCH (p)--(q) RETURN sum(a + b + size(q.name))",
    ],
)
async def test_a_time_box_stops_its_statement_and_the_transaction_goes_on(town, endless):
    links = "MATCH (p:Person)--(q) RETURN p.name, q.name ORDER BY p.name, q.name"
    expected = await rows_of(town, links)
    for timeout in (0, 1, 3, 30):
        transaction = town.begin_cypher()
        await transaction.run("CREATE (:Boxed)")
        boxed = f"CALL apoc.cypher.runTimeboxed($text, null, {timeout})"
        assert (await transaction.run(boxed, {"text": endless})).rows == []
        assert (await transaction.run(links)).rows == expected
        await transaction.commit()
    assert await value_of(town, "MATCH (b:Boxed) DELETE b RETURN count(*)") == 4


async def test_a_time_box_returns_all_rows_of_a_statement_that_ends(town):
    text = "UNWIND range(1, $last) AS i RETURN i"
    boxed = f"CALL apoc.cypher.runTimeboxed('{text}', {{last: 50000}}, 600000) YIELD value"
    assert await value_of(town, f"{boxed} RETURN sum(value.i)") == 25000 * 50001


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        (" COLL.sum ", [["function", "apoc.coll.sum"], ["function", "apoc.coll.sumLongs"]]),
        ("timeboxed", [["procedure", "apoc.cypher.runTimeboxed"]]),
        ("and stops it after", []),
        ("and stops it after+", [["procedure", "apoc.cypher.runTimeboxed"]]),
        ("db.labels", []),
    ],
)
async def test_help_searches_the_names_of_apoc(town, wanted, expected):
    assert await rows_of(town, f"CALL apoc.help('{wanted}') YIELD type, name") == expected
