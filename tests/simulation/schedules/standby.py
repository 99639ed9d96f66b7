"""Fault schedules for standby replication, promotion and switchover.

Clients read and write while servers of both clusters crash, the link loses requests and responses,
and the standby is promoted at the worst moment. Each schedule runs one seed and raises
AssertionError if a guarantee is violated.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.ports import DATA
from cluster_core.common.types import META_GROUP, Digest, Timestamp
from cluster_core.errors import (
    Conflict,
    HistoryLost,
    InvalidRequest,
    KotobaError,
    ReadOnly,
    RetryError,
    Unreachable,
)
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    Operation,
    TransactionResult,
    UpdateNode,
)
from cluster_core.jobs.standby.protocol import decode_asked
from cluster_core.jobs.standby.state import StandbyState
from cluster_core.scan.plan import FindNodes
from cluster_core.storage import keys, mvcc
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.director import Director
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    ask,
    at_rest,
    create,
    leading,
    one_in_each_partition,
    replica_of,
    set_links,
    settle,
    silence,
    transact,
)
from tests.simulation.schedules.unique_keys import until_index_is

_SWITCH: Final = ("fencing", "fenced", "handing_over", "following")
"""The states of the primary during a switchover."""

_LOST: Final = (ProcessDied, KotobaError)

_READ_COUNTER: Final = "MATCH (c:Counter) RETURN c.n"
_INCREMENT_COUNTER: Final = "MATCH (c:Counter) SET c.n = c.n + 1"


# Shared steps.


def standby_state_of(world: World) -> StandbyState:
    """Return the standby state from the most up-to-date meta replica."""
    nodes = [node.founded for node in world.nodes if node.founded]
    metas = [(node.host.replicas.get(META_GROUP), node) for node in nodes]
    known = [
        (meta.applied, node.following.standby_states.applied()) for meta, node in metas if meta
    ]
    return max(known, key=lambda one: one[0], default=(0, StandbyState("emptying")))[1]


async def come_to(world: World, *states: str) -> StandbyState:
    await world.until(
        lambda: standby_state_of(world).state in states, 60, f"it is {' or '.join(states)}"
    )
    return standby_state_of(world)


async def insist[T](world: World, request: Callable[[KotobaCluster], Coroutine[Any, Any, T]]) -> T:
    """Retry the request on random servers until it succeeds."""
    for _ in range(100):
        with suppress(*_LOST):
            return await world.random.choice(world.nodes).ask(request)
        await asyncio.sleep(0.1)
    return await world.nodes[0].ask(request)


async def caught_up(source: World, follower: World) -> Timestamp:
    """Wait until the standby has all earlier writes and the indexes that were ready."""
    for _ in range(2):
        now = max(node.founded.clock.latest for node in source.nodes if node.founded)
        now = max(now, standby_state_of(follower).applied + 1)
        await follower.until(
            lambda now=now: (
                standby_state_of(follower).applied >= now
                and bool(standby_state_of(follower).indexes)
            ),  # type: ignore[misc]
            60,
            "the follower has caught up",
        )
    return standby_state_of(follower).applied


async def fail_power(world: World) -> None:
    """Crash and restart the driving server, another server or all servers."""
    victims = world.random.choice([world.nodes, [world.random.choice(world.nodes)], [], []])
    with suppress(AssertionError):  # there may be no leader
        victims = victims or [leading(world, META_GROUP)[0]]
    for node in victims:
        if node.alive:
            await node.crash()
    await asyncio.sleep(world.random.uniform(0.0, 0.4))
    world.start_all()


def stored(world: World, at: Timestamp, *, since: Timestamp) -> dict[bytes, bytes]:
    """Return the stored graph at ``at`` and its changes after ``since``, from an idle cluster.

    Indexes are omitted: their ids differ between clusters, and ``Watch`` checks them.
    """
    found: dict[bytes, bytes] = {}
    for group in world.groups[1:]:
        engine = leading(world, group)[0].engine
        for table in (keys.ENTITY, keys.OUT, keys.IN):
            prefix = keys.table_prefix(group, table)
            for key, written, value in mvcc.scan_at(engine, prefix, keys.after(prefix), at):
                found[keys.versioned(key, written)] = value
        found |= engine.scan(
            DATA, keys.change(group, since + 1, b""), keys.change(group, at + 1, b"")
        )
    return found


class Clients:
    """Bank workload for both clusters.

    Writers transfer money and swap the accounts' unique keys in transactions with idempotency keys.
    They also create, link and delete other vertices, in any cluster that accepts writes. Readers
    must see the same total balance in either cluster.
    """

    def __init__(self, pair: Pair, accounts: list[Digest]) -> None:
        self.acknowledged: list[tuple[World, str, list[BatchOperation], TransactionResult]] = []
        self.followed = 0
        """The number of reads served by a standby."""
        self._worlds = pair.first, pair.second
        self._random = pair.first.random
        self._accounts = accounts
        self._others: list[Digest] = []
        self._number = 0

    async def write(self, world: World) -> None:
        while True:
            await asyncio.sleep(self._random.uniform(0.05, 0.35))
            with suppress(*_LOST):
                await self.write_once(world)

    async def write_once(self, world: World) -> None:
        self._number += 1
        key, node = f"write-{self._number}", self._random.choice(world.nodes)
        steps = [BatchOperation(one) for one in self._operations()]
        result = await node.ask(
            lambda cluster: cluster.execute_transaction(
                steps, idempotency_key=key, timeout_ms=1_000
            )
        )
        self.acknowledged.append((world, key, steps, result))
        if isinstance(steps[0].operation, CreateNode):
            self._others.append(result.results[0].digest)

    def _operations(self) -> list[Operation]:
        random, what = self._random, self._random.choice("mmmmcceud") if self._others else "c"
        if what == "m":
            amounts = [random.randrange(9) for _ in self._accounts[1:]]
            names = random.sample(range(len(self._accounts)), len(self._accounts))
            return [
                UpdateNode(account, {"n": n, "key": name})
                for account, n, name in zip(
                    self._accounts, [-sum(amounts), *amounts], names, strict=True
                )
            ]
        if what == "c":
            return [CreateNode(("Other",), {"n": random.randrange(3)})]
        other = random.choice(self._others)
        if what == "e":
            return [
                CreateEdge("Other", other, random.choice(self._accounts + self._others), {"n": 1})
            ]
        if what == "u":
            return [UpdateNode(other, {"n": self._number}, random.choice([("Other",), ("Odd",)]))]
        self._others.remove(other)
        return [DeleteNode(other, detach=True)]

    async def read(self) -> None:
        while True:
            await asyncio.sleep(0.1)
            with suppress(*_LOST):
                await self.read_once(
                    self._random.choice(self._worlds[1].nodes + self._worlds[0].nodes[:1])
                )

    async def read_once(self, node: SimNode) -> None:
        found = await ask(node, FindNodes(labels=("Account",)), timeout_ms=200)
        amounts = [row.properties["n"] for row in found.rows if isinstance(row, Vertex)]
        assert len(amounts) == len(self._accounts), "a part of the graph is read"
        assert sum(amounts) == 0, "half a transaction is read"  # type: ignore[arg-type]
        self.followed += found.statistics.consistency == "follower"

    @asynccontextmanager
    async def at_work(self) -> AsyncIterator[None]:
        work = [*map(self.write, self._worlds), self.read()]
        tasks = [asyncio.ensure_future(one) for one in work]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            for task in tasks:
                with suppress(asyncio.CancelledError):
                    await task

    async def require_remembered(self, world: World, upto: Timestamp) -> None:
        """Assert that retries of writes up to ``upto`` get their first response from ``world``."""
        some = [one for one in self.acknowledged if one[3].timestamp <= upto]
        for _, key, steps, result in some[:2] + some[-8:]:
            retry = partial(
                KotobaCluster.execute_transaction, operations=steps, idempotency_key=key
            )
            (again,) = await asyncio.gather(insist(world, retry), return_exceptions=True)
            assert again == result, "a retry is executed once more"


class Run:
    """A primary with a graph and a unique index, and its standby, under invariant checks."""

    def __init__(self, pair: Pair, clients: Clients, watches: list[Watch]) -> None:
        self.pair = pair
        self.clients = clients
        self._watches = watches

    @classmethod
    async def begin(cls, pair: Pair) -> Run:
        first, second, watches = (
            pair.first,
            pair.second,
            [Watch(pair.first), Watch(pair.second, beside=True)],
        )
        second.start_all()
        await settle(first, 1.0)
        await settle(second)
        accounts = list((await one_in_each_partition(first)).values())
        await transact(first.nodes[0], *(UpdateNode(one, {}, ("Account",)) for one in accounts))
        clients = Clients(pair, accounts)
        await insist(first, lambda cluster: cluster.declare_index("Account", "key", unique=True))
        for _ in range(12):
            with suppress(*_LOST):
                await clients.write_once(first)
        source = pair.to_first.addresses[0]
        await insist(second, lambda cluster: cluster.follow(source))
        await asyncio.sleep(0.3)  # or clients may write to it first
        return cls(pair, clients, watches)

    @classmethod
    async def following(cls, pair: Pair) -> Run:
        run = await cls.begin(pair)
        await caught_up(pair.first, pair.second)
        return run

    async def require_alike(self, at: Timestamp) -> None:
        """Assert all invariants in both clusters, and equal graphs and changes at ``at``."""
        worlds = self.pair.first, self.pair.second
        for world, watch in zip(worlds, self._watches, strict=True):
            await at_rest(world, watch)
            await world.until(watch.indexes_are_settled, 30, "all indexes are ready")
            await at_rest(world, watch, History())
        since = max(replica_of(leading(world, 1)[0], 1).mode.begins for world in worlds)
        one, other = (stored(world, at, since=since) for world in worlds)
        if worlds[0].groups != worlds[1].groups:  # keys begin with their group
            one, other = (sorted((key[2:], it[key]) for key in it) for it in (one, other))  # type: ignore[assignment]
        assert one == other, "the follower has another graph than its source had"

    async def require_promoted(self, promoted: Timestamp) -> None:
        """Assert that the second cluster has exactly the first one's data as of ``promoted``."""
        second = self.pair.second
        opened = max(gap[1] for gap in leading(second, 1)[1].mode.gaps)
        await self.require_alike(promoted)
        assert (
            stored(second, opened, since=promoted).keys()
            == stored(second, promoted, since=promoted).keys()
        ), "half a window has outlived its source"
        await self.clients.read_once(second.nodes[0])
        await self.clients.require_remembered(second, promoted)


