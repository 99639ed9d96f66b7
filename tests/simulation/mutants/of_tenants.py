"""Mutants that let one database reach the groups of another."""

from collections.abc import Mapping
from typing import Any

import pytest

from cluster_core.coordinator.read.snapshot_runner import SnapshotRunner
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders
from cluster_core.replication.router import Router
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules.tenants import place_vertices

__all__ = ["MUTANTS"]


def counts_confirmed_groups(patch: pytest.MonkeyPatch) -> None:
    """Rounds report the groups of all databases, and a snapshot needs only enough of them."""
    renew = ConfirmedLeaders._renew

    def of_all(self: ConfirmedLeaders, version: int) -> None:
        self._groups = range(16)  # more than the run has
        renew(self, version)
        replicas = self._router.host.replicas
        self.led = [replicas[here.group] for here in self.table if here.leads and here.group]

    def by_count(self: SnapshotRunner, answers: Mapping[str, Any]) -> Any:
        confirmed = self._leaders.confirmed({node: it.version for node, it in answers.items()})
        own = {group: leader for group, leader in confirmed.items() if group in self._groups}
        return own if len(confirmed) >= len(self._groups) else None

    patch.setattr(ConfirmedLeaders, "_renew", of_all)
    patch.setattr(SnapshotRunner, "_verdict", by_count)


def places_vertices_in_other_databases(patch: pytest.MonkeyPatch) -> None:
    """A new vertex may go to any partition that its server leads."""

    def led_here(self: Router) -> list[int]:
        replicas = sorted(self.host.replicas.items())
        return [group for group, replica in replicas if group and replica.evaluation is not None]

    patch.setattr(Router, "led_here", led_here)


MUTANTS = [
    Mutant(
        broken=counts_confirmed_groups,
        area="Databases",
        rule="a snapshot has the leader of each of its own groups, which no other replaces",
        scenario=Whole(Plan(seconds=3, clients=2, bank_clients=2, tenant=True, chaos=False)),
        checker="neighbour",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=places_vertices_in_other_databases,
        area="Databases",
        rule="a vertex is placed in a partition of its own database",
        scenario=Everywhere(place_vertices),
        checker="schedule",
        message="of another database",
        within=3,
        quick=False,
    ),
]
