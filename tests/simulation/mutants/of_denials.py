"""Mutants that lose a denial, and so open data."""

from typing import Any

import pytest
from msgspec.structs import replace

from cluster_core.catalog.access import common_rights, credential_table
from cluster_core.catalog.access import denials as denial_rules
from cluster_core.catalog.credentials import Accounts
from cluster_core.common.config import ClusterConfig
from cluster_core.jobs.ingest import planning
from cluster_core.jobs.standby import mirrors, primary
from tests.simulation.harness.pair import in_pair
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import denials, restored_access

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
    for module in (credential_table, denial_rules):
        patch.setattr(module, "united", lambda accounts, denials: accounts)


def prefers_a_user_without_its_denials(patch: pytest.MonkeyPatch) -> None:
    """An existing user displaces a restricted one."""
    patch.setattr(planning, "lost_memberships", lambda source, target, denials: iter(()))


def sends_rules_to_an_older_standby(patch: pytest.MonkeyPatch) -> None:
    """A primary serves a standby of any cluster version."""
    patch.setattr(primary, "_require_supported", lambda asked: None)


def mirrors_a_clone_before_its_denials(patch: pytest.MonkeyPatch) -> None:
    """A standby copies every listed database at once."""
    patch.setattr(mirrors.Mirrors, "_protected", lambda self, listing, primary: listing)


def lifts_denials_with_a_revoked_role(patch: pytest.MonkeyPatch) -> None:
    """A restored user has only the denials of the roles that it keeps."""
    patch.setattr(common_rights, "_remainder", lambda held, earlier, later, homes: frozenset())


def ignores_grants_on_labels(patch: pytest.MonkeyPatch) -> None:
    """Only a denial on a label keeps its role out of a copy of the past."""
    rules_of = denial_rules.rules_of
    patch.setattr(
        denial_rules, "rules_of", lambda role: {it for it in rules_of(role) if it.is_denial}
    )


def bars_by_the_rules_of_the_request(patch: pytest.MonkeyPatch) -> None:
    """A rule on a label counts only if it existed when the copy began."""
    patch.setattr(credential_table, "denials_for_past", lambda accounts, sources: [])


def bars_after_every_recovery(patch: pytest.MonkeyPatch) -> None:
    """The newest backup of a cluster counts as the past."""
    newest = planning._Newest
    patch.setattr(planning, "_Newest", lambda backup, is_damaged: newest(backup, True))


def _mutant(
    broken: Break,
    rule: str,
    schedule: Any,
    message: str = "a denial is lost",
    config: ClusterConfig = denials.CONFIG,
) -> Mutant:
    scenario = Everywhere(schedule, config=config)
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
    _mutant(
        lifts_denials_with_a_revoked_role,
        "a role that a restore takes from a user leaves its denials",
        restored_access.restore_before_revocations,
        config=restored_access.OPEN,
    ),
    _mutant(
        ignores_grants_on_labels,
        "a grant on a label keeps its role out of a copy of the past",
        restored_access.clone_the_past,
        "old labels are exposed",
        restored_access.OPEN,
    ),
    _mutant(
        bars_by_the_rules_of_the_request,
        "the rules at its opening decide who may enter a copy of the past",
        restored_access.clone_the_past,
        "old labels are exposed",
        restored_access.OPEN,
    ),
    _mutant(
        bars_after_every_recovery,
        "the recovery of a cluster from its newest backup locks nobody out",
        restored_access.recover_a_cluster_with_label_rules,
        "locks out",
        restored_access.OPEN,
    ),
]
