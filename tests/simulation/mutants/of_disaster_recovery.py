"""Mutants of disaster recovery after quorum loss."""

from typing import Any

import pytest

from cluster_core.jobs.disaster_recovery import planning
from cluster_core.jobs.disaster_recovery.catalog_state import Pairs, carried_over
from cluster_core.jobs.disaster_recovery.survivors import SurvivingGroup
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.txn import participant
from cluster_core.txn.edge_repair import EdgeRepair
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.disaster_recovery import (
    lose_a_majority,
    lose_a_partition,
    lose_the_last_resolutions,
    lose_the_last_segments,
)
from tests.simulation.schedules.large_transactions import SEGMENTED
from tests.simulation.schedules.steps import TWO_PARTITIONS

__all__ = ["MUTANTS"]


def keeps_the_cluster_id(patch: pytest.MonkeyPatch) -> None:
    """The survivors keep the old cluster id, so abandoned servers can connect to them.

    With the two clusters mixed, a new server cannot join.
    """
    patch.setattr(planning, "_cluster_id", lambda old, *_: old.cluster_id)


def reuses_replica_ids(patch: pytest.MonkeyPatch) -> None:
    """The new cluster numbers replicas from 1, reusing ids that appear in the logs."""
    patch.setattr(SurvivingGroup, "next_id", 1)


def keeps_stale_placement_tables(patch: pytest.MonkeyPatch) -> None:
    """Recovery carries over the meta group's old placement tables."""

    def with_tables(before: Pairs, initial_cluster: InitialCluster, built: Any) -> Pairs:
        tables = [pair for pair in before if pair[0][2:3] == keys.PLACEMENT]
        return [*carried_over(before, initial_cluster, built), *tables]

    patch.setattr(planning, "carried_over", with_tables)


def skips_edge_repair(patch: pytest.MonkeyPatch) -> None:
    """Edge repair reports each partition as complete without scanning it."""

    async def glance(
        self: EdgeRepair, replica: Replica, evaluation: Evaluation, table: bytes
    ) -> bool:
        return False

    patch.setattr(EdgeRepair, "_walk", glance)


def commits_incomplete_shares(patch: pytest.MonkeyPatch) -> None:
    """A partition commits the segments that it has, although the later ones were lost."""
    patch.setattr(participant, "is_complete", lambda _: True)


def forgets_the_outcome_of_a_share(patch: pytest.MonkeyPatch) -> None:
    """A partition that has committed some segments aborts the rest if the record is gone."""
    outcome = participant._outcome_of_share
    patch.setattr(
        participant,
        "_outcome_of_share",
        lambda segments, stored, commit: commit and outcome(segments, stored, commit),
    )


MUTANTS = [
    Mutant(
        broken=commits_incomplete_shares,
        area="Recovery",
        rule="a partition commits segments only if it has them all",
        scenario=Everywhere(lose_the_last_segments, SEGMENTED),
        checker="schedule",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=forgets_the_outcome_of_a_share,
        area="Recovery",
        rule="a partition resolves all segments as it resolved the first",
        scenario=Everywhere(lose_the_last_resolutions, SEGMENTED),
        checker="segment atomicity",
        within=3,
    ),
    Mutant(
        broken=keeps_the_cluster_id,
        area="Recovery",
        rule="a recovery creates a new cluster that old servers cannot join",
        scenario=Everywhere(lose_a_majority),
        checker="liveness",
        message=r"node\d ready",
        first=1,
        within=3,
        quick=False,
    ),
    Mutant(
        broken=reuses_replica_ids,
        area="Recovery",
        rule="new replica ids exceed all that any survivor has seen",
        scenario=Everywhere(lose_a_partition, config=TWO_PARTITIONS, nodes=5),
        checker="voters remember",
        within=3,
    ),
    Mutant(
        broken=keeps_stale_placement_tables,
        area="Recovery",
        rule="placement is rebuilt from the survivors' replicas",
        scenario=Everywhere(lose_a_majority),
        checker="placement origin",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=skips_edge_repair,
        area="Recovery",
        rule="an edge with one lost half is restored or deleted",
        scenario=Everywhere(lose_a_majority, nodes=5),
        checker="transaction atomicity",
        first=1,
        within=12,
        quick=False,
    ),
]