async def _promote(world: World) -> Timestamp:
    status = await insist(world, KotobaCluster.promote)
    assert status.applied is not None
    return parse_timestamp(status.applied)


async def _begin_switch(pair: Pair) -> None:
    """Request a switchover once the primary would accept it: it refuses while an index builds."""
    await until_index_is(pair.first.nodes[0], "ready")
    await insist(pair.second, KotobaCluster.switch)


# Schedules.


async def follow_and_promote(pair: Pair) -> None:
    """Power failures hit either cluster during copy, replication, index build and promotion.

    The old primary is then fenced and emptied, and becomes the standby of the new one.
    """
    run, first, second = await Run.begin(pair), pair.first, pair.second
    random = first.random
    pair.to_first.loss = 0.03
    async with run.clients.at_work():
        for step in range(5):
            await asyncio.sleep(random.uniform(0.0, 1.2))
            await fail_power(random.choice([second, second, first]))
            if step == 1:
                await insist(first, lambda cluster: cluster.declare_index("Other", "n"))
                await caught_up(first, second)
        await second.until(lambda: run.clients.followed > 0, 10, "the follower serves reads")
        await Director(second).when(lambda: bool(standby_state_of(second).window), pair.cut)
        await asyncio.sleep(random.uniform(0.0, 0.015))
        promoted = await _promote(second)
        await fail_power(second)
        await come_to(second, "promoted")
        pair.cut(is_cut=False)
        await asyncio.sleep(random.uniform(0.0, 1.0))
        await fail_power(first)
        fenced_at = (await come_to(second, "open")).fenced_at
        await asyncio.sleep(0.5)
    written = [one[3].timestamp for one in run.clients.acknowledged if one[0] is first]
    assert max(written) < fenced_at, "the old cluster writes behind its fence"
    await run.require_promoted(promoted)
    await insist(first, lambda cluster: cluster.stop_following(empty=True))
    await come_to(first, "open")
    assert not await insist(first, KotobaCluster.pins)
    await insist(first, lambda cluster: cluster.follow(pair.to_second.addresses[0]))
    await run.require_alike(await caught_up(second, first))


