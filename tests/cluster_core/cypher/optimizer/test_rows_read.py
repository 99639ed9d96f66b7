"""Tests that a statement which starts at a key reads no more rows in a graph ten times as large."""

import asyncio
from random import Random

import pytest

from tests.cluster_core.cypher.optimizer.forms import DISGUISES, KEYED_STARTS, Chain, plain
from tests.cluster_core.cypher.optimizer.forum import on_forum, try_out
from tests.cluster_core.cypher.town import steps_of

pytestmark = pytest.mark.slow

COMMUNITIES = 4


def keyed_families(chance):
    """Yield every spelling of each first step, as it is and in each disguise."""
    for start in KEYED_STARTS:
        for disguise in (plain, *DISGUISES):
            yield [disguise(f"{text} RETURN count(v0.rank) AS c0") for text in start(Chain(chance))]


async def rows_read(server, form):
    """Count the entries read, or the rows of the busiest operator if they are more."""
    result = await try_out(server, form._replace(text=f"PROFILE {form.text}"))
    return max(result.scanned, *(step.rows or 0 for step in steps_of(result.plan)))


def measure(mode, communities, forms):
    async def work(server):
        for form in forms if mode == "columns" else ():  # value indexes are built on demand
            await rows_read(server, form)
        await asyncio.sleep(5)
        return [await rows_read(server, form) for form in forms]

    return on_forum(mode, communities, work)


@pytest.mark.parametrize("mode", ["rows", "columns"])
def test_rows_read_from_a_key_do_not_grow_with_the_graph(mode):
    forms = [form for forms in keyed_families(Random(0)) for form in forms]
    small, large = (measure(mode, size, forms) for size in (COMMUNITIES, 10 * COMMUNITIES))
    assert sum(small) > len(forms)
    grown = [
        f"{before} to {after}: {form.text}"
        for form, before, after in zip(forms, small, large, strict=True)
        if after > 2 * before + 10
    ]
    assert not grown, "\n".join(grown)
