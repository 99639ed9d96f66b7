"""Fault schedules for restore and bulk load.

They cover crashes at each step, concurrent clients, delayed requests and faulty backups. Each
schedule runs one seed and raises AssertionError if a guarantee is violated.
"""

import asyncio
from collections.abc import Callable, Collection, Coroutine
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final
from unittest.mock import patch

import msgspec
import pytest

from cluster_core.catalog.credentials import Accounts, User
from cluster_core.catalog.manifest_file import ArchivedKey
from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import first_of_ms
from cluster_core.common.ports import GATHERED
from cluster_core.common.security.passwords import hash_password
from cluster_core.common.types import META_GROUP, Digest, Timestamp, group_of
from cluster_core.errors import (
    HistoryLost,
    KotobaError,
    OutcomeUnknown,
    RetryError,
    Unavailable,
)
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.graph.model.events import Change
from cluster_core.graph.requests.operations import DeleteEdge
from cluster_core.jobs.archive.manifests import encode_manifest
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import Row, content_of, sum_of_digests
from cluster_core.jobs.archive.segments import Segment, encode_page
from cluster_core.jobs.ingest import external_sort, sst_builder
from cluster_core.jobs.ingest.external_sort import STRETCHES
from cluster_core.jobs.ingest.job import JOB, IngestJob, decode_job
from cluster_core.jobs.ingest.partitions import IngestPartitions
from cluster_core.scan.plan import FindEdges, FindNodes, Traverse
from cluster_core.scan.plan import History as Versions
from cluster_core.storage import keys
from tests.cluster_core.jobs.archive.examples import columns_of, edge, vertex
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.director import Director
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules.backup_history import Past, shelve
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    HeldUp,
    are_there,
    ask,
    at_rest,
    create,
    execute,
    leading,
    replica_of,
    settle,
)

__all__ = [
    "FORGETFUL",
    "SHORT_LOGS",
    "backed_up",
    "begin",
    "bring_a_deletion_first",
    "bring_a_page_late",
    "bring_an_edge_under_another_id",
    "bring_api_keys",
    "bring_half_edges",
    "bring_the_future",
    "bring_what_has_not_expired",
    "come_to",
    "crash_at_each_step",
    "crash_between_tables",
    "crash_with_gathered_keys",
    "crash_without_runs",
    "give_up_with_gathered_keys",
    "give_up_with_pages_answered",
    "job_of",
    "lead_again_with_a_table",
    "lead_by_a_snapshot",
    "look_into_the_gap",
    "require_graph",
    "write_before_it_begins",
]

FORGETFUL: Final = replace(
    SIM_CONFIG, replication=replace(SIM_CONFIG.replication, history_retention_ms=1_000)
)
"""Short retention, so that all restored data is below the GC threshold."""

SHORT_LOGS: Final = replace(
    SIM_CONFIG, raft=replace(SIM_CONFIG.raft, log_keep_bytes=64, log_bytes_max=256)
)

LONG_LOGS: Final = replace(SIM_CONFIG, raft=replace(SIM_CONFIG.raft, log_keep_bytes=16_000))

STEPS: Final = ("preparing", "indexing", "loading", "checking", "waiting", "opening")

_LOST: Final = (ProcessDied, RetryError, OutcomeUnknown)


async def backed_up(world: World, *, ago_ms: int = 10_000) -> Past:
    """Start the servers, and put one full and two incremental backups in the target."""
    await settle(world, AT_HOME_S)
    past = Past(world.random, first_of_ms(world.nodes[0].clock.wall_ms() - ago_ms))
    await past.back_up(BackupRepository(world.target), past.times[29::30])
    return past


async def begin(node: SimNode, **how: Any) -> None:
    await node.ask(lambda cluster: cluster.restore(node.world.target.url, **how))


