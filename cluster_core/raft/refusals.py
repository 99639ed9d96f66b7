"""Raft errors: refused proposals, requests to a non-leader, and lost log entries."""

from enum import Enum

__all__ = ["LostEntries", "NotLeading", "ProposalRefused", "Refusal"]


class Refusal(Enum):
    """The reason for refusing a proposal."""

    NOT_LEADER = "not the leader"
    TRANSFERRING = "leadership is being transferred"
    TOO_MANY_UNCOMMITTED = "too many bytes wait to be committed"

    # Membership changes only:
    TERM_TOO_YOUNG = "no entry of this term is committed yet"
    CHANGE_PENDING = "another change is under way"
    IMPOSSIBLE = "the change does not fit the configuration"
    NOT_CAUGHT_UP = "a learner that is to be promoted lacks too much of the log"
    QUORUM_LOST = "the remaining live voters would not form a quorum"


class ProposalRefused(Exception):
    """The proposal was not appended, so it will never take effect."""

    def __init__(self, reason: Refusal) -> None:
        super().__init__(reason.value)
        self.reason = reason


class NotLeading(Exception):
    """Only a leader can start a read, or offer a snapshot."""


class LostEntries(AssertionError):
    """The leader relies on entries that this replica acknowledged and no longer has."""
