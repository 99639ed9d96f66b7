"""Tests of NaN and infinity in blocks, keys and JSON."""

import struct
from math import inf, nan

import libipld
import orjson
import pytest

from cluster_core.graph.model import blocks
from cluster_core.graph.model.ordering import order_key
from cluster_core.graph.model.values import value_from_json, value_to_json

NANS = [nan, -nan, *struct.unpack(">d", bytes.fromhex("7ff0000000000123"))]


@pytest.mark.parametrize(
    "value",
    [nan, inf, -inf, [nan], ["a", None, inf], [0.5] * 9 + [nan], [inf, -inf] * 9, [1e308, 0.0] * 9],
)
def test_a_value_round_trips_as_valid_dag_cbor_and_json(value):
    properties = {"float": value}
    encoded = blocks.encode_properties(properties)
    assert libipld.encode_dag_cbor(libipld.decode_dag_cbor(encoded)) == encoded
    assert blocks.encode_columns({"float": [value]}, 1) == [encoded]
    assert repr(blocks.decode_all_properties([encoded] * 2)) == repr([properties] * 2)
    assert repr(value_from_json(orjson.loads(orjson.dumps(value_to_json(value))))) == repr(value)


def test_all_nans_have_one_encoding_and_the_last_key_among_numbers():
    assert {blocks.encode_properties({"x": x}) for x in NANS} == {b"\xa1ax\xa1efloatcNaN"}
    (key,) = set(map(order_key, NANS))
    assert order_key(1e308) < order_key(inf) < key < order_key("")


def test_a_property_named_float_keeps_its_string():
    block = blocks.first_node_block([], {"float": "NaN"}, bytes(16))
    assert blocks.decode_block(block)["properties"] == {"float": "NaN"}