def job_of(world: World) -> IngestJob | None:
    """Return the restore job from the most up-to-date meta replica."""
    found = [node.founded.host.replicas.get(META_GROUP) for node in world.nodes if node.founded]
    replica = max(filter(None, found), key=lambda one: one.applied, default=None)
    value = replica and replica.state(JOB)
    return decode_job(value) if value else None


def _is_at(world: World, states: Collection[str]) -> bool:
    job = job_of(world)
    return job is not None and job.state in states


async def come_to(world: World, *states: str) -> IngestJob:
    await world.until(lambda: _is_at(world, states), 60, f"the restore is {' or '.join(states)}")
    job = job_of(world)
    assert job is not None
    return job


async def _entities(node: SimNode, query: FindNodes | FindEdges, **how: Any) -> dict[Digest, Any]:
    rows = (await ask(node, query, **how)).rows
    return {
        row.digest: (row.version, row.created_at, row.updated_at)
        for row in rows
        if isinstance(row, Vertex | Edge) and "client" not in row.properties
    }


def _as_read(graph: dict[Digest, Row], *, edges: bool) -> dict[Digest, Any]:
    return {
        entity: (row.version, row.created, row.written)
        for entity, row in graph.items()
        if bool(content_of(row).ends) == edges
    }


async def require_graph(node: SimNode, graph: dict[Digest, Row], **how: Any) -> None:
    """Assert that CIDs, versions and timestamps match ``graph``, ignoring client writes."""
    for query in (FindNodes(limit=1_000), FindEdges(limit=1_000)):
        wanted = _as_read(graph, edges=isinstance(query, FindEdges))
        assert await _entities(node, query, **how) == wanted, "it is another graph"


class _Clients:
    """Clients that use random servers. Each request is refused or sees the complete graph."""

    def __init__(self, world: World, graph: dict[Digest, Row]) -> None:
        self.written: list[Digest] = []
        self._world = world
        self._vertices = _as_read(graph, edges=False)

    async def write(self) -> None:
        while True:
            await asyncio.sleep(0.05)
            with suppress(*_LOST):
                made = await create(self._world.random.choice(self._world.nodes), client=True)
                self.written.append(made.digest)
                assert _is_at(self._world, ("opening", "done")), "a write is taken while restoring"

    async def read(self) -> None:
        while True:
            await asyncio.sleep(0.02)
            with suppress(*_LOST):
                node = self._world.random.choice(self._world.nodes)
                found = await _entities(node, FindNodes(limit=1_000))
                assert found == self._vertices, "a part of the graph is read"


async def crash_at_each_step(world: World) -> None:
    """Restore to a random point in time, with a power failure at each step.

    The failure hits the driving server, another server or all servers.
    """
    watch, random = Watch(world), world.random
    director = Director(world)
    past = await backed_up(world)
    as_of = random.choice(past.times[29:])
    clients = _Clients(world, past.graph(as_of))
    world.target.delay_s = 0.2
    await begin(random.choice(world.nodes), as_of=as_of)
    asking: list[asyncio.Task[None]] = []
    for number, step in enumerate(STEPS):
        later = (*STEPS[number:], "done", "differs")
        await director.when(lambda later=later: _is_at(world, later), lambda: None)  # type: ignore[misc]
        if step == "indexing":
            asking = [asyncio.ensure_future(work) for work in (clients.write(), clients.read())]
        await asyncio.sleep(random.uniform(0, 2.0 if step == "loading" else 0.12))
        await _fail_power(world)
    job = await come_to(world, "done", "differs")
    await asyncio.sleep(0.5)
    for task in asking:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
    assert job.state == "done", job.problem
    await at_rest(world, watch, History())
    for node in world.nodes:
        await require_graph(node, past.graph(as_of))
    await require_graph(world.nodes[0], past.graph(as_of), as_of=as_of)
    assert not clients.written or await are_there(world.nodes[0], *clients.written)
    indexes = world.nodes[0].cluster.node.default.indexes
    assert len(indexes.scannable_on(one.label for one in indexes.known())) == 1


