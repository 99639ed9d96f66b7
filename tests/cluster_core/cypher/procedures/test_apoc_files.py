"""``apoc.load`` and ``apoc.export``: formats, and the folders that an operator allows."""

import gzip
import json

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, ImportConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.procedures.apoc import json_slices
from cluster_core.cypher.procedures.apoc.json_stream import JsonSplitter
from cluster_core.errors import TooLarge
from cluster_core.files.errors import Unreadable, Unwritable
from cluster_core.files.export_files import ExportFile
from cluster_core.files.export_folder import ExportFolder
from cluster_core.files.files import CsvFiles
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

NESTED = b'{"a": {"items": [{"n": 1}, {"n": 2}]}, "b c": [3, 4]}'
STREAMED = "null, {stream: true, quotes: 'ifNeeded'}"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    (allowed := tmp_path_factory.mktemp("files") / "allowed").mkdir()
    (secret := allowed.parent / "secret.json").write_text("{}")
    (allowed / "link.json").symlink_to(secret)
    (allowed / "up").symlink_to(allowed.parent)
    return allowed


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server(folder):
    files = ImportConfig(folder=str(folder), export_folder=str(folder))
    async with single_node(ClusterConfig(partition_count=1, imports=files)) as node:
        await rows_of(node, "CREATE (:Ship {name: '=A1', no: -1})-[:AT {since: 2}]->(:Pier)")
        yield node


@pytest.mark.parametrize(
    ("content", "call", "values"),
    [
        (b'[{"n": 1}, {"n": "]"}]', "json('a')", [{"n": 1}, {"n": "]"}]),
        (b'{"n": 1}\r\n{n: 2} // [\n', "json('file:///a')", [{"n": 1}, {"n": 2}]),
        ('{"n": "é"}'.encode("utf-16"), "json('a')", [{"n": "é"}]),
        (gzip.compress(b'\xef\xbb\xbf{"n": 1}', mtime=0), "json('a')", [{"n": 1}]),
        (b"[1, 2] []", "json('a')", [{"result": [1, 2]}]),
        (b"", "json('a')", []),
        (b"{", "json('a', '', {failOnError: false})", []),
        (NESTED, "json('a', '$.a.items')", [{"n": 1}, {"n": 2}]),
        (NESTED, "json('a', '$.a.items[-1]')", [{"n": 2}]),
        (NESTED, "jsonArray('a', '$..n')", [[1, 2]]),
        (NESTED, "jsonArray('a', \"$['b c'][*]\")", [[3, 4]]),
    ],
    ids=lambda value: value if type(value) is str else "",
)
async def test_json_is_loaded(server, folder, content, call, values):
    (folder / "a").write_bytes(content)
    assert await rows_of(server, f"CALL apoc.load.{call}") == [[value] for value in values]


async def test_a_path_selects_from_a_document_that_is_larger_than_a_value(tmp_path, monkeypatch):
    monkeypatch.setattr(json_slices, "_SLICE_BYTES", 500)
    items = [{"n": n, "m": [n, "é"]} for n in range(1_500)] + [{"long": "x" * 900}]
    (tmp_path / "a").write_text(json.dumps({"count": 1, "data": {"items": items}, "next": None}))
    limits, files = LimitConfig(cypher_value_bytes_max=65_536), ImportConfig(folder=str(tmp_path))
    async with single_node(ClusterConfig(partition_count=1, imports=files, limits=limits)) as node:
        rows = await rows_of(node, "CALL apoc.load.json('a', '$.data.items[*]')")
        assert rows == [[item] for item in items]
        with pytest.raises(TooLarge, match=r"with a path.*JSON Lines.*cypher_value_bytes_max"):
            await rows_of(node, "CALL apoc.load.json('a')")


async def test_json_is_split_alike_wherever_its_chunks_end():
    text = ' [ {"a": "\\"}"}, {"b": [{}]} , 3,\n{"c": {}} ] {"d": "/"}\n[[1], {}] [{"e": 1}]'
    expected = [{"a": '"}'}, {"b": [{}]}, 3, {"c": {}}, {"d": "/"}, [[1], {}], {"e": 1}]
    for size in range(1, len(text) + 1):
        splitter, values = JsonSplitter(cuts_arrays=True), []
        for begin in range(0, len(text), size):
            for piece in splitter.feed(text[begin : begin + size]):
                values += json.loads(piece.text)[1:] if piece.is_run else [json.loads(piece.text)]
        assert values + json.loads(splitter.rest().text) == expected, size


@pytest.mark.parametrize(
    ("opening", "filler", "closing"),
    [('"', '\\"}', '"'), ("'", "\\'}", "'"), ("/*", "*}", "**/"), ("//", "*/}", "\n")],
)
async def test_a_long_string_or_comment_is_scanned_only_once(opening, filler, closing):
    splitter, pieces = JsonSplitter(cuts_arrays=True), []
    text = f"{{a: {opening}{filler * 9}{closing}}}"
    for character in text:
        pieces += splitter.feed(character)
        assert len(splitter._text) - splitter._position <= 1
    assert [piece.text for piece in pieces] == [text]


