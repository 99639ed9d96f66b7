"""Tests of the exports for Neo4j that need no Neo4j: reports, refusals and files."""

import gzip
import json

import pytest

from kotoba_client import AsyncClient
from tests.app.cli.test_export_formats import kotoba
from tests.fuzz.runs import serving

pytestmark = [pytest.mark.asyncio, pytest.mark.slow]

SCHEMA = (
    "CONSTRAINT required FOR (n:A) REQUIRE n.k IS NOT NULL",
    "CONSTRAINT single FOR (n:A) REQUIRE n.k IS UNIQUE",
    "INDEX beside FOR (n:A) ON n.k",
    "LOOKUP INDEX labelled FOR (n) ON EACH labels(n)",
    "VECTOR INDEX filtered FOR (n:A) ON n.v WITH [n.k]",
    "VECTOR INDEX old FOR (n:B) ON n.v OPTIONS {indexProvider: 'vector-1.0', "
    "indexConfig: {`vector.dimensions`: 2, `vector.similarity_function`: 'cosine'}}",
)


async def test_the_schema_has_what_neo4j_accepts_and_the_rest_is_reported(tmp_path, capsys):
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        for definition in SCHEMA:
            await db.cypher(f"CREATE {definition}")
        await db.cypher("CALL db.awaitIndexes()")
        assert await kotoba(address, "export", f"{tmp_path}/g.cypher.gz", "--json") == 3
    summary = json.loads(capsys.readouterr().err)
    reported = {line.split("'")[1] for line in summary["not_carried_over"]}
    assert reported == {"beside", "filtered", "old"}
    assert summary["enterprise_constraints"] == ["required"]
    script = gzip.decompress((tmp_path / "g.cypher.gz").read_bytes()).decode()
    created = [line.split("`")[1] for line in script.splitlines() if line.startswith("CREATE")]
    assert created == ["old", "single", "required"]
    assert "vector-1.0" not in script


async def test_the_script_is_of_the_chosen_database_and_loads_into_another(tmp_path):
    path = tmp_path / "g.cypher"
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        await db.create_database("shop")
        await db.cypher("USE shop CREATE (:A {k: 1})-[:R {k: []}]->({k: date('2020-01-02')})")
        await db.cypher("USE shop CREATE (:Größe {é: $text})", {"text": "\\ō🙂"})
        await db.cypher("USE shop CREATE INDEX by_key FOR (n:A) ON n.k")
        assert await kotoba(address, "--database=shop", "export", str(path)) == 0
        assert await kotoba(address, "cypher", f"@{path}") == 0
        for question in (
            "MATCH (n:Größe) RETURN n {.*}",
            "MATCH (a)-[r]->(b) RETURN labels(a), a {.*}, r {.*}, labels(b), b {.*}, count { () }",
            "SHOW INDEXES YIELD createStatement",
        ):
            expected = list(await db.cypher(f"USE shop {question}"))
            assert list(await db.cypher(question)) == expected != []


NAMES = [
    *("Shop\\Order", "C:\\users", "\\u0060", "\\\\u0041", "end\\", "a\\`b", "\\\r", "`$(1)`"),
    *("Price\n(net)", "Price\r\n(net)", "a;\n:exit\n", "\x01a\tb\x1f"),
]


async def test_kotoba_reads_every_name_of_its_own_script(tmp_path):
    path = tmp_path / "g.cypher"
    store = """USE shop UNWIND $names AS name CREATE (n:A:$(name) {k: 1})-[r:$(name)]->(n)
        SET n[name] = [name], r[name] = datetime('2020-01-02T03:04[Europe/Oslo]')"""
    question = "MATCH (n)-[r]->(n) RETURN type(r) AS type, labels(n), n {.*}, r {.*} ORDER BY type"
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        await db.create_database("shop")
        await db.cypher(store, {"names": NAMES})
        await db.cypher("USE shop CREATE INDEX `a\\b` FOR (n:`Shop\\Order`) ON n.`Price\n(net)`")
        assert await kotoba(address, "--database=shop", "export", str(path)) == 0
        assert await kotoba(address, "cypher", f"@{path}") == 0
        for text, count in ((question, len(NAMES)), ("SHOW INDEXES YIELD createStatement", 1)):
            expected = list(await db.cypher(f"USE shop {text}"))
            assert list(await db.cypher(text)) == expected
            assert len(expected) >= count


