"""Simulated scenarios that make the servers of a small cluster use every peer RPC."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import Final

import msgspec
import numpy as np
import pytest

from cluster_core.catalog.schema.index_batches import Creation, IndexBatch
from cluster_core.catalog.servers.cluster_version import PREPARE
from cluster_core.cluster import KotobaCluster
from cluster_core.columns.lifecycle.budget import CacheBudget
from cluster_core.columns.shard import ForeignKeys
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP, Digest, NodeName, group_of, id_of, partition_of
from cluster_core.coordinator.changefeed import feed
from cluster_core.coordinator.statements.execution.locking.reservation_lease import LEASE_S
from cluster_core.coordinator.statements.execution.services.scatter import FragmentClient
from cluster_core.cypher.errors import SchemaError
from cluster_core.cypher.fragments import FragmentRequest, Piece
from cluster_core.errors import KotobaError, Refused
from cluster_core.graph.evaluation.keyed_operations import MergeNode
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.records import VERTEX
from cluster_core.graph.requests.operations import CreateEdge, DeleteEdge, DeleteNode, UpdateNode
from cluster_core.replication.messaging.relay import STABLE_S
from cluster_core.scan.plan import Count
from cluster_core.server import forwarding, refusals
from cluster_core.server.ready_servers import _READY
from tests.simulation.clients.detach import HUB_LIMITS
from tests.simulation.harness.forced_sharding import set_sharded
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules import restoring
from tests.simulation.schedules.divergence import GROUP, a_changed_byte, damage
from tests.simulation.schedules.feed import follow
from tests.simulation.schedules.members import join
from tests.simulation.schedules.open_transactions import Session, rolled_back
from tests.simulation.schedules.shared_rounds import read_everywhere
from tests.simulation.schedules.staging import stage_once
from tests.simulation.schedules.standby import caught_up, come_to
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    CLOSED_S,
    ask,
    at_home,
    create,
    execute,
    leading,
    read,
    set_links,
    settle,
    table_of,
    transact,
    update,
    write,
)
from tests.simulation.schedules.unique_keys import person, until_index_is

__all__ = ["LIFE", "be_restored_and_followed", "live"]

LIFE: Final = replace(
    SIM_CONFIG,
    limits=replace(
        HUB_LIMITS, segment_parts_max=4, transaction_detach_edges_max=8, lock_waits="yield"
    ),
    replication=replace(SIM_CONFIG.replication, consistency_check_interval_ms=1_000),
)
"""Under ``yield``, the servers also send the requests of a preemption."""


async def live(world: World) -> None:
    """The main scenario. It needs four servers, so that each holds only some partitions."""
    vertices = list((await at_home(world)).values())
    for node in world.nodes:
        await _use_the_graph(node, vertices)
        await _administer(node)
        await node.ask(_read_versions)
        await node.ask(partial(_gather, vertices=vertices))
        await node.ask(_scatter_a_fragment)
        await node.ask(_ask_for_a_sample)
        await node.ask(_commit_large_transactions)
        await node.ask(_use_a_named_graph)
        await _roll_back_updates(node, vertices)
        await node.ask(partial(_terminate, servers=[one.name for one in world.nodes]))
    await _deadlock(world, vertices)
    await _forward_a_request(world)
    await read_everywhere(world, reads=8)
    await _use_unique_keys(world)
    await world.nodes[0].ask(_violate_a_constraint)
    await world.nodes[0].ask(_drop_a_search_index)
    await world.nodes[0].ask(_drop_a_uniqueness_constraint)
    for node in world.nodes[:2]:  # at least one is not the leader that it asks
        await node.ask(_set_an_expiry_policy)
    await _not_leading(world).ask(_create_and_drop_a_database)
    await _not_leading(world).ask(_commit_commands)
    await _back_up(world)
    await _follow_piece_by_piece(world)
    await _move_replicas(world)
    await _lose_a_coordinator(world, vertices)
    await _differ(world)
    await _lose_sight_of_the_leader(world)
    await _change_the_members(world)
    await _not_leading(world).ask(_prepare_and_replace)
    await _mend(world, vertices)
    await world.nodes[1].ask(lambda cluster: cluster.lifecycle.wait_until_dispensable(1))
    await world.nodes[1].stop()
    await settle(world, 1)


async def be_restored_and_followed(world: World) -> World:
    """Restore into an empty cluster, attach a standby and switch over. Return the new primary."""
    await restoring.backed_up(world)
    for node in world.nodes:
        with suppress(KotobaError):  # only the first call starts it; too early to insist
            await restoring.begin(node)
            await node.ask(KotobaCluster.restoring)
            await node.ask(lambda cluster: cluster.insist_on_restore("differs"))
    await restoring.come_to(world, "done")
    await _not_leading(world).ask(partial(_abandon_a_clone, target=world.target.url))
    catalog = world.nodes[0].cluster.node.placements.databases
    await world.until(
        lambda: catalog.counters.next_id > 1 and not catalog.rows, 10, "it is dropped"
    )
    pair = Pair(world)
    pair.second.start_all()
    await settle(pair.second)
    other = _not_leading(pair.second)
    source = pair.to_first.addresses[world.nodes.index(_not_leading(world))]
    await other.ask(lambda cluster: cluster.follow(source))
    await other.ask(KotobaCluster.following)
    await caught_up(world, pair.second)
    await world.nodes[2].crash()  # on restart it asks its peers about the standby
    await settle(world, 0.5)
    await world.nodes[0].ask(lambda cluster: cluster.declare_index("Thing", "n"))
    for node in world.nodes:
        await create(node, n=0)
        await create(node, key=node.name)
    await world.nodes[0].ask(lambda cluster: cluster.declare_index("Thing", "key", unique=True))
    await asyncio.sleep(3)
    await caught_up(world, pair.second)
    await other.ask(KotobaCluster.switch)
    await come_to(pair.second, "open")
    return pair.second


async def _commit_commands(cluster: KotobaCluster) -> None:
    for statements in (
        [
            "CREATE CONSTRAINT batched FOR (n:Batched) REQUIRE n.k IS UNIQUE",
            "CREATE INDEX batched_index FOR (n:Batched) ON n.x",
        ],
        ["DROP CONSTRAINT batched", "DROP INDEX batched_index"],
        ["CREATE DATABASE batched"],
        ["DROP DATABASE batched"],
    ):
        transaction = cluster.begin_cypher()
        for statement in statements:
            await transaction.run(statement)
        await transaction.commit()
    batches = cluster.node.default.index_batches
    model = IndexDefinition(0, "Batched", "k", IndexState.BUILDING, 0, ("k",))
    with batches.building(b"token") as builder:
        await batches.prepare(IndexBatch(builder, (), (Creation(model, False),), ()), within(5))
        await asyncio.sleep(2)  # the leader asks whether the commit is still running
        await batches.abort(builder, within(5))


async def _abandon_a_clone(cluster: KotobaCluster, *, target: str) -> None:
    await cluster.database("clone").restore(target, source_database="neo4j")
    await cluster.database("clone").give_up_restore()
    await cluster.clone_database("neo4j", "copy")
    await cluster.database("copy").give_up_restore()


async def _create_and_drop_a_database(cluster: KotobaCluster) -> None:
    info = await cluster.create_database("shop")
    await cluster.node.database_catalog.set_state(info.id, "online", within(3))
    await cluster.drop_database("shop")


def _not_leading(world: World) -> SimNode:
    """Return a server that must forward requests to the meta group's leader."""
    leader, _ = leading(world, META_GROUP)
    return next(node for node in world.nodes if node is not leader)


