"""Schedules for read-set validation: a conflicting write arrives at each stage of a commit.

Each schedule pairs kinds of reads with a write that they would have seen. A transaction that did
not see the write may commit only before it.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import Digest, GroupId, Timestamp
from cluster_core.cypher.statements import CypherResult
from cluster_core.errors import AlreadyExists, Conflict, OutcomeUnknown
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    Operation,
    OperationResult,
    UpdateNode,
)
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.lost_claims import leave_to_validation
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    HeldUp,
    at_home,
    at_rest,
    at_three_leaders,
    execute,
    hand_over,
    hang_syncs,
    leading,
    one_in_each_partition,
    read,
    skipped_in,
    transact,
)

__all__ = [
    "commit_after_a_dropped_constraint",
    "commit_after_a_key_changes_hands",
    "commit_after_a_write",
    "commit_after_an_unresolved_write",
    "commit_beside_a_write_in_flight",
    "commit_prepared_before_a_drop",
    "commit_when_the_past_is_gone",
    "commit_while_a_constraint_is_dropped",
    "detach_what_is_held",
    "repeat_a_statement",
    "repeat_what_finds_nothing_to_do",
    "write_at_a_new_leader",
    "write_what_is_held",
]

_X: Final = "MATCH (x) WHERE elementId(x) = $x"
_Y: Final = "MATCH (y) WHERE elementId(y) = $y"
_BY_KEY: Final = "MATCH (p:Person {email: $x}) RETURN count(p)"
HELD_S: Final = 0.3
"""Long enough for an unblocked write to finish, and shorter than every timeout."""


@dataclass(frozen=True)
class _Stage:
    """Fixture of three new vertices whose partitions have three different leaders.

    A transaction on ``node`` reads around ``x``, which is in ``group``, and writes to ``own``.
    """

    world: World
    node: SimNode
    group: GroupId
    own: Digest
    x: Digest
    y: Digest

    async def begin(self, reading: str) -> Callable[[], Awaitable[Timestamp | None]]:
        """Run the transaction and return its commit function, which returns None on a conflict."""
        given = {name: cid_text(getattr(self, name)) for name in ("own", "x", "y")}

        async def begin(cluster: KotobaCluster) -> Any:
            transaction = cluster.begin_cypher(timeout_ms=60_000)
            await transaction.run(reading, given)
            await transaction.run("MATCH (o) WHERE elementId(o) = $own SET o.seen = true", given)
            return transaction

        transaction = await self.node.ask(begin)
        leave_to_validation(self.world)

        async def commit() -> Timestamp | None:
            try:
                return await self.node.ask(lambda _: transaction.commit())
            except Conflict:
                return None

        return commit

    async def alone(self, operation: Operation) -> Timestamp:
        return (await execute(leading(self.world, self.group)[0], operation)).timestamp

    async def among_others(self, operation: Operation) -> Timestamp:
        """Run ``operation`` in a transaction confined to the partition of ``x``."""
        return (await transact(self.node, UpdateNode(self.x, {"m": 1}), operation)).timestamp

    async def from_afar(self, operation: Operation) -> Timestamp:
        """Run ``operation`` in a transaction where the partition of ``x`` is only a participant."""
        return (await transact(self.node, UpdateNode(self.y, {"m": 1}), operation)).timestamp

    async def bundled(self, operation: Operation) -> Timestamp:
        batch = [BatchOperation(operation)] * 10
        asked = leading(self.world, self.group)[0]
        done = await asked.ask(lambda cluster: cluster.execute_batch(batch))
        assert all(isinstance(one, OperationResult) for one in done), done
        return min(one.timestamp for one in done if isinstance(one, OperationResult))


_Case = tuple[str, Callable[[_Stage], Operation]]

_ENTITY: Final[_Case] = (f"{_X} RETURN x.n", lambda on: UpdateNode(on.x, {"n": 1}))
_INCOMING: Final[_Case] = (
    f"{_X} MATCH (x)<-[r]-() RETURN count(r)",
    lambda on: CreateEdge("T", on.y, on.x),
)
_UNUSED_KEY: Final[_Case] = (
    # It reads y, or there would be no participant if the key is in the home partition.
    f"{_Y} OPTIONAL MATCH (p:Person {{email: $x}}) RETURN count(p)",
    lambda on: CreateNode(("Person",), {"email": cid_text(on.x)}),
)
_NEAR: Final[tuple[_Case, ...]] = (
    _ENTITY,
    (f"{_X} MATCH (x)-[r:T]->() RETURN count(r)", lambda on: CreateEdge("T", on.x, on.x)),
    ("MATCH (t {n: 1}) RETURN count(t)", lambda on: UpdateNode(on.x, {"n": 1})),
    ("MATCH (t {n: 0}) RETURN count(t)", lambda on: UpdateNode(on.x, {"n": 1})),
    ("MATCH ()-[r:T]->() RETURN count(r)", lambda on: CreateEdge("T", on.x, on.x)),
)
"""Cases whose write stays in the partition of ``x``."""
_ALL: Final[tuple[_Case, ...]] = (
    *_NEAR,
    _INCOMING,
    (f"{_X} {_Y} MATCH (x)-[r:T]->(y) RETURN count(r)", lambda on: CreateEdge("T", on.x, on.y)),
    _UNUSED_KEY,
)


async def _cypher(node: SimNode, statement: str, key: str | None = None) -> CypherResult:
    return await node.ask(lambda cluster: cluster.execute_cypher(statement, idempotency_key=key))


async def _stages(world: World, cases: Any) -> AsyncIterator[tuple[_Stage, Any]]:
    """Yield a fresh stage for each case. The cluster is idle before and after."""
    watch = Watch(world)
    await at_home(world)
    await _cypher(world.nodes[0], "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.email IS UNIQUE")
    for case in cases:
        vertices = await one_in_each_partition(world)
        (home, node), (group, _), (far, _) = at_three_leaders(world, vertices).items()
        await world.until(watch.is_level, 10, "all level")
        yield _Stage(world, node, group, vertices[home], vertices[group], vertices[far]), case
    await at_rest(world, watch, History())


def _require_before(committed: Timestamp | None, written: Timestamp, reading: str) -> None:
    assert committed is None or committed < written, f"committed after a write unseen: {reading}"


async def commit_after_a_write(world: World) -> None:
    """The conflicting write is applied before the commit."""
    async for stage, (reading, writing) in _stages(world, _ALL):
        commit = await stage.begin(reading)
        written = await stage.alone(writing(stage))
        await asyncio.sleep(HELD_S)
        _require_before(await commit(), written, reading)


async def _find_x_by_key(stage: _Stage) -> Callable[[], Awaitable[Timestamp | None]]:
    name = cid_text(stage.x)
    await _cypher(stage.node, f"MATCH (x) WHERE elementId(x) = '{name}' SET x:Person")
    await stage.alone(UpdateNode(stage.x, {"email": name}))
    return await stage.begin(_BY_KEY)


async def commit_after_a_key_changes_hands(world: World) -> None:
    """The owner of a unique key gives it up, in each of the ways that it can."""
    ways = ("SET p.email = p.email + '.old'", "REMOVE p.email", "REMOVE p:Person", "DELETE p")
    async for stage, way in _stages(world, ways):
        commit = await _find_x_by_key(stage)
        release = f"MATCH (p:Person {{email: '{cid_text(stage.x)}'}}) {way}"
        written = await _cypher(world.nodes[1], release)
        _require_before(await commit(), written.timestamp, way)


async def commit_after_a_dropped_constraint(world: World) -> None:
    """The constraint is dropped, and a second vertex gets the value that was looked up."""
    async for stage, _ in _stages(world, [None]):
        commit = await _find_x_by_key(stage)
        await _drop_constraint(stage.node)
        await asyncio.sleep(2)  # until every partition has dropped it
        written = await stage.alone(CreateNode(("Person",), {"email": cid_text(stage.x)}))
        _require_before(await commit(), written, _BY_KEY)


async def _drop_constraint(node: SimNode) -> None:
    (name,) = (await _cypher(node, "SHOW CONSTRAINTS YIELD name")).rows[0]
    await _cypher(node, f"DROP CONSTRAINT `{name}`")


async def _try_to_create(stage: _Stage, email: str) -> Timestamp | None:
    """Create a person in the partition of ``y``, or return None if the constraint refuses it."""
    create = CreateNode(("Person",), {"email": email})
    try:
        return (await transact(stage.node, UpdateNode(stage.y, {"m": 1}), create)).timestamp
    except AlreadyExists, Conflict:  # Conflict once the key's partition has retired it
        return None
    except OutcomeUnknown:  # the conflict is retried until the deadline, so its answer may be late
        people = await _cypher(stage.node, "MATCH (p:Person) RETURN count(p)")
        assert people.rows == [[1]], "a write without an answer has bypassed the constraint"
        return None


async def commit_while_a_constraint_is_dropped(world: World) -> None:
    """The partition that validates a lookup has not heard of the drop, and the others have."""
    async for stage, _ in _stages(world, [None]):
        commit = await _find_x_by_key(stage)
        with skipped_in(stage.group, "retire", "lift", "drop"):
            await _drop_constraint(stage.node)
            written = await _try_to_create(stage, cid_text(stage.x))
            committed = await commit()
            if written is not None:
                _require_before(committed, written, _BY_KEY)
        await asyncio.sleep(2)
        assert await _try_to_create(stage, cid_text(stage.x)), "the constraint is still enforced"


async def commit_prepared_before_a_drop(world: World) -> None:
    """A lookup is validated before the drop, and its transaction is decided after it."""
    async for stage, (reading, writing) in _stages(world, [_UNUSED_KEY]):
        write, drop = partial(stage.alone, writing(stage)), partial(_drop_constraint, stage.node)
        await _write_while_held(stage, reading, write, drop)


async def commit_beside_a_write_in_flight(world: World) -> None:
    """The conflicting write is only in its leader's log when the commit arrives."""
    async for stage, (reading, writing) in _stages(world, _NEAR):
        commit = await stage.begin(reading)
        hang_syncs(*world.nodes)
        written = asyncio.ensure_future(stage.alone(writing(stage)))
        await asyncio.sleep(0.01)
        for node in world.nodes:
            node.disk.sync_delay = node.normal_sync_delay
        _require_before(await commit(), await written, reading)