async def test_a_definition_that_only_neo4j_reads_is_named(tmp_path, capsys):
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        await db.cypher("CREATE INDEX paths FOR (n:A) ON n.`C:\\users`")
        assert await kotoba(address, "export", f"{tmp_path}/g.cypher") == 0
    assert "Unicode escapes in these indexes and constraints: 'paths'" in capsys.readouterr().err


async def test_a_cell_has_an_offset_and_another_names_its_zone(tmp_path):
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        await db.cypher(
            "CREATE ({at: [text IN $texts | datetime(text)]})",
            {"texts": ["2020-01-02T03:04[Europe/Oslo]", "2020-01-02T03:04Z"]},
        )
        assert await kotoba(address, "export", "--format=neo4j-admin", str(tmp_path)) == 0
    instants, zones = (tmp_path / "nodes-1.csv").read_text().split(",")[-2:]
    assert instants.split("\x1f") == ["2020-01-02T03:04+01:00", "2020-01-02T03:04Z"]
    assert zones.strip().split("\x1f") == ["at", "Europe/Oslo Z"]


@pytest.mark.parametrize(("format_", "expected"), [("cypher", "abc"), ("neo4j-admin", "ab")])
async def test_an_index_with_too_large_a_value_is_reported(tmp_path, capsys, format_, expected):
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        await db.cypher("CREATE CONSTRAINT a FOR (n:A) REQUIRE n.text IS UNIQUE")
        await db.cypher("CREATE INDEX b FOR ()-[r:R]-() ON r.text")
        await db.cypher("CREATE INDEX c FOR (n:A) ON n.bytes")  # longer as Base64
        await db.cypher("CREATE INDEX d FOR (n:R) ON n.text")
        await db.cypher("CREATE INDEX e FOR (n:A) ON (n.text, n.missing)")
        await db.cypher(
            "CREATE (n:A {text: $text, bytes: $bytes})-[:R {text: [$text]}]->(n)",
            {"text": "é" * 4_500, "bytes": bytes(7_000)},
        )
        await db.cypher("CALL db.awaitIndexes()")
        arguments = f"--format={format_}", f"{tmp_path}/out", "--json"
        assert await kotoba(address, "export", *arguments) == 3
    lines = json.loads(capsys.readouterr().err)["not_carried_over"]
    assert {line.split("'")[1] for line in lines if "too large" in line} == set(expected)


@pytest.mark.parametrize(
    ("format_", "pattern", "said"),
    [
        ("cypher", "(:`UNIQUE IMPORT LABEL`)", "an import has left behind"),
        ("neo4j-admin", "({`DEFERRED IMPORT ID`: 1})", "an import has left behind"),
        ("neo4j-admin", "({`DEFERRED IMPORT ZONES`: 1})", "an import has left behind"),
        ("neo4j-admin", "(:`a\x1fb`)", "export a Cypher script"),
    ],
)
async def test_a_refused_export_leaves_nothing(tmp_path, capsys, format_, pattern, said):
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        await db.cypher(f"CREATE {pattern}")
        assert await kotoba(address, "export", f"--format={format_}", f"{tmp_path}/out") == 1
    assert said in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == []


async def test_nodes_in_a_file_named_like_a_script_are_ndjson(tmp_path):
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        await db.cypher("CREATE (:A)")
        assert await kotoba(address, "export", f"--nodes={tmp_path}/nodes.cypher") == 0
    assert json.loads((tmp_path / "nodes.cypher").read_text())["labels"] == ["A"]