async def _commit_large_transactions(cluster: KotobaCluster) -> None:
    """Commit in segments. The keys move the home partitions to other servers."""
    statements = (
        "CREATE (hub:Hub) WITH hub UNWIND range(1, 20) AS i CREATE (hub)-[:TO]->(:Spoke)",
        "MATCH (hub:Hub) DETACH DELETE hub",
    )
    for number, statement in enumerate(statements):
        await cluster.execute_cypher(statement, idempotency_key=f"{cluster.node.node_id}-{number}")


async def _roll_back_updates(node: SimNode, vertices: list[Digest]) -> None:
    """Take and release claims, also in a validation round."""
    await asyncio.sleep(CLOSED_S)
    for vertex in vertices:
        await rolled_back(node, "MATCH (x) WHERE elementId(x) = $x SET x.seen = rand()", x=vertex)
    session = Session(node)
    await session.run("OPTIONAL MATCH (:Searched) MERGE (:Reserved {n: 1})")
    await asyncio.sleep(2 * LEASE_S)
    await session.rollback()


async def _deadlock(world: World, vertices: list[Digest]) -> None:
    """Probe, give way in a deadlock, and pass an idle holder."""
    sessions = [Session(node) for node in world.nodes[:2]]
    text = "MATCH (x) WHERE elementId(x) IN $all SET x.n = x.n"
    halves = [list(map(cid_text, half)) for half in (vertices[::2], vertices[1::2])]
    for session, half in zip(sessions, halves, strict=True):
        await session.run(text, all=half)
    await asyncio.gather(
        *(one.run(text, all=half) for one, half in zip(sessions, halves[::-1], strict=True))
    )
    for session in sessions:
        await session.rollback()
    for node in world.nodes[:2]:
        await (idle := Session(node)).run(text, all=halves[0][:1])
        await update(world.nodes[2], vertices[0], passed=node.name)
        await idle.rollback()


