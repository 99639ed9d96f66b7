"""Mutants of database aliases."""

from __future__ import annotations

import pytest

from cluster_core.catalog.aliases import Aliases
from cluster_core.catalog.databases import Databases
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


MUTANTS = [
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
