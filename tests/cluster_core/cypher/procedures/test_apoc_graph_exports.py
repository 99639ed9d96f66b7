"""``apoc.export.cypher`` and ``apoc.export.graphml``: what they write loads back as it was."""

import networkx
import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, ImportConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.graph.model.cid import parse_any_cid
from cluster_core.graph.model.values import Link
from kotoba_server.cli.shell.scripts import statements_in
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

AWKWARD = "a`b\"c'; \\u0022 \\\n:commit\r\n// <&]]> {0} $x 言🙂"
LINK = Link(parse_any_cid("QmYwAPJzv5CZsnA625s3Xf2nemtYgPpHdWEz79ojWnPbdG"))
SCHEMA = (
    "CREATE CONSTRAINT `the key` FOR (n:Ship) REQUIRE (n.properties, n._id) IS UNIQUE",
    "CREATE INDEX since FOR ()-[r:AT]-() ON (r.since)",
)
GRAPH = """CREATE (a:Ship:$($text) {properties: 1, _id: $text}), (b:Ship {properties: 2}),
    (c:null:NOT {null: true, min: -9223372036854775808, floats: [1e-300, -0.0, 1e22, 0.1],
        odd: [0.0 / 0.0, 1.0 / 0.0, -1.0 / 0.0], empty: [], mixed: [1, 'a', null, $bytes],
        control: '\\u0000\\u001f\\t', bytes: $bytes, link: $link, day: date('-0001-02-03'),
        times: [localtime('01:02:03.000000004'), time('23:59-03:30'), localdatetime('2020-01-01')],
        zoned: datetime('2021-10-31T02:30+01:00[Europe/Berlin]'),
        span: duration({months: -1, days: 2, nanoseconds: -3}),
        points: [point({x: 1e-9, y: 2}), point({latitude: 1, longitude: 2, height: 3})]}),
    (), (), (a)-[:AT {since: 1}]->(b), (a)-[:AT {since: 1}]->(b), (c)-[r:$($text)]->(c),
    (b)-[:AT]->(c)
    SET a[$text] = $text, r[$text] = [$text]"""
CONTENT = (
    "MATCH (n) RETURN labels(n), properties(n)",
    "MATCH (a)-[r]->(b) RETURN properties(a), type(r), properties(r), properties(b)",
    "SHOW INDEXES YIELD createStatement",
)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("exports")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server(folder):
    files = ImportConfig(export_folder=str(folder))
    async with single_node(ClusterConfig(partition_count=1, imports=files)) as node:
        for statement in SCHEMA:
            await rows_of(node, statement)
        await rows_of(node, GRAPH, text=AWKWARD, bytes=b"\x00\xff", link=LINK)
        yield node


async def content(graph):
    def ordered(value):
        return sorted(value.items()) if type(value) is dict else value

    tables = [await rows_of(graph, statement) for statement in CONTENT]
    return [sorted(repr(list(map(ordered, row))) for row in rows) for rows in tables]


async def load(graph, script):
    """Run a script as the shell does, but each statement in a transaction of its own."""
    rows = None
    for text, _ in statements_in(script):
        if text.startswith(":param"):
            rows = await value_of(graph, f"RETURN {text.partition('=>')[2]}")
        elif not text.startswith(":"):
            await rows_of(graph, text, rows=rows)


async def script_of(graph, call="all(null, $config)", **config):
    statement = f"CALL apoc.export.cypher.{call} YIELD cypherStatements RETURN cypherStatements"
    return await value_of(graph, statement, config=config)


MERGING = {"cypherFormat": "updateAll", "multipleRelationshipsWithType": True}
SINGLY = {"useOptimizations": {"type": "none"}}


@pytest.mark.parametrize(
    "config",
    [
        {},
        *(
            pytest.param(config, marks=pytest.mark.full)
            for config in (
                {"format": "plain", "batchSize": 2, **SINGLY},
                {"format": "neo4j-shell", "ifNotExists": True, **MERGING},
                {"batchSize": -1, **MERGING, **SINGLY},
                {"useOptimizations": {"type": "UNWIND_BATCH_PARAMS", "unwindBatchSize": 1}},
            )
        ),
    ],
)
async def test_a_script_rebuilds_the_graph_and_its_schema(server, config):
    await server.create_database("copy")
    await load(copy := server.database("copy"), await script_of(server, **config))
    assert await content(copy) == await content(server)
    assert await script_of(copy, "schema()") == await script_of(server, "schema()")
    await server.drop_database("copy")


