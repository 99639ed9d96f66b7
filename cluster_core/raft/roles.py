"""Raft roles, and the null replica id."""

from enum import Enum
from typing import Final

from cluster_core.common.types import ReplicaId

__all__ = ["NOBODY", "Role"]

NOBODY: Final[ReplicaId] = 0
"""The null replica id: no known leader, no vote cast, or no transfer in progress."""


class Role(Enum):
    """The roles of §5.1, and the pre-candidate of PreVote (D §9.6)."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"
