"""Mutants of edge batching, in which the edges of a batch share one transaction (a bundle)."""

import pytest
from msgspec.structs import replace

from cluster_core.common.partitions import Partitions
from cluster_core.graph.evaluation.evaluate_bundle import evaluate_independent
from cluster_core.graph.evaluation.parts import PutEdge
from cluster_core.graph.requests.operations import CreateEdge
from cluster_core.txn import edge_batches, participant, two_phase_commit
from cluster_core.txn.attempt import Transaction
from cluster_core.txn.edge_batches import Bundled, Bundles, _Batch, _Edge, _EdgeDependencies
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules.edge_batches import (
    bundle_namesakes,
    bundle_overlapping_merges,
    bundle_what_fails,
    commit_and_hear_nothing,
    import_on_slow_servers,
    lose_a_participant,
)

__all__ = ["MUTANTS"]

AREA = "Transactions"
WEAVING = Whole(Plan(seconds=2, clients=0, bank_clients=0, edge_batch_clients=4, chaos=False))


def bundles_half_edges(patch: pytest.MonkeyPatch) -> None:
    """A participant prepares the edges it can and does not report the rest."""
    patch.setattr(
        participant, "evaluate_independent", lambda *what: (evaluate_independent(*what)[0], [])
    )


def ignores_locks_in_bundles(patch: pytest.MonkeyPatch) -> None:
    """A bundle ignores locks."""
    patch.setattr(participant, "_locked", lambda evaluation, parts, transaction: [])


def bundles_colliding_ids(patch: pytest.MonkeyPatch) -> None:
    """Two edges of a bundle with the same id both find it free."""
    patch.setattr(edge_batches, "id_of", lambda digest: digest)


def bundles_duplicate_merges(patch: pytest.MonkeyPatch) -> None:
    """Two merges of the same edge in a bundle both create it."""
    admits = _EdgeDependencies.admits
    patch.setattr(
        _EdgeDependencies, "admits", lambda self, edge: admits(self, replace(edge, only=False))
    )


def assigns_other_cids_in_bundles(patch: pytest.MonkeyPatch) -> None:
    """An edge gets different CIDs in a bundle and on its own."""
    half = edge_batches._source_half

    def other(edge: CreateEdge, nonce: bytes) -> PutEdge:
        return half(edge, nonce[::-1])

    patch.setattr(edge_batches, "_source_half", other)


def spends_whole_deadline_on_a_bundle(patch: pytest.MonkeyPatch) -> None:
    """An unresponsive partition uses up the deadline of all edges."""
    patch.setattr(two_phase_commit, "BUNDLE_WAIT_FRACTION", 1.0)


def forgets_undecided_bundles(patch: pytest.MonkeyPatch) -> None:
    """Edges retried individually ignore that their bundle may still commit."""
    note = edge_batches._note

    def sure(
        transaction: Transaction, edges: list[_Edge], partitions: Partitions, done: Bundled
    ) -> None:
        note(transaction, edges, partitions, done)
        done.unsure.clear()

    patch.setattr(edge_batches, "_note", sure)


def unbundles_after_a_timeout(patch: pytest.MonkeyPatch) -> None:
    """The edges of a slow bundle are executed individually."""
    patch.setattr(edge_batches, "_is_transient", lambda failed: False)


def unbundles_behind_its_own_locks(patch: pytest.MonkeyPatch) -> None:
    """Edges that meet the intents of their aborted bundle are executed individually."""
    patch.setattr(participant, "_has_locked_edge", lambda *_: False)


def renames_postponed_edges(patch: pytest.MonkeyPatch) -> None:
    """An edge gets another nonce when it is bundled again."""
    postpone = Bundles._postpone

    def renamed(edge: _Edge) -> _Edge:
        creation = CreateEdge(edge.put.label, edge.put.source, edge.put.target)
        return replace(edge, put=edge_batches._source_half(creation, edge.put.digest[:16]))

    async def postpone_renamed(
        self: Bundles, failed: Transaction, edges: list[_Edge], batch: _Batch, *, is_slow: bool
    ) -> None:
        await postpone(self, failed, [*map(renamed, edges)], batch, is_slow=is_slow)

    patch.setattr(Bundles, "_postpone", postpone_renamed)


MUTANTS = [
    *(
        Mutant(
            broken=broken,
            area=AREA,
            rule=rule,
            scenario=Everywhere(import_on_slow_servers),
            checker="schedule",
            within=3,
            quick=False,
        )
        for broken, rule in (
            (unbundles_after_a_timeout, "a slow bundle is retried in bundles"),
            (unbundles_behind_its_own_locks, "a bundle waits for its earlier attempt"),
            (renames_postponed_edges, "a postponed edge keeps its nonce"),
        )
    ),
    Mutant(
        broken=bundles_half_edges,
        area=AREA,
        rule="a bundle is prepared entirely or not at all",
        scenario=Everywhere(bundle_what_fails),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=ignores_locks_in_bundles,
        area=AREA,
        rule="an edge that meets a lock leaves its bundle",
        scenario=WEAVING,
        checker="edge batches",
        within=10,
        quick=False,
    ),
    Mutant(
        broken=bundles_colliding_ids,
        area=AREA,
        rule="no two edges of a bundle have one id",
        scenario=Everywhere(bundle_namesakes),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=bundles_duplicate_merges,
        area=AREA,
        rule="a bundle has no two merges of the same edge",
        scenario=Everywhere(bundle_overlapping_merges),
        checker="schedule",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=assigns_other_cids_in_bundles,
        area=AREA,
        rule="an edge has the same nonce in a bundle and alone",
        scenario=WEAVING,
        checker="edge batches",
        within=10,
        quick=False,
    ),
    Mutant(
        broken=spends_whole_deadline_on_a_bundle,
        area=AREA,
        rule="a bundle leaves time to retry its edges individually",
        scenario=Everywhere(lose_a_participant),
        checker="schedule",
        first=1,
        within=3,
    ),
    Mutant(
        broken=forgets_undecided_bundles,
        area=AREA,
        rule="edges of an undecided bundle have an unknown outcome",
        scenario=Everywhere(commit_and_hear_nothing),
        checker="schedule",
        within=3,
    ),
]