async def commit_after_an_unresolved_write(world: World) -> None:
    """The conflicting write is acknowledged but still an intent."""
    async for stage, (reading, writing) in _stages(world, _ALL):
        commit = await stage.begin(reading)
        for node in world.nodes:
            resolver = node.cluster.node.default._resolver
            resolver.finish_later = lambda _: None  # type: ignore[method-assign, assignment]
        written = await stage.from_afar(writing(stage))
        for node in world.nodes:
            del node.cluster.node.default._resolver.finish_later
        _require_before(await commit(), written, reading)


async def commit_when_the_past_is_gone(world: World) -> None:
    """The vertex that was read is deleted, and its tombstone is garbage-collected."""
    async for stage, (reading, _) in _stages(world, [_ENTITY]):
        commit = await stage.begin(reading)
        written = await stage.alone(DeleteNode(stage.x))
        await asyncio.sleep(3 * world.config.replication.history_retention_ms / 1000)
        _require_before(await commit(), written, reading)


async def _write_while_held(
    stage: _Stage,
    reading: str,
    write: Callable[[], Awaitable[Timestamp]],
    meanwhile: Callable[[], Awaitable[None]] | None = None,
) -> None:
    """Run ``write`` while the transaction is paused after its participants have prepared."""
    commit = await stage.begin(reading)
    transactions = stage.node.cluster.node.default.executor._transactions
    prepare, prepared, go_on = transactions._prepare, asyncio.Event(), asyncio.Event()

    async def slow(*arguments: Any) -> None:
        del transactions._prepare
        await prepare(*arguments)
        prepared.set()
        await go_on.wait()

    transactions._prepare = slow  # type: ignore[method-assign, assignment]
    committed = asyncio.ensure_future(commit())
    await stage.world.until(prepared.is_set, 5, "participants have prepared", every=0.001)
    if meanwhile is not None:
        await meanwhile()
    written = asyncio.ensure_future(write())
    await asyncio.sleep(HELD_S)
    go_on.set()
    _require_before(await committed, await written, reading)


