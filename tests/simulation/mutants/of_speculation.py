"""Mutants of speculative writes (``coordinator/statements/execution/speculation.py``)."""

from typing import Any

from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.statements.execution import retry
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import speculation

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


def _seen_by(broken: Break, rule: str, schedule: Any, **fields: Any) -> Mutant:
    fields = {"checker": "schedule", "within": 3} | fields
    return Mutant(
        broken=broken, area="Speculation", rule=rule, scenario=Everywhere(schedule), **fields
    )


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
]
