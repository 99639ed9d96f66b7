"""Mutants of database aliases."""

import pytest

from cluster_core.catalog.access import credential_table
from cluster_core.catalog.aliases import Aliases
from cluster_core.catalog.databases import Databases
from cluster_core.coordinator.read.alias_floor import AliasFloor
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules import aliases
from tests.simulation.schedules.databases import ONE_PARTITION

__all__ = ["MUTANTS"]


def resolves_an_alias_locally(patch: pytest.MonkeyPatch) -> None:
    """A server catches up only for a name that it does not know."""
    patch.setattr(Aliases, "may_be_alias", lambda self, name: name not in self.known)


def overlooks_a_proposed_alias(patch: pytest.MonkeyPatch) -> None:
    """The creation and the drop of a database see only the applied aliases."""
    patch.setattr(
        Databases, "aliases", lambda self: self._credentials.principals().aliases.values()
    )


def overlooks_a_proposed_database(patch: pytest.MonkeyPatch) -> None:
    """An alias is validated against the applied databases."""

    async def at_once(self: Aliases) -> object:
        return self._validate

    patch.setattr(Aliases, "_validator", at_once)


def reads_before_a_switch(patch: pytest.MonkeyPatch) -> None:
    """A stale read through an alias takes any closed snapshot of the target."""

    async def no_floor(self: AliasFloor, deadline: float) -> int:
        return 0

    patch.setattr(AliasFloor, "timestamp", no_floor)


def overlooks_a_switch_and_back(patch: pytest.MonkeyPatch) -> None:
    """A server keeps its floor while the aliases look the same."""
    patch.setattr(
        credential_table,
        "_may_switch_aliases",
        lambda before, after: before.accounts.aliases != after.accounts.aliases,
    )


MUTANTS = [
    *(
        Mutant(
            broken=broken,
            area="Databases",
            rule=rule,
            scenario=Everywhere(aliases.read_after_a_switch, ONE_PARTITION),
            checker="alias contents",
            within=3,
            quick=broken is reads_before_a_switch,
        )
        for broken, rule in (
            (reads_before_a_switch, "a read through an alias never precedes its switch"),
            (overlooks_a_switch_and_back, "a skipped version of the aliases counts as a switch"),
        )
    ),
    Mutant(
        broken=resolves_an_alias_locally,
        area="Databases",
        rule="a server catches up before it resolves an alias",
        scenario=Everywhere(aliases.switch_beside_a_lagging_server, ONE_PARTITION),
        checker="alias order",
        within=1,
    ),
    *(
        Mutant(
            broken=broken,
            area="Databases",
            rule=rule,
            scenario=Everywhere(aliases.race_with_database_commands, ONE_PARTITION),
            checker="schedule",
            message="an alias conflicts",
            within=5,
            quick=False,
        )
        for broken, rule in (
            (overlooks_a_proposed_alias, "a command on a database sees every proposed alias"),
            (overlooks_a_proposed_database, "a command on an alias sees every proposed database"),
        )
    ),
]