async def write_what_is_held(world: World) -> None:
    """Each write path conflicts with the read set of a prepared transaction."""
    cases = [
        *((_Stage.alone, case) for case in _ALL),
        *((_Stage.among_others, case) for case in _NEAR[1:3]),
        (_Stage.from_afar, _ENTITY),
        (_Stage.bundled, _INCOMING),
    ]
    async for stage, (way, (reading, writing)) in _stages(world, cases):
        await _write_while_held(stage, reading, lambda: way(stage, writing(stage)))  # noqa: B023


async def write_at_a_new_leader(world: World) -> None:
    """The write goes to a new leader, which did not validate the read set."""
    async for stage, (reading, writing) in _stages(world, [_ENTITY]):

        async def move(stage: _Stage = stage) -> None:
            await asyncio.sleep(0.05)
            await hand_over(world, stage.group, stage.node)

        await _write_while_held(stage, reading, lambda: stage.alone(writing(stage)), move)  # noqa: B023


async def detach_what_is_held(world: World) -> None:
    """A chunked deletion of the far endpoint removes the edge that was read."""
    async for stage, reading in _stages(world, [_INCOMING[0]]):
        for _ in range(world.config.limits.detach_step_edges_max + 1):
            await stage.alone(CreateEdge("T", stage.y, stage.x))
        await asyncio.sleep(HELD_S)
        deletion = DeleteNode(stage.y, detach=True)
        await _write_while_held(stage, reading, lambda: stage.alone(deletion))  # noqa: B023


