"""Tests of ``DISJOINT BY``: which batches of ``IN CONCURRENT TRANSACTIONS`` run together."""

import asyncio
import random

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.operators.in_transactions import InTransactions
from tests.cluster_core.cypher.town import plan_of, rows_of
from tests.cluster_core.single_node import count, single_node

PAIRS = "UNWIND $pairs AS pair CALL (pair) { MERGE (:A {k: pair[0]}) MERGE (:A {k: pair[1]}) }"
EACH = "IN 4 CONCURRENT TRANSACTIONS OF 1 ROW"


@pytest.fixture
async def node():
    limits = LimitConfig(concurrent_batches_max=4)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as started:
        await rows_of(started, "CREATE CONSTRAINT FOR (a:A) REQUIRE a.k IS UNIQUE")
        yield started


@pytest.fixture
def overlaps(monkeypatch):
    """Records the first values of each two batches that have started and not yet ended."""
    found: list[tuple[list, list]] = []
    apply = InTransactions._apply

    async def observed(self, rows, store):
        running = [it.input.rows for it in self._window if it.outcome and not it.outcome.done()]
        found.extend((other[0][0], rows[0][0]) for other in running if other is not rows)
        await asyncio.sleep(0)
        return await apply(self, rows, store)

    monkeypatch.setattr(InTransactions, "_apply", observed)
    return found


@pytest.mark.parametrize(
    ("option", "may_share"), [("(pair[0], pair[1])", False), ("AUTO", False), ("NONE", True)]
)
async def test_batches_that_share_a_key_never_overlap(node, overlaps, option, may_share):
    chance = random.Random(0)
    pairs = [[chance.randrange(8), float(chance.randrange(8))] for _ in range(24)]
    rows = await rows_of(node, f"{PAIRS} {EACH} DISJOINT BY {option} RETURN pair", pairs=pairs)
    assert rows == [[pair] for pair in pairs]
    assert overlaps
    assert any(set(one) & set(other) for one, other in overlaps) == may_share


async def test_a_batch_passes_an_earlier_one_that_waits(node, overlaps):
    pairs = [[1, 2], [1, 3], [4, 5]]
    await rows_of(node, f"{PAIRS} {EACH} DISJOINT BY (pair[0])", pairs=pairs)
    assert ([1, 2], [4, 5]) in overlaps
    assert await count(node, "nodes") == 5


@pytest.mark.parametrize(("on_error", "last"), [("BREAK", False), ("CONTINUE", True)])
async def test_a_batch_that_waits_for_a_failing_one_follows_on_error(node, on_error, last):
    text = f"""UNWIND [1, 0, 2] AS i WITH i, i % 1 AS key CALL (i) {{ CREATE ({{v: 2 / i}}) }}
        {EACH} DISJOINT BY (key) ON ERROR {on_error} REPORT STATUS AS s
        RETURN s.started, s.committed"""
    assert await rows_of(node, text) == [[True, True], [True, False], [last, last]]


async def test_an_inferred_key_fails_only_its_own_batch(node):
    text = f"UNWIND [0, 1] AS i CALL (i) {{ MERGE (:A {{k: 1 / i}}) }} {EACH} ON ERROR CONTINUE"
    await rows_of(node, f"{text} DISJOINT BY AUTO")
    assert await count(node, "nodes") == 1
    with pytest.raises(CypherError, match="by zero"):
        await rows_of(node, f"{text} DISJOINT BY (1 / i)")


@pytest.mark.parametrize("opening", ["CALL (n, row) {", "CALL (*) {", "CALL { WITH n, row"])
async def test_the_plan_shows_the_inferred_keys(node, opening):
    text = f"""EXPLAIN MATCH (n), (unused) UNWIND $rows AS row {opening}
        MERGE (a:A {{k: row.a, kind: 'x', r: rand()}}) MERGE (:A {{k: a.k}}) CREATE (n)-[:T]->(a)
        }} {EACH} DISJOINT BY AUTO"""
    assert "DISJOINT BY (n, row.a)" in str(await plan_of(node, text, rows=[]))


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("IN TRANSACTIONS DISJOINT BY AUTO", "needs IN CONCURRENT"),
        (f"{EACH} DISJOINT BY (made)", "`made` is not defined"),
        (f"{EACH} DISJOINT BY ()", "expected an expression"),
        (f"{EACH} DISJOINT BY (count(*))", "not allowed here"),
    ],
)
async def test_a_wrong_option_is_refused(node, options, message):
    with pytest.raises(CypherError, match=message):
        await rows_of(node, f"CALL () {{ CREATE (made) RETURN made }} {options} FINISH")
