"""Tests that the spelling of a condition changes neither its answer nor much of its cost."""

import asyncio
from random import Random

import pytest

from tests.cluster_core.cypher.logical.rule_switch import without_rules
from tests.cluster_core.cypher.optimizer.forum import on_forum, try_out
from tests.cluster_core.cypher.optimizer.spellings import awkward, keyed_pair
from tests.cluster_core.cypher.optimizer.test_rows_read import rows_read
from tests.seeds import reported_seed

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("mode", ["rows", "columns"])]


async def answer(server, statement):
    return sorted(map(repr, (await try_out(server, statement)).rows))


def test_a_disguised_key_has_the_same_answer_from_at_most_three_times_the_rows(mode):
    chance = Random(f"{reported_seed()} keys {mode}")
    pairs = [keyed_pair(chance) for _ in range(80)]

    async def check(server):
        for plain, _ in pairs if mode == "columns" else ():  # value indexes are built on demand
            await rows_read(server, plain)
        await asyncio.sleep(5)
        for plain, disguised in pairs:
            assert await answer(server, disguised) == await answer(server, plain), disguised
            least = await rows_read(server, plain)
            assert await rows_read(server, disguised) <= 3 * least, disguised
        return [await answer(server, plain) for plain, _ in pairs]

    assert any(on_forum(mode, 5, check))


def test_simplification_keeps_the_answers_with_null_and_nan(mode):
    chance = Random(f"{reported_seed()} awkward {mode}")
    statements = [awkward(chance) for _ in range(150)]

    async def check(server):
        with without_rules("simplification"):
            expected = [await answer(server, statement) for statement in statements]
        for statement, rows in zip(statements, expected, strict=True):
            assert await answer(server, statement) == rows, statement
        return expected

    assert any(on_forum(mode, 1, check))