async def _fail_power(world: World) -> None:
    victims = world.random.choice([world.nodes, [world.random.choice(world.nodes)], []])
    with suppress(AssertionError):  # there may be no leader
        victims = victims or [leading(world, META_GROUP)[0]]
    for node in victims:
        await node.crash()
    await asyncio.sleep(world.random.uniform(0.0, 0.4))
    world.start_all()


async def write_before_it_begins(world: World) -> None:
    """A client writes after all partitions reported empty but before they enter restore mode."""
    watch = Watch(world)
    await backed_up(world)
    driver, _ = leading(world, META_GROUP)
    entering = HeldUp(driver.cluster.node.default.restores.partitions, "enter")
    await begin(driver)
    await entering.begun()
    made = await create(driver, client=True)
    entering.release()
    job = await come_to(world, "given_up", "done")
    assert await are_there(driver, made.digest), "an acknowledged write is lost"
    assert "has nodes" in job.problem
    for node in world.nodes:
        await create(node, client=True)
    await at_rest(world, watch, History())
    assert not await driver.ask(KotobaCluster.indexes)


async def bring_a_page_late(world: World) -> None:
    """A segment arrives after its restore was aborted and another load has begun."""
    watch = Watch(world)
    past = await backed_up(world)
    driver, _ = leading(world, META_GROUP)
    slow = next(node for node in world.nodes if node is not driver)
    await begin(driver)
    turn = (await come_to(world, "loading", "checking")).turn
    await driver.ask(KotobaCluster.give_up_restore)
    await come_to(world, "given_up")
    await require_graph(driver, {})
    await world.until(
        lambda: not driver.cluster.node.default.indexes.known(), 10, "its indexes are gone"
    )
    await driver.ask(lambda cluster: cluster.begin_load("next"))
    await come_to(world, "loading")
    (backup, *_) = (await BackupRepository(world.target).catalogue()).backups
    page = await BackupRepository(world.target).page(backup.span, backup.pages[0])
    with suppress(KotobaError):
        await slow.ask(
            lambda cluster: cluster.node.default.restores.pages.load(
                page, turn, past.times[-1], keeps_keys=True
            )
        )
    await driver.ask(lambda cluster: cluster.finish_load("next", 0))
    job = await come_to(world, "done", "differs")
    assert job.state == "done", "a page of another restore is taken"
    await at_rest(world, watch, History())


async def _begin_load(world: World, name: str) -> list[Row]:
    """Begin a bulk load, and return the rows of a ring graph to load."""
    await world.nodes[0].ask(lambda cluster: cluster.begin_load(name))
    at = (await come_to(world, "loading")).as_of
    ring = [vertex(f"{name} {number}", at) for number in range(24)]
    return ring + [edge(ring[number - 1], ring[number], at) for number in range(len(ring))]


async def _insist(
    world: World, asking: Callable[[KotobaCluster], Coroutine[Any, Any, object]]
) -> None:
    """Retry on random servers until the request succeeds, as a client would."""
    while True:
        with suppress(*_LOST):
            await world.random.choice(world.nodes).ask(asking)
            return
        await asyncio.sleep(0.1)


async def _send(world: World, name: str, rows: list[Row]) -> None:
    """Send rows as a segment or as a column page, as clients of different releases do."""
    pages = encode_page(Segment(rows))[1], columns_of(rows, rows[0].written).encode()
    await _insist(world, lambda cluster: cluster.load_page(name, world.random.choice(pages)))


def _sum(rows: list[Row]) -> int:
    return sum_of_digests(row.entity for row in rows)


async def _finish(world: World, name: str, rows: list[Row], why_not: str) -> None:
    """Finish the load, and assert that the cluster opens with exactly ``rows``."""
    await _insist(world, lambda cluster: cluster.finish_load(name, _sum(rows)))
    job = await come_to(world, "done", "differs")
    assert job.state == "done", why_not