@pytest.mark.parametrize(
    ("content", "arguments", "message"),
    [
        (b"", "'link.json'", "outside the import folder"),
        (b"", "'../secret.json'", "outside the import folder"),
        (b"", "'https://files.example.com/a.json'", "host is not allowed"),
        (b'{}\n\n{"a" 1}', "'a'", "line 3: not valid JSON"),
        (b'[{"a": 1}, {"a": 2}', "'a'", "not valid JSON at its end"),
        (b'[{"a": 1} {"a": 2}]', "'a'", "not valid JSON"),
        (b'rows = [{"a": 1}]', "'a'", "not valid JSON"),
        (b'{"a": "\xe9"}', "'a'", "not UTF-8"),
        (b"{}", "'a', '$[?(@.a)]'", "filter with WHERE"),
    ],
)
async def test_bad_or_forbidden_json_is_refused(server, folder, content, arguments, message):
    (folder / "a").write_bytes(content)
    statement = f"CALL apoc.load.json({arguments})"
    assert await server.cypher_access(statement) == "load"
    with pytest.raises(CypherError, match=message):
        await rows_of(server, statement)


async def test_csv_cells_are_protected_from_spreadsheets_on_request(server):
    query = "MATCH (s:Ship) RETURN s.name AS `+`, s.no, 'a;=1', [1], null"
    call = "CALL apoc.export.csv.query($query, null, $config) YIELD data RETURN data"
    config = {"stream": True, "escapeFormulas": True}
    assert await value_of(server, call, query=query, config=config) == (
        '"\'+","s.no","\'a;=1\'","[1]","null"\n"\'=A1","-1","a;=1","[1]",""\n'
    )
    data = await value_of(server, call, query=query, config=config | {"quotes": "none"})
    assert data.splitlines()[1] == '\'=A1,-1,"a;=1",[1],'
    data = await value_of(server, call, query=query, config={"stream": True})
    assert data.splitlines()[1] == '"=A1","-1","a;=1","[1]",""'


async def test_a_graph_is_exported_as_csv(server):
    ((ship, pier),) = await rows_of(server, "MATCH (a)-->(b) RETURN id(a), id(b)")
    call = f"CALL apoc.export.csv.all({STREAMED}) YIELD source, properties, data RETURN *"
    ((data, properties, source),) = await rows_of(server, call)
    header, *nodes, relationship = data.splitlines()
    assert header == "_id,_labels,name,no,_start,_end,_type,since"
    assert set(nodes) == {f"{ship},:Ship,=A1,-1,,,,", f"{pier},:Pier,,,,,,"}
    assert relationship == f",,,,{ship},{pier},AT,2"
    assert (source, properties) == ("database: nodes(2), rels(1)", 3)


async def test_a_csv_header_declares_the_columns_of_numbers_on_request(server):
    call = """WITH apoc.create.vNode(['A'], {a: 1, a1: 2, b: true, f: 1.5, l: [1], m: 1}) AS a,
            apoc.create.vNode(['A'], {a: 3, m: 2.5}) AS b
        CALL apoc.export.csv.data([a, b], [apoc.create.vRelationship(a, 'R', {m: 4}, b)], null,
            {stream: true, quotes: 'ifNeeded', useTypes: true}) YIELD data RETURN data"""
    header, first, _, relationship = (await value_of(server, call)).splitlines()
    assert header == (
        "_id:id,_labels:label,a1:int,a:int,b,f:float,l,m,_start:id,_end:id,_type:label,m:int"
    )
    assert first.endswith(",:A,2,1,true,1.5,[1],1,,,,")
    assert relationship.endswith(",R,4")
    call = """CALL apoc.export.csv.query('RETURN 1 AS i', null, {stream: true, useTypes: true})
        YIELD data RETURN data"""
    assert await value_of(server, call) == '"i"\n"1"\n'


async def test_a_graph_is_exported_as_json(server):
    call = """MATCH (a)-[r]->() CALL apoc.export.json.data([a], [r], null, $config) YIELD data
        RETURN data"""
    lines = await value_of(server, call, config={"stream": True, "useTypes": True})
    node, relationship = map(json.loads, lines.splitlines())
    assert (node["labels"], node["properties"]) == (["Ship"], {"name": "=A1", "no": -1})
    assert (relationship["label"], relationship["start"]["id"]) == ("AT", node["id"])
    for layout, whole in {
        "ARRAY_JSON": [node, relationship],
        "JSON": {"nodes": [node], "rels": [relationship]},
        "JSON_ID_AS_KEYS": {
            "nodes": {node["id"]: node},
            "rels": {relationship["id"]: relationship},
        },
    }.items():
        config = {"stream": True, "jsonFormat": layout}
        assert json.loads(await value_of(server, call, config=config)) == whole