class _EchoGateway:
    def holds(self, transaction: str) -> bool:
        return True

    async def respond(
        self, head: bytes, read: forwarding.Read, write: forwarding.Write
    ) -> tuple[bytes, bytes]:
        body = await read()
        await write(body[:3], b"")
        return head, body[3:]


async def _forward_a_request(world: World) -> None:
    async def forward(cluster: KotobaCluster) -> None:
        peer = await cluster.forwarding.find_owner("neo4j-transaction-1", None)
        body = partial(asyncio.sleep, 0, b"body")
        response = await cluster.forwarding.forward(
            peer, b"head", body, relay=None, bytes_max=1 << 20
        )
        assert response == (b"head", b"body")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(world.nodes[1].cluster.forwarding, "local", _EchoGateway())
        await world.nodes[0].ask(forward)


async def _use_a_named_graph(cluster: KotobaCluster) -> None:
    name = {"name": f"of {cluster.node.node_id}"}
    await cluster.execute_cypher("CALL gds.graph.drop($name, false)", name)
    await cluster.execute_cypher("RETURN gds.graph.project($name, 1, 2)", name)


async def _terminate(cluster: KotobaCluster, *, servers: list[NodeName]) -> None:
    await cluster.running_transactions()
    await cluster.statement_statistics()
    await cluster.reset_statement_statistics()
    await cluster.execute_cypher("SHOW INDEXES")
    ids = [f"{server}-transaction-0" for server in servers]
    await cluster.execute_cypher("TERMINATE TRANSACTIONS $ids", {"ids": ids})


async def _read_versions(cluster: KotobaCluster) -> None:
    """Read a snapshot and recent changes, as the column cache does."""
    node = cluster.node
    point = (await node.default.reads.snapshot(within(5))).point
    for server, partitions in node.default._versions.by_server(
        sorted(point.applied), point
    ).items():
        for since in None, point.timestamp - 1:
            async for _ in node.default._versions.pages(server, partitions, point, since, {}):
                pass


async def _gather(cluster: KotobaCluster, *, vertices: list[Digest]) -> None:
    """Read a property by id, as a sharded column cache does."""
    database = cluster.node.default
    point = (await database.reads.snapshot(within(5))).point
    ids = np.frombuffer(b"".join(map(id_of, vertices)), ">u8")
    partitions = np.array(database.partitions.of_each(vertices))
    gatherer = database.statements.columns.gatherer(point)
    await gatherer.fetch(ForeignKeys(ids, partitions), "n", is_brief=True)


async def _scatter_a_fragment(cluster: KotobaCluster) -> None:
    """Ask for the pieces of a statement that may write, as a server with a sharded cache does."""
    context = cluster.node.default.statements._context
    reader = context.snapshot_reader(track_reads=True)
    reader.begin(within(5))
    client = FragmentClient(context, reader)
    text, parameters = "MATCH (v) RETURN v, sum(v.n + $one)", msgspec.msgpack.encode({"one": 1})
    piece = Piece(client.partitions)
    await client.scatter(FragmentRequest(text, parameters, 0, piece, 0, False, 1e6, 9_999, True))


async def _ask_for_a_sample(cluster: KotobaCluster) -> None:
    """Ask a peer for statistics, as a server without a replica does."""
    assert await cluster.node.default._sampler._ask_holder(VERTEX, "Thing")


async def _back_up(world: World) -> None:
    for node in world.nodes:
        await node.ask(partial(_pin_and_back_up, target=world.target.url))


