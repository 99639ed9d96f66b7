"""Raft snapshot transfer (InstallSnapshot, §7): catches up a replica after log compaction.

``sender.py`` is the leader's side and ``receiver.py`` the follower's. ``encoding.py`` makes the
chunks, ``staging.py`` stores and installs them, and ``messages.py`` defines the protocol.
"""

from cluster_core.replication.snapshots.messages import SNAPSHOT
from cluster_core.replication.snapshots.receiver import Receiver
from cluster_core.replication.snapshots.sender import Sender

__all__ = ["SNAPSHOT", "Receiver", "Sender"]
