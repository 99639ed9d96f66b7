"""Tests large Cypher parameters and their memory budget, over HTTP and Bolt."""

from __future__ import annotations

import asyncio

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from tests.app.bolt.wire import ALL, framed, run, serving_bolt
from tests.app.gateway.test_cypher_route import PATH, VALUES

SETTING = "cypher_parameter_bytes_max"
FLOATS = [0.5] * 210_000
"""They take more than half of the budget."""


@pytest.fixture
def database(database):
    database.config = ClusterConfig(limits=LimitConfig(cypher_parameter_bytes_max=12 << 20))
    return database


def post(client, value, **fields):
    return client.post(PATH, json={"statement": "RETURN", "parameters": {"a": value}, **fields})


async def until(condition):
    async with asyncio.timeout(10):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.001)


async def test_large_parameters_round_trip(client, gateway):
    rows = [{**VALUES, "embedding": [at / 7] * 200} for at in range(200)]
    assert repr((await post(client, rows)).json()["rows"]) == repr([[rows]])
    assert gateway.parameter_memory.claimed_bytes == 0


@pytest.mark.parametrize(
    ("last", "fields", "where"),
    [
        ({"b": 1 << 64}, {}, "parameters.a.20000.b"),
        (1, {"timeout_ms": [1]}, "timeout_ms"),
        (1, {"timeout_ms": 3_600_001}, "timeout_ms"),
        (1, {"statement": {"a": 1}}, "statement"),
        (1, {"other": 1}, "other"),
    ],
)
async def test_an_error_in_a_large_request_is_located(client, last, fields, where):
    problem = (await post(client, [*FLOATS[:20_000], last], **fields)).json()
    assert problem["errors"][0]["where"] == where


async def test_parameters_beyond_the_budget_are_refused(client, gateway, database):
    problem = (await post(client, FLOATS * 2)).json()
    assert (problem["status"], problem["name"]) == (413, SETTING)
    async with serving_bolt(gateway) as port:
        wire = await port.client()
        wire.say(run("RETURN", a=FLOATS * 2))
        assert f"several statements ({SETTING})" in (await wire.next())[1]["message"]
        assert (gateway.parameter_memory.claimed_bytes, database.calls) == (0, [])


async def test_an_open_result_holds_memory_against_large_requests_only(client, gateway):
    async with serving_bolt(gateway) as port:
        wire = await port.client()
        assert await wire.ask(run("RETURN", a=FLOATS)) == ["SUCCESS"]
        problem = (await post(client, FLOATS)).json()
        assert (problem["code"], problem["name"]) == ("overloaded", SETTING)
        assert (await post(client, 1)).status_code == 200
        wire.say(ALL)
        assert await wire.next() == ("RECORD", [FLOATS])
        await wire.next()
        assert (await post(client, FLOATS)).status_code == 200


@pytest.mark.parametrize("end", [-9, None])
async def test_a_lost_connection_releases_its_memory(gateway, end):
    async with serving_bolt(gateway) as port:
        wire = await port.client()
        wire.writer.write(framed(run("RETURN", a=FLOATS))[:end])
        await until(lambda: gateway.parameter_memory.claimed_bytes > (0 if end else 6 << 20))
        wire.writer.transport.abort()
        await until(lambda: gateway.parameter_memory.claimed_bytes == 0)
