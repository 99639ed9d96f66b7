"""Fault schedules for links that stay broken while a majority of the servers is connected.

Each schedule runs one seed, and must fail with its mutants and pass without them.
"""

import asyncio
from collections import Counter
from functools import partial
from itertools import combinations, pairwise, permutations
from typing import Any

from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import NodeId
from cluster_core.errors import OutcomeUnknown, RetryError
from cluster_core.graph.evaluation.keyed_operations import FindingOperation, MergeNode
from cluster_core.graph.requests.operations import BatchOperation, CreateEdge
from cluster_core.replication.messaging.relay import STABLE_S
from tests.simulation.checks.invariants.availability import (
    GRACE_S,
    refuse_requests,
    require_service,
    serve_requests,
)
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    at_home,
    at_rest,
    held,
    leading,
    read,
    replica_of,
    set_links,
    settle,
    update,
    write,
)

__all__ = [
    "ask_a_cut_off_server",
    "catch_up_through_a_tunnel",
    "cut_off_during_a_build",
    "cut_off_waiting_commits",
    "cut_off_waiting_reads",
    "isolate_a_server",
    "keep_a_chain",
    "keep_a_tree",
    "send_numbered_frames",
    "shake_a_link",
]


def _keep_only(world: World, links: list[tuple[SimNode, SimNode]]) -> None:
    """Cut all other links, each in one direction or in both."""
    for pair in combinations(world.nodes, 2):
        if pair not in links and pair[::-1] not in links:
            for source, target in world.random.sample(
                [pair, pair[::-1]], world.random.randint(1, 2)
            ):
                world.network.cut(source.address, target.address)


async def _serve_with(world: World, links: list[tuple[SimNode, SimNode]]) -> None:
    """Requests succeed while only ``links`` work, and throughout the repair of the others."""
    watch = Watch(world)
    vertices = list((await at_home(world)).values())
    _keep_only(world, links)
    await asyncio.sleep(GRACE_S)
    await require_service(world, vertices, 1)
    world.network.heal_all()
    await require_service(world, vertices, STABLE_S + 2)
    assert not any(node.cluster.node.relay._tunnels for node in world.nodes), "a tunnel remains"
    await at_rest(world, watch)


async def keep_a_chain(world: World) -> None:
    """Each server reaches only its neighbours. With three servers, one link is broken."""
    await _serve_with(world, list(pairwise(world.random.sample(world.nodes, len(world.nodes)))))


async def keep_a_tree(world: World) -> None:
    nodes = world.random.sample(world.nodes, len(world.nodes))
    links = [(node, world.random.choice(nodes[:at])) for at, node in enumerate(nodes) if at]
    await _serve_with(world, links)


async def isolate_a_server(world: World) -> None:
    """One server is cut off. With five servers, the others form only a chain."""
    watch = Watch(world)
    vertices = list((await at_home(world)).values())
    _keep_only(world, list(pairwise(world.random.sample(world.nodes, len(world.nodes) - 1))))
    await asyncio.sleep(GRACE_S)
    await require_service(world, vertices, 2)
    await at_rest(world, watch)


async def shake_a_link(world: World) -> None:
    """A link keeps returning for a moment. Clients notice only its first failure."""
    watch = Watch(world)
    vertices = list((await at_home(world)).values())
    one, other = world.random.sample(world.nodes, 2)
    set_links(world, one, other, cut=True)
    await asyncio.sleep(GRACE_S)
    for _ in range(3):
        set_links(world, one, other, cut=False)
        await require_service(world, vertices, 1.5)
        set_links(world, one, other, cut=True)
        await require_service(world, vertices, 2.5)
    await at_rest(world, watch)


async def catch_up_through_a_tunnel(world: World) -> None:
    """A server that needs a snapshot returns without a link to the group's leader."""
    watch = Watch(world)
    group, vertex = next(iter((await at_home(world)).items()))
    leader, replica = leading(world, group)
    absent = next(node for node in world.nodes if node is not leader)
    await absent.crash()
    for number in range(60):
        await update(leader, vertex, n=number, filler="x" * 1000)
    await asyncio.sleep(1)
    sent = leader.cluster.node.outgoing.sent
    set_links(world, leader, absent, cut=True)
    absent.start()
    await asyncio.sleep(GRACE_S)
    assert replica_of(absent, group).applied >= replica.applied - 2, "the replica stays behind"
    assert leader.cluster.node.outgoing.sent > sent, "the schedule needs no snapshot"
    await serve_requests(world, [vertex], world.nodes)
    await at_rest(world, watch)


