"""Tests of gradual freeing and postponed garbage collection."""

import asyncio
import gc
import subprocess
import sys
from itertools import pairwise
from weakref import WeakSet

from cluster_core.common.scheduling.large_heaps import TURNS, PostponedCollection, free_gradually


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
    assert gc.get_threshold()[2] > usual[2]
    holders.pop()
    assert gc.get_threshold() == usual


def test_overlapping_holders_postpone_a_full_collection_by_a_bounded_amount():
    """In a process of its own, since CPython also waits for a quarter of the heap to be new."""
    script = """
import gc, weakref
from cluster_core.common.scheduling import large_heaps
from cluster_core.common.scheduling.large_heaps import PostponedCollection

class Cycle:
    def __init__(self):
        self.itself = self

gc.freeze()
gc.collect()
gc.set_threshold(1_000, 1, 350)
large_heaps.POSTPONED_OBJECTS = 100_000
holder, garbage = PostponedCollection(), Cycle()
watched = weakref.ref(garbage)
gc.collect(1)
del garbage
for _ in range(150):
    holder = PostponedCollection()
    transaction = [Cycle() for _ in range(10_000)]
assert watched() is None
"""
    subprocess.run([sys.executable, "-c", script], check=True)
