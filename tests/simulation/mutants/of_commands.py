"""Mutants of schema and administration commands in transactions."""

from typing import Any

import pytest
from msgspec.structs import replace

from cluster_core.catalog import journal
from cluster_core.catalog.access.credential_table import CredentialTable, Swap
from cluster_core.catalog.database_batches import DatabaseBatches
from cluster_core.catalog.schema.index_batches import IndexBatches
from cluster_core.coordinator.statements.execution.services.staged_schema import StagedSchema
from cluster_core.jobs.backup import definitions
from tests.simulation.harness.pair import in_pair
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules import commands, provisional_constraints
from tests.simulation.schedules.databases import ONE_PARTITION

__all__ = ["MUTANTS"]


def commits_schema_commands_singly(patch: pytest.MonkeyPatch) -> None:
    """Each change of the schema has a log entry of its own."""
    patch.setattr(StagedSchema, "_commit_together", StagedSchema._commit_singly)


def commits_accounts_before_databases(patch: pytest.MonkeyPatch) -> None:
    """The accounts have a log entry of their own."""
    commit = DatabaseBatches.commit

    async def apart(self: DatabaseBatches, batch: Any, deadline: float) -> bool:
        swap = batch.swap
        await self._credentials.swap(
            Swap(swap.version, swap.accounts.without_database("crm0")), deadline
        )
        return await commit(self, batch, deadline)

    patch.setattr(DatabaseBatches, "commit", apart)


def keeps_orphaned_constraints(patch: pytest.MonkeyPatch) -> None:
    """The leader never asks whether the commit of a provisional constraint is still running."""

    async def nothing(self: IndexBatches) -> None:
        pass

    patch.setattr(IndexBatches, "_drop_orphans", nothing)


def overwrites_concurrent_accounts(patch: pytest.MonkeyPatch) -> None:
    """The leader takes the accounts of a batch, whatever version they are based on."""
    patch.setattr(CredentialTable, "accepts", lambda self, evaluation, swap: True)


def copies_provisional_constraints(patch: pytest.MonkeyPatch) -> None:
    """A backup or clone takes each constraint that is built, also before its commit."""
    since = definitions._in_effect_since
    patch.setattr(
        definitions, "_in_effect_since", lambda index, at: since(replace(index, builder=None), at)
    )


def drops_a_replaced_constraint_early(patch: pytest.MonkeyPatch) -> None:
    """A standby that lags drops a constraint before it has the replacement."""
    patch.setattr(journal, "dropped_at", lambda *_: [])


MUTANTS = [
    *(
        Mutant(
            broken=broken,
            area="Transactions",
            rule=rule,
            scenario=Everywhere(schedule, ONE_PARTITION),
            checker="schedule",
            message="its source never had",
            within=1,
            quick=False,
        )
        for broken, rule, schedule in (
            (
                copies_provisional_constraints,
                "a copy has no provisional constraint",
                provisional_constraints.clone_during_the_build,
            ),
            (
                drops_a_replaced_constraint_early,
                "a standby replaces a constraint in one step",
                in_pair(provisional_constraints.follow_during_the_build),
            ),
        )
    ),
    *(
        Mutant(
            broken=broken,
            area="Transactions",
            rule=rule,
            scenario=Everywhere(schedule, ONE_PARTITION),
            checker="command atomicity",
            within=1,
        )
        for broken, rule, schedule in (
            (
                commits_schema_commands_singly,
                "the schema commands of a transaction commit in one entry",
                commands.commit_and_roll_back,
            ),
            (
                commits_accounts_before_databases,
                "the administration commands of a transaction commit in one entry",
                commands.commit_and_roll_back,
            ),
            (
                keeps_orphaned_constraints,
                "a provisional constraint ends with its commit",
                commands.crash_after_building,
            ),
        )
    ),
    Mutant(
        broken=overwrites_concurrent_accounts,
        area="Transactions",
        rule="of two conflicting commands only one commits",
        scenario=Everywhere(commands.race_with_other_commands, ONE_PARTITION),
        checker="schedule",
        message="CREATE ROLE taken",
        within=5,
        quick=False,
    ),
]
