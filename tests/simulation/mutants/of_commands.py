"""Mutants of schema and administration commands in transactions."""

from typing import Any

import pytest

from cluster_core.catalog.access.credential_table import CredentialTable, Swap
from cluster_core.catalog.database_batches import DatabaseBatches
from cluster_core.catalog.schema.index_batches import IndexBatches
from cluster_core.coordinator.statements.execution.services.staged_schema import StagedSchema
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules import commands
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


MUTANTS = [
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
