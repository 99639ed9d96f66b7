"""Ready: the output of the Raft state machine, and the contract that its host must follow."""

import msgspec

from cluster_core.common.types import ReplicaId
from cluster_core.raft.messages import Entry, HardState, Message
from cluster_core.raft.read_only import ReadState

__all__ = ["Ready", "SnapshotNeeded"]


class SnapshotNeeded(msgspec.Struct, frozen=True):
    """A request to send ``target`` a snapshot that ends at ``index`` or later.

    The host must always report the outcome with :meth:`Raft.snapshot_finished` or
    :meth:`Raft.snapshot_failed`.
    """

    target: ReplicaId
    index: int


class Ready(msgspec.Struct, frozen=True, kw_only=True):
    """All work that became due since the last Ready. Each item is delivered exactly once.

    The host handles Readys in order, each in these steps:

    1. **Write** ``hard_state`` and ``entries`` as one atomic batch, after deleting every entry at
       or beyond ``entries[0].index``. Written entries must be visible to the
       :class:`~cluster_core.raft.log.LogReader`, durable or not.
    2. **Send** ``messages`` at once, without waiting for the disk.
    3. **Apply** ``committed`` in order, and call ``Raft.applied_to``. The entries are durable on a
       quorum but perhaps not locally, so their effects must never become durable before the log
       does; a shared write-ahead log ensures that. For a CONFIGURATION entry, store its data
       atomically with the applied index, and pass it, decoded, to ``Raft(configuration=...)`` at
       restart. It has been in effect since it was appended. A CHECKPOINT entry changes nothing and
       is the last of its Ready, so the host can inspect the state at that index.
    4. **Serve** ``reads`` once their index is applied. Fail ``reads_lost``; they can be retried on
       any replica.
    5. **Sync.** Writes become durable in order. When those of this Ready *and of every earlier one*
       are durable, first call ``Raft.persisted(entries[-1].index, entries[-1].term)`` if there are
       entries; if one sync covers several Readys, the last such call suffices. Only then send
       ``messages_after_persist``. Messages addressed to the replica itself go to its own
       ``Raft.step``, which is how a candidate counts its own vote. A Ready without writes may hold
       such messages too, and they wait for the earlier writes.

    Several Readys may be outstanding: the next may be taken, written and applied during the
    previous sync. A crash may lose any suffix of the writes, with everything that waited for it.
    After a failed write, nothing may be reported as persisted.

    **Log compaction** (§7) may happen at any time. Call ``Raft.truncation_point``, drop the log up
    to there in a write ordered after all earlier ones, keep the index and term of the last dropped
    entry, and call ``Raft.truncated_to`` in the same event-loop turn. The write need not be
    durable, since a longer log is also correct.

    **Sending a snapshot**, for each of ``snapshots``. In one turn, freeze a view of the applied
    state and take the matching ``Raft.snapshot_offer`` and ``Raft.applied_configuration``. Send
    them to the target out of band. Call ``Raft.snapshot_finished`` with the offer's index when the
    target confirms installation, or ``Raft.snapshot_failed`` after any other outcome, including a
    refusal or a timeout. Without a report, the target waits and the log is retained until this
    leadership ends. A late success report is harmless. Report failure only for the target's newest
    attempt, since the report ends that attempt.

    **Receiving a snapshot**:

    1. ``Raft.step(offer)`` makes the replica follow the sender. Refuse unless
       ``Raft.wants(offer)``: the replica has that state or will get it from Appends. Otherwise
       stage the data apart from the replica's own.
    2. When all data has arrived and its checksum matches, call ``Raft.begin_restore(offer)``. On
       False, discard the data. On True, the replica does not append, commit, campaign or read its
       log until the restore ends; votes and heartbeats continue.
    3. Handle all remaining Readys and wait until their writes are durable. The term of the
       snapshot's last entry must never be ahead of the hard state on disk.
    4. In **one atomic step**, replace the state machine, with its applied index and configuration,
       and replace the log by an empty one that starts after ``(offer.index, offer.last_term)``. A
       crash must leave all of the old or all of the new state, if necessary by completing the step
       before the replica restarts. The hard state is not touched. If nothing was replaced, call
       ``Raft.abandon_restore``.
    5. When that is durable, call ``Raft.restore(configuration)``. The next Ready notifies the
       leader.
    """

    entries: tuple[Entry, ...] = ()
    """To append to the log, after deleting what is at or beyond the first of them."""
    hard_state: HardState | None = None
    """Term and vote, if one of them changed."""
    messages: tuple[Message, ...] = ()
    """To send at once: all leader messages, and responses that promise no durability."""
    messages_after_persist: tuple[Message, ...] = ()
    """To send when this Ready and all earlier ones are durable: acknowledgements, granted votes,
    and vote requests (a candidate must not forget its term and campaign in it again).
    """
    committed: tuple[Entry, ...] = ()
    """To apply, in order. Bounded in bytes: the rest follows in the next Ready."""
    snapshots: tuple[SnapshotNeeded, ...] = ()
    """Peers that need a snapshot, reported once per occasion."""
    reads: tuple[ReadState, ...] = ()
    """Reads that may be served once their index is applied."""
    reads_lost: tuple[int, ...] = ()
    """Contexts of reads that this replica can no longer confirm."""
    role_changed: bool = False
    """Role, leader or term changed since the last Ready."""

    @property
    def writes(self) -> bool:
        """True if there is something to write and sync."""
        return bool(self.entries) or self.hard_state is not None
