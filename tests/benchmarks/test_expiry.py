"""Tests the expiry benchmark at a small size."""

import pytest

from benchmarks.operations import expiry


@pytest.mark.full
@pytest.mark.process
def test_every_figure_is_measured():
    figures = dict(expiry.measure(400, 0.2, collect=True))
    assert len(figures) == 10
    assert figures["The same after garbage collection"].startswith("0, ")
