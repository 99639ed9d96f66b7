"""Mutants that let an ordinary operation widen access. Generated histories must detect them."""

import pytest

from cluster_core.catalog import aliases
from cluster_core.catalog.access import credential_table, effective
from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.credentials import ActionRule
from cluster_core.jobs.ingest import planning, revocations
from cluster_core.jobs.standby import driver, standby
from tests.simulation.mutants.hunt import Break, Mutant
from tests.simulation.schedules.access_histories import run_seed

__all__ = ["MUTANTS"]


def restores_into_an_open_cluster(patch: pytest.MonkeyPatch) -> None:
    """A restore brings the backup's credentials only on request."""

    async def never(*_: object) -> bool:
        return False

    patch.setattr(planning.RestorePlanner, "_would_expose", never)


def restores_the_roles_of_the_moment(patch: pytest.MonkeyPatch) -> None:
    """A restore ignores the revocations of roles and grants that came after its moment."""
    patch.setattr(revocations, "common_accounts", lambda earlier, later: earlier)


def fails_back_with_old_credentials(patch: pytest.MonkeyPatch) -> None:
    """A former primary learns of its successor's removals in none of the three ways."""
    patch.setattr(standby, "disown", lambda *_: None)
    patch.setattr(driver, "restrict", lambda *_: None)
    patch.setattr(CredentialTable, "removed_labels", lambda self: [])


def opens_the_past_to_every_role(patch: pytest.MonkeyPatch) -> None:
    """A rule on a label keeps nobody out of a copy of the past."""
    for module in (planning, credential_table):
        patch.setattr(module, "denials_for_past", lambda accounts, sources: [])


def switches_away_from_denials(patch: pytest.MonkeyPatch) -> None:
    """The switch of an alias is never refused."""
    patch.setattr(aliases, "require_same_denials", lambda *_, **__: None)


def lets_a_denial_wake_a_grant(patch: pytest.MonkeyPatch) -> None:
    """A restricted reader's ``WRITE`` counts only beside a finer rule, which may be a denial."""
    in_database = effective.in_database

    def with_dormant_write(rules: set[ActionRule]) -> object:
        is_awake = any(rule.action in effective.FINE_WRITES for rule in rules)
        if is_awake or "read" in in_database(rules).permissions:
            return in_database(rules)
        return in_database({rule for rule in rules if rule.is_denial or rule.action != "write"})

    patch.setattr(effective, "in_database", with_dormant_write)


def _mutant(broken: Break, rule: str, first: int, message: str = "access has widened") -> Mutant:
    return Mutant(
        broken=broken,
        area="Denials",
        rule=rule,
        scenario=run_seed,
        checker="access bounds",
        message=message,
        first=first,
        within=60,
        quick=False,
    )


MUTANTS = [
    _mutant(
        restores_into_an_open_cluster, "a restore opens no data to everybody", 16, "anybody may"
    ),
    _mutant(restores_the_roles_of_the_moment, "a restore undoes no revocation", 31),
    _mutant(fails_back_with_old_credentials, "a failback undoes no removal", 37),
    _mutant(opens_the_past_to_every_role, "a copy shows nothing that its source hides", 51),
    _mutant(switches_away_from_denials, "an alias switch lifts no denial", 23, "is lifted"),
    _mutant(lets_a_denial_wake_a_grant, "a denial gives nothing", 5),
]
