"""Mutants of restore and bulk load."""

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace

from cluster_core.catalog.credentials import NO_ACCOUNTS
from cluster_core.common.types import GroupId
from cluster_core.jobs.archive import repository
from cluster_core.jobs.ingest import partitions, revocations, segment_loader, sst_builder, tally
from cluster_core.jobs.ingest.driver import IngestDriver
from cluster_core.jobs.ingest.external_sort import range_of
from cluster_core.jobs.ingest.job import IngestJob, Tally
from cluster_core.jobs.ingest.key_buffer import KeyBuffer
from cluster_core.jobs.ingest.partitions import IngestPartitions
from cluster_core.jobs.ingest.restores import Restores
from cluster_core.jobs.ingest.verifier import IngestVerifier
from cluster_core.replication.mode import Mode
from cluster_core.replication.mvcc_gc import MvccGarbageCollector
from cluster_core.replication.replica import Replica
from cluster_core.replication.snapshots import sender
from cluster_core.replication.waiters import ignore_outcome
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant, Scenario
from tests.simulation.schedules import restored_access, restoring, successors

__all__ = ["MUTANTS"]


def writes_in_any_mode(patch: pytest.MonkeyPatch) -> None:
    """Leaders check disk space but not the partition's mode."""
    patch.setattr(Replica, "require_open", Replica.require_room)


def reads_half_a_restore(patch: pytest.MonkeyPatch) -> None:
    """A partially restored partition serves reads."""
    patch.setattr(Replica, "require_readable", lambda self: None)


def restores_into_a_nonempty_partition(patch: pytest.MonkeyPatch) -> None:
    """A partition enters restore mode even if it is not empty."""
    patch.setattr(partitions, "_require_empty", lambda *_: None)


def accepts_pages_of_any_restore(patch: pytest.MonkeyPatch) -> None:
    """A partition accepts keys from any restore."""
    patch.setattr(
        IngestPartitions, "restoring", lambda self, group, turn: self._router.leading(group)
    )


def acknowledges_buffered_keys(patch: pytest.MonkeyPatch) -> None:
    """Keys count as loaded once the leader has buffered them in memory."""
    add = KeyBuffer.add

    async def hastily(self: KeyBuffer, *piece: Any, **how: Any) -> None:
        ignore_outcome(asyncio.ensure_future(add(self, *piece, **how)))

    patch.setattr(KeyBuffer, "add", hastily)


def proposes_keys_of_an_old_restore(patch: pytest.MonkeyPatch) -> None:
    """The restore that keys belong to is checked on arrival but not on proposal."""
    load = IngestPartitions._load

    async def in_any(self: IngestPartitions, group: GroupId, turn: int, runs: list[bytes]) -> None:
        await load(self, group, self._router.leading(group)[1].mode.turn, runs)

    patch.setattr(IngestPartitions, "_load", in_any)


def keeps_keys_of_an_aborted_load(patch: pytest.MonkeyPatch) -> None:
    """The keys of an aborted load are kept for the next load."""
    patch.setattr(Replica, "_enter", lambda self, batch, mode: setattr(self, "mode", mode))


def omits_staged_keys_from_raft_snapshot(patch: pytest.MonkeyPatch) -> None:
    """A Raft snapshot contains only DATA, not the keys gathered for a load."""
    steps = sender.Sender._steps
    patch.setattr(sender.Sender, "_steps", lambda self, views, sst: steps(self, views[:1], sst))


def merges_across_terms(patch: pytest.MonkeyPatch) -> None:
    """An SST file is proposed even if leadership changed while it was built."""
    patch.setattr(sst_builder, "_require_same", lambda *_: None)


def drops_unwritten_runs(patch: pytest.MonkeyPatch) -> None:
    """All runs of a partition are dropped once its records are in SST files."""
    patch.setattr(sst_builder, "range_of", lambda group, _: range_of(group, (b"A", b"Z")))


def collects_while_restoring(patch: pytest.MonkeyPatch) -> None:
    """A tombstone below the GC threshold is collected before the version it deletes arrives.

    The journal does not name loaded keys, so only a full pass would find it.
    """
    patch.setattr(Mode, "collects", True)
    patch.setattr(MvccGarbageCollector, "_needs_full_pass", lambda *_: True)


