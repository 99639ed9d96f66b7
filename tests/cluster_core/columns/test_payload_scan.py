"""The vectorized parser of payloads agrees with decoding each of them."""

import math
import random

import numpy as np
import pytest

from cluster_core.columns.tables import payload_scan
from cluster_core.columns.tables.payload_scan import PayloadScan
from cluster_core.columns.tables.properties import BOOLEAN, FLOAT
from cluster_core.graph.model import blocks, records
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import from_stored_text

NAMES = ["a", "b", "é", "created", "exactly8", "a long name of many words, 1", "k" * 300]
NAMES += ["a long name of many words, 2", "properties"]
SCALARS = [0, 23, 24, -1, -25, 255, 256, 65_536, 1 << 32, (1 << 63) - 1, -(1 << 63), True, False]
SCALARS += [0.0, -1.5, 1e300, "", "a", "é" * 12, "t" * 24, "u" * 256, "\U0001f600"]
POINT = Point(7203, 1.0, 2.0)
OTHERS = [
    b"",
    b"\xff" * 30,
    [],
    [1, "a", 0.5],
    [[1], [2]],
    [0.5] * 40,
    [POINT] * 2,
    POINT,
    math.inf,
]
OTHERS += [from_stored_text("date", "1984-10-11"), blocks.link_of(bytes(32))]


def payload_of(properties, dice, of_vertices):
    if not of_vertices:
        return blocks.encode_properties(properties)
    labels, digest = dice.sample(["A", "properties", "L" * 40], dice.randrange(4)), bytes(32)
    if dice.random() < 0.5:
        block = blocks.first_node_block(labels, properties, bytes(16))
        return records.first_record(records.VERTEX, digest, block)
    block = blocks.next_node_block(labels, properties, digest, digest)
    return records.next_record(records.VERTEX, digest, digest, 1, block)


def scan_of(rows, dice, of_vertices):
    payloads = [payload_of(properties, dice, of_vertices) for properties in rows]
    lengths = np.array(list(map(len, payloads)))
    return PayloadScan(payloads, lengths.cumsum() - lengths, lengths, of_vertices=of_vertices)


def values_of(parts, count):
    values = [None] * count
    for tag, chosen, found in parts:
        typed = found.view(np.float64) if tag == FLOAT else found != 0 if tag == BOOLEAN else found
        for index, value in zip(chosen, np.array(typed, object), strict=True):
            values[index] = value
    return values


@pytest.mark.parametrize("of_vertices", [True, False])
@pytest.mark.parametrize("rows_min", [1, 32])
@pytest.mark.parametrize("seed", range(5))
def test_a_scan_reads_what_decoding_does(monkeypatch, seed, rows_min, of_vertices):
    monkeypatch.setattr(payload_scan, "LOCKSTEP_ROWS_MIN", rows_min)
    dice = random.Random(seed)
    pool = SCALARS * 2 + OTHERS
    rows = [
        {name: dice.choice(pool) for name in dice.sample(NAMES, dice.randrange(5))}
        for _ in range(400)
    ]
    scan, names = scan_of(rows, dice, of_vertices), dice.sample(NAMES, 1 + seed)
    is_odd, found = scan.read(names)
    assert 0 < is_odd.sum() < len(rows) * 0.7
    for name, parts in zip(names, found, strict=True):
        expected = [None if odd else row.get(name) for row, odd in zip(rows, is_odd, strict=True)]
        assert repr(values_of(parts, len(rows))) == repr(expected)
    assert [scan.decode(index) for index in range(len(rows))] == rows


@pytest.mark.parametrize("of_vertices", [True, False])
def test_short_lists_and_typed_values_are_passed_but_embeddings_are_not(of_vertices):
    dice = random.Random(0)
    for value in OTHERS:
        scan = scan_of([{"a": 1, "b": value, "c": 2}] * 600, dice, of_vertices)
        assert not scan.read(["a"])[0].any()
        assert scan.read(["b"])[0].all()
        assert set(scan.read(["c"])[0].tolist()) == {value == [0.5] * 40}


@pytest.mark.parametrize("of_vertices", [True, False])
@pytest.mark.parametrize("seed", range(3))
def test_a_group_has_one_shape(seed, of_vertices):
    dice = random.Random(seed)
    shapes = [{}, {"a": 1}, {"a": 1.0}, {"b": 1}, {"a": 1, NAMES[5]: ""}, {"a": 1, NAMES[7]: ""}]
    rows = [dict(dice.choice(shapes)) for _ in range(1_000)]
    for row in dice.sample(rows[100:], 100):
        row["a"] = dice.choice(SCALARS + OTHERS)
    groups = list(scan_of(rows, dice, of_vertices).shapes())
    assert sum(map(len, groups)) == len(set(np.concatenate(groups))) > 700
    for group in groups:
        assert (
            len({frozenset((key, type(it)) for key, it in rows[at].items()) for at in group}) == 1
        )
