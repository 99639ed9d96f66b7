"""The coordinator's in-memory state for one attempt at a distributed transaction."""

import asyncio
from collections.abc import Sequence

import msgspec

from cluster_core.common.types import GroupId, Timestamp, group_of
from cluster_core.errors import Conflict, KotobaError, NoLeader, Outdated, RequestError
from cluster_core.graph.evaluation.parts import Answer, Part
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.requests.operations import TransactionResult
from cluster_core.replication.evaluation import Evaluation
from cluster_core.txn.items import result_of
from cluster_core.txn.records import PrepareItem, RecordState, TransactionRecord

__all__ = ["Request", "Transaction"]


class Request(msgspec.Struct, frozen=True, gc=False):
    """The description of a transaction, apart from its parts.

    ``places`` holds each operation's index and the relative partition of its entity. With
    ``indexed``, an error carries the index of the failed operation.
    """

    home: int
    """The partition that holds the transaction record."""
    places: list[tuple[int, int]]
    dedupe: bytes = b""
    fingerprint: bytes = b""
    indexed: bool = False
    detach: bytes = b""
    """The vertices whose edges are deleted in chunks, as in the transaction record."""
    batch: bytes = b""
    """The name of the idempotency record that the operations of a batch share."""
    bundle: bool = False
    """The operations are independent edge creations (``edge_batches.py``)."""
    answer: bytes = b""
    """A statement's response, to be stored in the idempotency record."""
    segmented: bool = False
    """The parts are prepared in segments (``segmented_prepare.py``)."""
    unlocked: Sequence[tuple[GroupId, ReadSet]] = ()
    """The read sets of the groups without parts, which a validation round checks."""
    owner: int = 0
    """The number of the transaction's claims, if it has any."""
    shares_claims: bool = False
    """Other transactions have the same claims, so the commit does not release them."""


class _Share:
    """The parts for one group, in operation order, and the operation index of each."""

    __slots__ = ("operations", "parts")

    def __init__(self) -> None:
        self.parts: list[Part] = []
        self.operations: list[int] = []


class Transaction:
    """One attempt at a transaction. It ends with a result, an error, or ``again`` set."""

    __slots__ = (
        "again",
        "answers",
        "begin",
        "commit",
        "error",
        "evaluation",
        "finishing",
        "holding",
        "home",
        "id",
        "late",
        "met_earlier_attempt",
        "needs_locks",
        "own",
        "predecessor",
        "refused",
        "remote",
        "request",
        "result",
        "resumed",
    )

    def __init__(self, request: Request, transaction: bytes, begin: Timestamp) -> None:
        self.request = request
        self.id = transaction
        self.begin = begin
        self.home = group_of(request.home)
        self.own = _Share()
        self.remote: dict[GroupId, _Share] = {}
        self.answers: dict[int, Answer] = {}
        """Results by operation index."""
        self.commit: Timestamp = 0
        self.holding: set[GroupId] = set()
        """Participants that were asked to prepare, and may hold an intent now or later."""
        self.refused: set[int] = set()
        """The operations of a bundle that some partition rejected."""
        self.met_earlier_attempt = False
        """Some of ``refused`` are locked by an earlier attempt at the same edges."""
        self.late: tuple[GroupId, ...] = ()
        """Participants that neither prepared nor rejected their parts."""
        self.predecessor: Transaction | None = None
        """If set, this attempt commits only right after that one, in the same log entry."""
        self.evaluation: Evaluation | None = None
        """If set, it commits only in this evaluation's term, and so after that term's entries."""
        self.resumed = False
        self.again = False
        self.needs_locks = False
        """The unlocked reads are too many for a validation round."""
        self.result: TransactionResult | None = None
        self.error: KotobaError | None = None
        self.finishing: asyncio.Task[None] | None = None
        """Background work that the response waits for."""

    @property
    def open(self) -> bool:
        return self.error is None and not self.again

    @property
    def has_lost_predecessor(self) -> bool:
        """True after the attempt if it certainly had no effect, and its predecessor has failed."""
        if self.predecessor is None or self.predecessor.open:
            return False
        return self.again or self.result is None

    def add(self, index: int, partition: int, part: Part) -> None:
        """Add a part of the operation at ``index``."""
        share = self.own if partition == self.request.home else self.remote.get(group_of(partition))
        if share is None:
            share = self.remote[group_of(partition)] = _Share()
        share.parts.append(part)
        share.operations.append(index)

    def make_home_participant(self) -> None:
        """Have the home's parts prepared and resolved like those of any other group."""
        if self.own.parts:
            self.remote[self.home], self.own = self.own, _Share()

    def item_for(self, group: GroupId) -> PrepareItem:
        share, request = self.remote[group], self.request
        operations = share.operations if request.indexed else []
        return PrepareItem(
            self.id,
            self.begin,
            self.home,
            group,
            share.parts,
            operations,
            request.bundle,
            request.owner,
        )

    def refuse(self, group: GroupId, error: KotobaError) -> None:
        """Record that ``group`` failed its prepare with ``error``.

        Conflict and RequestError mean that nothing was proposed. Since a prepare is delivered at
        most once, the group will never hold an intent. Any other error may follow a proposal by a
        deposed leader.
        """
        if isinstance(error, Conflict | RequestError):
            self.holding.discard(group)
            self.met_earlier_attempt |= isinstance(error, Conflict) and error.met_earlier_attempt
        else:
            self.late += (group,)
        self.fail(error)

    def leave_out(self, operations: list[int]) -> None:
        """Mark a bundle for a retry without ``operations``."""
        self.refused.update(operations)
        self.again = True

    def fail(self, error: KotobaError) -> None:
        """Record a failure. A conflict or a leader change causes a retry; other errors are final.

        If several operations fail, the earliest one's error is reported.
        """
        if isinstance(error, Conflict | NoLeader):
            self.again = True
        elif self.error is None:
            self.error = error
        else:
            first, other = sorted([self.error, error], key=_index_of)
            if "alike" in first.extra:
                first.extra["alike"] |= other.extra.get("alike", {})
                first.extra.setdefault("ambiguous", []).extend(other.extra.get("ambiguous", ()))
            self.error = first

    def answer(self) -> TransactionResult:
        """Build the result. Raises Conflict if a participant had already prepared and so returned
        no results.
        """
        results = []
        for index, relative in self.request.places:
            answer = self.answers.get(index)
            if answer is None:
                raise Conflict("a participant's response was lost; try again")
            results.append(result_of(answer, relative, self.commit))
        return TransactionResult(results, self.commit)

    def record(self) -> TransactionRecord:
        """Return the COMMITTED record, which lists the groups whose intents outlast the commit."""
        detach = self.request.detach
        groups = sorted(
            self.holding if detach or self.request.segmented else self.holding - {self.home}
        )
        return TransactionRecord(
            RecordState.COMMITTED, self.begin, self.commit, groups, b"", detach
        )


def _index_of(error: KotobaError) -> int:
    """Return the failed operation's index. A stale read set sorts first, as the root cause."""
    index: int = error.extra.get("index", 0)
    return -1 if isinstance(error, Outdated) else index
