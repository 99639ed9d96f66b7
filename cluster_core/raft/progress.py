"""Replication progress and flow control for one follower (figure 2, ``nextIndex``).

A peer is in one of three states:

PROBE
    The leader does not know where the logs match, or whether the peer is reachable. It sends one
    Append, then waits for a response to that or to a heartbeat.
REPLICATE
    The logs match up to ``match``. Appends are pipelined (D §10.2.1), bounded by
    :class:`Inflights`; ``next`` advances as they are sent.
SNAPSHOT
    The entries that the peer lacks have been compacted (§7). It gets only heartbeats until it has
    a snapshot that ends at ``pending`` or later, and the leader keeps its log from there on. After
    the snapshot, the leader keeps what the peer lacks for as long as the lag shrinks
    (:meth:`Progress.catch_up`). Otherwise a busy leader would soon compact the entries after the
    snapshot and have to send another one.
"""

from collections import deque
from enum import Enum

from cluster_core.common.types import ReplicaId

__all__ = ["Inflights", "Progress", "ProgressState"]


class ProgressState(Enum):
    """The replication mode of a peer: probing, pipelining, or waiting for a snapshot."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class Inflights:
    """The flow-control window: unacknowledged non-empty Appends, bounded in count and bytes.

    The bound is checked before sending, so one message may exceed the byte limit.
    """

    __slots__ = ("_messages", "bytes", "bytes_max", "messages_max")

    def __init__(self, messages_max: int, bytes_max: int) -> None:
        assert messages_max > 0
        assert bytes_max > 0
        self.messages_max = messages_max
        self.bytes_max = bytes_max
        self.bytes = 0
        self._messages: deque[tuple[int, int]] = deque()
        """``(index of the last entry, bytes)``, indexes ascending."""

    def __len__(self) -> int:
        return len(self._messages)

    @property
    def full(self) -> bool:
        return len(self._messages) >= self.messages_max or self.bytes >= self.bytes_max

    def add(self, last_index: int, size: int) -> None:
        assert not self.full, "nothing is sent beyond the bound"
        assert not self._messages or self._messages[-1][0] < last_index
        self._messages.append((last_index, size))
        self.bytes += size

    def free_to(self, index: int) -> None:
        """Release the messages acknowledged up to ``index``."""
        messages = self._messages
        while messages and messages[0][0] <= index:
            self.bytes -= messages.popleft()[1]

    def clear(self) -> None:
        self._messages.clear()
        self.bytes = 0


class Progress:
    """The leader's view of one peer. Invariant: ``0 <= match < next``."""

    __slots__ = (
        "_round_end",
        "_round_lag",
        "_round_match",
        "ask",
        "commit_sent",
        "inflights",
        "match",
        "next",
        "pending",
        "probe_sent",
        "recent_active",
        "replica",
        "round_acked",
        "stalled",
        "state",
        "was_active",
    )

    def __init__(self, replica: ReplicaId, inflights: Inflights) -> None:
        self.replica = replica
        self.inflights = inflights
        self.reset(1)

    def reset(self, next_index: int) -> None:
        """Start probing at ``next_index``: a new leader assumes that the peer has its whole log."""
        assert next_index > 0
        self.state = ProgressState.PROBE
        self.match = 0
        """``matchIndex``: the leader's log is durable on the peer up to here."""
        self.next = next_index
        """``nextIndex``: the next entry to send."""
        self.pending = 0
        """SNAPSHOT: the awaited snapshot ends at this index or later."""
        self.probe_sent = False
        """PROBE: an Append is in flight, so the next one waits."""
        self.ask = False
        """REPLICATE: an Append is due, even an empty one, to detect lost messages."""
        self.stalled = False
        """An Append was outstanding at the last heartbeat, and none was acknowledged since."""
        self.commit_sent = 0
        """The highest commit index sent to the peer and not known to be lost."""
        self.recent_active = False
        """The peer responded in the current CheckQuorum period (D §6.2)."""
        self.was_active = False
        """The peer responded in the previous period."""
        self.round_acked = 0
        """The latest ReadIndex round that the peer acknowledged (D §6.4)."""
        self._round_end = 0
        """After a snapshot: the last index of the log when this catch-up round began."""
        self._round_lag = 0
        """The peer's lag when this round began."""
        self._round_match = 0
        """``match`` at the last CheckQuorum."""
        self.inflights.clear()

    @property
    def is_live(self) -> bool:
        """True if the peer responded within the last one to two election timeouts."""
        return self.recent_active or self.was_active

    @property
    def catches_up(self) -> bool:
        """True while the peer is reducing its lag after a snapshot."""
        return self._round_end > 0

    def become_probe(self) -> None:
        """Treat in-flight Appends as lost, and probe from ``match + 1``."""
        self.state = ProgressState.PROBE
        self.next = self.match + 1
        self.probe_sent = False
        self.ask = False
        self.stalled = False
        self.commit_sent = 0
        self.inflights.clear()

    def become_replicate(self) -> None:
        self.state = ProgressState.REPLICATE
        self.next = self.match + 1
        self.probe_sent = False
        self.inflights.clear()

    def become_snapshot(self, pending: int) -> None:
        """Wait for a snapshot that ends at ``pending`` or later."""
        assert pending > self.match
        self.become_probe()
        self.state = ProgressState.SNAPSHOT
        self.pending = pending
        self.next = pending + 1

    def snapshot_failed(self) -> None:
        """Return to probing, but only after the peer's next heartbeat response."""
        if self.state is ProgressState.SNAPSHOT:
            self.become_probe()
            self.probe_sent = True

    def catch_up(self, last_index: int) -> None:
        """Track the peer's catch-up after a snapshot. The log now ends at ``last_index``.

        Catch-up proceeds in rounds (D §4.2.1). A round ends when the peer has the log as of the
        round's start. Catch-up ends with a round that does not reduce the lag, or with a
        CheckQuorum period without progress.
        """
        if not 0 < self._round_end <= self.match:
            return
        lag = last_index - self.match
        nearer = lag > 0 and (lag < self._round_lag or not self._round_lag)
        self._round_end, self._round_lag = (last_index, lag) if nearer else (0, 0)

    def acked(self, index: int) -> bool:
        """Record an acknowledgement up to ``index``. Returns False if it is stale."""
        if index > self.match:
            self.match = index
            if self.next <= index:
                self.next = index + 1
        elif self.state is not ProgressState.PROBE or index < self.match:
            return False
        if self.state is ProgressState.REPLICATE:
            self.inflights.free_to(index)
        elif self.state is ProgressState.PROBE or index >= self.pending:
            if self.state is ProgressState.SNAPSHOT:
                self._round_end, self._round_lag = index, 0
            self.become_replicate()
        self.stalled = False
        assert 0 <= self.match < self.next
        return True

    def rejected(self, index: int, hint: int) -> bool:
        """Record a rejection at ``index``; the logs may match at ``hint``. False if it is stale.

        A rejection is stale if its index is known to match, was never sent, or is not the
        ``prev_index`` of the current probe.
        """
        if not self.match < index < self.next or self.state is ProgressState.SNAPSHOT:
            return False
        if self.state is ProgressState.PROBE and index != self.next - 1:
            return False
        self.become_probe()
        self.next = max(self.match + 1, min(index, hint + 1))
        assert 0 <= self.match < self.next
        return True

    def sent(self, last_index: int, size: int, commit: int) -> None:
        """Record an Append that carries ``commit`` and the entries up to ``last_index``, if any."""
        assert last_index >= self.next - 1
        assert self.state is not ProgressState.SNAPSHOT
        if self.state is ProgressState.PROBE:
            self.probe_sent = True
        elif last_index >= self.next:
            self.inflights.add(last_index, size)
            self.next = last_index + 1
        self.ask = False
        self.commit_sent = commit

    def end_period(self) -> None:
        """Start a new CheckQuorum period."""
        self.was_active = self.recent_active
        self.recent_active = False
        if self.match == self._round_match:
            self._round_end = self._round_lag = 0
        self._round_match = self.match

    def beat(self) -> None:
        """Record a periodic heartbeat. Its response reveals if outstanding Appends were lost."""
        self.stalled = self.probe_sent or self.match < self.next - 1

    def answered_beat(self) -> bool:
        """Record a heartbeat response. Returns True if an Append is due, to detect losses.

        The peer is reachable, so Appends sent before the heartbeat were lost, unless its disk is
        slow. This fires at most once per periodic heartbeat, because ReadIndex rounds can be as
        frequent as reads.
        """
        if self.stalled:
            self.stalled = False
            self.probe_sent = False
            self.ask = self.state is ProgressState.REPLICATE
        return self.ask or (self.state is ProgressState.PROBE and not self.probe_sent)