def skips_endpoint_verification(patch: pytest.MonkeyPatch) -> None:
    """Verification does not check that the endpoints of edges exist."""
    patch.setattr(IngestVerifier, "_has_vertex", lambda *_: True)


def trusts_the_ids_of_edges(patch: pytest.MonkeyPatch) -> None:
    """Verification hashes an edge, but does not compare the digest with its id."""
    patch.setattr(tally, "_have_ids", lambda names, ids: True)


def skips_checksum_comparison(patch: pytest.MonkeyPatch) -> None:
    """The stores' checksum is not compared with the backup's."""
    differences = Tally.differences
    patch.setattr(Tally, "differences", lambda self, total: differences(self, self.total))


def opens_with_clocks_behind_the_backup(patch: pytest.MonkeyPatch) -> None:
    """The cluster opens while its clocks are below the restored timestamps."""
    patch.setattr(IngestJob, "opens_at", 0)


def hides_rollback_from_clients(patch: pytest.MonkeyPatch) -> None:
    """A client that has seen a timestamp beyond the restore point gets no error."""
    patch.setattr(Mode, "kept", lambda self, seen, who: max(seen, self.begins))


def expires_by_age_alone(patch: pytest.MonkeyPatch) -> None:
    """A backup expires by age even if incremental backups depend on it."""
    patch.setattr(
        repository,
        "expired",
        lambda backups, before: [one for one in backups if one.span.upto < before],
    )


def adopts_keys_unasked(patch: pytest.MonkeyPatch) -> None:
    """A restore adds the backup's API keys also to a cluster that has its own."""
    restore = Restores.restore

    async def with_keys(self: Restores, request: Any, **how: Any) -> object:
        return await restore(self, request, **(how | {"with_keys": True}))

    patch.setattr(Restores, "restore", with_keys)


def adopts_keys_after_opening(patch: pytest.MonkeyPatch) -> None:
    """The backup's credentials arrive one step after its data opens."""
    open_now = IngestDriver._open

    def open_bare(self: IngestDriver, job: IngestJob, *seen: Any) -> IngestJob:
        opened = open_now(self, replace(job, accounts=NO_ACCOUNTS), *seen)
        return replace(opened, accounts=job.accounts, has_adopted=False)

    patch.setattr(IngestDriver, "_open", open_bare)


def restores_revoked_rights(patch: pytest.MonkeyPatch) -> None:
    """Users and roles have the rights of the restored moment."""
    patch.setattr(revocations, "common_accounts", lambda earlier, later: earlier)


def takes_a_drop_for_a_revocation(patch: pytest.MonkeyPatch) -> None:
    """The grants that ``DROP DATABASE`` has removed stay removed."""
    patch.setattr(revocations, "_with_database", lambda accounts, name, before: accounts)


def restores_no_idempotency_records(patch: pytest.MonkeyPatch) -> None:
    """The old cluster's idempotency records are not loaded."""
    patch.setattr(segment_loader, "_remembered", lambda key, partitions: [])


def opens_before_idempotency_keys_expire(patch: pytest.MonkeyPatch) -> None:
    """The cluster opens before the idempotency keys that it cannot look up have expired."""
    patch.setattr(IngestJob, "opens_at", property(lambda self: self.as_of))


def _seen_by(broken: Break, rule: str, scenario: Scenario, **fields: Any) -> Mutant:
    fields = {"checker": "schedule", "within": 3} | fields
    return Mutant(broken=broken, area="Restore", rule=rule, scenario=scenario, **fields)