async def load_ring(world: World) -> None:
    """Fill the database by a bulk load, without faults."""
    await _send(world, "ring", rows := await _begin_load(world, "ring"))
    await _finish(world, "ring", rows, "the load fails")


async def _hand_over(world: World, to: SimNode) -> None:
    await _insist(world, lambda cluster: cluster.transfer_leadership(0, to.name))
    await world.until(
        lambda: replica_of(to, group_of(0)).evaluation is not None, 5, f"{to.name} leads"
    )


def _hold_gathered_keys(world: World) -> tuple[SimNode, HeldUp]:
    """Block a leader's first entry between buffering its keys and proposing them."""
    node, _ = leading(world, group_of(0))
    return node, HeldUp(node.cluster.node.default.restores.partitions._gathering, "_load")


async def crash_with_gathered_keys(world: World) -> None:
    """A leader crashes with buffered keys during a bulk load, and a power failure follows.

    The client resends each segment until it is acknowledged.
    """
    watch = Watch(world)
    await settle(world, AT_HOME_S)
    rows = await _begin_load(world, "first")
    leader, held = _hold_gathered_keys(world)

    sending = asyncio.gather(*(_send(world, "first", rows[first::8]) for first in range(8)))
    await held.begun()
    await asyncio.sleep(0.5)
    await leader.crash()
    world.start_all()
    await asyncio.sleep(world.random.uniform(0, 1.0))
    await _fail_power(world)
    await sending
    await _finish(world, "first", rows, "a page that was answered is lost")
    await at_rest(world, watch, History())
    await require_graph(leader, {row.entity: row for row in rows})


async def bring_an_edge_under_another_id(world: World) -> None:
    """A client's column page has a wrong id for an edge, and its checksum is that of the rows."""
    await settle(world, AT_HOME_S)
    rows = await _begin_load(world, "first")
    page = columns_of(rows, rows[0].written)
    page.ids[0] ^= 1
    await _insist(world, lambda cluster: cluster.load_page("first", page.encode()))
    await _insist(world, lambda cluster: cluster.finish_load("first", _sum(rows)))

    def has_ended() -> bool:
        job = job_of(world)
        return job is not None and (job.state == "done" or bool(job.problem))

    await world.until(has_ended, 60, "the load opens or reports a problem")
    assert (await come_to(world, "checking", "done")).state != "done", "a wrong id is stored"
    await world.nodes[0].ask(KotobaCluster.give_up_restore)
    await come_to(world, "given_up")


async def give_up_with_gathered_keys(world: World) -> None:
    """Keys stay buffered on a leader until their load is aborted and another has begun."""
    await settle(world, AT_HOME_S)
    page = encode_page(Segment(await _begin_load(world, "first")))[1]
    leader, held = _hold_gathered_keys(world)
    sending = asyncio.ensure_future(leader.ask(lambda cluster: cluster.load_page("first", page)))
    await held.begun()
    await leader.ask(KotobaCluster.give_up_restore)
    await come_to(world, "given_up")
    await _begin_load(world, "next")
    held.release()
    await asyncio.gather(sending, return_exceptions=True)
    await _finish(world, "next", [], "keys of another load are taken")


async def give_up_with_pages_answered(world: World) -> None:
    """A load is aborted with all its keys in the logs, and a second load brings other keys."""
    await settle(world, AT_HOME_S)
    await _send(world, "first", await _begin_load(world, "first"))
    await world.nodes[0].ask(KotobaCluster.give_up_restore)
    await come_to(world, "given_up")
    rows = await _begin_load(world, "next")
    await _send(world, "next", rows)
    await _finish(world, "next", rows, "keys of another load are taken")


