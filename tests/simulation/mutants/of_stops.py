"""Mutants of the quorum guard."""

import pytest

from cluster_core.server import quorum_guard
from cluster_core.server.quorum_guard import QuorumGuard
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.steps import TWO_PARTITIONS
from tests.simulation.schedules.stops import stop_beside_a_restart, stop_together

__all__ = ["MUTANTS"]


def offers_replicas_while_asking(patch: pytest.MonkeyPatch) -> None:
    """A stopping server offers its replicas until it has decided to leave."""
    obstacle = QuorumGuard._obstacle

    async def still_offering(self: QuorumGuard) -> str | None:
        self._is_backing_off = True
        found = await obstacle(self)
        self._is_backing_off = False
        return found

    patch.setattr(QuorumGuard, "_obstacle", still_offering)


def offers_lagging_replicas(patch: pytest.MonkeyPatch) -> None:
    """A restarted server offers its replicas as soon as it is connected."""
    patch.setattr(quorum_guard, "is_catching_up", lambda node, group: False)


MUTANTS = [
    Mutant(
        broken=offers_replicas_while_asking,
        area="Availability",
        rule="servers that stop together leave a majority",
        scenario=Everywhere(stop_together, TWO_PARTITIONS),
        checker="schedule",
        message="lost its majority",
        within=10,
    ),
    Mutant(
        broken=offers_lagging_replicas,
        area="Availability",
        rule="a stopping server counts only replicas that have caught up",
        scenario=Everywhere(stop_beside_a_restart, TWO_PARTITIONS),
        checker="schedule",
        message="before it has caught up",
        within=3,
    ),
]
