"""Tests the parsing of long batches in runs, whose boundaries are guessed."""

import json
from collections.abc import Sequence

import pytest

from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import InvalidRequest, TooLarge
from kotoba_server.gateway.parsing import batch
from kotoba_server.gateway.parsing.batch import Line, Malformed, read_json_batch
from kotoba_server.gateway.parsing.bodies import OPERATIONS_PER_SLICE
from kotoba_server.gateway.schemas.operations import BATCH

COUNT = 3_000


def body_with(value: object) -> bytes:
    operations = [{"op": "create_node", "properties": {"n": n, "v": value}} for n in range(COUNT)]
    return json.dumps({"operations": operations}).encode()


async def read(body: bytes, operations_max: int = COUNT) -> Sequence[Line]:
    return await read_json_batch(body, operations_max, 1 << 20, TimeSlice(OPERATIONS_PER_SLICE))


async def test_operations_are_parsed_in_runs_not_individually(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delattr(batch, "_texts")
    assert await read(body_with(1)) == BATCH.validate_json(body_with(1)).operations


@pytest.mark.parametrize("value", ["},{" * 9, [{"/": {"bytes": ""}}] * 3])
async def test_a_misguessed_run_boundary_does_not_change_the_result(value: object) -> None:
    assert await read(body_with(value)) == BATCH.validate_json(body_with(value)).operations


async def test_an_error_in_a_later_run_is_detected() -> None:
    body, late = body_with(1), b'{"op": "create_node", "properties": {"n": 2000,'
    lines = await read(body.replace(late, late.replace(b"create", b"creat")))
    assert [n for n, line in enumerate(lines) if isinstance(line, Malformed)] == [2_000]
    with pytest.raises(TooLarge):
        await read(body, COUNT - 1)
    with pytest.raises(InvalidRequest):
        await read(body.replace(b", " + late, b'], "operations": [' + late))
    with pytest.raises(InvalidRequest):
        await read(body.replace(late, late + b'"n": 1,'))
