"""Tests that lists of floats, which are encoded as a whole, give canonical blocks."""

import cbor2
import pytest

from cluster_core.graph.model.blocks import decode_properties, encode_content, encode_properties


@pytest.mark.parametrize("last", [1.0, 5e-324, 1e308, 0.0, -0.0, 1, True, None])
def test_floats_are_stored_in_64_bits_without_negative_zero(last):
    def properties(last):
        return {"v": [0.5] * 30 + [last], "id": 1.0, "é": "a"}

    stored = properties(0.0 if last == 0 else last)
    encoded = encode_properties(properties(last))
    assert encoded == encode_content(properties(last)) == cbor2.dumps(stored)
    assert repr(decode_properties(encoded)) == repr(stored)
