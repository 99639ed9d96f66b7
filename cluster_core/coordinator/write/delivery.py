"""Write routing: sends operations and transactions to partition leaders, with retries.

A write that was certainly not executed is retried until the deadline. After a lost connection the
outcome is unknown, so only idempotent writes are retried: those with an Idempotency-Key, and
creations, whose nonce yields the same entity.

A leader first refuses a write that a claim blocks. It is then sent again to wait there, so that
this server knows which of its requests wait (``admission.py``).
"""

import asyncio
from collections.abc import Collection, Sequence
from math import inf
from typing import Any, Final, NamedTuple

import msgspec

from cluster_core.common.scheduling.deadlines import Milliseconds, in_ms, left_ms, within
from cluster_core.common.scheduling.large_heaps import free_gradually
from cluster_core.common.types import GroupId, NodeId, group_of
from cluster_core.coordinator.write.admission import waiting_for_locks
from cluster_core.coordinator.write.paged_items import PagedItems
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    ConstraintViolated,
    CutOff,
    KeyMoved,
    KotobaError,
    NameTaken,
    NoLeader,
    OutcomeUnknown,
    Outdated,
    Overloaded,
    RequestError,
    RetryError,
    Unavailable,
    error_from_fields,
)
from cluster_core.graph.model.values import encode_message, message_decoder
from cluster_core.graph.requests.nonces import renamed
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    OperationResult,
    TransactionResult,
)
from cluster_core.replication.messaging.rpc import decoded
from cluster_core.replication.router import RETRY_DELAY_S, Router
from cluster_core.txn.atomic import AtomicExecutor
from cluster_core.txn.claims.write_check import is_blocked
from cluster_core.txn.edge_batches import Bundles
from cluster_core.txn.executor import Executor
from cluster_core.txn.items import Item, TransactionItem, decode_outcome

__all__ = ["OBSTACLES", "Delivery", "Outcome", "client_error", "unknown"]


class _ExecuteRequest(msgspec.Struct, array_like=True, frozen=True):
    items: list[Item]
    timeout_ms: Milliseconds
    durable_here: bool
    may_wait: bool = True
    """If False, an item that a claim blocks fails with Outdated."""


class _TransactRequest(msgspec.Struct, array_like=True, frozen=True):
    item: TransactionItem
    timeout_ms: Milliseconds
    offer: int = 0
    """Set if the item's sets must be fetched (``paged_items.py``)."""
    may_wait: bool = True


class _Executed(msgspec.Struct, array_like=True, frozen=True):
    """The response for one item: its result, or the fields of its error."""

    result: OperationResult | None
    error: dict[str, Any] | None = None


class _Sending(NamedTuple):
    """The options of one round of items."""

    eventual: bool
    deadline: float
    may_wait: bool = False


_decode_request = message_decoder(_ExecuteRequest)
_decode_transact = message_decoder(_TransactRequest)
_decode_answer = message_decoder(list[_Executed])

Outcome = OperationResult | KotobaError

OBSTACLES: Final = (AlreadyExists, ConstraintViolated)
"""Refusals of a creation whose cause may disappear."""


