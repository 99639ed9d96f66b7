"""The second half of a write's way here: to the leaders of its partitions, and their answers back.

What was certainly not executed is tried again until the deadline. After a lost connection nobody
knows, so then only what cannot take effect twice is: what has an Idempotency-Key, and a creation,
whose nonce makes the same entity.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from typing import Any

import msgspec

from cluster_core.common.deadlines import Milliseconds, in_ms, left_ms
from cluster_core.common.types import GroupId, NodeId, group_of
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    KeyMoved,
    KotobaError,
    NameTaken,
    NoLeader,
    OutcomeUnknown,
    RequestError,
    RetryError,
    Unavailable,
    error_from_fields,
)
from cluster_core.graph.nonces import renamed
from cluster_core.graph.operations import CreateEdge, CreateNode, OperationResult, TransactionResult
from cluster_core.graph.values import encode_message, message_decoder
from cluster_core.replication.router import RETRY_DELAY_S, Router
from cluster_core.replication.rpc import decoded
from cluster_core.txn.atomic import AtomicExecutor
from cluster_core.txn.edge_batches import Bundles
from cluster_core.txn.executor import Executor
from cluster_core.txn.items import Item, TransactionItem, decode_outcome

__all__ = ["Delivery", "Outcome", "as_told", "unknown"]


class _ExecuteRequest(msgspec.Struct, array_like=True, frozen=True):
    items: list[Item]
    timeout_ms: Milliseconds
    durable_here: bool


class _TransactRequest(msgspec.Struct, array_like=True, frozen=True):
    item: TransactionItem
    timeout_ms: Milliseconds


class _Executed(msgspec.Struct, array_like=True, frozen=True):
    """Of one item: its result, or the fields of its error."""

    result: OperationResult | None
    error: dict[str, Any] | None = None


_decode_request = message_decoder(_ExecuteRequest)
_decode_transact = message_decoder(_TransactRequest)
_decode_answer = message_decoder(list[_Executed])

Outcome = OperationResult | KotobaError


class Delivery:
    """See the module."""

    def __init__(
        self,
        router: Router,
        executor: Executor,
        atomic: AtomicExecutor,
        bundles: Bundles,
        partition_count: int,
    ) -> None:
        self._router = router
        self._executor = executor
        self._atomic = atomic
        self._bundles = bundles
        self._partition_count = partition_count
        router.rpc.handle("execute", self._serve_execute)
        router.rpc.handle("transact", self._serve_transact)

    async def one(self, item: Item, eventual: bool, deadline: float) -> OperationResult:
        """The first try of a single item goes the short way where this node leads."""
        unsure = False
        replica = self._router.host.replicas.get(group_of(item.partition))
        if replica is not None and replica.evaluation is not None:
            try:
                return await self._executor.execute_one(item, deadline, durable_here=eventual)
            except (NameTaken, NoLeader, OutcomeUnknown, Unavailable) as error:
                if not (_is_retriable(item, error) and self._router.may_try_again(deadline)):
                    raise as_told(error) from error
                item = self._as_tried_again(item, error)
                unsure = isinstance(error, OutcomeUnknown)
        outcome = (await self.each([item], eventual, deadline, unsure={0} if unsure else ()))[0]
        if isinstance(outcome, KotobaError):
            raise outcome
        return outcome

    async def transaction(self, item: TransactionItem, deadline: float) -> TransactionResult:
        """At the leader of its home, again where that cannot execute it twice. AlreadyExists has
        ``unsure`` where an earlier try may still be executed once nothing is in its way; and so
        has whatever a statement is refused with."""
        group, unsure = group_of(item.partition), False
        while True:
            try:
                node = await self._router.find_leader(group, deadline)
                return await self._transact_at(node, item, deadline)
            except (NoLeader, OutcomeUnknown, Unavailable) as error:
                unsure = unsure or isinstance(error, OutcomeUnknown)
                self._router.forget(group)
                if unsure and not item.dedupe:
                    raise
                if "mode" in error.extra or not self._router.may_try_again(deadline):
                    raise (unknown() if unsure else error) from error
            except RetryError as error:
                raise (unknown() if unsure else error) from error
            except RequestError as error:
                if unsure and (isinstance(error, AlreadyExists) or item.answer):
                    error.extra["unsure"] = True
                raise
            await asyncio.sleep(RETRY_DELAY_S)

    async def _transact_at(
        self, node: NodeId, item: TransactionItem, deadline: float
    ) -> TransactionResult:
        if node == self._router.node_id:
            return await self._atomic.execute(item, deadline)
        body = encode_message(_TransactRequest(item, left_ms(deadline)))
        answer = await self._router.rpc.request(node, "transact", body, deadline=deadline)
        return decoded(answer, decode_outcome)

    async def _serve_transact(self, peer: NodeId, body: bytes) -> bytes:
        request = _decode_transact(body)
        deadline = in_ms(request.timeout_ms)
        return encode_message(await self._atomic.execute(request.item, deadline))

    async def each(
        self,
        items: Sequence[Item],
        eventual: bool,
        deadline: float,
        *,
        unsure: Collection[int] = (),
    ) -> list[Outcome]:
        """All of ``items``, each for itself; outcomes in order.

        ``unsure``: positions of which an earlier try may have been executed. A later "certainly
        not executed" speaks of its own try only, so for them it means *unknown*; and so does that
        another entity is in the way, for it may go before the earlier try arrives, or that a key
        leads elsewhere by now: who looked again would write a second time."""
        bundled = await self._bundles.execute(items, deadline)
        uncertain = bundled.unsure.union(unsure)
        outcomes_by_position: dict[int, Outcome] = dict(bundled.results)
        todo = [position for position in range(len(items)) if position not in bundled.results]
        sent = list(items)
        while todo:
            await self._round(todo, sent, outcomes_by_position, eventual, deadline)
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
            if isinstance(outcomes_by_position[position], RetryError | AlreadyExists | KeyMoved):
                outcomes_by_position[position] = unknown()
        outcomes = [outcomes_by_position[position] for position in range(len(items))]
        return [as_told(one) if isinstance(one, KotobaError) else one for one in outcomes]

    def _as_tried_again(self, item: Item, outcome: Outcome) -> Item:
        if not isinstance(outcome, NameTaken):
            return item
        assert isinstance(item.operation, CreateNode | CreateEdge)
        made = renamed(item.operation, item.nonce, self._partition_count)
        if not item.block:
            return msgspec.structs.replace(item, nonce=made.nonce)
        return msgspec.structs.replace(item, nonce=made.nonce, digest=made.digest, block=made.block)

    async def _round(
        self,
        todo: list[int],
        items: Sequence[Item],
        outcomes: dict[int, Outcome],
        eventual: bool,
        deadline: float,
    ) -> None:
        """Send all to their leaders. What has none yet waits by itself, holding up nothing else."""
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
            *(
                self._at(node, ones, items, outcomes, eventual, deadline)
                for node, ones in by_node.items()
            ),
            *(
                self._at_when_led(group, ones, items, outcomes, eventual, deadline)
                for group, ones in leaderless.items()
            ),
        )

    async def _at_when_led(
        self,
        group: GroupId,
        positions: list[int],
        items: Sequence[Item],
        outcomes: dict[int, Outcome],
        eventual: bool,
        deadline: float,
    ) -> None:
        try:
            node = await self._router.find_leader(group, deadline)
        except (NoLeader, Unavailable) as error:
            outcomes.update(dict.fromkeys(positions, error))
            return
        await self._at(node, positions, items, outcomes, eventual, deadline)

    async def _at(
        self,
        node: NodeId,
        positions: list[int],
        items: Sequence[Item],
        outcomes: dict[int, Outcome],
        eventual: bool,
        deadline: float,
    ) -> None:
        here = [items[position] for position in positions]
        results: Sequence[Outcome]
        if node == self._router.node_id:
            results = await self._executor.execute(here, deadline, durable_here=eventual)
        else:
            results = await self._remotely(node, here, eventual, deadline)
        outcomes.update(zip(positions, results, strict=True))

    async def _remotely(
        self, node: NodeId, items: list[Item], eventual: bool, deadline: float
    ) -> Sequence[Outcome]:
        body = encode_message(_ExecuteRequest(items, left_ms(deadline), eventual))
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
                request.items[0], deadline, durable_here=request.durable_here
            )
            return encode_message([_Executed(result)])
        outcomes = await self._executor.execute(
            request.items, deadline, durable_here=request.durable_here
        )
        return encode_message(
            [
                _Executed(None, outcome.fields())
                if isinstance(outcome, KotobaError)
                else _Executed(outcome)
                for outcome in outcomes
            ]
        )


def as_told(error: KotobaError) -> KotobaError:
    """As clients hear it when their time is over: names are a matter between nodes. So are keys,
    but who was led by one looks again (``merges.py``)."""
    if isinstance(error, NameTaken):
        return Conflict("no free name was found for the new entity in time; try again")
    return error


def unknown() -> OutcomeUnknown:
    return OutcomeUnknown(
        "an earlier try may have been executed; retry with the same Idempotency-Key"
    )


def _is_retriable(item: Item, outcome: Outcome) -> bool:
    """Certainly not executed; or unknown, where a second execution gives the first answer."""
    if isinstance(outcome, (NameTaken, NoLeader, Unavailable)):
        return "mode" not in outcome.extra  # a restore is not over in a moment
    return isinstance(outcome, OutcomeUnknown) and bool(item.dedupe or item.nonce)
