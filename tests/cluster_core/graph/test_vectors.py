"""Tests of vectors and UUIDs as stored values: validation, order and every encoding."""

import json
import struct
from math import inf, nan

import pytest
from cbor2 import dumps
from hypothesis import given

from cluster_core import UuidValue, VectorValue
from cluster_core.cypher.semantics.comparison import sort_key
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.blocks import (
    decode_all_properties,
    decode_block,
    encode_columns,
    encode_properties,
    first_node_block,
)
from cluster_core.graph.model.ordering import order_key
from cluster_core.graph.model.values import (
    Value,
    encode_message,
    message_decoder,
    problem_of,
    value_from_json,
    value_to_json,
)
from cluster_core.graph.model.vectors import COORDINATE_FORMATS
from cluster_core.jobs.archive.rows import are_properties
from tests.cluster_core.graph.strategies import uuids, vectors


@given(vectors | uuids)
def test_a_value_survives_every_encoding(value):
    assert value_from_json(json.loads(json.dumps(value_to_json(value)))) == value
    assert message_decoder(Value)(encode_message(value)) == value
    properties = {"vector": value, "uuid": value}
    encoded = encode_properties(properties)
    assert are_properties(encoded)
    assert encode_columns({"vector": [value], "uuid": [value]}, 1) == [encoded]
    assert decode_all_properties([encoded, encoded]) == [properties, properties]
    assert decode_block(first_node_block([], properties, bytes(16)))["properties"] == properties


@pytest.mark.parametrize("properties", [{"uuid": bytes(16)}, {"vector": ["INTEGER8", b"\1"]}])
def test_a_property_with_the_name_of_a_type_keeps_its_value(properties):
    assert decode_all_properties([encode_properties(properties)]) == [properties]
    assert decode_block(first_node_block([], properties, bytes(16)))["properties"] == properties


@given(vectors, vectors)
def test_vectors_sort_by_type_then_dimension_then_coordinates(one, other):
    def reference(vector):
        return [*COORDINATE_FORMATS].index(vector.coordinate_type), len(vector), vector.to_list()

    for key in (order_key, sort_key):
        assert (key(one) < key(other)) == (reference(one) < reference(other))
        assert (key(one) == key(other)) == (one == other)


@given(uuids, uuids)
def test_uuids_sort_as_their_text(one, other):
    assert (order_key(one) < order_key(other)) == (str(one) < str(other))
    assert UuidValue.parse(str(one)) == one


@pytest.mark.parametrize(("coordinate_type", "code"), [("FLOAT32", "<2f"), ("FLOAT64", "<2d")])
def test_a_packed_float_is_finite_and_no_negative_zero(coordinate_type, code):
    assert VectorValue(coordinate_type, struct.pack(code, -0.0, 1)).data == struct.pack(code, 0, 1)
    for number in (nan, -nan, inf, -inf):
        with pytest.raises(ValueError, match="NaN or infinite"):
            VectorValue(coordinate_type, struct.pack(code, 1, number))


def test_single_precision_takes_four_bytes_for_each_coordinate():
    assert len(encode_properties({"v": VectorValue.of("FLOAT32", [0.1] * 384)})) < 4 * 384 + 32


def test_a_list_may_hold_uuids_but_no_vectors():
    assert problem_of([UuidValue(bytes(16))]) is None
    assert problem_of([VectorValue("INTEGER8", b"\1")]) == "item 0: a vector in a list"


@pytest.mark.parametrize(
    "typed",
    [
        {"vector": [1]},
        {"vector": {"type": "FLOAT32"}},
        {"vector": {"type": "FLOAT32", "values": [1], "size": 1}},
        {"vector": {"type": ["FLOAT32"], "values": [1]}},
        {"vector": {"type": "FLOAT16", "values": [1]}},
        {"vector": {"type": "FLOAT32", "values": []}},
        {"vector": {"type": "FLOAT32", "values": [0] * 4097}},
        {"vector": {"type": "FLOAT32", "values": [True]}},
        {"vector": {"type": "FLOAT32", "values": [1e39]}},
        {"vector": {"type": "FLOAT64", "values": [10**400]}},
        {"vector": {"type": "INTEGER8", "values": [1.5]}},
        {"vector": {"type": "INTEGER8", "values": [128]}},
        {"uuid": 1},
        {"uuid": "123e4567e89b12d3a456426614174000"},
    ],
)
def test_an_invalid_json_form_is_refused(typed):
    with pytest.raises(InvalidRequest, match=r"invalid vector|a UUID must"):
        value_from_json({"/": typed})


@pytest.mark.parametrize(
    "stored",
    [
        {"vector": ["FLOAT32", struct.pack("<f", -0.0)]},
        {"vector": ["FLOAT32", b"\0\0\0"]},
        {"vector": ["INTEGER8", "a"]},
        {"uuid": bytes(15)},
        {"uuid": bytes(16), "x": 1},
        [{"vector": ["INTEGER8", b"\1"]}],
    ],
)
def test_a_backup_with_a_malformed_value_is_refused(stored):
    assert not are_properties(dumps({"v": stored}))
