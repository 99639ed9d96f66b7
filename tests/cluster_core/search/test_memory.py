"""Tests how the search indexes of several databases share one limit."""

from math import inf

from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.coordinator.derived.search.memory import SearchMemory


async def test_a_small_index_fits_beside_a_busy_one_at_the_limit():
    budget, peers, sizes = MemoryBudget(), [], [990, 0, 0]
    for number in range(3):
        SearchMemory(budget, 1_000, lambda _, at=number: sizes[at], tuple, tuple, peers).record()
    large, small, last = peers
    large.used_at = small.used_at = inf
    assert (small.has_room(251), small.has_room(200)) == (False, True)
    sizes[1] = 200
    small.record()
    assert (large.has_room(10), large.has_room(11)) == (True, False)
    assert (last.has_room(151), last.has_room(150)) == (False, True)