async def cut_off_waiting_reads(world: World) -> None:
    """Reads that are in flight when their server is cut off end soon, and may be retried."""
    watch = Watch(world)
    vertices = list((await at_home(world)).values())
    node = world.random.choice(world.nodes)
    others = [other for other in world.nodes if other is not node]

    async def transaction(cluster: KotobaCluster) -> Any:
        opened = cluster.begin_cypher(timeout_ms=60_000)
        await opened.run("MATCH (n) RETURN sum(n.n)")
        return await opened.commit()

    def statement(timeout_ms: int) -> Any:
        text = "MATCH (n) RETURN sum(n.n)"
        return node.ask(lambda cluster: cluster.execute_cypher(text, timeout_ms=timeout_ms))

    writing, reads = write(others[0], *vertices), []
    cut_at = 1 + world.seed % 10
    for step in range(20):
        if step == cut_at:
            set_links(world, node, *others, cut=True)
        kinds = (
            statement(60_000),
            # This one gets no snapshot, and times out before the server knows why.
            statement(1_000 if step >= cut_at else 60_000),
            node.ask(transaction),
            read(node, *vertices, timeout_ms=20_000),
            read(node, vertices[0], timeout_ms=20_000),
        )
        reads += map(asyncio.ensure_future, kinds)
        await asyncio.sleep(0.002)
    _, waiting = await asyncio.wait(reads, timeout=4)
    assert not waiting, f"{len(waiting)} reads wait at a server that is cut off"
    errors = [task.exception() for task in reads if task.exception()]
    assert errors, "the schedule interrupts no read"
    final = [error for error in errors if not isinstance(error, RetryError)]
    assert not final, f"reads end with errors that are not retried: {final}"
    await asyncio.gather(writing, return_exceptions=True)
    await at_rest(world, watch)


async def cut_off_waiting_commits(world: World) -> None:
    """Commits that are in flight when their server is cut off end long before their timeout."""
    watch = Watch(world)
    node, _ = leading(world, min(await at_home(world)))
    texts, writes = ("CREATE (:New {n: $n})", "CREATE (:New {n: $n})-[:TO]->()"), []
    for step in range(20):
        if step == 1 + world.seed % 10:
            set_links(world, node, *(other for other in world.nodes if other is not node), cut=True)
        statement = partial(
            KotobaCluster.execute_cypher, statement=texts[step % 2], parameters={"n": step}
        )
        writes.append(asyncio.ensure_future(node.ask(statement)))
        await asyncio.sleep(0.002)
    _, waiting = await asyncio.wait(writes, timeout=GRACE_S)
    assert not waiting, f"{len(waiting)} commits wait at a server that is cut off"
    errors = [task.exception() for task in writes]
    assert any(isinstance(error, OutcomeUnknown) for error in errors), "no commit is interrupted"
    await at_rest(world, watch)
    stored = await node.ask(lambda cluster: cluster.execute_cypher("MATCH (n:New) RETURN n.n"))
    for step, error in enumerate(errors):
        if not isinstance(error, OutcomeUnknown):
            assert [row[0] for row in stored.rows].count(step) == (error is None)


