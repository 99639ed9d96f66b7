"""Tests of the sizes of segments."""

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.graph.evaluation.parts import WriteSet
from cluster_core.txn.segmentation import segments_of


@pytest.mark.parametrize(
    ("limit", "share", "size"),
    [
        (1_000, 2_000, 250),
        (1_000, 32_000, 500),
        (1_000, 200_000, 1_000),
        (100, 2_000, 100),
        (8_000, 4_000, 2_000),
    ],
)
def test_segments_are_short_unless_that_takes_too_many(limit: int, share: int, size: int) -> None:
    parts = [WriteSet(1, write_locks=[bytes(8)] * 50)] * (share // 50)
    segments = segments_of(parts, LimitConfig(segment_parts_max=limit))
    assert [50 * len(segment) for segment in segments] == [size] * (share // size)