async def test_a_stream_has_a_record_for_each_batch(server):
    call = """CALL apoc.export.csv.query('UNWIND range(1, $n) AS n RETURN n', null,
        {stream: true, quotes: false, batchSize: 2, params: {n: 4}}) YIELD rows, done, data
        RETURN rows, done, data"""
    assert await rows_of(server, call) == [[2, False, "n\n1\n2\n"], [4, True, "3\n4\n"]]


async def test_a_file_is_replaced_only_by_a_complete_export(server, folder):
    call = "CALL apoc.export.json.query($query, 'file:///out%20put.json') YIELD rows RETURN rows"
    query = "UNWIND range(2, {}, -1) AS n RETURN 2 / n AS half"
    assert await value_of(server, call, query=query.format(1)) == 2
    with pytest.raises(CypherError, match="zero"):
        await rows_of(server, call, query=query.format(0))
    assert (folder / "out put.json").read_text() == '{"half":1}\n{"half":2}'
    assert await rows_of(server, "CALL apoc.load.json('out put.json')") == [
        [{"half": 1}],
        [{"half": 2}],
    ]


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("../secret.json", "outside the export folder"),
        ("file:///%2e%2e/secret.json", "outside the export folder"),
        ("up/secret.json", "outside the export folder"),
        ("link.json", "not a regular file"),
        ("missing/a.csv", "does not exist"),
        ("s3://bucket/a.csv", "must be a path"),
        ("/", "no file name"),
        (None, "stream: true"),
    ],
)
async def test_a_file_stays_in_the_export_folder(server, folder, name, message):
    with pytest.raises(CypherError, match=message):
        await rows_of(server, "CALL apoc.export.csv.all($name, {})", name=name)
    assert (folder.parent / "secret.json").read_text() == "{}"


async def test_writing_files_is_off_by_default():
    with pytest.raises(Unwritable, match="--export-dir"):
        ExportFile(ExportFolder.of(ImportConfig(), ""), "a.csv", "0")


async def exported(graph, name, word):
    call = "CALL apoc.export.json.query('RETURN $word AS word', $name, {params: {word: $word}})"
    await rows_of(graph, call, name=name, word=word)


async def test_a_database_neither_reads_nor_replaces_the_exports_of_another(server, folder):
    for name in ("shop", "bank"):
        await server.create_database(name)
    graphs = {name: server.database(name) for name in ("neo4j", "shop", "bank")}
    for name, graph in graphs.items():
        await exported(graph, "own.json", name)
        await exported(graph, f"{name}.json", name)
    for name, graph in graphs.items():
        assert await value_of(graph, "CALL apoc.load.json('own.json')") == {"word": name}

    (file,) = folder.glob("databases/bank-*/bank.json")
    (folder / "alias").symlink_to(file.parent)
    for graph in (graphs["neo4j"], graphs["shop"]):
        for path in (str(file.relative_to(folder)), "alias/bank.json"):
            with pytest.raises(CypherError, match="cannot write"):
                await exported(graph, path, "overwritten")
            for read in ("CALL apoc.load.json($url)", "LOAD CSV FROM $url AS line RETURN line"):
                with pytest.raises(CypherError, match="cannot load"):
                    await rows_of(graph, read, url=f"file:///{path}")
    assert file.read_text() == '{"word":"bank"}'
    with pytest.raises(CypherError, match="reserved"):
        await exported(graphs["neo4j"], "Databases", "in the way")
    with pytest.raises(CypherError, match="no such file"):
        await rows_of(graphs["shop"], "CALL apoc.load.json('neo4j.json')")

    await server.drop_database("bank")
    await server.create_database("bank")
    with pytest.raises(CypherError, match="no such file"):
        await rows_of(server.database("bank"), "CALL apoc.load.json('bank.json')")


async def test_databases_share_the_import_folder_around_the_export_folder(tmp_path):
    (tmp_path / "out").mkdir()
    for path in ("shared.json", "out/default.json"):
        (tmp_path / path).write_text("{}")
    config = ImportConfig(folder=str(tmp_path), export_folder=str(tmp_path / "out"))
    files = CsvFiles(config, None, "shop-1")
    assert "".join([text async for text in files.read_text("file:///shared.json")]) == "{}"
    with pytest.raises(Unreadable, match="no such file"):
        [text async for text in files.read_text("file:///out/default.json")]


@pytest.mark.parametrize("bad", ['{"n": ,}', "[" * 100 + "]" * 100], ids=["invalid", "too deep"])
async def test_the_documents_before_a_bad_one_are_loaded(server, folder, bad):
    (folder / "lines").write_text(f'{{"n": 1}}\n{{"n": 2}}\n{{"n": {bad}}}\n{{"n": 4}}\n')
    text = "CALL apoc.load.json('lines') YIELD value RETURN value.n"
    assert await rows_of(server, f"{text} LIMIT 2") == [[1], [2]]
    with pytest.raises((CypherError, TooLarge)):
        await rows_of(server, text)
