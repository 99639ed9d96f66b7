"""Scales dead spans down to a simulated run, in which few keys are deleted."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from cluster_core.storage import dead_spans

__all__ = ["eager_spans"]


@contextmanager
def eager_spans() -> Iterator[None]:
    """Every deleted key becomes a span at once, and every piece of a span is kept."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(dead_spans, "PAIRS_MIN", 1)
        patch.setattr(dead_spans, "SKIP_PAIRS", 0)
        patch.setattr(dead_spans, "AGE_MIN", 0)
        yield
