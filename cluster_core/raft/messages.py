"""Raft messages, log entries and hard state.

All are frozen values encoded as MessagePack arrays (tag first), so encoding or decoding a message
takes about a microsecond. ``source`` and ``target`` are replica ids, never server ids. A replica
that is removed and added again gets a new id, so it is not mistaken for one that remembers its
votes.
"""

from typing import Annotated, Final

import msgspec

from cluster_core.common.types import GroupId, ReplicaId

Number = Annotated[int, msgspec.Meta(ge=0)]
"""An index, a term or a count."""

CONFIGURATION: Final = 1
"""Kind of an entry whose data is a configuration of the group (``raft/membership.py``)."""

CHECKPOINT: Final = 2
"""Kind of a no-op entry at which the consistency check compares the replicas' state."""


class Entry(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """One entry of a group's log. Empty ``data`` marks the no-op entry of a new leader.

    ``kind`` is 0 for a state machine command, or :data:`CONFIGURATION` or :data:`CHECKPOINT`.
    """

    term: Number
    index: Number
    data: bytes = b""
    kind: Number = 0


class HardState(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The persistent state that must survive a crash (figure 2). ``vote`` 0 means none."""

    term: Number = 0
    vote: ReplicaId = 0


class Append(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=1):
    """AppendEntries (§5.3). ``commit`` never exceeds the last index that the message covers.

    ``entries`` must be consecutive and follow ``prev_index``. Decoding rejects other messages,
    which would later look like corruption of the local log.
    """

    group: GroupId
    source: ReplicaId
    target: ReplicaId
    term: Number
    prev_index: Number
    prev_term: Number
    commit: Number
    entries: tuple[Entry, ...]

    def __post_init__(self) -> None:
        entries, before = self.entries, self.prev_index
        if entries and not (
            entries[0].index == before + 1
            and entries[-1].index == before + len(entries)
            and self.prev_term <= entries[0].term <= entries[-1].term <= self.term
        ):
            raise ValueError("these entries do not follow each other")


class AppendReply(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=2):
    """The response to an Append.

    On success, ``index`` is the last index known to match. On rejection, it is the rejected
    ``prev_index``, and ``hint_index`` and ``hint_term`` let the leader skip a whole term at once.
    """

    group: GroupId
    source: ReplicaId
    target: ReplicaId
    term: Number
    index: Number
    reject: bool = False
    hint_index: Number = 0
    hint_term: Number = 0


class Heartbeat(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=3):
    """The leader's heartbeat. ``round`` is the ReadIndex round that it confirms (D §6.4).

    All live followers have the log up to ``level``. Followers do not compact beyond it, because any
    of them may become leader and have to send those entries.
    """

    group: GroupId
    source: ReplicaId
    target: ReplicaId
    term: Number
    commit: Number
    round: Number = 0
    level: Number = 0


class HeartbeatReply(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=4):
    group: GroupId
    source: ReplicaId
    target: ReplicaId
    term: Number
    round: Number = 0


class Vote(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=5):
    """RequestVote (§5.2), or PreVote (D §9.6) when ``pre`` is set.

    ``transfer`` marks a campaign for a leader transfer, which overrides leader leases.
    """

    group: GroupId
    source: ReplicaId
    target: ReplicaId
    term: Number
    last_index: Number
    last_term: Number
    pre: bool = False
    transfer: bool = False


class VoteReply(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=6):
    group: GroupId
    source: ReplicaId
    target: ReplicaId
    term: Number
    granted: bool
    pre: bool = False


class TimeoutNow(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=7):
    """Tells the target of a leader transfer to campaign at once (D §3.10)."""

    group: GroupId
    source: ReplicaId
    target: ReplicaId
    term: Number


class Commit(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=8):
    """A one-way notice of the commit index, capped at the match index of ``target``.

    Appends carry the index too, but an idle group sends none, and an empty Append after every
    commit would double the cost of a single write.
    """

    group: GroupId
    source: ReplicaId
    target: ReplicaId
    term: Number
    commit: Number


class SnapshotOffer(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=9):
    """The metadata of InstallSnapshot (§7), for a snapshot that ends at ``index``.

    It accompanies the data, which travels in separate requests. The response is an AppendReply: at
    once if the target already has that state, otherwise after installation.
    """

    group: GroupId
    source: ReplicaId
    target: ReplicaId
    term: Number
    index: Number
    last_term: Number


Message = (
    Append
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | Vote
    | VoteReply
    | TimeoutNow
    | Commit
    | SnapshotOffer
)
