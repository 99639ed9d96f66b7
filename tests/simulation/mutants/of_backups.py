"""Mutants of backups and of the pins that protect their history from garbage collection."""

from collections.abc import Callable, Coroutine
from typing import Any, Final

import pytest
from msgspec.structs import replace

from cluster_core.common.config import ClusterConfig
from cluster_core.jobs.archive import repository
from cluster_core.jobs.archive.manifests import Manifest, encode_manifest
from cluster_core.jobs.archive.rows import row_of
from cluster_core.jobs.backup import runner, scanner, segment_reader
from cluster_core.jobs.backup.copier import BackupCopier
from cluster_core.jobs.backup.job_table import JobTable
from cluster_core.jobs.backup.jobs import BackupJob
from cluster_core.jobs.backup.pins import Pins
from cluster_core.replication import mvcc_gc
from cluster_core.replication.replica import Replica
from cluster_core.txn.detach import EdgeDeletion
from tests.simulation.harness.world import World
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import backups

__all__ = ["MUTANTS"]


async def _nothing(*_: object) -> None:
    pass


def ignores_history_pins(patch: pytest.MonkeyPatch) -> None:
    """A leader advances its GC threshold regardless of the pins in its log."""
    patch.setattr(mvcc_gc, "pinned", lambda _: mvcc_gc.Pinned())


def pins_only_while_it_copies(patch: pytest.MonkeyPatch) -> None:
    """A job's pin protects only the running backup, not the end of its chain."""
    needs: Callable[[BackupJob], int | None] = vars(BackupJob)["needs"].fget

    def hasty(job: BackupJob) -> int | None:
        return needs(replace(job, chain=None) if job.current and job.current.span else job)

    patch.setattr(BackupJob, "needs", property(hasty))


def skips_gc_recheck_after_segment(patch: pytest.MonkeyPatch) -> None:
    """The GC threshold is not rechecked after a segment is read."""
    patch.setattr(segment_reader, "_require_kept", lambda *_: None)


def keeps_pins_for_ever(patch: pytest.MonkeyPatch) -> None:
    """A pin outlives its lease."""
    patch.setattr(Pins, "_end_forgotten", lambda *_: None)


def backs_up_unclosed_timestamps(patch: pytest.MonkeyPatch) -> None:
    """A replica is read without waiting for the backup's timestamp to be closed."""

    async def at_once(
        self: segment_reader.SegmentReader, step: segment_reader.SegmentRequest
    ) -> Replica:
        return self._router.host.replicas[self.group_of(step)]

    patch.setattr(segment_reader.SegmentReader, "_closed_replica", at_once)


def archives_corrupt_blocks(patch: pytest.MonkeyPatch) -> None:
    """Block hashes are not verified when a segment is written."""
    patch.setattr(scanner, "_checked", row_of)


def skips_second_replica_checksum(patch: pytest.MonkeyPatch) -> None:
    """No second replica computes a segment's checksum."""

    async def unchecked(self: BackupCopier, reader: str, checker: str, step: Any) -> Any:
        return await self._ask(reader, step)

    patch.setattr(BackupCopier, "_by", unchecked)


def resumes_without_written_segments(patch: pytest.MonkeyPatch) -> None:
    """A server that takes over a backup knows its position but not the segments written."""
    copied = JobTable.copied

    def forgetful(*arguments: Any) -> Any:
        return [replace(one, pages=(), rows=0, sum=b"") for one in copied(*arguments)]

    patch.setattr(JobTable, "copied", forgetful)


def skips_job_file_check(patch: pytest.MonkeyPatch) -> None:
    """No server checks for job.json."""
    patch.setattr(repository.BackupRepository, "require_shared", _nothing)


def skips_final_segment_check(patch: pytest.MonkeyPatch) -> None:
    """backup.json is written without checking that the segments still exist."""

    async def blindly(self: repository.BackupRepository, manifest: Manifest) -> None:
        await self._create(manifest.span, repository.MANIFEST, encode_manifest(manifest))

    patch.setattr(repository.BackupRepository, "finish", blindly)


def extends_a_missing_base(patch: pytest.MonkeyPatch) -> None:
    """An incremental backup is made without checking that its base still exists."""

    async def always(*_: object) -> bool:
        return True

    patch.setattr(runner, "_has", always)


