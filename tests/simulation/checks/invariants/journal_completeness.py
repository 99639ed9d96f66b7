"""Invariant: a GC journal that is marked as complete names every key that has or will have garbage.

Garbage collection visits no other key, so it would keep their dead versions forever.
"""

from cluster_core.common.ports import DATA, RAFT, Engine
from cluster_core.common.types import GroupId
from cluster_core.replication import gc_journal
from cluster_core.storage import keys
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["JournalCompleteness", "unnamed_keys"]


class JournalCompleteness:
    """Scans each replica, so it runs only at quiescence."""

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            is_loading = view.replica.mode.name == "restoring"
            if gc_journal.is_complete(view.engine, view.group) and not is_loading:
                unnamed = unnamed_keys(view.engine, view.group)
                assert not unnamed, (
                    f"group {view.group} on {view.node}: the GC journal lacks {len(unnamed)} keys, "
                    f"first {min(unnamed)[2:].hex()}"
                )


def unnamed_keys(engine: Engine, group: GroupId) -> set[bytes]:
    """Return the keys with a tombstone or several versions that the journal does not name."""
    found, previous = set(), b""
    for table in keys.VERSIONED:
        prefix = keys.table_prefix(group, table)
        for key, value in engine.scan(DATA, prefix, keys.after(prefix)):
            if not value or key[:-8] == previous:
                found.add(key[:-8])
            previous = key[:-8]
    journal = keys.table_prefix(group, keys.JOURNAL)
    entries = engine.scan(RAFT, journal, keys.after(journal))
    named = {prefix for _, entry in entries for prefix in gc_journal.decode_entry(entry)}
    return {key for key in found - named if named.isdisjoint(key[:end] for end in range(len(key)))}