async def promote_in_half_a_window(pair: Pair) -> None:
    """The standby is promoted while one partition lacks a transaction that the others have."""
    run, first, second = await Run.following(pair), pair.first, pair.second
    replicas = [replica_of(node, 2) for node in second.nodes]

    def is_full(*_: object) -> None:
        raise ReadOnly("it takes nothing just now")

    for replica in replicas:
        replica.require_room = is_full  # type: ignore[method-assign]
    async with run.clients.at_work():
        await second.until(lambda: bool(standby_state_of(second).problem), 20, "a window is stuck")
        for node in second.nodes:
            await run.clients.read_once(node)
    for replica in replicas:
        del replica.require_room
    pair.cut()
    await asyncio.sleep(0.5)  # the gap ends at the standby's clock, which may trail the primary's
    promoted, lost = await _promote(second), run.clients.acknowledged[-1]
    await come_to(second, "promoted")
    await run.require_promoted(promoted)
    asking = ask(second.nodes[0], FindNodes(), consistency="eventual", session=lost[3].timestamp)
    (outcome,) = await asyncio.gather(asking, return_exceptions=True)
    assert isinstance(outcome, HistoryLost), "who has seen what is lost is not told"
    await create(first.nodes[0], n=0)  # it does not know of the promotion


async def read_at_a_server_that_missed_the_promotion(pair: Pair) -> None:
    """A server is cut off from the promotion on. Its default reads must see all writes, or fail."""
    run, second = await Run.following(pair), pair.second
    leader, _ = leading(second, META_GROUP)
    late = next(node for node in second.nodes if node is not leader)
    others = [node for node in second.nodes if node is not late]
    await run.clients.read_once(late)
    set_links(second, late, *others, cut=True)
    await asyncio.sleep(5)  # the others take over its partitions
    await leader.ask(KotobaCluster.promote)
    await come_to(second, "promoted", "open")
    await leader.ask(lambda cluster: cluster.execute_cypher("CREATE (:Late)"))

    async def require_fresh() -> None:
        found = await late.ask(lambda cluster: cluster.execute_cypher("MATCH (n:Late) RETURN n"))
        assert found.rows, "a default read misses an acknowledged write"

    with pytest.raises(RetryError):
        await require_fresh()
    weak = await ask(late, FindNodes(labels=("Account",)), consistency="eventual")
    assert weak.statistics.consistency == "follower"
    silenced = silence(second, towards=late)
    silenced.add(META_GROUP)
    set_links(second, late, *others, cut=False)
    await second.until(lambda: len(late.cluster.node.router.rpc.peers) == 2, 30, "it reconnects")
    second.loop.call_later(0.2, silenced.clear)
    await require_fresh()


