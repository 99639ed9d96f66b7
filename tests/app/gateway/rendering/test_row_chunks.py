"""Tests that rows encoded in chunks equal rows encoded value by value, in JSON and PackStream."""

import json
import math
import random

import pytest

from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.cypher.statements import CypherResult
from kotoba_server.bolt.framing import Chunks
from kotoba_server.bolt.results import scalar_records
from kotoba_server.gateway.rendering import cypher_results
from kotoba_server.gateway.rendering.row_chunks import row_chunks, scalar_columns
from tests.app.bolt.wire import unpacked

INTEGERS = [
    0,
    -16,
    -17,
    *(
        sign * (1 << bits) - (sign > 0) + beyond * sign
        for bits in (7, 15, 31)
        for sign in (1, -1)
        for beyond in (0, 1)
    ),
    -(1 << 63),
    (1 << 63) - 1,
]
SCALARS = [
    *INTEGERS,
    *(None, True, False, 1.0, -0.0, 1e300, 1e16, math.nan, math.inf, -math.inf),
    *("", "null", "],[", 'é"\n😀', "a" * 15, "é" * 8, "a" * 256, "a" * 70_000),
]
OTHERS = [b"\0", [math.nan], {"/": 1}]


def random_rows(seed, values):
    chance = random.Random(seed)
    pools = [chance.sample(values, chance.randint(1, 3)) for _ in range(chance.randint(0, 4))]
    return [list(map(chance.choice, pools)) for _ in range(chance.randint(1, 8))]


async def body_of(rows, *, as_lines):
    result = CypherResult(columns=["a"], rows=rows, access="read", timestamp=1)
    encoding = cypher_results.NdjsonEncoder if as_lines else cypher_results.JsonEncoder
    return await encoding(TimeSlice(1), 1 << 30).encode(result)


@pytest.mark.parametrize("as_lines", [False, True])
async def test_json_is_the_same_byte_for_byte(monkeypatch, as_lines):
    cases = [[], *(random_rows(seed, SCALARS + OTHERS) for seed in range(300))]
    cases.append([[n, math.nan if n == 2_000 else 0.5, "a"] for n in range(4_000)])
    chunked = [await body_of(rows, as_lines=as_lines) for rows in cases]
    monkeypatch.setattr(cypher_results, "scalar_columns", lambda _: None)
    assert chunked == [await body_of(rows, as_lines=as_lines) for rows in cases]
    rows = list(map(json.loads, chunked[-1].splitlines()))
    rows = rows[1:-1] if as_lines else rows[0]["rows"]
    assert [row[0] for row in rows] == list(range(4_000))
    assert rows[2_000][1] == {"/": {"float": "NaN"}}


def test_records_decode_to_the_same_values():
    cases = [random_rows(seed, SCALARS) for seed in range(300)]
    for rows in (*cases, *([[value]] for value in SCALARS)):
        chunks = Chunks()
        chunks.feed(scalar_records(scalar_columns(rows), len(rows)))
        records = [unpacked(chunks.next(1 << 30)) for _ in rows]
        assert repr([tuple(record) for record in records]) == repr([(0x71, [row]) for row in rows])
        assert not chunks.size


def test_a_chunk_is_bounded_in_values_and_in_text():
    assert max(map(len, row_chunks([[1] * 1_000] * 100))) < 10
    assert scalar_columns([["a" * 100_000], [None]] * 100) is None
