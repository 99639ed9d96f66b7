"""Tests that Python objects are the same parameters in ``KotobaCluster`` as in the client."""

from dataclasses import make_dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import httpx
import neo4j.time
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher import parameters
from cluster_core.errors import InvalidRequest
from kotoba_client import Point
from kotoba_client.cypher import parameters_to_json
from kotoba_client.values import to_json
from kotoba_server import create_app
from tests.cluster_core.single_node import single_node

INSTANT = pd.Timestamp("2021-10-31T01:30:00.000000001Z").tz_convert("Europe/Berlin")
BERLIN = "datetime('2021-10-31T02:30:00.000000001+01:00[Europe/Berlin]')"
TABLE = pa.table(
    {
        "size": [1.5, None],
        "at": pa.array([INSTANT, None], pa.timestamp("ns", "Europe/Berlin")),
        "embedding": pa.array([[0.5, 1], None], pa.list_(pa.float32())),
    }
)
ROWS = (
    f"[{{size: 1.5, at: {BERLIN}, embedding: [0.5, 1.0]}}, "
    "{size: null, at: null, embedding: null}]"
)
FRAMES = [TABLE, TABLE.to_batches()[0], TABLE.to_pandas(), pl.from_arrow(TABLE)]
LITERALS = [
    *((frame, ROWS) for frame in FRAMES),
    *((frame["at"], f"[{BERLIN}, null]") for frame in FRAMES),
    (pd.DataFrame(), "[]"),
    (np.arange(2).reshape(1, 2, 1), "[[[0], [1]]]"),
    (np.eye(2, dtype="float32"), "[[1.0, 0.0], [0.0, 1.0]]"),
    (np.array([np.nan]), "[0.0 / 0.0]"),
    ([np.array(2), np.float64(1), np.True_, np.str_("a")], "[2, 1.0, true, 'a']"),
    ({"a": [{"b": (1, TABLE)}]}, f"{{a: [{{b: [1, {ROWS}]}}]}}"),
    ([pd.NA, pd.NaT, np.datetime64("NaT", "s")], "[null, null, null]"),
    ([date(2020, 1, 2), time(3)], "[date('2020-01-02'), localtime('03:00')]"),
    (datetime(2020, 1, 2, tzinfo=UTC), "datetime('2020-01-02T00:00Z')"),
    (timedelta(hours=25), "duration('P1DT1H')"),
    ([Decimal("0.5"), {1}, Point(1, 2)], "[0.5, [1], point({x: 1, y: 2})]"),
    ([neo4j.time.Duration(months=1, hours=25)], "[duration('P1MT25H')]"),
    (pa.array([(1, 2, 10**9)], pa.month_day_nano_interval()), "[duration('P1M2DT1S')]"),
    ({np.int64(1): 2}, "{`1`: 2}"),
    (make_dataclass("Row", ["a"])(np.int8(1)), "{a: 1}"),
    (type("Name", (str,), {})("ab"), "'ab'"),
]


@pytest.fixture
async def cluster():
    async with single_node(ClusterConfig(partition_count=1)) as server:
        yield server


async def test_every_entry_converts_its_parameters(cluster):
    transaction = cluster.begin_cypher()
    for value, literal in LITERALS:
        arguments = f"RETURN $x AS x, {literal} AS expected", {"x": value}
        for result in (
            await cluster.execute_cypher(*arguments),
            await cluster.execute_cypher(await cluster.prepare_cypher(*arguments)),
            await transaction.run(*arguments),
        ):
            [[converted, expected]] = result.rows
            assert repr(converted) == repr(expected)
    transaction.rollback()


async def test_the_client_sends_the_same_values_and_the_server_skips_conversion(
    cluster, monkeypatch
):
    monkeypatch.delattr(parameters, "_converted")
    transport = httpx.ASGITransport(create_app(cluster))
    headers = {"Content-Type": "application/json"}
    async with httpx.AsyncClient(transport=transport, headers=headers) as http:
        for value, literal in [*LITERALS, (memoryview(b"a"), "$bytes")]:
            body = {
                "statement": f"RETURN $x AS x, {literal} AS expected",
                "parameters": parameters_to_json({"x": value, "bytes": b"a"}),
            }
            response = await http.post("http://localhost/v1/cypher", content=to_json(body))
            [[converted, expected]] = response.json()["rows"]
            assert repr(converted) == repr(expected)


async def test_a_frame_is_stored_and_its_row_serves_as_parameters(cluster):
    frame = TABLE.to_pandas()
    given = {"data": {"rows": frame}}
    load = "UNWIND $data.rows AS row CREATE (n) SET n = row"
    await cluster.execute_cypher(load, given, idempotency_key="load")
    assert given["data"]["rows"] is frame
    found = await cluster.execute_cypher("MATCH (n {at: $at}) RETURN n.embedding", frame.iloc[0])
    assert found.rows == [[[0.5, 1.0]]]


async def test_an_unsupported_value_names_its_parameter(cluster):
    periods = pd.DataFrame({"a": [pd.Period("2020")]})
    for value in (object(), [1j], np.array([1j]), periods, pl.LazyFrame(), Decimal(1) / 3):
        with pytest.raises(TypeError, match=r"^parameters\.x: ") as refusal:
            parameters_to_json({"x": value})
        with pytest.raises(InvalidRequest) as embedded:
            await cluster.execute_cypher("CREATE ({x: $x})", {"x": value})
        assert embedded.value.detail == str(refusal.value)
    cycle = []
    cycle.append(cycle)
    for value in (cycle, np.uint64(2**63), periods, np.array([1j]), pl.LazyFrame()):
        with pytest.raises(InvalidRequest, match=r"parameters\.x: "):
            await cluster.execute_cypher("RETURN $x", {"x": value})


async def test_an_unsupported_value_is_accepted_until_it_is_needed(cluster):
    given = {"rows": [{"a": np.int8(1), "b": object()}], "row": object()}
    create = "UNWIND $rows AS row CREATE (n {a: row.a})"
    await cluster.execute_cypher(create, given)
    with pytest.raises(InvalidRequest, match=r"parameters\.rows: "):
        await cluster.execute_cypher(create, given, idempotency_key="covers all parameters")
    for use in (
        "SET n = row",
        "MERGE ({b: row.b})",
        "RETURN row.b + 1",
        "RETURN toString(row.b)",
    ):
        for run in (cluster.execute_cypher, cluster.begin_cypher().run):
            with pytest.raises(InvalidRequest, match=r"parameters\.rows: object is not"):
                await run(f"{create} {use}", given)
    assert (await cluster.execute_cypher("MATCH (n) RETURN n.a")).rows == [[1]]


async def test_an_unsupported_value_passes_through_a_statement(cluster):
    for value in (object(), [1, 1j], Decimal(1) / 3):
        result = await cluster.execute_cypher("RETURN $x, $x IS NULL", {"x": value})
        assert result.rows == [[value, False]]
