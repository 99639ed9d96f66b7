"""Tests of the file descriptor budget."""

import pytest

from cluster_core.common.resources import descriptors


@pytest.mark.parametrize(
    ("limit", "tables"),
    [(256, 64), (1_024, 256), (10_240, 512), (65_536, 2_048), (1 << 20, 16_384)],
)
def test_a_higher_limit_keeps_more_sst_files_open(
    limit: int, tables: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(descriptors, "_limit", lambda: limit)
    assert descriptors.for_tables() == tables
    assert limit // 4 <= descriptors.for_clients() < limit - tables
