"""Mutants of standby replication, recovery and repair in clusters with several databases."""

from typing import Any

import pytest
from msgspec.structs import replace

from cluster_core.jobs.disaster_recovery import planning
from cluster_core.jobs.standby import databases, mirrors
from cluster_core.jobs.standby.listing import Listing
from cluster_core.server.repair import Replacements
from tests.simulation.harness.pair import in_pair
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import recovered_databases, standby_databases
from tests.simulation.schedules.steps import TWO_PARTITIONS

__all__ = ["MUTANTS"]


def skips_changes_as_quiet(patch: pytest.MonkeyPatch) -> None:
    """A standby advances a database without a window, although it has been written."""
    listed = Listing._listed
    patch.setattr(Listing, "_listed", lambda *seen: replace(listed(*seen), quiet_since=0))


def keeps_the_mirror_of_a_restored_database(patch: pytest.MonkeyPatch) -> None:
    """A standby goes on following a database whose past a restore has rewritten."""
    patch.setattr(mirrors, "_is_overtaken", lambda *_: False)


def switches_over_with_a_database_behind(patch: pytest.MonkeyPatch) -> None:
    """A standby takes over once ``neo4j`` has reached the fence."""
    patch.setattr(mirrors._Mirror, "has_all_until", lambda *_: True)


def fences_only_the_default_database(patch: pytest.MonkeyPatch) -> None:
    """The other databases of a fenced primary keep taking writes."""
    aligned = databases._aligned

    def unfenced(cluster: Any, *seen: Any) -> Any:
        state, mode = aligned(cluster, *seen)
        return state, None if cluster.state == "fencing" else mode

    patch.setattr(databases, "_aligned", unfenced)


def keeps_a_partial_copy_after_promotion(patch: pytest.MonkeyPatch) -> None:
    """A promotion leaves a database behind that can never be completed."""
    aligned = databases._aligned

    def kept(cluster: Any, before: Any, *seen: Any) -> Any:
        state, mode = aligned(cluster, before, *seen)
        return before if state.state == "emptying" else state, mode

    patch.setattr(databases, "_aligned", kept)


def recovers_only_the_default_database(patch: pytest.MonkeyPatch) -> None:
    """The other databases keep their lost founders."""
    patch.setattr(planning, "_refounded", lambda row, *_: row)


def repairs_without_asking_other_databases(patch: pytest.MonkeyPatch) -> None:
    """A damaged store is given up if the partitions of ``neo4j`` have quorums without it."""
    has_quorum = Replacements._has_quorum

    async def assumed(self: Replacements, group: int, deadline: float) -> bool:
        return group > TWO_PARTITIONS.partition_count or await has_quorum(self, group, deadline)

    patch.setattr(Replacements, "_has_quorum", assumed)


def _of_standby(broken: Break, rule: str, schedule: Any) -> Mutant:
    scenario = Everywhere(in_pair(schedule), TWO_PARTITIONS, nodes=1)
    return Mutant(
        broken=broken,
        area="Standby",
        rule=rule,
        scenario=scenario,
        checker="schedule",
        within=3,
        quick=False,
    )


MUTANTS = [
    _of_standby(
        skips_changes_as_quiet,
        "only a database without new log entries advances without a window",
        standby_databases.follow_quiet_and_stalled_databases,
    ),
    _of_standby(
        keeps_the_mirror_of_a_restored_database,
        "a restored database is copied again",
        standby_databases.follow_a_restore,
    ),
    _of_standby(
        switches_over_with_a_database_behind,
        "a switchover waits until every database has reached the fence",
        standby_databases.switch_while_a_database_is_behind,
    ),
    _of_standby(
        fences_only_the_default_database,
        "a fence covers every database",
        standby_databases.promote_during_a_copy,
    ),
    _of_standby(
        keeps_a_partial_copy_after_promotion,
        "a promotion drops a database that is still being copied",
        standby_databases.promote_during_a_copy,
    ),
    Mutant(
        broken=recovers_only_the_default_database,
        area="Recovery",
        rule="every database is founded again on the survivors",
        scenario=Everywhere(recovered_databases.lose_a_majority_of_all_databases, TWO_PARTITIONS),
        checker="voters remember",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=repairs_without_asking_other_databases,
        area="Damaged stores",
        rule="a store is given up only if every database has a quorum without it",
        scenario=Everywhere(
            recovered_databases.repair_a_store_with_several_databases, TWO_PARTITIONS, nodes=5
        ),
        checker="schedule",
        within=3,
        quick=False,
    ),
]
