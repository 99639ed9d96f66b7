"""Segmented prepare: the first phase of a statement's transaction that is too large for one round.

Each partition's share is cut into segments (``segmentation.py``). A segment is one request, one
event-loop turn, one log entry and one intent, so none of them grows with the transaction.

1. The read set is locked and validated in all partitions. From then on no other transaction can
   outdate it, however long the rest takes.
2. The write sets are prepared. A partition gets its next segment once the previous one is applied.
3. The coordinator writes the record as COMMITTED (``two_phase_commit.py``).

Recovery leaves the segments alone while their coordinator is alive. A segment whose outcome is
unknown is never sent again; the attempt is aborted instead.

Applying an entry cannot give way to short requests, so a leader does before it proposes a segment
or a run of resolutions. If an idempotency key puts the home on another server, that server fetches
the write sets in pages.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import count
from typing import Final

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.deadlines import Milliseconds, in_ms, left_ms, within
from cluster_core.common.scheduling.scheduler import LOCK_HOLDERS, give_way, lose_priority
from cluster_core.common.types import GroupId, NodeId
from cluster_core.errors import (
    Conflict,
    KotobaError,
    NoLeader,
    OutcomeUnknown,
    Overloaded,
    RequestError,
)
from cluster_core.graph.evaluation.parts import Part
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.model.values import encode_message, message_decoder
from cluster_core.replication.locking.segments import segment_id
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
from cluster_core.replication.router import RETRY_DELAY_S, Router, confirm
from cluster_core.txn.attempt import Transaction
from cluster_core.txn.participant import LocksHeld, Participant
from cluster_core.txn.read_validation import (
    read_set_among,
    validate_locked_lists,
    validate_locked_predicates,
)
from cluster_core.txn.records import PrepareItem
from cluster_core.txn.segmentation import segments_of

__all__ = ["SegmentedPrepare"]

SEGMENTS_IN_FLIGHT: Final = 12
"""Segments of one transaction that are sent and not yet applied."""

YOUNGER_WAIT_S: Final = 0.5
"""How long a segment waits for an older transaction. Wait-die would abort at once, and lose
seconds of work to a lock that is held for milliseconds. A bounded wait cannot deadlock.
"""


class SegmentRequest(msgspec.Struct, array_like=True, frozen=True):
    """Request to prepare one segment. The empty response means that it is applied."""

    item: PrepareItem
    timeout_ms: Milliseconds


_SEGMENT: Final = Method(
    "txn.segment", Codec(encode_message, message_decoder(SegmentRequest)), EMPTY
)


@dataclass(frozen=True, slots=True)
class _Attempt:
    transaction: Transaction
    deadline: float
    numbers: Iterator[int] = field(default_factory=count)
    """The sequence numbers of its segments."""


class SegmentedPrepare:
    """Prepares large transactions as their coordinator, and serves their segments."""

    def __init__(self, router: Router, participant: Participant, limits: LimitConfig) -> None:
        self._router = router
        self._participant = participant
        self._limits = limits
        self._turn = asyncio.Lock()
        """Gives each segment that is evaluated here an event-loop turn of its own."""
        router.rpc.serve(_SEGMENT, self._serve)

    # The coordinator.

    async def prepare(self, transaction: Transaction, deadline: float) -> None:
        """Prepare all parts. If the transaction is still open then, all of them are applied."""
        attempt = _Attempt(transaction, deadline)
        transaction.make_home_participant()
        for reads in (True, False):
            groups = iter(sorted(transaction.remote))
            workers = (self._work(attempt, groups, reads=reads) for _ in range(SEGMENTS_IN_FLIGHT))
            await asyncio.gather(*workers)

    async def _work(self, attempt: _Attempt, groups: Iterator[GroupId], *, reads: bool) -> None:
        """Prepare the read sets, or all other parts, of one group after another."""
        transaction = attempt.transaction
        try:
            for group in groups:
                parts = transaction.remote[group].parts
                wanted = [part for part in parts if isinstance(part, ReadSet) == reads]
                left = len(parts if reads else wanted)
                for segment in segments_of(wanted, self._limits):
                    if not transaction.open:
                        return
                    left -= len(segment)
                    await self._send(attempt, group, segment, is_last=not left)
        except OutcomeUnknown as error:  # there is no record yet, so it cannot commit
            transaction.fail(NoLeader(error.detail))
        except KotobaError as error:
            transaction.fail(error)

    async def _send(
        self, attempt: _Attempt, group: GroupId, parts: list[Part], *, is_last: bool
    ) -> None:
        """Have a segment prepared and applied."""
        transaction, deadline = attempt.transaction, attempt.deadline
        if not self._router.may_try_again(deadline):
            raise Overloaded(
                "the transaction was not prepared within its timeout_ms, and nothing is written; "
                "raise the timeout, or use CALL { … } IN TRANSACTIONS"
            )
        name = segment_id(transaction.id, next(attempt.numbers), is_last=is_last)
        item = PrepareItem(
            name, transaction.begin, transaction.home, group, parts, owner=transaction.request.owner
        )

        async def ask(node: NodeId) -> None:
            if node == self._router.node_id:
                await self._prepare_here(item, deadline)
            else:
                request = SegmentRequest(item, left_ms(deadline))
                await self._router.rpc.call(node, _SEGMENT, request, deadline)

        transaction.holding.add(group)
        await self._router.at_leader(group, deadline, ask)

    # The participant.

    async def _serve(self, peer: NodeId, request: SegmentRequest) -> None:
        await self._prepare_here(request.item, in_ms(request.timeout_ms))

    async def _prepare_here(self, item: PrepareItem, deadline: float) -> None:
        lose_priority()
        patience = min(deadline, within(YOUNGER_WAIT_S + self._router.host.slack_s))
        while True:
            async with self._turn:
                await give_way(LOCK_HOLDERS)
            replica, evaluation = self._router.leading(item.group)
            draft = replica.draft()
            try:
                self._participant.prepare_item(replica, evaluation, draft, item)
                break
            except (LocksHeld, Conflict) as error:
                is_older = isinstance(error, LocksHeld)
                if not self._router.may_try_again(deadline if is_older else patience):
                    raise Conflict("another transaction holds a conflicting lock") from None
            except RequestError:
                await confirm(replica)
                raise
            await asyncio.sleep(RETRY_DELAY_S)
        await (replica.propose(draft, deadline) if draft else confirm(replica))
        if (read_set := read_set_among(item.parts)) is not None:
            await validate_locked_predicates(replica, evaluation, read_set)
            await validate_locked_lists(replica, evaluation, read_set)
