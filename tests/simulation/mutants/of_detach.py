"""Mutants of chunked detach-delete."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import pytest

from cluster_core.common.types import Digest
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.graph.evaluation.parts import Lock, Part, View
from cluster_core.txn import executor, participant
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.resolution import Committed, IntentResolver
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.clients.detach import HUB_LIMITS
from tests.simulation.harness.world import SIM_CONFIG
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules.transactions import (
    die_before_detaching,
    use_the_edges_of_a_deleted_hub,
)

__all__ = ["MUTANTS"]

AREA = "Chunked deletion"
HUBS = Plan(seconds=4, clients=0, bank_clients=0, detach_clients=4)
DELETED_HUB = Everywhere(use_the_edges_of_a_deleted_hub, replace(SIM_CONFIG, limits=HUB_LIMITS))
PARTIAL_DELETION = (
    "half an edge|half a hub|without an end|listed without|labels lacks|intents are left"
    "|was closed with"
)


def resolves_intents_before_the_edges(patch: pytest.MonkeyPatch) -> None:
    """Intents are resolved before the edges are deleted, so nothing blocks readers meanwhile."""
    delete = IntentResolver._delete_edges

    async def too_late(self: IntentResolver, committed: Committed) -> bool:
        self._spawn(delete(self, committed))
        return True

    patch.setattr(IntentResolver, "_delete_edges", too_late)


def deletes_edges_before_the_commit(patch: pytest.MonkeyPatch) -> None:
    """Edges are deleted once all participants have prepared, when an abort is still possible."""
    prepare = TwoPhaseCommit._prepare

    async def eager(self: TwoPhaseCommit, transactions: Any, deadline: float) -> None:
        await prepare(self, transactions, deadline)
        for one in transactions:
            if one.request.detach and one.open:
                vertex, now = one.request.detach, self._clock.now()
                edges = self._deletion.delete_edges(one.home, one.id, vertex, now)
                self._resolver._spawn(edges)

    patch.setattr(TwoPhaseCommit, "_prepare", eager)


def skips_a_chunk(patch: pytest.MonkeyPatch) -> None:
    """One partition's share of each page of edges is skipped."""
    halves = EdgeDeletion._halves

    def some(self: EdgeDeletion, *args: Any, **kwargs: Any) -> Any:
        here, elsewhere = halves(self, *args, **kwargs)
        if elsewhere:
            del elsewhere[max(elsewhere)]
        return here, elsewhere

    patch.setattr(EdgeDeletion, "_halves", some)


def skips_later_pages(patch: pytest.MonkeyPatch) -> None:
    """Only the first page of a vertex's edges is deleted."""
    page = EdgeDeletion._page

    async def first(self: EdgeDeletion, prefix: bytes, after: bytes, count: int) -> Any:
        return [] if after else await page(self, prefix, after, count)

    patch.setattr(EdgeDeletion, "_page", first)


def deletes_the_listed_half_first(patch: pytest.MonkeyPatch) -> None:
    """After a crash, the deletion no longer finds an edge's other half.

    One run in twelve shows this, because a leader must crash between the two halves.
    """
    halves = EdgeDeletion._halves

    def backwards(self: EdgeDeletion, *args: Any, **kwargs: Any) -> Any:
        here, elsewhere = halves(self, *args, **kwargs)
        return here[::-1], elsewhere

    patch.setattr(EdgeDeletion, "_halves", backwards)


def locks_no_far_ends(patch: pytest.MonkeyPatch) -> None:
    """A write of an edge ignores the chunked deletion of its other endpoint."""

    def none(parts: Iterable[Part], view: View) -> list[Lock]:
        return []

    patch.setattr(participant, "guards_of", none)
    patch.setattr(executor, "guards_of", none)


def reads_past_far_ends(patch: pytest.MonkeyPatch) -> None:
    """A read does not wait for the chunked deletion of an edge's other endpoint."""
    patch.setattr(Reads, "detaching", lambda _, partition: frozenset[Digest]())


MUTANTS = [
    Mutant(
        broken=resolves_intents_before_the_edges,
        area=AREA,
        rule="a hub's intent remains until its edges are deleted",
        scenario=Whole(HUBS),
        checker="transaction atomicity",
        message=PARTIAL_DELETION,
        first=1,
        quick=False,
    ),
    Mutant(
        broken=deletes_edges_before_the_commit,
        area=AREA,
        rule="a hub's edges are deleted only after the commit",
        scenario=Everywhere(die_before_detaching, replace(SIM_CONFIG, limits=HUB_LIMITS)),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=skips_a_chunk,
        area=AREA,
        rule="a hub's edges are deleted in every partition",
        scenario=DELETED_HUB,
        checker="schedule",
        message="edges outlive",
        within=3,
    ),
    Mutant(
        broken=skips_later_pages,
        area=AREA,
        rule="every page of a hub's edges is deleted",
        scenario=DELETED_HUB,
        checker="schedule",
        message="edges outlive",
        within=3,
    ),
    Mutant(
        broken=locks_no_far_ends,
        area=AREA,
        rule="a write of an edge waits for the deletion of either endpoint",
        scenario=DELETED_HUB,
        checker="schedule",
        message="a write does not wait",
        within=3,
    ),
    Mutant(
        broken=deletes_the_listed_half_first,
        area=AREA,
        rule="the half by which an edge is found is deleted last",
        scenario=Whole(replace(HUBS, pace=0.25, only=("crash",))),
        checker="transaction atomicity",
        message="half an edge",
        first=15,
        quick=False,
    ),
    Mutant(
        broken=reads_past_far_ends,
        area=AREA,
        rule="a read of an edge waits for the deletion of either endpoint",
        scenario=DELETED_HUB,
        checker="schedule",
        message="a read does not wait",
        within=10,
    ),
]