MUTANTS = [
    _seen_by(
        writes_in_any_mode,
        "a leader obeys the mode of its own log",
        Everywhere(restoring.crash_at_each_step),
        quick=False,
    ),
    _seen_by(
        reads_half_a_restore,
        "a replica that is being restored serves no read",
        Everywhere(restoring.crash_at_each_step),
        quick=False,
    ),
    _seen_by(
        restores_into_a_nonempty_partition,
        "the entry that starts a restore checks that the partition is empty",
        Everywhere(restoring.write_before_it_begins),
    ),
    _seen_by(
        accepts_pages_of_any_restore,
        "a partition accepts keys only from its current restore",
        Everywhere(restoring.bring_a_page_late),
    ),
    _seen_by(
        acknowledges_buffered_keys,
        "a segment is acknowledged when its keys are in the logs",
        Everywhere(restoring.crash_with_gathered_keys),
    ),
    _seen_by(
        proposes_keys_of_an_old_restore,
        "buffered keys are checked again when they are proposed",
        Everywhere(restoring.give_up_with_gathered_keys),
    ),
    _seen_by(
        keeps_keys_of_an_aborted_load,
        "buffered keys are dropped when the mode changes",
        Everywhere(restoring.give_up_with_pages_answered),
    ),
    _seen_by(
        omits_staged_keys_from_raft_snapshot,
        "a Raft snapshot includes the keys gathered for a load",
        Everywhere(restoring.lead_by_a_snapshot, config=restoring.SHORT_LOGS),
        checker="run retention",
    ),
    _seen_by(
        merges_across_terms,
        "an SST file is proposed in the term in which it was built",
        Everywhere(restoring.lead_again_with_a_table),
    ),
    _seen_by(
        drops_unwritten_runs,
        "a sorted run is dropped only after its SST files are in the log",
        Everywhere(restoring.crash_without_runs),
        checker="run retention",
    ),
    _seen_by(
        collects_while_restoring,
        "nothing is collected while versions are added in the past",
        Everywhere(restoring.bring_a_deletion_first, config=restoring.FORGETFUL),
        checker="run retention",
    ),
    _seen_by(
        skips_endpoint_verification,
        "a restored cluster opens only when each edge has both ends",
        Everywhere(restoring.bring_half_edges),
    ),
    _seen_by(
        trusts_the_ids_of_edges,
        "a loaded database opens only when each edge is stored under its own id",
        Everywhere(restoring.bring_an_edge_under_another_id),
    ),
    _seen_by(
        skips_checksum_comparison,
        "a restored cluster opens only with the backup's checksum",
        Everywhere(restoring.bring_another_sum),
    ),
    _seen_by(
        opens_with_clocks_behind_the_backup,
        "a restored cluster opens when its clocks have passed the backup",
        Everywhere(restoring.bring_the_future),
    ),
    _seen_by(
        hides_rollback_from_clients,
        "a client that has seen time beyond the restore point gets an error",
        Everywhere(restoring.look_into_the_gap),
    ),
    _seen_by(
        expires_by_age_alone,
        "expiry keeps what incremental backups need",
        Everywhere(restoring.bring_what_has_not_expired),
    ),
    _seen_by(
        adopts_keys_unasked,
        "a cluster with credentials gets those of a backup only on request",
        Everywhere(restoring.bring_api_keys),
    ),
    _seen_by(
        adopts_keys_after_opening,
        "restored data opens in the same entry as its credentials",
        Everywhere(restored_access.restore_into_an_open_cluster, config=restored_access.OPEN),
        message="open to everybody",
        quick=False,
    ),
    _seen_by(
        restores_revoked_rights,
        "a restore gives back no right that the newest backup lacks",
        Everywhere(restored_access.restore_before_revocations, config=restored_access.OPEN),
        message="a revoked right is back",
        quick=False,
    ),
    _seen_by(
        takes_a_drop_for_a_revocation,
        "the grants that a drop has removed return with their database",
        Everywhere(restored_access.restore_before_a_drop, config=restored_access.OPEN),
        message="a drop is not undone",
        quick=False,
    ),
    _seen_by(
        restores_no_idempotency_records,
        "a restore loads the idempotency records",
        Everywhere(successors.retry_at_a_successor, config=successors.REMEMBERS_A_MINUTE),
    ),
    _seen_by(
        opens_before_idempotency_keys_expire,
        "a restored cluster stays closed while retries could miss their keys",
        Everywhere(successors.retry_at_more_partitions, config=successors.REMEMBERS_A_MINUTE),
        quick=False,
    ),
]