async def _pin_and_back_up(cluster: KotobaCluster, *, target: str) -> None:
    await cluster.put_pin("held")
    await cluster.pins()
    await cluster.remove_pin("held")
    job = await cluster.back_up(target)
    await asyncio.sleep(1)
    await cluster.backup_jobs()
    await cluster.stop_backup_job(job.id)


async def _lose_sight_of_the_leader(world: World) -> None:
    """Cut a server off from the meta leader until its view is stale and it asks other servers."""
    await settle(world)
    leader, _ = leading(world, META_GROUP)
    other = next(node for node in world.nodes if node is not leader)
    world.network.relays = False
    set_links(world, other, leader, cut=True)
    await asyncio.sleep(6)
    set_links(world, other, leader, cut=False)
    world.network.relays = True
    await settle(world)


async def _change_the_members(world: World) -> None:
    newcomer = await join(world, _not_leading(world))
    for node in world.nodes:
        await node.ask(partial(_call_members, name=newcomer.name))


async def _prepare_and_replace(cluster: KotobaCluster) -> None:
    """Send the requests of an upgrade and of a store repair, in forms that change nothing."""
    node = cluster.node
    node.rpc.notify(min(node.peers_up), _READY, True)  # sent only by servers with a Bolt port
    node.rpc.notify(min(node.peers_up), refusals._STATE, refusals._State(True, []))
    await node.rpc.call(min(node.peers_up), PREPARE, node.cluster_version.current, within(5))
    stranger = msgspec.msgpack.encode(
        [node.initial_cluster.cluster_id, "stranger", "store", "test"]
    )
    with suppress(Refused):
        await node.replacements.serve(stranger, None)


async def _call_members(cluster: KotobaCluster, *, name: NodeName) -> None:
    node, deadline = cluster.node, within(5)
    await node.members.describe(name, zone="eu/1", role=None, deadline=deadline)
    await node.members.leave(name, force=False, deadline=deadline)
    await node.members.keep(name, deadline)
    await node.rebalancer.change(paused=False, leader_zones=["eu"], deadline=deadline)
    await cluster.rebalancing()


async def _mend(world: World, vertices: Sequence[Digest]) -> None:
    """Run the edge repair that follows a recovery."""
    for source, target in pairwise(vertices):
        await execute(world.nodes[0], CreateEdge("KNOWS", source, target))
    for node in world.nodes:
        await node.ask(_mend_what_is_led)


async def _mend_what_is_led(cluster: KotobaCluster) -> None:
    for group, replica in sorted(cluster.node.host.replicas.items()):
        if group != META_GROUP and replica.evaluation is not None:
            await cluster.node.default.edge_repair._repair(replica, replica.evaluation)


async def _use_the_graph(node: SimNode, vertices: Sequence[Digest]) -> None:
    hub = (await create(node, n=0)).digest
    edges = [CreateEdge("KNOWS", hub, other) for other in vertices]
    made = await execute(node, edges[0])
    await transact(node, *edges[1:])
    await transact(node, UpdateNode(vertices[0], {"n": 2}), DeleteEdge(made.digest, hub))
    await write(node, *vertices)
    await write(node, vertices[0])
    await read(node, *vertices)
    await read(node, vertices[0])
    await ask(node, Count())
    await execute(node, DeleteNode(hub, detach=True))


async def _administer(node: SimNode) -> None:
    digest = node.name.encode() * 6 + b"--"
    await node.ask(lambda cluster: cluster.create_key(node.name, "admin", digest))
    key = await node.ask(lambda cluster: cluster.create_key(node.name, "reader", digest[::-1]))
    await node.ask(lambda cluster: cluster.revoke_key(key.id))
    await node.ask(
        lambda cluster: cluster.create_key(node.name, "reader", b"-" + digest[1:], databases=["a"])
    )
    await node.ask(lambda cluster: cluster.declare_index("Thing", node.name))
    await node.ask(lambda cluster: cluster.indexes())
    await node.ask(lambda cluster: cluster.node.divergences.record(within(1)))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CacheBudget, "expire_shortage", lambda _: None)
        for other in node.world.nodes:
            patch.setattr(other.cluster.node.column_metrics, "is_too_large", True)
        await node.ask(lambda cluster: cluster.issues())


