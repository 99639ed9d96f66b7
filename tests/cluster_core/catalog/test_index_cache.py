"""Tests of the index catalog cache."""

import random

import pytest

from cluster_core.catalog.schema.index_cache import IndexCache
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState, maintained
from cluster_core.graph.indexes.unique import unique_indexes


@pytest.mark.parametrize("seed", range(3))
def test_incremental_changes_equal_a_fresh_load(seed: int) -> None:
    chance, cache, model = random.Random(seed), IndexCache(), {}
    for step in range(200):
        before, fingerprint, handed_out = cache.all(), cache.fingerprint, cache.maintained()
        index, state = chance.randrange(12), chance.choice(list(IndexState))
        if state is IndexState.GONE:
            model.pop(index, None)
            cache.remove(index)
        else:
            name = f"p{index}"
            unique = (name,) if index % 2 else ()
            model[index] = IndexDefinition(index, "ABC"[index % 3], name, state, step, unique)
            cache.put(model[index])
        now = tuple(one for _, one in sorted(model.items()))
        assert cache.all() == now
        assert cache.on("CAZ") == [one for one in now if one.label != "B"]
        assert cache.changing == {it.id: it for it in now if it.state is not IndexState.READY}
        assert cache.maintained() == (maintained(now), unique_indexes(now))
        assert handed_out == (maintained(before), unique_indexes(before))
        assert cache.fingerprint == IndexCache(now).fingerprint
        assert (cache.fingerprint == fingerprint) == (now == before)