async def build_indexes_behind(pair: Pair) -> None:
    """The standby learns of indexes and builds them while it lags by seconds."""
    run, first, second = await Run.following(pair), pair.first, pair.second
    async with run.clients.at_work():
        pair.cut()
        await first.nodes[0].ask(lambda cluster: cluster.declare_index("Account", "n"))
        await first.nodes[0].ask(lambda cluster: cluster.drop_index("Account", "key", unique=True))
        await asyncio.sleep(0.6)
        await insist(first, lambda cluster: cluster.declare_index("Account", "key", unique=True))
        await asyncio.sleep(5.0)
        pair.cut(is_cut=False)
        await caught_up(first, second)
    await run.require_alike(await caught_up(first, second))
    for world in (first, second):
        found = [(one.property, one.unique) for one in await insist(world, KotobaCluster.indexes)]
        assert found == [("key", True), ("n", False)], "the follower has other indexes"


async def switch_there_and_back(pair: Pair) -> None:
    """Switch over and back under power failures. The first cluster's clocks are ahead."""
    for node in pair.first.nodes:
        node.clock.offset_ms += 1_500
    run, random = await Run.following(pair), pair.first.random
    pair.to_first.loss = pair.to_second.loss = 0.03
    async with run.clients.at_work():
        for old, new in ((pair.first, pair.second), (pair.second, pair.first)):
            await insist(new, KotobaCluster.switch)
            for at in range(len(_SWITCH)):
                await old.until(
                    lambda old=old, at=at: standby_state_of(old).state in _SWITCH[at:],  # type: ignore[misc]
                    60,
                    _SWITCH[at],
                    every=0.005,
                )
                if random.random() < 0.4:
                    await fail_power(random.choice([old, new]))
            await come_to(new, "open")
            await asyncio.sleep(0.7)
            await caught_up(new, old)
    at = await caught_up(pair.first, pair.second)
    await run.require_alike(at)
    for world in (pair.first, pair.second):
        changed = {key[3:11] for key in stored(world, at, since=0) if key[2:3] == keys.CHANGE}
        begins = leading(world, 1)[1].mode.begins
        for _, _, _, result in run.clients.acknowledged:
            is_changed = any(one.timestamp == result.timestamp for one in result.results)
            if result.timestamp > begins and is_changed:
                assert result.timestamp.to_bytes(8, "big") in changed, "a write is lost"
    await run.clients.require_remembered(pair.first, at)


