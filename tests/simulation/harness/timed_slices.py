"""Gives slices of work a seeded duration, so that the scheduler rests in virtual time too."""

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random

import pytest

from cluster_core.common.scheduling import scheduler
from cluster_core.common.scheduling.scheduler import Scheduler

__all__ = ["timed_slices"]


@contextmanager
def timed_slices(seed: int) -> Iterator[None]:
    """Every request that gives way is long, and may then wait milliseconds for the short ones."""
    random, earn = Random(seed), Scheduler.earn
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(scheduler, "SHORT_YIELDS", 0)
        patch.setattr(Scheduler, "earn", lambda self, _: earn(self, random.uniform(0, 0.003)))
        yield