async def lead_by_a_snapshot(world: World) -> None:
    """A server misses the segments, gets them by snapshot, and then builds the SST files.

    Requires ``SHORT_LOGS``.
    """
    watch = Watch(world)
    await settle(world, AT_HOME_S)
    rows = await _begin_load(world, "first")
    away, _ = leading(world, group_of(0))
    await away.crash()
    for first in range(12):
        await _send(world, "first", rows[first::12])
    world.start_all()
    await settle(world, AT_HOME_S)
    assert away.cluster.node.incoming.installed, "its logs were enough"
    await _hand_over(world, away)
    await _finish(world, "first", rows, "a snapshot lacks pages")
    await at_rest(world, watch, History())


async def come_back_to_short_logs(world: World) -> None:
    """Logs stay minimal while all replicas keep up, but are retained for an absent replica.

    Requires ``LONG_LOGS``.
    """
    watch = Watch(world)
    await settle(world, AT_HOME_S)
    rows = await _begin_load(world, "first")
    for _ in range(12):
        await _send(world, "first", rows[::2])
    await asyncio.sleep(1.0)
    for node in world.nodes:
        assert node.cluster.node.host.replicas[group_of(0)].log.first_index() > 6
    away, _ = leading(world, group_of(0))
    await away.crash()
    for _ in range(12):
        await _send(world, "first", rows[1::2])
    world.start_all()
    await settle(world, AT_HOME_S)
    assert not away.cluster.node.incoming.installed, "the logs were not enough"
    await _finish(world, "first", rows, "pages are lost")
    await at_rest(world, watch, History())


async def move_under_a_parcel(world: World) -> None:
    """A partition's leader changes while the combined pieces for its server are in flight."""
    await settle(world, AT_HOME_S)
    rows = await _begin_load(world, "first")
    leader, _ = leading(world, group_of(0))
    sender = next(node for node in world.nodes if node is not leader)
    held = HeldUp(sender.cluster.node.default.restores.partitions, "_deliver_to")
    page = encode_page(Segment(rows))[1]
    sending = asyncio.ensure_future(sender.ask(lambda cluster: cluster.load_page("first", page)))
    await held.begun()
    await _hand_over(world, sender)
    held.release()
    assert await sending == len(rows)
    await _finish(world, "first", rows, "a piece is lost")


async def lead_again_with_a_table(world: World) -> None:
    """A leader starts an SST file and misses keys that another leader accepts meanwhile.

    A deposed leader would do the same. It leads again by the time the file is written.
    """
    await settle(world, AT_HOME_S)
    rows = await _begin_load(world, "first")
    turn, group = (await come_to(world, "loading")).turn, group_of(0)
    leader, replica = leading(world, group)
    writer = leader.cluster.node.default.restores.driver._checking._tables
    held = HeldUp(writer, "_next_table")
    writing = asyncio.ensure_future(leader.ask(lambda _: writer.write(group, turn, STRETCHES[0])))
    await held.begun()
    await _hand_over(world, next(node for node in world.nodes if node is not leader))
    await _send(world, "first", rows)
    await _hand_over(world, leader)
    held.release()
    await writing
    applied = max(replica_of(node, group).applied for node in world.nodes)
    await world.until(lambda: replica.applied >= applied, 5, "it has applied the file")
    assert next(replica.scan(keys.ENTITY), None), "a table lacks a page that its log has"


async def crash_between_tables(world: World) -> None:
    """The power fails repeatedly while partitions write many SST files."""
    watch = Watch(world)
    await settle(world, AT_HOME_S)
    rows = await _begin_load(world, "first")
    for some in (rows[::3], rows[1::3], rows[2::3], rows[::2]):
        await _send(world, "first", some)
    await _insist(world, lambda cluster: cluster.finish_load("first", _sum(rows)))
    for _ in range(4):
        await asyncio.sleep(world.random.uniform(0.1, 0.3))
        await _fail_power(world)
        await settle(world, 0)
    await _finish(world, "first", rows, "tables lack keys")
    await at_rest(world, watch, History())
    for node in world.nodes:
        await require_graph(node, {row.entity: row for row in rows})
        assert node.cluster.node.engine.first(GATHERED, b"", b"\xff") is None


