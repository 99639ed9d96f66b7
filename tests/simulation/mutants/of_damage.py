"""Mutants of the rules for repairing a damaged store."""

import pytest

from cluster_core.catalog.servers.identity import Identity
from cluster_core.server.repair import Replacements, StoreRepair
from cluster_core.topology.membership.members import MemberList
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.damage import (
    damage_the_last_two_copies,
    damage_the_server_that_began_alone,
    lose_the_log_of_a_majority_member,
    start_the_damaged_store_again,
)

__all__ = ["MUTANTS"]


async def _at_once(*_):
    pass


def repairs_without_asking(patch: pytest.MonkeyPatch) -> None:
    """A server gives up its damaged store without the consent of a majority."""
    patch.setattr(StoreRepair, "approval", _at_once)


def keeps_the_damaged_store_id(patch: pytest.MonkeyPatch) -> None:
    """The empty store takes the id of the damaged one, and votes in its place."""
    load, quarantine, old_ids = Identity.load.__func__, StoreRepair.quarantine, {}

    def remember(self):
        old_ids[self._name] = self._damaged.store_id
        quarantine(self)

    async def load_as_before(cls, engine, name, random):
        identity = await load(cls, engine, name, random)
        identity.store_id = old_ids.get(name, identity.store_id)
        return identity

    patch.setattr(StoreRepair, "approval", _at_once)
    patch.setattr(StoreRepair, "quarantine", remember)
    patch.setattr(Identity, "load", classmethod(load_as_before))


def trusts_the_meta_quorum(patch: pytest.MonkeyPatch) -> None:
    """A quorum of the meta group is assumed to imply a quorum of every partition."""
    patch.setattr(Replacements, "_require_quorums_without", _at_once)


def replaces_by_name(patch: pytest.MonkeyPatch) -> None:
    """A report of damage is applied to the member that has the name now."""
    lose = MemberList.lose_to_damage

    def by_name(self, name, store_id, damage):
        return lose(self, name, self.named(name).store_id, damage)

    patch.setattr(MemberList, "lose_to_damage", by_name)


def forgets_its_cluster(patch: pytest.MonkeyPatch) -> None:
    """After a quarantine, the empty store knows only the peers on its command line."""
    patch.setattr(StoreRepair, "rejoin_as", lambda self, own: (own, [*self._peers]))


MUTANTS = [
    Mutant(
        broken=repairs_without_asking,
        area="Damaged stores",
        rule="a damaged store is kept until a healthy majority has agreed to replace it",
        scenario=Everywhere(lose_the_log_of_a_majority_member),
        checker="schedule",
        within=2,
    ),
    Mutant(
        broken=keeps_the_damaged_store_id,
        area="Damaged stores",
        rule="a server that may have lost acknowledged state never votes as the same member",
        scenario=Everywhere(lose_the_log_of_a_majority_member),
        checker="clock monotonicity",
        within=2,
    ),
    Mutant(
        broken=trusts_the_meta_quorum,
        area="Damaged stores",
        rule="every partition of a damaged store has a quorum without it before it is given up",
        scenario=Everywhere(damage_the_last_two_copies, nodes=5),
        checker="schedule",
        within=2,
        quick=False,
    ),
    Mutant(
        broken=replaces_by_name,
        area="Damaged stores",
        rule="a report of damage names a store, and never affects its successor",
        scenario=Everywhere(start_the_damaged_store_again),
        checker="schedule",
        within=2,
    ),
    Mutant(
        broken=forgets_its_cluster,
        area="Damaged stores",
        rule="the store that replaces a damaged one never creates a cluster",
        scenario=Everywhere(damage_the_server_that_began_alone),
        checker="schedule",
        within=2,
    ),
]
