"""Raft consensus: one replica of one group as a pure state machine.

- ``core.py``: terms, roles, leader election, and the follower's side of log replication.
- ``leadership.py``: the leader's side: log replication, commitment, leader transfer, quiescence.
- ``ready.py``: the contract with the host, including log compaction and snapshots.
- ``log.py``: the log. ``outbox.py``: output that waits for the next Ready.
- ``membership.py`` and ``quorum.py``: membership changes, joint consensus and majorities.
- ``peers.py`` and ``progress.py``: the leader's replication state and flow control.
- ``read_only.py``: ReadIndex.
- ``messages.py``, ``roles.py`` and ``refusals.py``: value types.

"§" refers to the Raft paper (Ongaro and Ousterhout 2014, extended version), "D §" to Ongaro's
dissertation.
"""

from cluster_core.raft.core import Raft
from cluster_core.raft.log import LogReader
from cluster_core.raft.membership import Change, decode_configuration, encode_configuration
from cluster_core.raft.quorum import UNKNOWN, Configuration, VoteResult
from cluster_core.raft.read_only import ReadState
from cluster_core.raft.ready import Ready, SnapshotNeeded
from cluster_core.raft.refusals import LostEntries, NotLeading, ProposalRefused, Refusal
from cluster_core.raft.roles import NOBODY, Role

__all__ = [
    "NOBODY",
    "UNKNOWN",
    "Change",
    "Configuration",
    "LogReader",
    "LostEntries",
    "NotLeading",
    "ProposalRefused",
    "Raft",
    "ReadState",
    "Ready",
    "Refusal",
    "Role",
    "SnapshotNeeded",
    "VoteResult",
    "decode_configuration",
    "encode_configuration",
]