async def test_each_record_of_a_stream_holds_whole_transactions(server):
    call = """CALL apoc.export.cypher.all(null, {stream: true, batchSize: 4})
        YIELD nodes, relationships, cypherStatements AS text RETURN nodes, relationships, text"""
    records = await rows_of(server, call)
    assert [record[:2] for record in records] == [[4, 0], [5, 3], [5, 4]]
    for *_, script in records:
        commands = [it.text for it in statements_in(script) if it.is_command]
        assert commands == [":begin", ":commit"] * (len(commands) // 2)
        assert script.endswith(":commit\n")


async def test_a_query_exports_each_element_once_with_its_own_schema(server):
    query = "query('MATCH p = (:Ship)-[r]->(:NOT) RETURN r, [r]', null, $config)"
    script = await script_of(server, query, format="plain")
    assert [it.text.split()[0] for it in statements_in(script)] == ["CREATE", "UNWIND"]
    assert "INDEX `since`" in script
    script = await script_of(server, query, nodesOfRelationships=True)
    assert (script.count("CREATE (n:"), script.count("CREATE CONSTRAINT")) == (2, 2)


@pytest.mark.parametrize(
    ("kind", "clauses"),
    [("addStructure", ["MERGE (n:", "ON CREATE SET", "CREATE (start)"]), ("updateStructure", [])],
)
async def test_a_change_of_structure_has_no_schema_and_no_clean_up(server, kind, clauses):
    script = await script_of(server, cypherFormat=kind)
    known = "MERGE (n:", "ON CREATE SET", "CREATE (start)", "CONSTRAINT", "REMOVE"
    assert [clause for clause in known if clause in script] == clauses


async def test_the_sections_go_to_separate_files_or_outputs(server, folder):
    await rows_of(server, "CALL apoc.export.cypher.all('all.cypher', {separateFiles: true})")
    names = "schema", "nodes", "relationships", "cleanup"
    files = [(folder / f"all.{name}.cypher").read_bytes().decode() for name in names]
    call = """CALL apoc.export.cypher.all(null, {separateFiles: true})
        YIELD schemaStatements AS s, nodeStatements AS n, relationshipStatements AS r,
        cleanupStatements AS c RETURN s, n, r, c"""
    assert await rows_of(server, call) == [files]
    assert "".join(files) == await script_of(server)


@pytest.mark.full
async def test_long_rows_are_split_among_statements(server):
    transaction = server.begin_cypher()
    await transaction.run("UNWIND range(1, 20) AS i CREATE (:Long {list: range(1, 2000)})")
    call = """CALL apoc.export.cypher.query('MATCH (n:Long) RETURN n')
        YIELD nodes, cypherStatements RETURN nodes, cypherStatements"""
    ((nodes, script),) = (await transaction.run(call)).rows
    transaction.rollback()
    assert nodes == script.count("{_id:") == 20
    assert max(len(it.text) for it in statements_in(script)) < 41_000


async def graphml_of(server, **config):
    call = "CALL apoc.export.graphml.all(null, $config) YIELD data RETURN data"
    text = await value_of(server, call, config={"stream": True, **config})
    return networkx.parse_graphml(text, force_multigraph=True)


async def test_graphml_keeps_text_and_declares_types(server):
    graph = await graphml_of(server, useTypes=True)
    assert (len(graph), graph.size()) == (5, 4)
    nodes = {data.get("labels"): data for _, data in graph.nodes(data=True)}
    labels = f":Ship:{AWKWARD}"
    assert nodes[labels] == {"labels": labels, "properties": 1, "_id": AWKWARD, AWKWARD: AWKWARD}
    typed = [nodes[":NOT:null"][key] for key in ("null", "min", "empty", "day", "control")]
    assert typed == [True, -(2**63), "[]", "-0001-02-03", "\t"]
    assert {label for *_, label in graph.edges(data="label")} == {"AT", AWKWARD}


@pytest.mark.parametrize(
    ("dialect", "data"),
    [
        ("gephi", {"TYPE": ":Ship", "label": "2", "properties": 2}),
        ("tinkerpop", {"labelV": "Ship", "properties": 2}),
    ],
)
async def test_graphml_has_the_labels_where_the_reader_expects_them(server, dialect, data):
    graph = await graphml_of(server, format=dialect, useTypes=True)
    assert data in dict(graph.nodes(data=True)).values()


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("cypher.all(null, {format: 'sql'})", "`format` takes"),
        ("cypher.all(null, {cypherFormat: 'upsert'})", "`cypherFormat` takes"),
        ("cypher.all(null, {compression: 'GZIP'})", "`compression`"),
        ("cypher.query('CREATE (n) RETURN n')", "cannot write"),
        ("cypher.schema('../schema.cypher')", "outside the export folder"),
        (r"cypher.data([apoc.create.vNode(['a\\u0060'], {})], [])", "cannot be written safely"),
        ("cypher.data([apoc.create.vNode(['UNIQUE IMPORT LABEL'], {})], [])", "left behind"),
        ("graphml.all(null, {stream: true, source: {id: 'name'}})", "`source`"),
        ("graphml.all(null, {})", "stream: true"),
    ],
)
async def test_what_cannot_be_exported_is_named(server, call, message):
    with pytest.raises(CypherError, match=message):
        await rows_of(server, f"CALL apoc.export.{call}")


@pytest.mark.parametrize("name", ["bytes", "link"])
async def test_text_that_is_no_bytes_or_link_is_refused(server, name):
    assert await value_of(server, f"RETURN kotoba.{name}(null)") is None
    with pytest.raises(CypherError, match="this text is not"):
        await rows_of(server, f"RETURN kotoba.{name}('?')")
