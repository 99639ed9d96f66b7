"""Mutants of the backup and restore of several databases."""

from copy import copy
from functools import partial
from typing import Any, Final

import pytest

from cluster_core.catalog import journal
from cluster_core.common.partitions import Partitions
from cluster_core.jobs.archive.chains import Chain
from cluster_core.jobs.backup import runner
from cluster_core.jobs.backup.sources import Source, online
from cluster_core.jobs.ingest.new_databases import NewDatabases
from cluster_core.jobs.ingest.partitions import IngestPartitions
from cluster_core.jobs.ingest.planning import RestorePlanner
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import database_backups as schedules
from tests.simulation.schedules.databases import ONE_PARTITION
from tests.simulation.schedules.definitions import change_definitions_between_backups

__all__ = ["MUTANTS"]

_CONTENTS: Final = "database contents"


def leaves_a_database_out_of_a_backup(patch: pytest.MonkeyPatch) -> None:
    """A backup covers only the default database."""
    patch.setattr(runner, "online", lambda *arguments: online(*arguments)[:1])


def saves_a_new_database_only_as_of_the_end(patch: pytest.MonkeyPatch) -> None:
    """A database that is new to a chain is saved only as of the increment's end."""
    patch.setattr(Source, "first_parts", lambda self, after, upto: (self.part(None, upto),))


def backs_up_a_dropped_database_in_part(patch: pytest.MonkeyPatch) -> None:
    """A manifest lists a database whose partitions were not all copied."""

    def all_parts(self: runner.BackupRunner, parts: Any, copied: Any) -> Any:
        remaining = iter(copied)
        return [(part, [next(remaining) for _ in range(part.partition_count)]) for part in parts]

    patch.setattr(runner.BackupRunner, "_finished", all_parts)


def restores_into_the_groups_of_another_database(patch: pytest.MonkeyPatch) -> None:
    """A restore takes relative partition numbers for cluster-wide ones."""
    create = IngestPartitions.__init__

    def unscoped(self: IngestPartitions, router: Any, clock: Any) -> None:
        wide = copy(router.for_catalog())
        wide.rpc, wide.partitions = router.rpc, Partitions(0, router.partitions.count)
        create(self, wide, clock)

    patch.setattr(IngestPartitions, "__init__", unscoped)


def leaves_a_database_out_of_a_restore(patch: pytest.MonkeyPatch) -> None:
    """The restore of a cluster skips the last database."""
    names = Chain.databases
    plan = RestorePlanner.of_cluster

    async def without_the_last(self: RestorePlanner, *arguments: Any, **named: Any) -> Any:
        with pytest.MonkeyPatch.context() as meanwhile:
            meanwhile.setattr(Chain, "databases", lambda chain: names(chain)[:-1])
            return await plan(self, *arguments, **named)

    patch.setattr(RestorePlanner, "of_cluster", without_the_last)


def keeps_the_database_of_an_abandoned_restore(patch: pytest.MonkeyPatch) -> None:
    """A restore that is given up publishes its database instead of dropping it."""
    patch.setattr(NewDatabases, "discard", NewDatabases.publish)


def forgets_dropped_indexes(patch: pytest.MonkeyPatch) -> None:
    """The journal has no entry for a dropped index."""
    record = journal.record_indexes

    def declared_only(*arguments: Any, are_dropped: bool) -> None:
        if not are_dropped:
            record(*arguments, are_dropped=False)

    patch.setattr(journal, "record_indexes", declared_only)


def trims_the_journal_before_it_is_saved(patch: pytest.MonkeyPatch) -> None:
    """The journal is trimmed up to the present, not up to the backups' pin."""
    keep = journal.keep
    patch.setattr(
        journal, "keep", lambda draft, meta, needed: keep(draft, meta, needed and draft.timestamp)
    )


def _mutant(broken: Break, rule: str, schedule: Any, **fields: Any) -> Mutant:
    return Mutant(
        broken=broken,
        area="Backups of several databases",
        rule=rule,
        scenario=Everywhere(schedule, config=ONE_PARTITION),
        **({"checker": _CONTENTS, "within": 3, "quick": False} | fields),
    )


MUTANTS = [
    _mutant(
        leaves_a_database_out_of_a_backup,
        "a backup has every database that is online",
        schedules.a_chain_outlives_its_databases,
        message="the backup lacks",
    ),
    _mutant(
        saves_a_new_database_only_as_of_the_end,
        "an increment covers a new database from its first moment",
        schedules.a_chain_outlives_its_databases,
        message="the backup lacks",
    ),
    _mutant(
        backs_up_a_dropped_database_in_part,
        "a database that is dropped during a backup is left out",
        schedules.drop_during_a_backup,
        message="the backup also has",
    ),
    _mutant(
        restores_into_the_groups_of_another_database,
        "a restore writes only to the groups of its database",
        partial(schedules.clone_under_crashes, crashes=0, count=1),
        message="neo4j has [0-9]+ foreign",
    ),
    _mutant(
        leaves_a_database_out_of_a_restore,
        "the restore of a cluster brings back every database",
        partial(schedules.restore_all_under_crashes, crashes=0),
        message="the cluster lacks",
    ),
    _mutant(
        keeps_the_database_of_an_abandoned_restore,
        "a restore that is given up drops the database that it created",
        schedules.give_up_under_crashes,
        checker="schedule",
        message="the restore stays emptying",
    ),
    _mutant(
        forgets_dropped_indexes,
        "a backup has the indexes of every moment that it covers",
        change_definitions_between_backups,
        checker="schedule",
        message="the definitions of another",
    ),
    _mutant(
        trims_the_journal_before_it_is_saved,
        "a change of a definition is kept until a backup has it",
        change_definitions_between_backups,
        checker="schedule",
        message="the definitions of another",
    ),
]
