"""Tests that the work of one expression, which cannot yield, is charged before it is done."""

from collections.abc import AsyncIterator

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.regex import matcher
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.runtime.test_shared_values import spy
from tests.cluster_core.single_node import single_node

LONG_MATCH = {"text": "c" * 25_000, "pattern": "[ab]*a[ab]{999}"}


@pytest.fixture
async def node() -> AsyncIterator[KotobaCluster]:
    async with single_node(ClusterConfig(partition_count=2)) as node:
        yield node


@pytest.mark.parametrize(
    ("expression", "said"),
    [
        ("range(1, 700000) = [1]", "too much data"),
        ("0.5 IN range(1, 700000)", "too much data"),
        ("apoc.text.distance(left($text, 65), apoc.text.repeat('語', 5000000))", "too much data"),
        ("toStringList(range(1, 100001))", "takes at most 100000 items"),
        ("'a' =~ $text", "may have at most 4096 characters"),
    ],
)
async def test_excessive_non_yielding_work_is_refused(
    node: KotobaCluster, expression: str, said: str
) -> None:
    with pytest.raises(TooLarge, match=said):
        await node.execute_cypher(f"RETURN {expression}", LONG_MATCH, timeout_ms=60_000)


async def test_the_matches_beyond_the_time_of_an_expression_run_in_a_worker(node, monkeypatch):
    monkeypatch.setattr(matcher, "_UNPAUSED_SLICES_MAX", 1e-9)
    statement = "RETURN [$text =~ $pattern, ($text + 'c') =~ $pattern]"
    with spy(matcher.Matcher, "finish") as in_worker:
        result = await node.execute_cypher(statement, LONG_MATCH, timeout_ms=60_000)
    assert (result.rows, in_worker.call_count) == ([[[False, False]]], 1)