async def repeat_a_statement(world: World) -> None:
    """A statement is retried, and each execution would write to a different partition."""
    vertices = await at_home(world)
    await _cypher(world.nodes[0], "MATCH (t) SET t.n = 1")
    for number, digest in enumerate(vertices.values()):
        await execute(world.nodes[0], UpdateNode(digest, {"n": 0, "turn": number}))
    statement = "MATCH (t {n: 0}) WITH t ORDER BY t.turn LIMIT 1 SET t.n = 1 RETURN t"
    first, second = [await _cypher(node, statement, "once") for node in world.nodes[:2]]
    assert sum(await read(world.nodes[0], *vertices.values())) == 1, "it was executed twice"
    assert (first.timestamp, first.rows[0][0].record) == (
        second.timestamp,
        second.rows[0][0].record,
    )


async def repeat_what_finds_nothing_to_do(world: World) -> None:
    """A MERGE stalls, and its retry matches another client's vertex, which is then deleted."""
    await at_home(world)
    slow, quick, _ = world.nodes
    statement = "MERGE (t:Tag) ON CREATE SET t.n = 1 RETURN t.n"
    held = HeldUp(slow.cluster.node.default.writes._delivery, "transaction")
    first = asyncio.ensure_future(_cypher(slow, statement, "once"))
    await held.begun()
    await _cypher(quick, "CREATE (:Tag {n: 2})")
    assert (await _cypher(quick, statement, "once")).rows == [[2]]
    await _cypher(quick, "MATCH (t:Tag) DELETE t")
    held.release()
    assert (await first).rows == [[2]], "one request has two answers"
    assert not (await _cypher(quick, "MATCH (t:Tag) RETURN t")).rows, "it was done after all"
