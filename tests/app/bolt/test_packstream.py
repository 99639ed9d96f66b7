"""Tests PackStream against the codec of Neo4j's official driver."""

from collections.abc import Generator
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from neo4j._codec.packstream.v1 import Packer

from cluster_core.errors import TooLarge
from kotoba_server.bolt.framing import Violation
from kotoba_server.bolt.packstream import DEPTH_MAX, Structure
from tests.app.bolt.wire import packed, unpacked, unpacking

EDGES = [sign * (1 << bits) + by for sign in (1, -1) for bits in (4, 7, 15, 31) for by in (-1, 0)]
VALUES = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(1 << 63), (1 << 63) - 1)
    | st.floats(allow_nan=False)
    | st.text()
    | st.binary(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=10,
)


def as_the_driver_packs(value: Any) -> bytes:
    buffer = Packer.new_packable_buffer()  # type: ignore[no-untyped-call]
    Packer(buffer).pack(value)  # type: ignore[no-untyped-call]
    return bytes(buffer.data)


def check(value: Any) -> None:
    assert packed(value) == as_the_driver_packs(value)
    assert repr(unpacked(packed(Structure(1, [value]))).fields) == repr([value])


@pytest.mark.slow
@settings(max_examples=50)
@given(VALUES)
def test_values_encode_as_in_the_driver_and_round_trip(value: Any) -> None:
    check(value)


@pytest.mark.parametrize("size", [15, 16, 255, 256, 65_535, 65_536])
def test_every_size_and_integer_width_is_encoded(size: int) -> None:
    check(["a" * size, b"a" * size, *EDGES])
    check([[None] * min(size, 256), {str(key): 1 for key in range(min(size, 256))}])


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"\x01", "must be a structure"),
        (b"\xb1\x01", "ends in the middle"),
        (b"\xb1\x01\xd2\xff\xff\xff\xffabc", "ends in the middle"),
        (b"\xb1\x01\xcb\x00", "ends in the middle"),
        (b"\xb0\x01\x00", "trailing bytes"),
        (b"\xb1\x01\xc7", "marker C7"),
        (b"\xb1\x01\x81\xff", "UTF-8"),
        (b"\xb1\x01\xa1\x90\x01", "must be strings"),
    ],
)
def test_malformed_messages_are_refused(data: bytes, why: str) -> None:
    with pytest.raises(Violation, match=why):
        unpacked(data)


def test_an_invalid_size_is_refused_before_allocation() -> None:
    with pytest.raises(TooLarge, match="values"):
        unpacked(b"\xb1\x01\xd6\xff\xff\xff\xff")
    with pytest.raises(TooLarge, match="nested"):
        unpacked(b"\xb1\x01" + b"\x91" * DEPTH_MAX + b"\x01")


def test_long_values_decode_with_yields_and_deep_ones_encode_without_recursion() -> None:
    reading: Generator[None, None, Structure] = unpacking(packed(Structure(1, [[0] * 20_000])))
    assert len(list(reading)) == 10
    deep: list[Any] = []
    for _ in range(5_000):
        deep = [deep]
    assert packed(deep) == b"\x91" * 5_000 + b"\x90"


@pytest.mark.parametrize("count", [7, 8, 4_097])
def test_packed_floats_equal_those_of_the_driver(count: int) -> None:
    floats = [-0.0, float("inf"), *(at / 3 for at in range(count - 2))]
    check([floats, 1.5, [*floats, 1, *floats], dict(zip(map(str, floats), floats, strict=True))])


def test_every_truncation_of_a_message_is_refused() -> None:
    data = packed(Structure(1, [[0.5] * 9, {"a": 1_000, "b": [b"x", -1]}, "text"]))
    for end in range(1, len(data)):
        with pytest.raises(Violation, match="ends in the middle"):
            unpacked(data[:end])
