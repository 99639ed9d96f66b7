"""Mutants of speculative writes (``coordinator/statements/execution/speculation.py``)."""

from typing import Any

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.statements.execution import retry
from cluster_core.coordinator.statements.execution.isolation.serializable import Serializable
from cluster_core.coordinator.statements.execution.locking.write_locks import WriteLocks
from cluster_core.coordinator.statements.execution.retry import RetryLoop
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.replication.confirmed_leaders import Leader
from cluster_core.txn import validation_round
from cluster_core.txn.validation_round import ValidationRounds
from tests.simulation.harness.world import SIM_CONFIG
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import lock_waits, open_transactions, speculation

__all__ = ["MUTANTS"]


def _trust_closed_snapshots(patch):
    stands = Reads.stands

    async def trusting(self, snapshot, deadline):
        return await stands(self, snapshot._replace(is_speculative=False), deadline)

    patch.setattr(Reads, "stands", trusting)


def returns_a_speculative_result(patch):
    """An attempt that changed nothing returns the rows of the closed snapshot."""
    _trust_closed_snapshots(patch)


def returns_a_speculative_error(patch):
    """An error that arose on the closed snapshot reaches the client."""
    _trust_closed_snapshots(patch)


def returns_a_speculative_refusal(patch):
    """The refusal of a speculative commit reaches the client."""
    patch.setattr(retry, "_may_be_stale", lambda *_: False)


def commits_speculation_unvalidated(patch):
    """A speculative attempt commits without its read set."""
    begin = SnapshotReader.begin
    reads, read_set = {}, ReadTracker.read_set

    def noting(self, deadline):
        reads[self.read_tracker] = self
        begin(self, deadline)

    patch.setattr(SnapshotReader, "begin", noting)
    patch.setattr(
        ReadTracker,
        "read_set",
        lambda self, *args, **kwargs: (
            [] if reads[self].is_speculative else read_set(self, *args, **kwargs)
        ),
    )


async def _passes(*_, **__):
    """Stands for a validation round that finds nothing."""


def responds_unvalidated(patch):
    """The first statement of a transaction returns the rows of the closed snapshot."""
    patch.setattr(WriteLocks, "validate", _passes)


def validates_rows_despite_intents(patch):
    """A validation round looks only at versions."""
    patch.setattr(validation_round, "conflicting_writer", lambda *_: None)


def validates_rows_without_quorum(patch):
    """A validation round trusts every server that believes that it leads."""
    decide = ValidationRounds._decide

    def trusting(self, number, validation, responses, confirmed):
        groups = validation_round._groups(validation)
        claimed = {group: Leader(node, 0) for group, node in groups if node in responses}
        decide(self, number, validation, responses, claimed)

    patch.setattr(ValidationRounds, "_decide", trusting)


def continues_on_the_closed_snapshot(patch):
    """The second statement of a transaction reads the snapshot of the first."""
    patch.setattr(SnapshotReader, "refresh", _passes)


def refreshes_unvalidated(patch):
    """A transaction moves to a strong snapshot, and keeps its earlier reads unchecked."""

    async def refresh(self, speculated):
        self._speculated = None
        await self.store.snapshot_reader.refresh()

    patch.setattr(Serializable, "_refresh", refresh)


def validates_no_unique_keys(patch):
    """A statement's check for duplicates is left out of its validation."""
    patch.setattr(ReadTracker, "unique_keys", lambda *_: None)


def trusts_its_locks(patch):
    """A transaction that has taken its locks commits without validation."""
    commit = RetryLoop.commit

    async def unvalidated(self, store, item, keyed=None):
        if self.locks.owner:
            store.snapshot_reader.read_tracker.read_set = lambda *_: []
            for _, write_set in item.write_sets if item else ():
                write_set.unchanged.clear()
        return await commit(self, store, item, keyed)

    patch.setattr(RetryLoop, "commit", unvalidated)


def _seen_by(
    broken: Break, rule: str, schedule: Any, config: ClusterConfig = SIM_CONFIG, **fields: Any
) -> Mutant:
    fields = {"checker": "schedule", "within": 3, "scenario": Everywhere(schedule, config)} | fields
    return Mutant(broken=broken, area="Speculation", rule=rule, **fields)


MUTANTS = [
    _seen_by(
        commits_speculation_unvalidated,
        "a speculative attempt commits only if its reads are current",
        speculation.speculate_on_a_changed_value,
    ),
    _seen_by(
        returns_a_speculative_result,
        "a speculative attempt without changes runs again",
        speculation.speculate_without_a_match,
    ),
    _seen_by(
        returns_a_speculative_error,
        "a speculative attempt that fails runs again",
        speculation.speculate_into_an_error,
    ),
    _seen_by(
        returns_a_speculative_refusal,
        "a speculative attempt whose commit is refused runs again",
        speculation.speculate_into_a_constraint,
    ),
    _seen_by(
        responds_unvalidated,
        "a speculative statement responds only if its reads are current",
        open_transactions.roll_back_right_after_a_write,
    ),
    _seen_by(
        validates_rows_despite_intents,
        "an intent on what a speculative statement read fails its validation",
        open_transactions.roll_back_behind_an_intent,
    ),
    _seen_by(
        validates_rows_without_quorum,
        "only a confirmed leader validates a speculative statement",
        open_transactions.roll_back_at_a_deposed_leader,
    ),
    _seen_by(
        continues_on_the_closed_snapshot,
        "only the first statement of a transaction reads a closed snapshot",
        open_transactions.continue_past_a_change,
    ),
    _seen_by(
        refreshes_unvalidated,
        "a transaction keeps its reads on a later snapshot only if they are current",
        open_transactions.continue_after_a_change,
    ),
    _seen_by(
        validates_no_unique_keys,
        "a speculative statement validates that its unique keys are free",
        open_transactions.duplicate_a_new_key,
    ),
    _seen_by(
        trusts_its_locks,
        "a commit validates its reads even if it has locked them",
        lock_waits.pass_an_idle_holder,
        lock_waits.YIELD,
    ),
]