async def switch_while_behind(pair: Pair) -> None:
    """The standby lags by seconds when the primary, whose clocks are ahead, is fenced.

    Clients write to the standby as soon as it opens.
    """
    for node in pair.first.nodes:
        node.clock.offset_ms += 4_000
    run, first, second = await Run.following(pair), pair.first, pair.second

    async def lose_windows(question: bytes) -> None:
        if decode_asked(question).what == "window":
            raise Unreachable("it cannot be reached")

    async with run.clients.at_work():
        pair.to_first.before = lose_windows
        await asyncio.sleep(3.0)
        await _begin_switch(pair)
        await come_to(first, "fenced")
        pair.to_first.before = None
        await come_to(second, "open")
        await asyncio.sleep(1.0)
    newest = max(result.timestamp for *_, result in run.clients.acknowledged)
    await run.clients.require_remembered(second, newest)
    await run.require_alike(await caught_up(second, first))


async def commit_across_a_switch(pair: Pair) -> None:
    """A transaction reads on the standby, misses a replicated write, and commits once it opens."""
    run, first, second = await Run.following(pair), pair.first, pair.second
    await insist(first, lambda cluster: cluster.execute_cypher("CREATE (:Counter {n: 0})"))
    await caught_up(first, second)
    node = second.nodes[0]

    async def begin(cluster: KotobaCluster) -> Any:
        transaction = cluster.begin_cypher()
        assert (await transaction.run(_READ_COUNTER)).rows == [[0]]
        return transaction

    async def increment(_: KotobaCluster) -> None:
        await transaction.run(_INCREMENT_COUNTER)
        await transaction.commit()

    transaction = await node.ask(begin)
    await insist(first, lambda cluster: cluster.execute_cypher(_INCREMENT_COUNTER))
    await _begin_switch(pair)
    await come_to(second, "open")
    with suppress(Conflict):
        await node.ask(increment)
        raise AssertionError("a transaction has overwritten a write that it did not see")
    await run.require_alike(await caught_up(second, first))


async def take_a_switch_back(pair: Pair) -> None:
    """The handover request is delayed until the primary has cancelled the switchover."""
    run, first, second = await Run.following(pair), pair.first, pair.second
    is_held, is_back = asyncio.Event(), asyncio.Event()

    async def hold(question: bytes) -> None:
        if decode_asked(question).what == "hand_over":
            is_held.set()
            await is_back.wait()

    pair.to_first.before = hold
    await _begin_switch(pair)
    await first.until(is_held.is_set, 20, "the standby asks for the handover")
    await insist(first, KotobaCluster.stop_following)
    await come_to(first, "open")
    made = await insist(first, lambda cluster: cluster.execute_operation(CreateNode(("Other",))))
    is_back.set()
    standby_state = await come_to(second, "following", "open")
    assert standby_state.state == "following", (
        "the follower opens, and lacks what its source has written"
    )
    assert "taken back" in standby_state.refusal
    at = await caught_up(first, second)
    assert made.timestamp < at
    await run.require_alike(at)


async def promote_during_a_switch(pair: Pair) -> None:
    """The standby is promoted without knowing that the primary has handed over."""
    run, first, second = await Run.following(pair), pair.first, pair.second
    await _begin_switch(pair)
    await Director(first).when(lambda: standby_state_of(first).state == "handing_over", pair.cut)
    promoted = await _promote(second)
    await come_to(second, "promoted")
    await insist(second, lambda cluster: cluster.execute_operation(CreateNode(("Other",))))
    pair.to_second.is_cut = False
    await asyncio.sleep(1.0)
    pair.cut(is_cut=False)
    await come_to(second, "open")
    assert standby_state_of(first).state == "stopped", (
        "the old cluster follows one that it cannot follow"
    )
    await run.require_promoted(promoted)


async def lead_elsewhere(pair: Pair) -> None:
    """The standby is promoted while the primary's address leads to a third cluster, then itself."""
    run, first, second = await Run.following(pair), pair.first, pair.second
    third = first.beside("third", first.config)
    await settle(third)
    pair.to_first.to = third
    await second.until(
        lambda: bool(standby_state_of(second).problem), 10, "it says that it is another"
    )
    promoted = await _promote(second)
    await asyncio.sleep(1.5)
    assert standby_state_of(third).state == "open", "a cluster is fenced that was never followed"
    pair.to_first.to = second
    await asyncio.sleep(1.5)
    assert standby_state_of(second).state == "promoted", "a cluster fences itself"
    pair.to_first.to = first
    await come_to(second, "open")
    with pytest.raises(ReadOnly):
        await create(first.nodes[0])
    with pytest.raises(InvalidRequest, match="never opens"):
        await first.nodes[0].ask(KotobaCluster.stop_following)
    await run.require_promoted(promoted)
