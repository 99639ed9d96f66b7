"""Tests large Cypher parameters and their memory budget, over HTTP and Bolt."""

import asyncio
import gc
import json
import tracemalloc
import weakref

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.resources import memory
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.cypher.semantics.sizes import text_bytes
from cluster_core.errors import Overloaded
from kotoba_server.bolt.packstream import Structure, unpack
from kotoba_server.gateway.parsing.large_json import parse_object
from tests.app.bolt.wire import ALL, framed, packed, run, serving_bolt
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


def claimed(gateway):
    return gateway.database.memory.used_bytes["parameters"]


async def until(condition):
    async with asyncio.timeout(10):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.001)


async def test_large_parameters_round_trip(client, gateway):
    rows = [{**VALUES, "embedding": [at / 7] * 200} for at in range(200)]
    assert repr((await post(client, rows)).json()["rows"]) == repr([[rows]])
    assert claimed(gateway) == 0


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
        assert (claimed(gateway), database.calls) == (0, [])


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
        await until(lambda: claimed(gateway) > (0 if end else 6 << 20))
        wire.writer.transport.abort()
        await until(lambda: claimed(gateway) == 0)


@pytest.mark.parametrize("last", ["x", "\n", "é", "語", "😀"])
@pytest.mark.parametrize("form", ["json", "escaped json", "bolt"])
async def test_a_long_string_is_claimed_in_full_before_it_is_decoded(last, form):
    text, claims = "y" * (2 << 20) + last * 30_000, []

    def claim(size, scratch=0):
        if size > 1 << 20:
            claims.append((size, scratch, tracemalloc.get_traced_memory()[0]))

    escaped = json.dumps({"a": text}, ensure_ascii=form != "json").encode()
    data = packed(Structure(1, [text])) if form == "bolt" else escaped
    tracemalloc.start()
    try:
        if form == "bolt":
            list(unpack(data, repr, claim))
        else:
            assert (await parse_object(data, TimeSlice(1), claim))["a"] == text
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    ((size, scratch, allocated),) = claims
    assert allocated < 1 << 20
    assert size == pytest.approx(text_bytes(text), rel=0.02)
    assert peak < 1.2 * (size + scratch) + (1 << 20)


async def test_bodies_draw_on_the_total_until_they_are_answered(client, database, monkeypatch):
    monkeypatch.setattr(memory.MemoryBudget.admit, "__defaults__", (0.0,))
    operation = {"op": "create_node", "labels": ["A"], "properties": {"text": "x" * 200_000}}
    held = database.memory.reserve("transactions")
    held.resize(database.memory.capacity_bytes)
    held.task = None  # as if it were another request's
    for refused in (post(client, FLOATS), client.post("/v1/operations/batch", json=[operation])):
        problem = (await refused).json()
        assert (problem["code"], problem["name"]) == ("overloaded", "memory_bytes_max")
    assert (await post(client, 1)).status_code == 200
    held.release()
    assert (await client.post("/v1/operations", json=operation)).is_success
    assert database.memory.free_bytes == database.memory.capacity_bytes
    metrics = (await client.get("/metrics")).text
    assert 'kotoba_memory_refusals_total{share="bodies"} 1.0' in metrics
    assert 'kotoba_memory_reserved_bytes{share="bodies"} 0.0' in metrics
    assert "kotoba_memory_budget_bytes 2.147483648e+09" in metrics


async def test_a_refused_bolt_statement_is_freed_without_a_collection(gateway, monkeypatch):
    states = weakref.WeakSet()

    async def refuse(*_, **__):
        states.add(state := asyncio.Event())
        raise Overloaded(f"no memory for {state}")

    monkeypatch.setattr(gateway.database, "execute_cypher", refuse)
    gc.disable()
    try:
        async with serving_bolt(gateway) as port:
            (code,) = await (await port.client()).ask(run("RETURN"))
            assert (code.partition(".")[0], len(states)) == ("TransientError", 0)
    finally:
        gc.enable()