async def crash_without_runs(world: World) -> None:
    """The power fails after a partition has dropped its runs, before the driver has noted that."""
    watch = Watch(world)
    await settle(world, AT_HOME_S)
    rows = await _begin_load(world, "first")
    await _send(world, "first", rows)
    driver, _ = leading(world, META_GROUP)
    noting = HeldUp(driver.cluster.node.default.restores.driver, "_note")
    await asyncio.sleep(0.5)
    await _insist(world, lambda cluster: cluster.finish_load("first", _sum(rows)))
    await noting.begun()
    await asyncio.sleep(0.5)
    for node in world.nodes:
        assert not node.engine.first(GATHERED, b"", keys.group_prefix(group_of(1))), "runs remain"
    for node in world.random.choice([world.nodes, [driver]]):
        await node.crash()
    world.start_all()
    await _finish(world, "first", rows, "a second verification misses pairs")
    await at_rest(world, watch, History())
    await require_graph(driver, {row.entity: row for row in rows})


async def bring_a_deletion_first(world: World) -> None:
    """An SST file ends with a tombstone, and the file with the deleted version comes much later.

    Requires ``FORGETFUL``.
    """
    watch = Watch(world)
    await settle(world, AT_HOME_S)
    past = Past(world.random, first_of_ms(world.nodes[0].clock.wall_ms() - 10_000), changes=40)
    deletion = next(row for row in past.rows if row.version is None)
    await past.back_up(BackupRepository(world.target), [deletion.written - 1, deletion.written])
    ask_leader = IngestPartitions.ask

    async def slowly(self, group, method, request):
        answer = await ask_leader(self, group, method, request)
        if answer == keys.versioned(keys.entity(group, deletion.entity), deletion.written):
            await asyncio.sleep(4.0)
        return answer

    with (
        patch.object(IngestPartitions, "ask", slowly),
        patch.object(external_sort, "TURN_BYTES", 1),
        patch.object(sst_builder, "TABLE_BYTES", 1),
    ):
        await begin(world.nodes[0])
        job = await come_to(world, "done", "differs")
    assert job.state == "done", "what was deleted is back"
    await asyncio.sleep(2.0)
    await require_graph(world.nodes[0], past.graph(deletion.written))
    await at_rest(world, watch, History())


async def bring_half_edges(world: World) -> None:
    """A backup with valid checksums has dangling edges.

    The operator forces the restore and deletes them.
    """
    watch = Watch(world)
    await settle(world, AT_HOME_S)
    past = Past(world.random, first_of_ms(world.nodes[0].clock.wall_ms() - 10_000))
    graph = past.graph(past.times[-1])
    ends = next(filter(None, (content_of(row).ends for row in graph.values())))
    rows = [
        Row(row.entity, row.version, row.written, row.created, row.block)
        for row in graph.values()
        if row.entity != ends.target
    ]
    await shelve(BackupRepository(world.target), None, past.times[-1], rows)
    await begin(world.nodes[0])
    job = await come_to(world, "done", "differs")
    assert "nodes that are not there" in job.problem, "the cluster opens with half edges"
    with pytest.raises(Unavailable, match="being restored"):
        await create(world.nodes[0])
    await world.nodes[1].ask(lambda cluster: cluster.insist_on_restore("differs"))
    await come_to(world, "done")
    assert await are_there(world.nodes[0], *(row.entity for row in rows))
    await ask(world.nodes[0], Traverse(start=(ends.source,)))
    for row in rows:
        if ends.target in (content_of(row).ends or ()):
            await execute(world.nodes[0], DeleteEdge(row.entity))
    await at_rest(world, watch, History())


async def bring_the_future(world: World) -> None:
    """The clocks of the backed-up cluster were several seconds ahead."""
    past = await backed_up(world, ago_ms=-6_000)
    await begin(world.nodes[0])
    await come_to(world, "done")
    await require_graph(world.nodes[1], past.graph(past.times[-1]))


