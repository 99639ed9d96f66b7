"""Tests that strict serializability holds, and that the checker detects violations.

Mutants that take a minute to detect are in ``mutants/of_strict_reads.py``.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Iterable
from typing import Any

import pytest

from cluster_core.common.types import Timestamp
from cluster_core.replication.ack_barrier import AckBarrier, Reader
from tests.simulation.strict import run_strict

pytestmark = [
    pytest.mark.simulation,
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
    pytest.mark.filterwarnings("ignore:coroutine .* was never awaited:RuntimeWarning"),
]


def found_within(seeds: Iterable[int], **how: Any) -> bool:
    for seed in seeds:
        try:
            run_strict(seed, **how)
        except AssertionError as error:
            if "a cycle" not in str(error):
                raise
            return True
        finally:
            gc.collect()
    return False


@pytest.mark.parametrize("seed", [2, 6])
def test_snapshots_respect_real_time(seed: int) -> None:
    run_strict(seed)


def test_responses_that_bypass_the_barrier_are_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    def at_once(_: AckBarrier, future: asyncio.Future[Timestamp], timestamp: Timestamp) -> None:
        if not future.done():
            future.set_result(timestamp)

    monkeypatch.setattr(AckBarrier, "answer", at_once)
    assert found_within(range(4, 14))


def test_barriers_that_silently_expire_early_are_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    begin, end = AckBarrier.begin, AckBarrier.end

    def shortly(holds: AckBarrier, reader: Reader, timestamp: Timestamp, _: float) -> bool:
        return begin(holds, reader, timestamp, 0.001)

    def pretend(holds: AckBarrier, reader: Reader) -> bool:
        end(holds, reader)
        return True

    monkeypatch.setattr(AckBarrier, "begin", shortly)
    monkeypatch.setattr(AckBarrier, "end", pretend)
    assert found_within(range(20))