class Delivery:
    """Forwards writes to their home partition's leader, and serves those forwarded here."""

    def __init__(
        self,
        router: Router,
        executor: Executor,
        atomic: AtomicExecutor,
        bundles: Bundles,
    ) -> None:
        self._router = router
        self._executor = executor
        self._atomic = atomic
        self._bundles = bundles
        self._partitions = router.partitions
        self._paged = PagedItems(router.rpc)
        router.rpc.handle("execute", self._serve_execute)
        router.rpc.handle("transact", self._serve_transact)

    async def one(self, item: Item, eventual: bool, deadline: float) -> OperationResult:
        """Execute one item. The first attempt takes a fast path if this server is the leader."""
        unsure = False
        replica = self._router.replicas.get(group_of(item.partition))
        if replica is not None and replica.evaluation is not None:
            try:
                return await self._executor.execute_one(
                    item, deadline, durable_here=eventual, may_wait=False
                )
            except Outdated as error:
                if not is_blocked(error):
                    raise
            except (NameTaken, NoLeader, OutcomeUnknown, Unavailable) as error:
                if not (_is_retriable(item, error) and self._router.may_try_again(deadline)):
                    raise client_error(error) from error
                item = self._as_tried_again(item, error)
                unsure = isinstance(error, OutcomeUnknown)
        outcome = (await self.each([item], eventual, deadline, unsure={0} if unsure else ()))[0]
        if isinstance(outcome, KotobaError):
            raise outcome
        return outcome

    async def transaction(
        self, item: TransactionItem, deadline: float, outage_s: float = inf
    ) -> TransactionResult:
        """Execute a transaction at its home's leader, retrying if it cannot run twice.

        If an earlier attempt may still execute once its obstacle is gone, that error has
        ``is_in_doubt``. So has any RequestError of a statement. It waits for a leader no longer
        than ``outage_s``, so that a late deadline does not delay the report of an outage.
        """
        group, unsure = group_of(item.partition), False
        while True:
            node = None
            try:
                node = await self._router.leader_for_client(group, min(deadline, within(outage_s)))
                if item.answer is not None:  # a statement waits at its own server, with its claims
                    return await self._send(node, item, deadline, may_wait=False)
                return await self._transact_at(node, item, deadline)
            except (NoLeader, OutcomeUnknown, Unavailable) as error:
                unsure = unsure or isinstance(error, OutcomeUnknown)
                self._router.forget(group)
                if unsure and not item.dedupe:
                    raise
                if (
                    node is None
                    or "mode" in error.extra
                    or not self._router.may_try_again(deadline)
                ):
                    raise (unknown() if unsure else error) from error
            except RetryError as error:
                raise (unknown() if unsure else error) from error
            except RequestError as error:
                if unsure and (isinstance(error, OBSTACLES) or item.answer):
                    error.is_in_doubt = True
                raise
            await asyncio.sleep(RETRY_DELAY_S)

    async def _transact_at(
        self, node: NodeId, item: TransactionItem, deadline: float
    ) -> TransactionResult:
        try:
            return await self._send(node, item, deadline, may_wait=False)
        except Outdated as error:
            if not is_blocked(error):
                raise
        with waiting_for_locks(len(item.operations)):
            return await self._send(node, item, deadline, may_wait=True)

    async def _send(
        self, node: NodeId, item: TransactionItem, deadline: float, *, may_wait: bool
    ) -> TransactionResult:
        if node == self._router.node_id:
            return await self._atomic.execute(item, deadline, may_wait=may_wait)
        with self._paged.offering(item) as (sent, offer):
            body = encode_message(_TransactRequest(sent, left_ms(deadline), offer, may_wait))
            answer = await self._router.rpc.request(node, "transact", body, deadline=deadline)
        return decoded(answer, decode_outcome)

    async def _serve_transact(self, peer: NodeId, body: bytes) -> bytes:
        request = _decode_transact(body)
        deadline = in_ms(request.timeout_ms)
        if request.offer:
            await self._paged.complete(request.item, peer, request.offer, deadline)
        try:
            return encode_message(
                await self._atomic.execute(request.item, deadline, may_wait=request.may_wait)
            )
        finally:
            if request.offer:
                free_gradually([request.item.write_sets])

    async def each(
        self,
        items: Sequence[Item],
        eventual: bool,
        deadline: float,
        *,
        unsure: Collection[int] = (),
    ) -> list[Outcome]:
        """Execute ``items`` independently and return their outcomes in order.

        ``unsure`` lists positions for which an earlier attempt may have executed. For these, three
        kinds of failure become OutcomeUnknown: a retryable error, which describes only the latest
        attempt; an obstacle, which may be gone when the earlier attempt arrives; and
        KeyMoved, since another lookup could lead to a second write.
        """
        bundled = await self._bundles.execute(items, deadline)
        uncertain = bundled.unsure.union(unsure)
        outcomes_by_position: dict[int, Outcome] = dict(bundled.results)
        todo = [position for position in range(len(items)) if position not in bundled.results]
        sent = list(items)
        while todo:
            await self._round(todo, sent, outcomes_by_position, _Sending(eventual, deadline))
            await self._wait_if_blocked(todo, sent, outcomes_by_position, eventual, deadline)
            todo = [
                position
                for position in todo
                if _is_retriable(sent[position], outcomes_by_position[position])
            ]
            if not todo or not self._router.may_try_again(deadline):
                break
            for position in todo:
                outcome = outcomes_by_position[position]
                if isinstance(outcome, OutcomeUnknown):
                    uncertain.add(position)
                self._router.forget(group_of(sent[position].partition))
                sent[position] = self._as_tried_again(sent[position], outcome)
            await asyncio.sleep(RETRY_DELAY_S)
        for position in uncertain:
            if isinstance(outcomes_by_position[position], (RetryError, KeyMoved, *OBSTACLES)):
                outcomes_by_position[position] = unknown()
        outcomes = [outcomes_by_position[position] for position in range(len(items))]
        return [client_error(one) if isinstance(one, KotobaError) else one for one in outcomes]

    async def _wait_if_blocked(
        self,
        todo: list[int],
        items: Sequence[Item],
        outcomes: dict[int, Outcome],
        eventual: bool,
        deadline: float,
    ) -> None:
        if blocked := [position for position in todo if is_blocked(outcomes[position])]:
            try:
                with waiting_for_locks(len(blocked)):
                    sending = _Sending(eventual, deadline, may_wait=True)
                    await self._round(blocked, items, outcomes, sending)
            except Overloaded as error:
                outcomes.update(dict.fromkeys(blocked, error))

    def _as_tried_again(self, item: Item, outcome: Outcome) -> Item:
        if not isinstance(outcome, NameTaken):
            return item
        assert isinstance(item.operation, CreateNode | CreateEdge)
        made = renamed(item.operation, item.nonce, self._partitions)
        if not item.block:
            return msgspec.structs.replace(item, nonce=made.nonce)
        return msgspec.structs.replace(item, nonce=made.nonce, digest=made.digest, block=made.block)

    async def _round(
        self,
        todo: list[int],
        items: Sequence[Item],
        outcomes: dict[int, Outcome],
        sending: _Sending,
    ) -> None:
        """Send the items to their leaders. A leaderless partition delays only its own items."""
        by_node: dict[NodeId, list[int]] = {}
        leaderless: dict[GroupId, list[int]] = {}
        partitions = {items[position].partition for position in todo}
        leaders = {one: self._router.ready_leader(group_of(one)) for one in partitions}
        for position in todo:
            partition = items[position].partition
            node = leaders[partition]
            if node is None:
                leaderless.setdefault(group_of(partition), []).append(position)
            else:
                by_node.setdefault(node, []).append(position)
        await asyncio.gather(
            *(self._at(node, ones, items, outcomes, sending) for node, ones in by_node.items()),
            *(
                self._at_when_led(group, ones, items, outcomes, sending)
                for group, ones in leaderless.items()
            ),
        )

    async def _at_when_led(
        self,
        group: GroupId,
        positions: list[int],
        items: Sequence[Item],
        outcomes: dict[int, Outcome],
        sending: _Sending,
    ) -> None:
        try:
            node = await self._router.leader_for_client(group, sending.deadline)
        except (NoLeader, Unavailable) as error:
            outcomes.update(dict.fromkeys(positions, error))
            return
        await self._at(node, positions, items, outcomes, sending)

    async def _at(
        self,
        node: NodeId,
        positions: list[int],
        items: Sequence[Item],
        outcomes: dict[int, Outcome],
        sending: _Sending,
    ) -> None:
        here = [items[position] for position in positions]
        results: Sequence[Outcome]
        if node == self._router.node_id:
            results = await self._executor.execute(
                here, sending.deadline, durable_here=sending.eventual, may_wait=sending.may_wait
            )
        else:
            results = await self._remotely(node, here, sending)
        outcomes.update(zip(positions, results, strict=True))

    async def _remotely(
        self, node: NodeId, items: list[Item], sending: _Sending
    ) -> Sequence[Outcome]:
        eventual, deadline, may_wait = sending
        body = encode_message(_ExecuteRequest(items, left_ms(deadline), eventual, may_wait))
        try:
            answer = await self._router.rpc.request(node, "execute", body, deadline=deadline)
            executed = decoded(answer, _decode_answer)
        except KotobaError as error:
            return [error] * len(items)
        return [one.result or error_from_fields(one.error or {}) for one in executed]

    async def _serve_execute(self, peer: NodeId, body: bytes) -> bytes:
        request = _decode_request(body)
        deadline = in_ms(request.timeout_ms)
        if len(request.items) == 1:
            result = await self._executor.execute_one(
                request.items[0],
                deadline,
                durable_here=request.durable_here,
                may_wait=request.may_wait,
            )
            return encode_message([_Executed(result)])
        outcomes = await self._executor.execute(
            request.items, deadline, durable_here=request.durable_here, may_wait=request.may_wait
        )
        return encode_message(
            [
                _Executed(None, outcome.fields())
                if isinstance(outcome, KotobaError)
                else _Executed(outcome)
                for outcome in outcomes
            ]
        )


def client_error(error: KotobaError) -> KotobaError:
    """Convert the internal NameTaken to the error that a client sees at the deadline.

    KeyMoved is internal too, but passes through so that ``merges.py`` can repeat its lookup.
    """
    if isinstance(error, NameTaken):
        return Conflict("no unused id was found for the new entity in time; try again")
    return error


def unknown() -> OutcomeUnknown:
    return OutcomeUnknown(f"an earlier attempt may have been executed{OutcomeUnknown.ADVICE}")


def _is_retriable(item: Item, outcome: Outcome) -> bool:
    """Return True if the item certainly did not execute, or may have and is idempotent."""
    if isinstance(outcome, (NameTaken, NoLeader, Unavailable)):
        # A restore or a network partition lasts too long to wait for.
        return "mode" not in outcome.extra and not isinstance(outcome, CutOff)
    return isinstance(outcome, OutcomeUnknown) and bool(item.dedupe or item.nonce)
