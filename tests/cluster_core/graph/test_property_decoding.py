"""Tests that both decoders of properties return exactly what was encoded."""

import cbor2
from hypothesis import example, given

from cluster_core.graph.model.blocks import decode_properties, encode_properties
from cluster_core.graph.model.values import INT_MAX, INT_MIN
from tests.cluster_core.graph.strategies import exact, properties


@given(properties)
@example({"least": INT_MIN, "most": INT_MAX, "list": [1, 1.0, True, None, b"", "\0😀"]})
@example({"like a link": b"\xd8\x2a", "é": 0xD82A})
def test_properties_survive_encoding(given_properties):
    present = {name: value for name, value in given_properties.items() if value is not None}
    decoded = decode_properties(encode_properties(given_properties))
    assert {name: exact(value) for name, value in decoded.items()} == {
        name: exact(value) for name, value in present.items()
    }


def test_an_encoding_that_is_not_canonical_is_still_read():
    assert decode_properties(cbor2.dumps({"bb": 1, "a": 2})) == {"a": 2, "bb": 1}
