"""Tests of gradual freeing and postponed garbage collection."""

from __future__ import annotations

import asyncio
import gc
from itertools import pairwise
from weakref import WeakSet

from cluster_core.common.large_heaps import POSTPONEMENT, TURNS, PostponedCollection, free_gradually


class Thing:
    pass


async def test_each_turn_frees_an_equal_share():
    things = [Thing() for _ in range(3 * TURNS)]
    alive = WeakSet(things)
    free_gradually([things])
    del things
    counts = []
    for _ in range(TURNS + 1):
        counts.append(len(alive))
        await asyncio.sleep(0)
    assert {before - after for before, after in pairwise(counts)} == {3}


def test_full_collections_are_postponed_until_the_last_holder_is_gone(monkeypatch):
    gc.collect()
    monkeypatch.setattr(PostponedCollection, "_count", 0)
    usual = gc.get_threshold()
    holders = [PostponedCollection(), PostponedCollection()]
    holders.pop(0)
    assert gc.get_threshold()[2] == POSTPONEMENT * usual[2]
    holders.pop()
    assert gc.get_threshold() == usual
