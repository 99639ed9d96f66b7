"""Mutation tests of chunked detach-delete. The detach workload must detect each mutant."""

from __future__ import annotations

import gc
from collections.abc import Iterable
from typing import Any

import pytest

from cluster_core.common.types import Digest
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.graph.evaluation.parts import Lock, Part, View
from cluster_core.txn import executor, participant
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.resolution import Committed, IntentResolver
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.harness.broken import BROKEN_RUNS
from tests.simulation.runs import run

pytestmark = [*BROKEN_RUNS, pytest.mark.slow]

SEEDS = 40
VERDICTS = (
    "half an edge",
    "half a hub",
    "without an end",
    "listed without",
    "labels lacks",
    "intents are left",
    "was closed with",
)


def finding(first: int = 1, **trouble: Any) -> str:
    """Return the message of the first failing run, which must report a partial deletion."""
    for seed in range(first, first + SEEDS):
        found = verdict(seed, **trouble)
        if found:
            assert any(known in found for known in VERDICTS), found
            return found
    raise AssertionError("nothing was found")


def verdict(seed: int, **trouble: Any) -> str:
    try:
        run(seed, seconds=4, clients=0, bank_clients=0, detach_clients=4, **trouble)
    except AssertionError as error:
        return str(error)
    finally:
        gc.collect()
    return ""


def test_unmutated_code_passes() -> None:
    assert not verdict(1)


def test_removing_intents_before_the_edges_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """Intents are resolved before the edges are deleted, so nothing blocks readers meanwhile."""
    delete = IntentResolver._delete_edges

    async def too_late(self: IntentResolver, committed: Committed) -> bool:
        self._spawn(delete(self, committed))
        return True

    monkeypatch.setattr(IntentResolver, "_delete_edges", too_late)
    assert finding()


def test_deleting_edges_before_the_record_commits_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Edges are deleted once all participants have prepared, when an abort is still possible."""
    prepare = TwoPhaseCommit._prepare

    async def eager(self: TwoPhaseCommit, transactions: Any, deadline: float) -> None:
        await prepare(self, transactions, deadline)
        for one in transactions:
            if one.request.detach and one.applied:
                vertex, now = one.request.detach, self._clock.now()
                edges = self._deletion.delete_edges(one.home, one.id, vertex, now)
                self._resolver._spawn(edges)

    monkeypatch.setattr(TwoPhaseCommit, "_prepare", eager)
    assert finding()


def test_a_skipped_chunk_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """One partition's share of each page of edges is skipped."""
    halves = EdgeDeletion._halves

    def some(self: EdgeDeletion, *args: Any, **kwargs: Any) -> Any:
        here, elsewhere = halves(self, *args, **kwargs)
        if elsewhere:
            del elsewhere[max(elsewhere)]
        return here, elsewhere

    monkeypatch.setattr(EdgeDeletion, "_halves", some)
    assert finding()


def test_a_skipped_page_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    page = EdgeDeletion._page

    async def first(self: EdgeDeletion, prefix: bytes, after: bytes, count: int) -> Any:
        return [] if after else await page(self, prefix, after, count)

    monkeypatch.setattr(EdgeDeletion, "_page", first)
    assert finding()


def test_deleting_the_listed_edge_half_first_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """After a crash, the deletion no longer finds an edge's other half.

    One run in twelve shows this, because a leader must crash between the two halves.
    """
    halves = EdgeDeletion._halves

    def backwards(self: EdgeDeletion, *args: Any, **kwargs: Any) -> Any:
        here, elsewhere = halves(self, *args, **kwargs)
        return here[::-1], elsewhere

    monkeypatch.setattr(EdgeDeletion, "_halves", backwards)
    assert "half an edge" in finding(13, pace=0.25, only=["crash"])


def test_edges_that_do_not_lock_their_far_ends_are_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def none(parts: Iterable[Part], view: View) -> list[Lock]:
        return []

    monkeypatch.setattr(participant, "guards_of", none)
    monkeypatch.setattr(executor, "guards_of", none)
    assert finding()


def test_reads_that_ignore_far_ends_are_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Reads, "detaching", lambda _, partition: frozenset[Digest]())
    assert "half a hub" in finding()