def extends_chain_across_a_restore(patch: pytest.MonkeyPatch) -> None:
    """A backup chain continues although a restore has written below its end."""
    planned = BackupJob.planned
    patch.setattr(BackupJob, "planned", lambda *given, **_: planned(*given, may_go_on=True))
    skips_gc_recheck_after_segment(patch)


def skips_chain_comparison(patch: pytest.MonkeyPatch) -> None:
    """A full backup is not compared with the chain before it."""
    extended = BackupJob._extended
    patch.setattr(BackupJob, "_extended", lambda *given: replace(extended(*given), doubt=None))


def archives_no_idempotency_records(patch: pytest.MonkeyPatch) -> None:
    """Backups omit idempotency records."""
    patch.setattr(scanner.BackupScanner, "_requests", lambda *_: iter(()))


def trusts_incomplete_request_index(patch: pytest.MonkeyPatch) -> None:
    """An incremental backup uses the time index of requests even for periods without a pin."""
    patch.setattr(scanner.BackupScanner, "_is_timed", lambda _: True)


def blocks_detach_on_a_full_disk(patch: pytest.MonkeyPatch) -> None:
    """Deleting a vertex's edges waits for disk space, as client writes do."""
    patch.setattr(EdgeDeletion, "_require_room", lambda self, replica: replica.require_room())


def _mutant(
    broken: Break,
    rule: str,
    live: Callable[[World], Coroutine[Any, Any, None]],
    config: ClusterConfig = backups.FORGETS_SOON,
    **fields: Any,
) -> Mutant:
    scenario = Everywhere(live, config)
    fields = {"checker": "schedule", "within": 3} | fields
    return Mutant(broken=broken, area="Backups", rule=rule, scenario=scenario, **fields)


MUTANTS: Final = [
    _mutant(
        ignores_history_pins,
        "no GC threshold passes the lowest pin in its log",
        backups.history_would_be_collected,
    ),
    _mutant(
        pins_only_while_it_copies,
        "a pin advances only past finished backups",
        backups.history_would_be_collected,
        quick=False,
    ),
    _mutant(
        skips_gc_recheck_after_segment,
        "the GC threshold is checked after each segment",
        backups.a_pin_is_taken_away,
        checker="backups",
    ),
    _mutant(
        keeps_pins_for_ever,
        "a pin without progress expires",
        backups.a_pin_is_forgotten,
        quick=False,
    ),
    _mutant(
        backs_up_unclosed_timestamps,
        "a segment is read once the backup's time is closed and applied",
        backups.a_transaction_is_undecided,
        checker="backups",
    ),
    _mutant(
        archives_corrupt_blocks,
        "every block is hashed before it is archived",
        backups.a_copy_has_rotted,
        checker="backups",
    ),
    _mutant(
        skips_second_replica_checksum,
        "a second replica computes each segment's checksum",
        backups.a_copy_has_lost_rows,
        checker="backups",
    ),
    _mutant(
        resumes_without_written_segments,
        "a partition's position and segments are recorded in one entry",
        backups.a_leader_dies_half_way,
        checker="backups",
    ),
    _mutant(
        skips_job_file_check,
        "each server finds job.json before it writes a segment",
        backups.each_has_a_folder_of_its_own,
    ),
    _mutant(
        skips_final_segment_check,
        "backup.json is written only after all segments are found",
        backups.a_target_loses_its_pages,
        checker="backups",
    ),
    _mutant(
        extends_a_missing_base,
        "an incremental backup needs its base to exist",
        backups.a_base_is_deleted,
    ),
    _mutant(
        extends_chain_across_a_restore,
        "the first backup after a restore is a full one",
        backups.a_restore_comes_between,
    ),
    _mutant(
        skips_chain_comparison,
        "a full backup is compared with the chain that ends at its time",
        backups.a_chain_has_a_hole,
    ),
    _mutant(
        archives_no_idempotency_records,
        "a backup includes the idempotency records of its time",
        backups.requests_are_remembered,
    ),
    _mutant(
        trusts_incomplete_request_index,
        "the time index of requests is used only where it is complete",
        backups.a_pin_is_away_for_a_while,
        backups.KEEPS_HISTORY,
    ),
    _mutant(
        blocks_detach_on_a_full_disk,
        "a committed deletion continues into the disk reserve",
        backups.the_disks_fill_under_a_detach,
        backups.KEEPS_HISTORY,
        quick=False,
    ),
]