async def _use_unique_keys(world: World) -> None:
    """Build a unique index, which asks all servers about duplicates, and merge by its key."""
    first = world.nodes[0]
    for node in world.nodes:
        for number in range(3):
            await execute(node, person(f"{number}@{node.name}"))
    await first.ask(lambda cluster: cluster.declare_index("Person", "email", unique=True))
    await until_index_is(first, "ready")
    for node in world.nodes:
        for name in "ann", "bob", "cho":
            merge = MergeNode(label="Person", key={"email": name})
            await node.ask(partial(KotobaCluster.execute_operation, operation=merge))


async def _violate_a_constraint(cluster: KotobaCluster) -> None:
    """Try a constraint that the data violates, which asks all servers for their violations."""
    with pytest.raises(SchemaError, match="must have the property"):
        await cluster.execute_cypher("CREATE CONSTRAINT FOR (p:Person) REQUIRE p.age IS NOT NULL")


async def _drop_a_search_index(cluster: KotobaCluster) -> None:
    """A sharded search asks the holders, and the drop asks if any catalog still has the index."""
    with pytest.MonkeyPatch.context() as patch:
        set_sharded(patch)
        await cluster.execute_cypher("CREATE FULLTEXT INDEX words FOR (p:Person) ON EACH [p.name]")
        await cluster.execute_cypher("CALL db.index.fulltext.queryNodes('words', 'ada')")
    await cluster.execute_cypher("DROP INDEX words")


async def _drop_a_uniqueness_constraint(cluster: KotobaCluster) -> None:
    """The drop asks all servers whether their partitions still serve lookups by the key."""
    await cluster.execute_cypher("CREATE CONSTRAINT codes FOR (c:City) REQUIRE c.code IS UNIQUE")
    await cluster.execute_cypher("DROP CONSTRAINT codes")


async def _set_an_expiry_policy(cluster: KotobaCluster) -> None:
    for statement in (
        "CREATE INDEX sessions FOR (s:Session) ON (s.seen)",
        "CALL db.awaitIndex('sessions')",
        "CALL kotoba.expiry.set('sessions', duration('P1D'))",
        "CALL kotoba.expiry.list()",
        "DROP INDEX sessions",
    ):
        await cluster.execute_cypher(statement)


async def _follow_piece_by_piece(world: World) -> None:
    """Read the changefeed with limits so low that the changes of one timestamp exceed them."""
    first = await create(world.nodes[0], n=0)
    things = [await create(world.nodes[0], n=0) for _ in range(9)]
    await write(world.nodes[0], *(thing.digest for thing in things))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(feed, "TIMESTAMP_CHANGES", 1)
        for node in world.nodes:
            patch.setattr(node.cluster.node.default.feed, "_limit", 1)
            await follow(node, first.timestamp, 18, entities=True)


async def _move_replicas(world: World) -> None:
    nodes = table_of(world.nodes[0], GROUP).nodes
    away = next(node for node in world.nodes if node.name not in nodes)
    await away.ask(lambda cluster: cluster.node.router._ask_for_leader(GROUP, within(5)))
    await away.ask(lambda cluster: cluster.transfer_leadership(0, nodes[1]))
    await away.ask(lambda cluster: cluster.move_partition(0, nodes[2], away.name))
    await asyncio.sleep(2)


async def _lose_a_coordinator(world: World, vertices: Sequence[Digest]) -> None:
    """Crash the coordinator of a staged transaction, so that other servers must decide it."""
    home, _ = leading(world, group_of(partition_of(vertices[0], LIFE.partition_count)))
    stage_once(home)
    await write(home, *vertices)
    await home.crash()
    await asyncio.sleep(3)
    await settle(world)


async def _differ(world: World) -> None:
    """Corrupt a follower, so that the consistency check finds it and it is rebuilt.

    Its link to the leader is broken, so all of that passes through a tunnel.
    """
    await settle(world, AT_HOME_S)  # or it may become the leader, which needs no verdict sent
    leader, _ = leading(world, GROUP)
    names = set(table_of(leader, GROUP).nodes) - {leader.name}
    other = next(node for node in world.nodes if node.name in names)
    other.may_complain = True
    set_links(world, other, leader, cut=True)
    await asyncio.sleep(7)
    damage(other, a_changed_byte)
    await asyncio.sleep(4)
    set_links(world, other, leader, cut=False)
    await asyncio.sleep(STABLE_S + 1)
