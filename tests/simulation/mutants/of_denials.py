"""Mutants that lose a denial, and so open data."""

from typing import Any

import pytest
from msgspec.structs import replace

from cluster_core.catalog.access import credential_table
from cluster_core.catalog.credentials import Accounts
from cluster_core.jobs.ingest import planning
from cluster_core.jobs.standby import mirrors, primary
from tests.simulation.harness.pair import in_pair
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import denials

__all__ = ["MUTANTS"]


def drops_denials_with_their_database(patch: pytest.MonkeyPatch) -> None:
    """``DROP DATABASE`` revokes all rules."""

    def without_rules(self: Accounts, name: str) -> Accounts:
        return replace(self, roles=tuple(replace(role, rules=()) for role in self.roles))

    patch.setattr(Accounts, "without_database", without_rules)


def clones_without_current_denials(patch: pytest.MonkeyPatch) -> None:
    """A clone gets only the denials that were known when it was requested."""
    patch.setattr(credential_table, "denials_for_copy", lambda accounts, source, copy: set())


def restores_denials_under_the_old_name(patch: pytest.MonkeyPatch) -> None:
    """A backup's denials keep naming the original of a copy."""
    for_copy = planning.denials_for_copy
    patch.setattr(
        planning,
        "denials_for_copy",
        lambda accounts, source, copy: for_copy(accounts, source, source),
    )


def prefers_a_role_without_its_denials(patch: pytest.MonkeyPatch) -> None:
    """An existing role stays as it is, although its namesake in the backup has denials."""
    patch.setattr(credential_table, "united", lambda accounts, denials: accounts)


def prefers_a_user_without_its_denials(patch: pytest.MonkeyPatch) -> None:
    """An existing user displaces a restricted one."""
    patch.setattr(planning, "lost_memberships", lambda source, target, denials: iter(()))


def sends_rules_to_an_older_standby(patch: pytest.MonkeyPatch) -> None:
    """A primary serves a standby of any cluster version."""
    patch.setattr(primary, "_require_supported", lambda asked: None)


def mirrors_a_clone_before_its_denials(patch: pytest.MonkeyPatch) -> None:
    """A standby copies every listed database at once."""
    patch.setattr(mirrors.Mirrors, "_protected", lambda self, listing, primary: listing)


def _mutant(broken: Break, rule: str, schedule: Any, message: str = "a denial is lost") -> Mutant:
    scenario = Everywhere(schedule, config=denials.CONFIG)
    return Mutant(
        broken=broken,
        area="Denials",
        rule=rule,
        scenario=scenario,
        checker="schedule",
        message=message,
        within=2,
        quick=False,
    )


MUTANTS = [
    _mutant(
        drops_denials_with_their_database, "a denial outlasts its database", denials.drop_and_create
    ),
    _mutant(
        clones_without_current_denials,
        "a clone opens with the denials of its source",
        denials.clone_an_earlier_backup,
    ),
    _mutant(
        restores_denials_under_the_old_name,
        "a database has the denials of its backup under any name",
        denials.restore_elsewhere_under_another_name,
    ),
    _mutant(
        prefers_a_role_without_its_denials,
        "a restore unites the denials of namesake roles",
        denials.restore_over_namesakes,
    ),
    _mutant(
        prefers_a_user_without_its_denials,
        "a restore is refused if a namesake user would escape a denial",
        denials.restore_over_namesakes,
        "not refused",
    ),
    _mutant(
        sends_rules_to_an_older_standby,
        "a standby that would ignore rules is refused",
        in_pair(denials.follow_upgrade_and_switch),
        "not refused",
    ),
    _mutant(
        mirrors_a_clone_before_its_denials,
        "a standby copies a database only once it has the denials on it",
        in_pair(denials.clone_while_the_standby_is_stalled),
    ),
]
