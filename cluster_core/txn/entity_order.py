"""The executor's jobs, and the order of those that change or delete the same entity.

Whenever a job is put off, by a lock, a claim or its own two-phase commit, the later ones on its
entity are *held back* in a queue until it ends.

Updates that only check keys in other partitions leave the queue *pipelined*: they are prepared
together, and the home evaluates them in order, for one log entry. Those behind one that does not
commit are aborted, and held back again.

A job does not wait for the log entry of an earlier one: within one term, its own entry implies
that one. So a pass stays in the term in which it began, and a job that outlasts the pass first
learns the fate of the earlier ones.
"""

import asyncio
from collections import deque
from typing import Final

from cluster_core.common.types import Digest, GroupId, Timestamp
from cluster_core.errors import (
    InternalError,
    KotobaError,
    NoLeader,
    OutcomeUnknown,
    RetryError,
    Unavailable,
)
from cluster_core.graph.evaluation.parts import KeepKey
from cluster_core.graph.model.values import encode_message
from cluster_core.graph.requests.operations import (
    DeleteEdge,
    DeleteNode,
    OperationResult,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.replication.evaluation import Evaluation
from cluster_core.txn.attempt import Transaction
from cluster_core.txn.claims.write_check import is_blocked
from cluster_core.txn.items import Item
from cluster_core.txn.repeats import Repeats
from cluster_core.txn.wanted_edge_keys import WantedEdgeKeys

__all__ = ["HeldBack", "Job", "PassOrder", "error_behind", "is_temporary"]

RELEASED_MAX: Final = 250
"""The jobs that leave one queue for a pass, which bounds the aborts behind a failure."""

_OF_STORED_ENTITY: Final = (UpdateNode, UpdateEdge, DeleteNode, DeleteEdge)


class Job:
    """The execution state of one item, which ends with a result or an error."""

    __slots__ = (
        "again",
        "begin",
        "blocked_by",
        "edge_keys",
        "error",
        "is_held_back",
        "item",
        "owner",
        "result",
        "transaction",
        "was_queued",
    )

    def __init__(self, item: Item) -> None:
        self.item = item
        self.begin: Timestamp = 0
        """The begin timestamp of its first transaction, kept across retries."""
        self.result: OperationResult | None = None
        self.error: KotobaError | None = None
        self.transaction: Transaction | None = None
        self.again = False
        """Its transaction lost a conflict and must be retried."""
        self.blocked_by: asyncio.Future[None] | None = None
        """Completes when the blocking lock is released."""
        self.edge_keys: WantedEdgeKeys | None = None
        self.owner = 0
        """The number of the claimant that has acquired what another transaction had locked."""
        self.is_held_back = self.was_queued = False

    @property
    def entity(self) -> Digest:
        """The entity that it changes or deletes. Empty for a creation."""
        operation = self.item.operation
        return operation.digest if isinstance(operation, _OF_STORED_ENTITY) else b""

    @property
    def can_be_pipelined(self) -> bool:
        """True for an update from a queue, whose transaction only checks keys outside its home."""
        if not (self.was_queued and self.transaction and self.transaction.remote):
            return False
        parts = (part for share in self.transaction.remote.values() for part in share.parts)
        is_update = isinstance(self.item.operation, UpdateNode | UpdateEdge)
        return is_update and all(isinstance(part, KeepKey) for part in parts)

    def outcome(self) -> OperationResult | KotobaError:
        if self.error is not None:
            return self.error
        return self.result or InternalError("an operation ended without an outcome")


class PassOrder:
    """Per-entity ordering state of one pass. A pass attempts each of its jobs once."""

    def __init__(self, jobs: list[Job]) -> None:
        self._jobs = jobs
        self._evaluations: dict[GroupId, Evaluation] = {}
        self.last_jobs: Final = {job.entity: job for job in jobs}
        self.postponed: Final[dict[Digest, Job]] = {}
        """The last job that was put off on each entity."""

    def require_same_term(self, evaluation: Evaluation) -> None:
        """Raise NoLeader if the entries of the pass's earlier portions may have been replaced."""
        if self._evaluations.setdefault(evaluation.group, evaluation) is not evaluation:
            raise NoLeader("the leader changed during this batch; try again")

    def end(self, late: list[Job]) -> list[Job]:
        """Fail what is put off behind a job that may be retried. Return the rest of ``late``."""
        errors: dict[Digest, RetryError] = {}
        remaining = dict.fromkeys(late)
        for job in self._jobs if self.postponed else ():
            if job.entity in errors and (job in remaining or is_blocked(job.error)):
                job.error, job.blocked_by = errors[job.entity], None
                remaining.pop(job, None)
            elif job.entity and (error := error_behind(job.error)):
                errors[job.entity] = error
        return [*remaining]


class _Queue:
    """The jobs that are held back on one entity."""

    def __init__(self) -> None:
        self._waiting: deque[Job] = deque()
        self._repeats = Repeats()

    def advance(self, passed: list[Job]) -> list[Job]:
        """Take the entity's jobs of a pass, and return those for the next.

        These are at most twice as many as have ended, so all passes together take linear time.
        If a job will be tried again, by this server or by the client, the rest share its fate.
        """
        waiting, repeats = self._waiting, self._repeats
        waiting.extendleft(job for job in reversed(passed) if job.is_held_back)
        ended = [job for job in passed if not job.is_held_back]
        for job in reversed(ended):
            error = error_behind(job.error) or job.error
            while waiting and is_temporary(error):
                self._release().error = error
        for job in ended if waiting else ():
            repeats.note(job.item.operation, encode_message(job.item), job.outcome())
        while waiting and (outcome := repeats.outcomes.get(encode_message(waiting[0].item))):
            if isinstance(outcome, KotobaError):
                self._release().error = outcome
            else:
                self._release().result = outcome
        return [self._release() for _ in range(min(2 * len(ended), len(waiting), RELEASED_MAX))]

    def _release(self) -> Job:
        job = self._waiting.popleft()
        job.is_held_back, job.was_queued = False, True
        return job


class HeldBack:
    """The queues of one batch."""

    def __init__(self) -> None:
        self._queues: dict[Digest, _Queue] = {}

    def advance(self, passed: list[Job]) -> list[Job]:
        """Take the jobs of a pass, each ended or held back, and return those for the next."""
        queues = self._queues
        for job in passed:
            if job.is_held_back and job.entity not in queues:
                queues[job.entity] = _Queue()
        by_entity: dict[Digest, list[Job]] = {}
        for job in passed if queues else ():
            if job.entity in queues:
                by_entity.setdefault(job.entity, []).append(job)
        return [job for entity, jobs in by_entity.items() for job in queues[entity].advance(jobs)]


def error_behind(outcome: OperationResult | KotobaError | None) -> RetryError | None:
    """If an operation may be retried, return the error of the later ones on its entity."""
    if isinstance(outcome, OutcomeUnknown):
        return Unavailable("an earlier operation on this entity is undecided; try again")
    return outcome if isinstance(outcome, RetryError) else None


def is_temporary(error: KotobaError | None) -> bool:
    return isinstance(error, RetryError) or is_blocked(error)
