"""Tests that the storage and wire encodings do not change by accident."""

import pytest

from tests.formats.wire import KEPT, examples, fields

ADVICE = (
    "Other versions of the program cannot read this, or misread it: undo it, or count up what they "
    "are told by: the newest protocol for what travels (SPOKEN), FORMAT_VERSION for what rests. "
    "Only a new field at the end of a struct, whose default means what its absence did, needs "
    "neither. `python -m tests.formats.wire` then regenerates these files."
)


def test_wire_encodings_of_the_examples_are_unchanged() -> None:
    assert examples().splitlines() == (KEPT / "bytes.txt").read_text().splitlines(), ADVICE


@pytest.mark.slow
def test_field_positions_are_unchanged() -> None:
    assert fields().splitlines() == (KEPT / "fields.txt").read_text().splitlines(), ADVICE
