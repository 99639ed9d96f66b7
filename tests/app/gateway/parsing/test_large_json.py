"""Tests the incremental JSON parser against ``json``, with windows of a few bytes."""

import json
import random

import pytest

from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import InvalidRequest
from kotoba_server.gateway.parsing import large_json


def text_of(rng):
    return "".join(rng.choices('ab"\\[]{},: é😀\n', k=rng.randrange(8)))


def value_of(rng, depth):
    kind, count = rng.randrange(4 if depth else 2), rng.randrange(5)
    if kind == 3:
        return {text_of(rng): value_of(rng, depth - 1) for _ in range(count)}
    if kind == 2:
        return [value_of(rng, depth - 1) for _ in range(count)]
    return text_of(rng) if kind else rng.choice([None, True, -7, 1 << 70, 1.0, -2.5e-9])


def without_duplicates(pairs):
    if len(dict(pairs)) < len(pairs):
        raise ValueError
    return dict(pairs)


def parsed(body):
    return large_json.parse_object(body, TimeSlice(1), lambda *sizes: None)


@pytest.mark.parametrize("window", [1, 2, 7, 30, 200])
async def test_valid_and_damaged_documents_parse_as_with_json(monkeypatch, window):
    monkeypatch.setattr(large_json, "WINDOW_BYTES", window)
    for seed in range(150):
        rng = random.Random(seed)
        document = {"a": value_of(rng, 3), "b": value_of(rng, 3)}
        body = json.dumps(document, ensure_ascii=False, indent=rng.choice([None, 1])).encode()
        if seed % 3:
            at = rng.randrange(len(body))
            body = body[:at] + bytes(rng.choices(b'"\\[]{},: a', k=seed % 2)) + body[at + 1 :]
        try:
            expected = json.loads(body, object_pairs_hook=without_duplicates)
        except ValueError:
            with pytest.raises(InvalidRequest):
                await parsed(body)
        else:
            assert repr(await parsed(body)) == repr(expected), seed


@pytest.mark.parametrize("window", [3, 10, 10_000])
@pytest.mark.parametrize(
    ("body", "why"),
    [
        (b'{"a":[{"b":1,"c":2,"\\u0062":3}]}', "appears twice"),
        (b'{"a":' + b"[" * 5_000, "nested"),
        (b'{"a":[1,2,]}', "not valid JSON"),
        (b'{"a":[1,,2]}', "not valid JSON"),
        (b'{"a":[NaN]}', "not valid JSON"),
        (b'{"a":["\\ud800"]}', "not valid JSON"),
        (b'{"a":' + b"9" * 5_000 + b"}", "not valid JSON"),
        (b"{} 1", "trailing"),
        (b"[]", "must be a JSON object"),
    ],
    ids=lambda it: it[:20],
)
async def test_invalid_documents_are_refused(monkeypatch, window, body, why):
    monkeypatch.setattr(large_json, "WINDOW_BYTES", window)
    with pytest.raises(InvalidRequest, match=why):
        await parsed(body)
