"""Tests of exported files and Arrow responses, against a complete server."""

import asyncio
import csv
import errno
import json
import os

import httpx
import networkx as nx
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import pytest_asyncio

from cluster_core.cypher.runtime import result as result_buffer
from kotoba_client import AsyncClient
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from tests.app.cli.export_graphs import NAMES, VALUES
from tests.app.importer.formats.reading import properties
from tests.fuzz.runs import serving

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

PROPERTIES = {f"p{n}": value for n, value in enumerate(VALUES)} | dict.fromkeys(NAMES, 1)
VARYING = """UNWIND range(1, 5000) AS n RETURN n, CASE n WHEN 5000 THEN 0.5 ELSE 1 END AS wider,
    CASE n WHEN 5000 THEN 'x' ELSE 1 END AS mixed, CASE n WHEN 5000 THEN {a: [1]} END AS late"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def address():
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        await db.cypher(
            "CREATE (a:A:`B c`)-[r:R]->(b {p0: 'mixed', p11: \"'x\"}) SET a = $p, r = $p",
            {"p": PROPERTIES},
        )
        yield address


async def kotoba(address, *arguments):
    return await asyncio.to_thread(run, client_app, "kotoba", ["--url", address, *arguments])


async def content(address):
    statement = "MATCH (a)-[r]->(b) RETURN a, r, b, count { () }"
    async with httpx.AsyncClient() as client:
        answer = await client.post(f"http://{address}/v1/cypher", json={"statement": statement})
    ((*elements, count),) = answer.json()["rows"]
    entities = [next(iter(one["/"].values())) for one in elements]
    kept = [(one.get("labels"), one.get("label"), one["properties"]) for one in entities]
    return json.dumps([kept, count], sort_keys=True, indent=0).splitlines()


async def arrow(address, statement):
    async with httpx.AsyncClient(headers={"accept": "application/vnd.apache.arrow.stream"}) as http:
        answer = await http.post(f"http://{address}/v1/cypher", json={"statement": statement})
    assert answer.headers["content-type"] == "application/vnd.apache.arrow.stream"
    return answer.content


@pytest.mark.parametrize("suffix", ["csv", "tsv.gz", "parquet", "ndjson.gz", "graphml"])
async def test_export_and_import_round_trip(address, tmp_path, suffix):
    files = [f"--{what}={tmp_path / what}.{suffix}" for what in ("nodes", "edges")]
    if suffix == "graphml":
        files = [f"--{what}={tmp_path}/graph.graphml" for what in ("nodes", "edges")]
    assert await kotoba(address, "export", *files) == 0
    async with serving(keys=False) as (_, other):
        assert await kotoba(other, "import", *files) == 0
        assert await content(other) == await content(address)


@pytest.mark.parametrize("suffix", ["csv", "parquet", "ndjson", "graphml"])
@pytest.mark.parametrize("pattern", ["(:` A`)-[:R]->()", "(:A)-[:`R `]->()"])
async def test_a_label_with_outer_spaces_is_kept_or_refused(tmp_path, capsys, suffix, pattern):
    stems = dict.fromkeys(("nodes", "edges"), "graph") if suffix == "graphml" else {}
    files = [f"--{it}={tmp_path / stems.get(it, it)}.{suffix}" for it in ("nodes", "edges")]
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        await db.cypher(f"CREATE {pattern}")
        status, expected = await kotoba(address, "export", *files), await content(address)
    if suffix in ("csv", "parquet"):
        assert status
        assert "cannot hold the label" in capsys.readouterr().err
        assert not list(tmp_path.iterdir())
        return
    async with serving(keys=False) as (_, other):
        assert await kotoba(other, "import", *files) == 0
        assert await content(other) == expected


@pytest.mark.parametrize("failing", ["nodes", "edges"])
async def test_a_failed_export_replaces_no_file(address, tmp_path, capsys, monkeypatch, failing):
    paths, fsync = [tmp_path / "edges", tmp_path / "nodes"], os.fsync

    def full_disk(descriptor):
        parts = tmp_path.glob(f"{failing}.*.part")
        if any(os.path.samestat(it.stat(), os.fstat(descriptor)) for it in parts):
            raise OSError(errno.ENOSPC, "No space left on device")
        fsync(descriptor)

    for path in paths:
        path.write_text("old")
    monkeypatch.setattr(os, "fsync", full_disk)
    assert await kotoba(address, "export", *(f"--{path.name}={path}" for path in paths))
    assert f"cannot write {tmp_path / failing}: no space" in capsys.readouterr().err
    assert {path: path.read_text() for path in tmp_path.iterdir()} == dict.fromkeys(paths, "old")


async def test_pandas_and_networkx_read_an_export(address, tmp_path):
    files = [f"--nodes={tmp_path}/n.csv.gz", f"--edges={tmp_path}/e.parquet"]
    assert await kotoba(address, "export", *files) == 0
    assert await kotoba(address, "export", f"{tmp_path}/g.graphml") == 0
    assert set(pd.read_csv(tmp_path / "n.csv.gz")["p11:escaped"]) == {"'=1+1", "''x"}
    assert pd.read_parquet(tmp_path / "e.parquet")["p1"][0] == VALUES[1]
    ((_, _, edge),) = nx.read_graphml(tmp_path / "g.graphml").edges(data=True)
    assert (edge["labelE"], edge["p0"], edge["p13"]) == ("R", VALUES[0], VALUES[13])


async def test_formulas_stay_text_and_negative_numbers_stay_numbers(address, capsys):
    statement = "RETURN '=1+1' AS `@a`, -1 AS b, -1.5 AS c, ' +x' AS d"
    assert await kotoba(address, "cypher", statement, "--format=csv") == 0
    out, err = capsys.readouterr()
    rows = list(csv.reader(out.splitlines()))
    assert rows == [["'@a", "b", "c", "d"], ["'=1+1", "-1", "-1.5", "' +x"]]
    assert "3 fields got a leading apostrophe" in err


@pytest.mark.parametrize("suffix", ["csv", "tsv"])
async def test_a_saved_result_is_protected_and_imports_unchanged(address, tmp_path, suffix):
    rows = [
        {"name": "Ada", "phone": "+47 555", "zip": "75001", "age": -3, "size": 1.5},
        {"name": "'tis", "phone": "'=A1", "zip": "NA", "age": 9, "size": 2.25},
        {"name": "Cy", "phone": "", "zip": "", "age": 0, "size": 0.5},
    ]
    maps = ", ".join("{" + ", ".join(f"`{k}`: {v!r}" for k, v in row.items()) + "}" for row in rows)
    columns = ", ".join(f"row.`{name}` AS `{name}`" for name in rows[0])
    path = tmp_path / f"rows.{suffix}"
    statement = f"UNWIND [{maps}] AS row RETURN {columns}"
    assert await kotoba(address, "cypher", statement, f"--output={path}") == 0
    assert path.read_text().replace("\t", ",").splitlines()[:2] == [
        "name,phone:escaped,zip:escaped,age,size",
        "Ada,'+47 555,75001,-3,1.5",
    ]
    assert properties(path) == rows


@pytest.mark.parametrize(
    ("columns", "expected"),
    [
        ("null AS a, '' AS b, 1.5 AS c, 'x;=1' AS d", 'a,b,c,d\n,"",1.5,"x;=1"\n'),
        ("null AS a", 'a\n""\n'),
        (r"'\\\\host\\share\\' AS a, ' b' AS b", 'a,b\n\\\\host\\share\\," b"\n'),
    ],
)
async def test_only_text_that_could_be_misread_is_quoted(address, capsys, columns, expected):
    assert await kotoba(address, "cypher", f"RETURN {columns}", "--format=csv") == 0
    assert capsys.readouterr().out == expected


async def test_parquet_holds_types_that_change_after_the_first_batch(address, tmp_path, capsys):
    assert await kotoba(address, "cypher", VARYING, "-o", f"{tmp_path}/r.parquet") == 0
    rows = pq.read_table(tmp_path / "r.parquet").to_pylist()
    assert rows[0] == {"n": 1, "wider": "1", "mixed": "1", "late": None}
    assert rows[-1] == {"n": 5000, "wider": "0.5", "mixed": '"x"', "late": {"a": [1]}}
    assert "column 'mixed' is written as text" in capsys.readouterr().err


async def test_a_result_in_parquet_equals_the_clients_table(address, tmp_path):
    statement = "MATCH p = (a)-[r*0..1]->(b) RETURN p, a, r, b.p0 ORDER BY length(p), id(a)"
    assert await kotoba(address, "cypher", statement, "-o", f"{tmp_path}/r.parquet") == 0
    async with AsyncClient(address) as db:
        expected = (await db.cypher(statement)).to_arrow()
    found = pq.read_table(tmp_path / "r.parquet")
    assert set(found["b.p0"].to_pylist()) == {str(VALUES[0]), '"mixed"'}
    assert found.schema == expected.schema
    assert repr(found.to_pylist()) == repr(expected.to_pylist())  # NaN is not equal to itself


async def test_a_failed_statement_leaves_no_file(address, tmp_path, monkeypatch):
    monkeypatch.setattr(result_buffer, "PART_BYTES", 1)
    statement = "UNWIND range(1, 5000) AS n RETURN 1 / (5000 - n)"
    assert await kotoba(address, "cypher", statement, "-o", f"{tmp_path}/r.csv") == 2
    assert not list(tmp_path.iterdir())


async def test_an_arrow_stream_has_every_row_and_ends_with_the_summary(address, monkeypatch):
    monkeypatch.setattr(result_buffer, "PART_BYTES", 1)
    body = await arrow(address, f"CALL () {{ {VARYING} }} RETURN n, late")
    *batches, last = pa.ipc.open_stream(body).iter_batches_with_custom_metadata()
    rows = [row for one in batches for row in one.batch.to_pylist()]
    assert len(batches) > 1
    assert (len(rows), rows[-1]) == (5000, {"n": 5000, "late": '{"a": [1]}'})
    assert json.loads(last.custom_metadata[b"summary"])["truncated"] is False


async def test_an_arrow_stream_holds_graph_elements_and_empty_results(address):
    body = await arrow(address, "MATCH p = (a)-[r]->() RETURN a, r, p")
    (row,) = pa.ipc.open_stream(body).read_all().to_pylist()
    assert row["p"]["edges"] == [row["r"]]
    assert json.loads(row["a"]["properties"])["p1"] == VALUES[1]
    assert pa.ipc.open_stream(await arrow(address, "MATCH (n:Z) DELETE n")).read_all().num_rows == 0


@pytest.mark.parametrize(
    ("statement", "why"),
    [(VARYING, "column `wider`"), ("UNWIND range(1, 5000) AS n RETURN 1 / (5000 - n)", "zero")],
)
async def test_an_error_in_an_arrow_stream_cannot_be_missed(address, monkeypatch, statement, why):
    monkeypatch.setattr(result_buffer, "PART_BYTES", 1)
    batches = []
    reader = pa.ipc.open_stream(await arrow(address, statement))
    with pytest.raises(pa.ArrowInvalid):
        batches.extend(reader.iter_batches_with_custom_metadata())
    assert why in json.loads(batches[-1].custom_metadata[b"error"])["detail"]
