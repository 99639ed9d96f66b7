"""Schedules for STAGING records, which servers before cluster version 9 write and leave behind."""

from collections.abc import Awaitable
from typing import Any

from msgspec.structs import replace

from cluster_core.errors import OutcomeUnknown
from cluster_core.graph.requests.operations import BatchOperation, UpdateNode
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys
from cluster_core.txn.attempt import Transaction
from cluster_core.txn.idempotency import IdempotencyRecord, remember
from cluster_core.txn.records import RecordState, encode_transaction
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import at_home, at_rest, leading, read, write

__all__ = ["recover_what_was_staged", "retry_what_was_staged_in_vain", "stage_once"]


def stage_once(node: SimNode, *, loses_a_prepare: bool = False) -> None:
    """Make ``node`` stage its next transaction as an old store has it, and then forget it.

    The client is told of the commit, or of an unknown outcome if a prepare is lost.
    """
    coordinator: Any = node.cluster.node.default.executor._transactions

    def stage(one: Transaction, replica: Replica, evaluation: Evaluation, draft: Draft) -> None:
        now = one.commit = node.cluster.node.clock.now()
        draft.advance(now)
        draft.prepare(coordinator._evaluate_own(one, evaluation, now))
        record = replace(one.record(), state=RecordState.STAGING, dedupe=one.request.dedupe)
        draft.put(keys.record(one.home, one.id), encode_transaction(record))
        one.result = one.answer()
        if one.request.dedupe:
            entry = IdempotencyRecord(one.request.fingerprint, one.result.results, now, one.id)
            remember(replica, draft, one.request.dedupe, entry)

    async def forget(staged: list[Transaction], applied: Awaitable[object]) -> None:
        del coordinator._commit_one, coordinator._learn_outcome
        await applied
        if loses_a_prepare:
            (one,) = staged
            await coordinator._resolver.resolve([(min(one.holding), one.id, one.begin, 0)])
            one.error = OutcomeUnknown("a participant did not respond")

    coordinator._commit_one, coordinator._learn_outcome = stage, forget


async def recover_what_was_staged(world: World) -> None:
    """The coordinator of an acknowledged transaction dies while the record is STAGING."""
    watch = Watch(world)
    vertices = await at_home(world)
    home, _ = leading(world, next(iter(vertices)))
    stage_once(home)
    await write(home, *vertices.values())
    await home.crash()
    await at_rest(world, watch)
    assert set(await read(home, *vertices.values())) == {1}, "an acknowledged write is lost"


async def retry_what_was_staged_in_vain(world: World) -> None:
    """A request is retried under its Idempotency-Key, and its staged attempt has to abort."""
    watch = Watch(world)
    vertices = await at_home(world)
    steps = [BatchOperation(UpdateNode(digest, {"n": 1})) for digest in vertices.values()]
    for node in world.nodes:
        stage_once(node, loses_a_prepare=True)
    await node.ask(lambda cluster: cluster.execute_transaction(steps, idempotency_key="once"))
    await at_rest(world, watch)
    assert set(await read(node, *vertices.values())) == {1}, "an acknowledged write is lost"
