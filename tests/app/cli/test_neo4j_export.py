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


@pytest.mark.parametrize(
    ("format_", "pattern", "said"),
    [
        ("cypher", "(:`UNIQUE IMPORT LABEL`)", "an import has left behind"),
        ("neo4j-admin", "({`DEFERRED IMPORT ID`: 1})", "an import has left behind"),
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
