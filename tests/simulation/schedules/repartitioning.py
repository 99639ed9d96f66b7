"""Schedules for a standby with another partition count than its primary.

The invariant: once a request under an Idempotency-Key has taken effect, no retry changes the graph,
whichever cluster is the primary. A retry gets the first response, or an error that says why not.
"""

from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from typing import Any, Final, NamedTuple

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import Digest
from cluster_core.errors import HistoryLost, InvalidRequest, OutcomeUnknown
from cluster_core.graph.model.events import Change
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    UpdateNode,
)
from cluster_core.scan.plan import FindEdges, FindNodes
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import SIM_CONFIG, World
from tests.simulation.schedules.standby import caught_up, come_to, insist
from tests.simulation.schedules.steps import ask, create, settle, update

__all__ = ["THREE_PARTITIONS", "resume_under_another_count", "retry_under_another_count"]

THREE_PARTITIONS: Final = replace(SIM_CONFIG, partition_count=3)
"""Neither a divisor nor a multiple of the primary's four."""

_ROUNDS: Final = 8
"""Enough for writes both in the partition of their key and in others."""

_Send = Callable[[KotobaCluster], Coroutine[Any, Any, object]]


class _Sent(NamedTuple):
    key: str
    send: _Send
    world: World
    response: object


def _requests(prefix: str, vertex: Digest) -> dict[str, _Send]:
    """Return a request of each kind, by its key."""
    node, edge = CreateNode(("Made",)), CreateEdge("TO", vertex, vertex)
    change = UpdateNode(vertex, {"by": prefix})
    steps = [BatchOperation(one) for one in (node, edge, change)]

    async def statement(cluster: KotobaCluster, idempotency_key: str) -> object:
        text = "CREATE (n:Made) RETURN elementId(n)"
        return (await cluster.execute_cypher(text, idempotency_key=idempotency_key)).rows

    kinds: dict[str, Any] = {
        "node": partial(KotobaCluster.execute_operation, operation=node),
        "transaction": partial(KotobaCluster.execute_transaction, operations=steps),
        "statement": statement,
        "edge": partial(KotobaCluster.execute_operation, operation=edge),
        "update": partial(KotobaCluster.execute_operation, operation=change),
        "batch": partial(KotobaCluster.execute_batch, operations=steps),
    }
    keyed = {f"{prefix} {kind}": send for kind, send in kinds.items()}
    return {key: partial(send, idempotency_key=key) for key, send in keyed.items()}


async def _send_new(world: World, phase: str) -> list[_Sent]:
    node, sent = world.nodes[0], []
    for number in range(_ROUNDS):
        vertex = (await create(node)).digest
        for key, send in _requests(f"{phase} {number}", vertex).items():
            sent.append(_Sent(key, send, world, await node.ask(send)))
        await update(node, vertex, by="another")  # so that a repeated update shows
    return sent


async def _graph(world: World) -> set[str]:
    queries = FindNodes(limit=1_000), FindEdges(limit=1_000)
    return {repr(row) for query in queries for row in (await ask(world.nodes[0], query)).rows}


async def _require_once(world: World, sent: list[_Sent], graph: set[str]) -> None:
    assert await _graph(world) == graph, "it is another graph"
    wrong = []
    for one in sent:
        try:
            is_right = await world.nodes[-1].ask(one.send) == one.response
        except OutcomeUnknown as error:
            may_fail = one.world is not world and one.key.endswith(("edge", "update", "batch"))
            is_right = may_fail and "partition count changed" in error.detail
        wrong += [] if is_right else [one.key]
    assert await _graph(world) == graph, "a retry is executed once more"
    assert not wrong, f"retries get another response: {wrong}"


async def _follow(pair: Pair) -> None:
    await settle(pair.second)
    await insist(pair.second, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
    await caught_up(pair.first, pair.second)


async def _switch(old: World, new: World) -> None:
    await insist(new, KotobaCluster.switch)
    await come_to(new, "open")
    await caught_up(new, old)


async def retry_under_another_count(pair: Pair) -> None:
    """Requests from the initial copy and from windows are retried after every change of roles."""
    first, second = pair.first, pair.second
    await settle(first)
    sent = await _send_new(first, "copied")
    await _follow(pair)
    for phase, old, new in (("there", first, second), ("back", second, first)):
        sent += await _send_new(old, phase)
        graph = await _graph(old)
        await _switch(old, new)
        await _require_once(new, sent, graph)
    sent += await _send_new(first, "promoted")
    graph = await _graph(first)
    await caught_up(first, second)
    await insist(second, KotobaCluster.promote)
    await come_to(second, "open")
    await _require_once(second, sent, graph)


async def resume_under_another_count(pair: Pair) -> None:
    """A change feed resumes without a gap. What names partitions of the other count is refused."""
    first, second = pair.first, pair.second
    await settle(first)
    await _follow(pair)
    for old, new in ((first, second), (second, first)):
        since, node = (await create(old.nodes[0])).timestamp, new.nodes[0]
        written = [(await create(old.nodes[0])).timestamp for _ in range(9)]
        cursor = (await ask(old.nodes[0], FindNodes(limit=2))).cursor
        await _switch(old, new)
        written.append((await create(node)).timestamp)
        with pytest.raises(HistoryLost, match="partition count has changed"):
            await ask(node, FindNodes(limit=2, cursor=cursor))

        async def read(cluster: KotobaCluster, last: int = written[-1], **how: Any) -> list[int]:
            subscription, seen = cluster.subscribe_events(("Change",), **how), []
            async for event in subscription:
                seen += [event.timestamp] if isinstance(event, Change) else []
                if last in seen:
                    break
            subscription.close()
            return seen

        assert await node.ask(partial(read, since=since)) == written, "the feed has a gap"
        divided = partial(read, since=since, partitions=range(4))
        for assumed in (None, old.partitions.count):
            with pytest.raises(InvalidRequest, match=f"partition_count={new.partitions.count}"):
                await node.ask(partial(divided, partition_count=assumed))
        assert await node.ask(partial(divided, partition_count=new.partitions.count)) == written
