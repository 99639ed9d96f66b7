"""Mutants of the GC journal."""

import pytest

from cluster_core.common.ports import RAFT, Batch
from cluster_core.replication import gc_journal
from cluster_core.replication import replica as replica_module
from cluster_core.replication.snapshots.staging import Staging
from cluster_core.storage import keys
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules import garbage

__all__ = ["MUTANTS"]


def journals_only_entities(patch: pytest.MonkeyPatch) -> None:
    """The journal names what the CHANGE table names."""

    def entities(batch: Batch, written: list[bytes], values: list[bytes], **at: int) -> None:
        pairs = {
            key: value for key, value in zip(written, values, strict=True) if keys.is_entity(key)
        }
        gc_journal.note_applied(batch, list(pairs), list(pairs.values()), **at)

    patch.setattr(replica_module, "note_applied", entities)


def forgets_future_garbage(patch: pytest.MonkeyPatch) -> None:
    """A full pass ignores the versions above its GC threshold."""
    patch.setattr(gc_journal, "note_version", lambda *_: None)


def trusts_journal_after_a_snapshot(patch: pytest.MonkeyPatch) -> None:
    """The journal of the replaced state stays marked as complete."""
    clear = Staging._clear

    def marking(self: Staging, batch: Batch) -> None:
        clear(self, batch)
        batch.put(RAFT, keys.journal_marker(self.group), b"")

    patch.setattr(Staging, "_clear", marking)


def sends_only_the_journal_marker(patch: pytest.MonkeyPatch) -> None:
    """A snapshot says that its journal is complete, and lacks the entries."""
    freeze = gc_journal.freeze
    patch.setattr(gc_journal, "freeze", lambda engine, group: freeze(engine, group)[1:])


def trusts_journal_after_a_load(patch: pytest.MonkeyPatch) -> None:
    """The journal stays marked as complete, although SST files have bypassed it."""
    patch.setattr(gc_journal, "end_load", lambda *_: None)


def lists_no_garbage_of_files(patch: pytest.MonkeyPatch) -> None:
    """A leader takes loaded data to have no history."""
    patch.setattr(gc_journal.GarbageFinder, "add", lambda *_: None)


MUTANTS = [
    Mutant(
        broken=broken,
        area="Garbage collection",
        rule=rule,
        scenario=Everywhere(schedule, garbage.CONFIG),
        checker="journal completeness",
        within=3,
        quick=False,
    )
    for broken, rule, schedule in (
        (journals_only_entities, "the journal names keys of every table", garbage.garbage_by_log),
        (
            forgets_future_garbage,
            "a full pass completes the journal",
            garbage.garbage_by_older_snapshot,
        ),
        (sends_only_the_journal_marker, "a snapshot has the journal", garbage.garbage_by_snapshot),
        (
            trusts_journal_after_a_snapshot,
            "a full pass follows an earlier release's snapshot",
            garbage.garbage_by_older_snapshot,
        ),
        (
            trusts_journal_after_a_load,
            "a full pass follows an earlier release's load",
            garbage.garbage_by_older_load,
        ),
        (lists_no_garbage_of_files, "an SST file lists its garbage", garbage.garbage_by_load),
    )
]
