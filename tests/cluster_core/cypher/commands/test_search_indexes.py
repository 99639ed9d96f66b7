"""Tests of vector and full-text indexes in Cypher: their definitions and what a search sees."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import CypherError, ProcedureCallFailed, SchemaError
from cluster_core.errors import InvalidRequest, TooLarge
from cluster_core.search import workers
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.forced_sharding import set_sharded

pytestmark = pytest.mark.asyncio(loop_scope="module")

SCHEMA = (
    "CREATE VECTOR INDEX near FOR (n:Doc) ON n.v OPTIONS {indexConfig: "
    "{`vector.dimensions`: 1 + 1, `vector.similarity_function`: 'euclidean'}}",
    "CREATE VECTOR INDEX FOR ()-[r:CITES]-() ON (r.v)",
    "CREATE FULLTEXT INDEX words FOR (n:Doc|Note) ON EACH [n.text, n.title]",
    "CREATE FULLTEXT INDEX remarks FOR ()-[r:CITES|QUOTES]-() ON EACH [r.text]",
)
NEAR = "CALL db.index.vector.queryNodes('near', 2, [0, 0]) YIELD node RETURN collect(node.k)"
WORDS = "CALL db.index.fulltext.queryNodes('words', $q) YIELD node WITH node.k AS k ORDER BY k "
WORDS += "RETURN collect(k)"
REMARKS = "CALL db.index.fulltext.queryRelationships('remarks', 'fox') YIELD relationship AS r "
REMARKS += "RETURN collect([type(r), startNode(r).k, endNode(r).k])"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with single_node(ClusterConfig(partition_count=2)) as server:
        for command in SCHEMA:
            await rows_of(server, command)
        yield server


@pytest_asyncio.fixture(loop_scope="module")
async def node(server):
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    await rows_of(
        server, "UNWIND range(1, 4) AS k CREATE (:Doc {k: k, v: [k, 0], text: 'fox w' + k})"
    )
    await rows_of(
        server,
        "MATCH (a {k: 1}), (b {k: 2}) CREATE (a)-[:CITES {v: [1.0, 2, 3], text: 'a fox'}]->(b)",
    )
    return server


async def local_index(node, name):
    await rows_of(node, "CALL db.awaitIndex($name)", name=name)
    return node.node.default.searches.of(node.node.default.indexes.cache().searches[name])


async def test_show_lists_labels_properties_and_progress(node):
    await rows_of(node, "CALL db.awaitIndexes()")
    listed = "YIELD name, state, populationPercent, entityType, labelsOrTypes, properties"
    assert await rows_of(node, f"SHOW VECTOR INDEXES {listed}") == [
        ["near", "ONLINE", 100.0, "NODE", ["Doc"], ["v"]],
        ["vector_CITES_v", "ONLINE", 100.0, "RELATIONSHIP", ["CITES"], ["v"]],
    ]
    assert await rows_of(node, f"SHOW FULLTEXT INDEXES {listed} WHERE name = 'words'") == [
        ["words", "ONLINE", 100.0, "NODE", ["Doc", "Note"], ["text", "title"]]
    ]


async def test_create_statement_recreates_a_dropped_index(node):
    shown = "SHOW INDEXES YIELD name, options, createStatement"
    before = await rows_of(node, shown)
    assert before[0][1]["indexConfig"]["vector.dimensions"] == 2
    for name, _, _ in before:
        await rows_of(node, "DROP INDEX $name", name=name)
    with pytest.raises(ProcedureCallFailed, match="There is no such vector schema index: near"):
        await rows_of(node, NEAR)
    for _, _, statement in before:
        await rows_of(node, statement)
    assert await value_of(node, NEAR) == [1, 2]
    assert await rows_of(node, shown) == before


async def test_a_create_statement_omits_the_default_provider(server):
    shown = "SHOW INDEXES YIELD name, createStatement WHERE name = 'words' RETURN createStatement"
    assert (await value_of(server, shown)).endswith("`fulltext.eventually_consistent`: false}}")


@pytest.mark.parametrize(
    ("command", "fault"),
    [
        ("CREATE VECTOR INDEX near FOR (n:Doc) ON n.v", "EquivalentSchemaRuleAlreadyExists"),
        ("CREATE VECTOR INDEX other FOR (n:Doc) ON n.v", "IndexAlreadyExists"),
        ("CREATE FULLTEXT INDEX FOR (n:Note|Doc) ON EACH [n.text, n.title]", "IndexAlreadyExists"),
        ("CREATE INDEX words FOR (n:Doc) ON n.k", "IndexWithNameAlreadyExists"),
        (
            "CALL db.index.vector.createNodeIndex('b', 'Doc', 'v', 2, 'cosine')",
            "IndexAlreadyExists",
        ),
    ],
)
async def test_a_duplicate_is_refused(server, command, fault):
    with pytest.raises(SchemaError) as raised:
        await rows_of(server, command)
    assert raised.value.fault == fault


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("CREATE TEXT INDEX FOR (n:A|B) ON n.v", "expected"),
        ("CREATE TEXT INDEX FOR (n:A) ON n.v WITH [n.a]", "expected"),
        ("CREATE VECTOR INDEX FOR (n:A) ON n.v WITH []", "expected"),
        ("CREATE VECTOR INDEX FOR (n:A) ON n.v WITH [n.a, n.v]", "distinct"),
        ("CREATE VECTOR INDEX FOR (n:A) ON (n.v, n.w)", "exactly one property"),
        ("CREATE VECTOR INDEX FOR (n:A) ON n.v OPTIONS {indexProvider: 'x'}", "indexProvider"),
        ("CREATE VECTOR INDEX FOR (n:A) ON n.v OPTIONS {indexConfig: 1}", "must be a map"),
        ("CREATE FULLTEXT INDEX FOR (n:A|A) ON EACH [n.a]", "distinct"),
        ("CREATE FULLTEXT INDEX FOR (n:A) ON EACH [n.a, n.a]", "distinct"),
        ("CALL db.index.vector.queryNodes('near', 0, [1, 2])", "must be positive"),
        ("CALL db.index.vector.queryNodes('near', 1, [1])", "dimensions"),
        ("CALL db.index.vector.queryNodes('near', 1, null)", "cannot be null"),
        ("CALL db.index.vector.queryNodes('words', 1, [1, 2])", "no such vector"),
        ("CALL db.index.fulltext.queryNodes('remarks', 'a')", "use db.index.fulltext.queryRel"),
        ("CALL db.index.fulltext.queryNodes('words', 'a', {skip: -1})", "negative"),
        ("CALL db.index.fulltext.queryNodes('words', 'a', {analyzer: 'none'})", "analyzer"),
    ],
)
async def test_bad_input_is_explained(server, statement, message):
    with pytest.raises((CypherError, InvalidRequest), match=message):
        await rows_of(server, statement)


async def test_a_search_index_is_no_property_index(node):
    assert {index.kind for index in await node.indexes()} == {"fulltext", "vector"}
    assert node.node.default.indexes.cache().maintained() == ({}, {})
    assert await value_of(node, "MATCH (n:Doc {text: 'fox w2'}) RETURN n.k") == 2


async def test_a_search_follows_committed_changes(node):
    assert await value_of(node, NEAR) == [1, 2]
    assert await value_of(node, REMARKS) == [["CITES", 1, 2]]
    await rows_of(node, "MATCH (n {k: 1}) DETACH DELETE n")
    await rows_of(node, "MATCH (n {k: 2}) REMOVE n:Doc")
    await rows_of(node, "MATCH (n {k: 4}) SET n.v = [0, 1], n.text = 'hen'")
    await rows_of(node, "CREATE (:Note {k: 5, title: 'fox'}), (:Doc {k: 6, v: [0, 0, 0]})")
    assert await value_of(node, NEAR) == [4, 3]
    assert await value_of(node, WORDS, q="fox") == [3, 5]
    assert await value_of(node, REMARKS) == []


async def test_an_update_of_other_properties_adds_no_row(node):
    await rows_of(node, NEAR)
    rows = (await local_index(node, "near")).current.rows
    before = rows.count
    await rows_of(node, "MATCH (n:Doc) SET n.k = -n.k")
    assert await value_of(node, NEAR) == [-1, -2]
    assert rows.count == before


async def test_a_statement_sees_its_own_writes(node):
    writes = (
        "MATCH (a {k: 1}), (b {k: 2}), (c {k: 3}) DETACH DELETE a SET b.v = [9, 9], b.text = 'hen' "
        "CREATE (c)-[:QUOTES {text: 'fox'}]->(:Doc {k: 7, v: [0, 1], text: 'fox'})"
    )
    transaction = node.begin_cypher()
    await transaction.run(writes)
    assert (await transaction.run(NEAR)).rows == [[[7, 3]]]
    assert (await transaction.run(WORDS, {"q": "fox"})).rows == [[[3, 4, 7]]]
    assert (await transaction.run(REMARKS)).rows == [[[["QUOTES", 3, 7]]]]
    transaction.rollback()
    assert await value_of(node, NEAR) == [1, 2]


@pytest.mark.parametrize("is_released", [False, True])
async def test_an_old_snapshot_sees_the_past(node, is_released):
    transaction = node.begin_cypher(read_only=True)
    assert (await transaction.run(NEAR)).rows == [[[1, 2]]]
    await rows_of(node, "MATCH (n {k: 1}) DETACH DELETE n CREATE (:Doc {k: 8, v: [0, 0]})")
    assert await value_of(node, NEAR) == [8, 2]
    index = await local_index(node, "near")
    index.historic = None  # an earlier test may have left one
    if is_released:
        content = index.current
        content.structure.remove(content.rows.release(content.rows.watermark))
    assert (await transaction.run(NEAR)).rows == [[[1, 2]]]
    assert (index.historic is not None) == is_released
    transaction.rollback()


async def test_hits_come_in_pages_without_gaps_or_repeats(node):
    await rows_of(node, "UNWIND range(1, 300) AS k CREATE (:Note {k: k, text: 'owl ' + k % 7})")
    call = "CALL db.index.fulltext.queryNodes('words', 'owl OR 3', $options) YIELD node, score "
    rows = await rows_of(node, call + "RETURN node.k, score", options={})
    assert sorted(k for k, _ in rows) == list(range(1, 301))
    assert (scores := [score for _, score in rows]) == sorted(scores, reverse=True)
    some = await rows_of(node, call + "RETURN node.k % 7 = 3", options={"skip": 41, "limit": 4})
    assert some == [[True], [True], [False], [False]]
    assert await rows_of(node, call + "RETURN 1", options={"limit": 0}) == []


async def test_a_few_hits_do_not_build_the_column_cache():
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await rows_of(node, "CALL db.index.vector.createNodeIndex('near', 'Doc', 'v', 2, 'cosine')")
        await rows_of(node, "CREATE (:Doc {k: 1, v: [1, 1]})")
        call = "CALL db.index.vector.queryNodes('near', 5, [1, 1]) YIELD node, score "
        assert await value_of(node, call + "RETURN node.k ORDER BY score DESC LIMIT 3") == 1
        assert node.node.column_metrics.builds == 0


async def test_the_automata_of_a_query_count_against_the_statements_memory():
    limits = LimitConfig(cypher_memory_bytes_max=4 << 20)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as server:
        await rows_of(server, SCHEMA[2])
        await rows_of(server, "CREATE (:Doc {k: 1, text: 'quick fox'})")
        assert await value_of(server, WORDS, q="quack~2 AND fix~2") == [1]
        with pytest.raises(TooLarge, match="cypher_memory_bytes_max"):
            await rows_of(server, WORDS, q="quack~2 " * 30)


async def test_a_sharded_index_gives_the_same_scores_in_worker_threads(node, monkeypatch):
    async def scores(name):
        await rows_of(node, f"CREATE FULLTEXT INDEX {name} FOR (n:Page) ON EACH [n.text]")
        held = (await local_index(node, name)).current.held
        search = "CALL db.index.fulltext.queryNodes($name, 'fox w1') YIELD node, score"
        rows = await rows_of(node, f"{search} RETURN node.k, score ORDER BY node.k", name=name)
        await rows_of(node, f"DROP INDEX {name}")
        return held, rows

    await rows_of(node, "UNWIND range(1, 300) AS k CREATE (:Page {k: k, text: 'fox w' + k % 7})")
    held, expected = await scores("whole")
    assert (held, len(expected)) == (None, 300)
    set_sharded(monkeypatch)
    monkeypatch.setattr(workers, "INLINE_US_MAX", -1)
    assert await scores("parts") == ({0, 1}, expected)
