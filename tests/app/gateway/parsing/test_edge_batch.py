"""Tests that the parser of edge batches agrees with the general one, or declines."""

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.graph.model.cid import cid_text
from kotoba_server.gateway.parsing.batch import Batch, read_json_batch
from kotoba_server.gateway.parsing.edge_batch import read_edge_batch

LIMITS = LimitConfig()
BYTES_MAX = 1 << 20
SOURCE, TARGET = cid_text(bytes(32)), cid_text(bytes(range(32)))
EDGE = f'"op":"create_edge","label":"L","source_cid":"{SOURCE}","target_cid":"{TARGET}"'


def body_with(fields: str) -> bytes:
    operations = ",".join(f"{{{one}}}" for one in [*[EDGE] * 400, fields, EDGE])
    return f'{{"operations":[{operations}]}}'.encode(errors="surrogateescape")


def valued(value: str) -> str:
    return f'{EDGE},"properties":{{"p":{value}}}'


@pytest.mark.parametrize(
    "value",
    [
        *("1", "-0", "-0.0", "1.0", "1e2", "5e-324", "9223372036854775807", "true", "null"),
        *('"a:é\\u0000"', '[1,2.5,"x"]', "[0.5,1.5]", '{"/":{"date":"1984-10-11"}}'),
    ],
)
async def test_valid_edges_are_parsed_alike(value: str) -> None:
    body, time_slice, batch = body_with(valued(value)), TimeSlice(500), Batch(100)
    await batch.add_all(await read_json_batch(body, 1_000, BYTES_MAX, time_slice), time_slice)
    assert repr(await read_edge_batch(body, LIMITS, BYTES_MAX, time_slice)) == repr(
        batch.operations
    )


@pytest.mark.parametrize(
    "fields",
    [
        *map(valued, [str(1 << 63), str(1 << 70), str(-(1 << 63) - 1), "1e999", "NaN", "[[1]]"]),
        *map(valued, ['"\\ud800"', '"\udcff"', '1,"p":2', "{}", "[" * 5_000 + "]" * 5_000]),
        *(f"{EDGE},{more}" for more in ['"ref":"a"', '"label":"M"', '"properties":null', '"x":1']),
        EDGE.replace(SOURCE, "$a"),
        EDGE.replace("create_edge", "merge_edge"),
    ],
    ids=lambda fields: ascii(fields[-30:]),
)
async def test_anything_else_is_left_to_the_general_parser(fields: str) -> None:
    assert await read_edge_batch(body_with(fields), LIMITS, BYTES_MAX, TimeSlice(500)) is None


async def test_too_many_edges_are_left_to_the_general_parser() -> None:
    limits = LimitConfig(batch_operations_max=401)
    assert await read_edge_batch(body_with(EDGE), limits, BYTES_MAX, TimeSlice(500)) is None