async def ask_a_cut_off_server(world: World) -> None:
    """Keyed operations, catalog commands and the other kinds of request are refused at once."""
    vertices = list((await at_home(world)).values())
    node = world.random.choice(world.nodes)
    for text in (
        "CREATE CONSTRAINT FOR (n:User) REQUIRE n.name IS UNIQUE",
        "CREATE FULLTEXT INDEX names FOR (n:User) ON EACH [n.name]",
    ):
        await node.ask(partial(KotobaCluster.execute_cypher, statement=text))
    set_links(world, node, *(other for other in world.nodes if other is not node), cut=True)
    await asyncio.sleep(GRACE_S)
    merge = FindingOperation(MergeNode(label="User", key={"name": "a"}))
    edges = [BatchOperation(CreateEdge("TO", *ends)) for ends in pairwise(vertices)] * 20

    async def batch(cluster: KotobaCluster, operations: list[Any]) -> None:
        raise (await cluster.execute_batch(operations))[-1]

    async def transaction(cluster: KotobaCluster) -> None:
        opened = cluster.begin_cypher()
        await opened.run("CREATE (:User {name: 'b'})")
        await opened.commit()

    requests = {
        "a merge": lambda cluster: cluster.execute_operation(merge),
        "a merge in a batch": lambda cluster: batch(cluster, [merge]),
        "a merge in a transaction": lambda cluster: cluster.execute_transaction([merge]),
        "a batch of edges": lambda cluster: batch(cluster, edges),
        "an explicit transaction": transaction,
        "a new index": lambda cluster: cluster.declare_index("User", "age"),
        "the list of indexes": lambda cluster: cluster.indexes(),
        "a new API key": lambda cluster: cluster.create_key("root", "admin", bytes(32)),
        "the list of pins": lambda cluster: cluster.pins(),
    }
    for text in (
        "SHOW INDEXES",
        "DROP INDEX names",
        "MERGE (:User {name: 'c'})",
        "UNWIND [1, 2] AS n CALL (n) { CREATE (:Thing {n: n}) } IN TRANSACTIONS",
        "CALL db.index.fulltext.queryNodes('names', 'a')",
        "CALL db.labels()",
    ):
        requests[text] = partial(KotobaCluster.execute_cypher, statement=text)
    await refuse_requests(world, requests, node)


async def cut_off_during_a_build(world: World) -> None:
    """A constraint that was declared is not reported as "not executed"."""
    await at_home(world)
    node = world.random.choice(world.nodes)
    text = "CREATE CONSTRAINT FOR (n:User) REQUIRE n.name IS UNIQUE"
    with held(IndexTable, "current") as polls:
        creating = asyncio.ensure_future(node.ask(lambda cluster: cluster.execute_cypher(text)))
        await asyncio.sleep(1)
        assert polls, "the schedule interrupts no build"
        set_links(world, node, *(other for other in world.nodes if other is not node), cut=True)
        await asyncio.sleep(GRACE_S)
    (outcome,) = await asyncio.gather(creating, return_exceptions=True)
    assert isinstance(outcome, OutcomeUnknown), repr(outcome)
    assert "was declared" in outcome.detail


async def send_numbered_frames(world: World) -> None:
    """Frames keep their order through tunnels and back, on links of very different delays."""
    await settle(world)
    pairs = list(permutations(world.addresses, 2))
    delays = {pair: world.random.choice((0.0, 0.02, 0.15)) for pair in pairs}
    world.network.distance = lambda source, target: delays[source, target]
    last: Counter[tuple[NodeId, NodeId]] = Counter()
    disorder: list[str] = []

    async def count(cluster: KotobaCluster) -> None:
        rpc = cluster.node.rpc

        def receive(peer: NodeId, _: int, body: bytes) -> None:
            if int(body) <= last[peer, rpc.node_id]:
                disorder.append(f"{rpc.node_id} got frame {int(body)} of {peer} late")
            last[peer, rpc.node_id] = int(body)

        rpc.handle_at_once("count", receive)
        for number in range(1, 1_400):
            for peer in sorted(rpc.peers):
                rpc.tell(peer, "count", b"%d" % number)
            await asyncio.sleep(0.02)

    counting = asyncio.gather(*(node.ask(count) for node in world.nodes))
    tunnels = 0
    for _ in range(2):
        for source, target in world.random.sample(pairs, len(world.nodes) - 2):
            world.network.cut(source, target, hold=world.random.random() < 0.5)
        await asyncio.sleep(6)
        tunnels += sum(len(node.cluster.node.relay.relayed()) for node in world.nodes)
        world.network.heal_all()
        await asyncio.sleep(STABLE_S + 2.5)
    await counting
    assert not disorder, disorder[0]
    assert tunnels, "the schedule opens no tunnel"
