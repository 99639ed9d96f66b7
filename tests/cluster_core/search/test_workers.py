"""A search leaves the event loop when it overruns, and stops when its statement does."""

import asyncio
import threading

import numpy as np
import pytest

from cluster_core.search.text import TextStructure
from cluster_core.search.workers import Workers

pytestmark = pytest.mark.asyncio


def searching(text, query):
    """Return a search of one of the transaction's own writes, whose size no estimate knows."""
    structure = TextStructure(["a"], {})
    parsed, extra = structure.parse(query), [structure.entry_of({"a": text})]
    return lambda spend: structure.search(parsed, 1, np.ones(0, bool), extra, spend)


async def test_a_search_that_overruns_its_estimate_starts_again_in_a_thread():
    workers, threads = Workers(has_threads=True), []
    search = searching("la " * 20_000, '"la la"~3')

    def recorded(spend):
        threads.append(threading.current_thread())
        return search(spend)

    assert (await workers.search(recorded, 0)).rows.tolist() == [~0]
    assert [thread is threading.current_thread() for thread in threads] == [True, False]
    await workers.close()


@pytest.mark.parametrize("query", ['"' + "la " * 50 + '"~9999', "*x?", "wxyz~"])
async def test_a_cancelled_search_stops_at_its_next_step(query, monkeypatch):
    monkeypatch.setattr("cluster_core.search.text.fuzzy._WORDS_PER_CALL", 2)
    workers, steps = Workers(has_threads=True), []
    search = searching(" ".join(f"la w{number}" for number in range(500)), query)
    is_running, is_cancelled, has_ended = (threading.Event() for _ in range(3))

    def paused(spend):
        def step(work_us):
            steps.append(work_us)
            if len(steps) == 200:
                is_running.set()
                is_cancelled.wait()
            spend(work_us)

        try:
            return search(step)
        finally:
            is_running.set()
            has_ended.set()

    statement = asyncio.create_task(workers.search(paused, float("inf")))
    await asyncio.to_thread(is_running.wait)
    statement.cancel()
    await asyncio.wait([statement])
    is_cancelled.set()
    await asyncio.to_thread(has_ended.wait)
    assert len(steps) == 200
    await workers.close()