async def look_into_the_gap(world: World) -> None:
    """Clients of the old cluster use timestamps later than the restore point.

    Another client has been subscribed to the change feed since before the restore.
    """
    past = await backed_up(world)
    as_of, seen, node = past.times[70], past.times[80], world.nodes[0]
    listening = asyncio.ensure_future(node.ask(lambda cluster: _listen(cluster, None)))
    await asyncio.sleep(1.0)
    await begin(node, as_of=as_of)
    await come_to(world, "done")
    await asyncio.sleep(1.0)
    await create(node, client=True)
    for asking in (
        ask(node, FindNodes(), consistency="read_your_writes", session=seen),
        ask(node, FindNodes(), as_of=seen),
        node.ask(lambda cluster: _listen(cluster, seen)),
        listening,
    ):
        (outcome,) = await asyncio.gather(asking, return_exceptions=True)
        assert isinstance(outcome, HistoryLost), "who has seen what is lost is not told"
    await node.ask(lambda cluster: _listen(cluster, as_of))
    changed = next(row for row in past.graph(as_of).values() if row.version != row.entity)
    assert (await ask(node, Versions(digest=changed.entity))).rows
    await require_graph(node, past.graph(as_of), consistency="read_your_writes", session=as_of)


async def _listen(cluster: KotobaCluster, since: Timestamp | None) -> None:
    """Read the change feed until the first change."""
    subscription = cluster.subscribe_events(since=since)
    try:
        async for event in subscription:
            if isinstance(event, Change):
                return
    finally:
        subscription.close()


async def bring_another_sum(world: World) -> None:
    """A manifest omits its only segment, so the checksum differs but no edge dangles."""
    await settle(world, AT_HOME_S)
    at = first_of_ms(world.nodes[0].clock.wall_ms() - 10_000)
    await shelve(BackupRepository(world.target), None, at, [vertex("Ada", at)])
    (whole,) = (await BackupRepository(world.target).catalogue()).backups
    without = msgspec.structs.replace(whole, pages=())
    world.target.content[f"{whole.span.folder}/backup.json"] = encode_manifest(without)
    await begin(world.nodes[0])
    job = await come_to(world, "done", "differs")
    assert "the checksum of the nodes" in job.problem, (
        "the cluster opens without a part of its graph"
    )


async def bring_what_has_not_expired(world: World) -> None:
    """Expiry keeps the whole chain, because the last incremental backup depends on it."""
    past, repository = await backed_up(world), BackupRepository(world.target)
    for folder in (await repository.catalogue()).expired(past.times[-1], past.times[-1]):
        await repository.remove(folder)
    (refused,) = await asyncio.gather(begin(world.nodes[0]), return_exceptions=True)
    assert refused is None, "a moment that was to be kept is gone"
    await come_to(world, "done")
    await require_graph(world.nodes[0], past.graph(past.times[-1]))


async def bring_api_keys(world: World, *, with_keys: bool = False) -> None:
    """The backup and the cluster each have their own admin key."""
    await settle(world)
    node, own, old = world.nodes[0], b"1" * 32, b"2" * 32
    await node.ask(lambda cluster: cluster.create_key("own", "admin", own))
    key = ArchivedKey("old", "admin", old.hex(), "2020-01-01T00:00:00Z")
    accounts = Accounts(users=(User("ada", hash_password("ada's password", bytes(16), 1)),))
    upto = first_of_ms(node.clock.wall_ms())
    await shelve(BackupRepository(world.target), None, upto, [], key, accounts=accounts)
    await begin(node, with_keys=with_keys)
    await come_to(world, "done")
    names = {one.name for one in await node.ask(KotobaCluster.keys)}
    assert names == ({"own", "old"} if with_keys else {"own"}), "other keys are let in"
    ada = await node.ask(lambda cluster: cluster.log_in("ada", "ada's password"))
    assert (ada is not None) == with_keys, "other users are let in"
