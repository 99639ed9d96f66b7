"""Property tests: random vectors and UUIDs survive each export and its import."""

import asyncio
import csv
import random
import struct
from math import isfinite
from uuid import UUID

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import pytest_asyncio

from kotoba_client import AsyncClient, Uuid, Vector
from kotoba_client.vectors import DTYPES
from tests.app.cli.export_graphs import ID
from tests.app.cli.test_export_formats import arrow, kotoba
from tests.fuzz.runs import serving
from tests.seeds import reported_seed

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

FORMATS = dict(zip(DTYPES, "bhiqfd", strict=True))
ROWS = 12
WARNED = 3
"""The exit code of an export for Neo4j that has a report."""


def random_vector(chance, coordinate_type, dimension):
    """The coordinates have random bits, so floats of all magnitudes occur."""
    number = struct.Struct(FORMATS[coordinate_type])
    drawn = (number.unpack(chance.randbytes(number.size))[0] for _ in range(dimension))
    return Vector([it if isfinite(it) else 0 for it in drawn], coordinate_type)


def random_rows(chance):
    """Return properties in columns of one type, of several types, and with gaps."""
    dimensions = {name: chance.choice((1, 2, 40)) for name in DTYPES}
    rows = []
    for number in range(ROWS):
        row = {name: random_vector(chance, name, size) for name, size in dimensions.items()}
        row["uuid"] = Uuid(UUID(bytes=chance.randbytes(16)))
        row["uuids"] = [row["uuid"], ID]
        row["sizes"] = random_vector(chance, "FLOAT32", chance.randint(1, 3))
        row["mixed"] = chance.choice([*row.values(), str(ID), [1.0]])
        rows.append({name: it for name, it in row.items() if chance.random() < 0.8} | {"n": number})
    return rows


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def source():
    rows = random_rows(random.Random(reported_seed()))
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        await db.cypher(
            "UNWIND $rows AS p CREATE (a:A)-[r:R]->(a) SET a = p, r = p", {"rows": rows}
        )
        yield address, rows


@pytest_asyncio.fixture(loop_scope="module")
async def target():
    async with serving(keys=False) as (_, address):
        yield address


async def stored(address, pattern="(e)"):
    async with AsyncClient(address) as db:
        table = await db.cypher(f"MATCH {pattern} RETURN properties(e) AS p ORDER BY e.n")
    return [row["p"] for row in table]


@pytest.mark.parametrize(
    ("suffix", "options"),
    [*((it, []) for it in ("csv", "tsv", "parquet", "ndjson", "graphml")), ("csv", ["--bulk"])],
)
async def test_an_exported_graph_imports_unchanged(source, target, tmp_path, suffix, options):
    address, rows = source
    stems = dict.fromkeys(("nodes", "edges"), "graph") if suffix == "graphml" else {}
    files = [f"--{it}={tmp_path / stems.get(it, it)}.{suffix}" for it in ("nodes", "edges")]
    assert await kotoba(address, "export", *files) == 0
    assert await kotoba(target, "import", *options, *files) == 0
    assert await stored(target) == await stored(target, "()-[e]->()") == rows


@pytest.mark.parametrize("suffix", ["csv", "parquet", "ndjson"])
async def test_a_saved_result_imports_unchanged(source, target, tmp_path, suffix):
    (address, rows), path = source, tmp_path / f"result.{suffix}"
    columns = ", ".join(f"a.`{name}` AS `{name}`" for name in sorted(set().union(*rows)))
    assert await kotoba(address, "cypher", f"MATCH (a) RETURN {columns}", f"--output={path}") == 0
    assert await kotoba(target, "import", f"--nodes={path}") == 0
    assert await stored(target) == rows


async def test_the_script_for_neo4j_loads_unchanged(source, target, tmp_path, capsys):
    (address, rows), path = source, tmp_path / "graph.cypher"
    assert await kotoba(address, "export", str(path)) == WARNED
    assert "a vector needs Cypher 25" in capsys.readouterr().err
    assert await kotoba(target, "cypher", f"@{path}") == 0
    assert await stored(target) == await stored(target, "()-[e]->()") == rows


async def test_neo4j_admin_gets_typed_vectors_and_deferred_uuids(source, target, tmp_path):
    (address, rows), folder = source, tmp_path / "folder"
    assert await kotoba(address, "export", "--format=neo4j-admin", str(folder)) == WARNED
    tables = sorted(folder.glob("nodes-*.csv"))
    header = await asyncio.to_thread(lambda: next(csv.reader(tables[0].read_text().splitlines())))
    assert any(":vector{coordinateType:" in field for field in header)
    files = [f"--nodes={table}" for table in tables]
    assert await kotoba(target, "import", *files) == 0
    assert await kotoba(target, "cypher", f"@{folder / 'finish.cypher'}") == 0
    assert await stored(target) == rows


async def test_the_uuids_and_arrays_of_parquet_need_a_typed_header(target, tmp_path):
    ids = pa.array([ID.to_native().bytes], pa.uuid())
    arrays = pa.array([[1, 2.5]], pa.list_(pa.float32(), 2))
    typed = {"b:uuid": ids, "d:vector{coordinateType:float,dimensions:2}": arrays}
    pq.write_table(pa.table({"a": ids, "c": arrays, **typed}), tmp_path / "in.parquet")
    assert await kotoba(target, "import", f"--nodes={tmp_path / 'in.parquet'}") == 0
    vector = Vector([1, 2.5], "FLOAT32")
    assert await stored(target) == [{"a": str(ID), "b": ID, "c": [1.0, 2.5], "d": vector}]


async def test_the_command_prints_them_as_cypher(source, capsys):
    assert await kotoba(source[0], "cypher", f"RETURN vector([1, 2], 2, INT8), uuid('{ID}')") == 0
    printed = capsys.readouterr().out
    assert "vector([1, 2], 2, INTEGER8)" in printed
    assert f'uuid("{ID}")' in printed


@pytest.mark.parametrize("convert", ["to_pandas", "to_arrow", "to_polars"])
async def test_a_frame_of_a_result_upserts_the_same_values(source, target, convert):
    address, rows = source
    keyed = [row for row in rows if "uuid" in row]
    names = ", ".join(f"a.`{name}` AS `{name}`" for name in sorted(set().union(*keyed)))
    async with AsyncClient(address) as db, AsyncClient(target) as other:
        result = await db.cypher(f"MATCH (a) WHERE a.uuid IS NOT NULL RETURN {names}")
        for _ in range(2):
            await other.load_nodes(getattr(result, convert)(), "A", key="uuid")
    assert await stored(target) == keyed


async def test_operations_and_arrow_responses_have_them(target):
    properties = {"id": ID, "v": Vector([1, -2], "INTEGER16")}
    async with AsyncClient(target) as db:
        node = await db.create_node("A", properties)
        assert (await db.get_node(node.cid)).properties == properties
    table = pa.ipc.open_stream(await arrow(target, "MATCH (a) RETURN a.id, a.v")).read_all()
    assert table.schema.types == [pa.string(), pa.list_(pa.int16())]
    assert table.to_pylist() == [{"a.id": str(ID), "a.v": [1, -2]}]
