"""Fault schedules for backups: failures of servers, MVCC history and the backup target."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import copy_context
from dataclasses import replace
from typing import Any, Final

import pytest

from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.ports import DATA
from cluster_core.common.reports.status import BackupJobStatus, BackupStatus
from cluster_core.common.types import META_GROUP, Digest
from cluster_core.errors import KotobaError, StorageFull, Unavailable
from cluster_core.graph.model.records import VERTEX, record_kind
from cluster_core.graph.requests.operations import CreateEdge, DeleteNode, OperationResult
from cluster_core.jobs.archive.manifests import Manifest
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.storage import keys
from cluster_core.txn.idempotency import decode_idempotency_record
from tests.cluster_core.jobs.archive.examples import shelve
from tests.cluster_core.jobs.archive.examples import vertex as vertex_row
from tests.cluster_core.jobs.archive.memory_target import MemoryTarget
from tests.simulation.checks.backups import compare_backups
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.loop import Process, ProcessDied
from tests.simulation.harness.world import RESERVE_BYTES, SimNode, World
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    CLOSED_S,
    IDLE,
    HeldUp,
    at_home,
    at_rest,
    create,
    execute,
    leading,
    named,
    replica_of,
    settle,
    update,
    write,
)

__all__ = [
    "FORGETS_SOON",
    "KEEPS_HISTORY",
    "STEPS",
    "Archive",
    "a_base_is_deleted",
    "a_chain_has_a_hole",
    "a_copy_has_lost_rows",
    "a_copy_has_rotted",
    "a_leader_dies_half_way",
    "a_node_dies_at_a_step",
    "a_pin_is_away_for_a_while",
    "a_pin_is_forgotten",
    "a_pin_is_taken_away",
    "a_restore_comes_between",
    "a_target_loses_its_pages",
    "a_transaction_is_undecided",
    "answers_in",
    "each_has_a_folder_of_its_own",
    "history_would_be_collected",
    "requests_are_remembered",
    "the_disks_fill_under_a_detach",
]

RETENTION_S: Final = 1.0

FORGETS_SOON: Final = replace(
    IDLE,
    partition_count=2,
    replication=replace(IDLE.replication, history_retention_ms=int(RETENTION_S * 1000)),
    backup=replace(IDLE.backup, patience_ms=5_000, lease_ms=20_000),
)

KEEPS_HISTORY: Final = replace(
    IDLE, partition_count=2, limits=replace(IDLE.limits, detach_step_edges_max=2)
)
"""Keeps history, and deletes a vertex's edges in chunks if it has three or more."""

FORGOTTEN_S: Final = 3 * RETENTION_S
"""Time after which all unpinned history has been collected."""

STEPS: Final = 34
"""Exceeds the number of target calls made by one incremental and one full backup."""


class Archive:
    """Backup fixture: a cluster with a small graph, and the administrator's backup operations."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.watch = Watch(world)
        self.target = world.target
        self.vertices: list[Digest] = []
        self._changes = 0

    async def open(self) -> Archive:
        self.vertices = list((await at_home(self.world)).values())
        for number in range(10):
            self.vertices.append((await create(self._any(number), n=0)).digest)
        await self.change()
        return self

    def _any(self, number: int = 0) -> SimNode:
        nodes = [node for node in self.world.nodes if node.alive] or self.world.nodes
        return nodes[number % len(nodes)]

    async def change(self) -> None:
        """Perform every kind of write."""
        self._changes += 1
        node, first, second = self._any(self._changes), *self.vertices[:2]
        for vertex in self.vertices[:4]:
            await update(node, vertex, n=self._changes + 1)
        doomed = (await create(node)).digest
        for source, target in ((first, second), (doomed, first), (second, doomed)):
            await execute(node, CreateEdge("TO", source, target))
        await execute(node, DeleteNode(doomed, detach=True))

    async def ask(self, **how: Any) -> BackupJobStatus:
        return await self._any().ask(lambda cluster: cluster.back_up(self.target.url, **how))

    async def job(self) -> BackupJobStatus:
        """Wait until the backup job is idle, and return its status."""
        for _ in range(600):
            with suppress(KotobaError, ProcessDied):
                (job,) = await self._any().ask(lambda cluster: cluster.backup_jobs())
                if all(one.ended_at for one in job.backups):
                    return job
            await asyncio.sleep(0.05)
        raise AssertionError("a backup comes to no end")

    async def back_up(self, **how: Any) -> BackupStatus:
        """Run a backup and assert that it succeeds."""
        await self.ask(**how)
        return await self.done()

    async def done(self) -> BackupStatus:
        backup = (await self.job()).backups[0]
        assert backup.state == "done", backup.detail
        return backup

    async def failure(self) -> str:
        backup = (await self.job()).backups[0]
        await self.compare()
        assert backup.state == "failed", "a backup that cannot be whole is called so"
        return backup.detail or ""

    async def compare(self) -> list[Manifest]:
        await asyncio.sleep(0.1)  # until the watch has seen all logs
        return await compare_backups(self.target, self.watch.closed.versions)

    def damage(self, node: SimNode, table: bytes, harm: Callable[[bytes], bytes | None]) -> None:
        """Corrupt a table directly in the store, bypassing the Raft log."""
        batch = node.engine.batch()
        for group in self.world.groups[1:]:
            for key, value in replica_of(node, group).scan(table):
                harmed = harm(value)
                if harmed is None:
                    batch.delete(DATA, key)
                else:
                    batch.put(DATA, key, harmed)
        node.engine.write(batch)


class _Counting(MemoryTarget):
    """Backup target that counts calls and invokes ``happens`` at call number ``step``."""

    def __init__(self, like: MemoryTarget, step: int, happens: Callable[[str], None]) -> None:
        super().__init__(like.url, like.delay_s)
        self.calls = -1_000_000
        self._step = step
        self._happens = happens

    async def _reach(self) -> None:
        self.calls += 1
        process = Process.current()
        if self.calls == self._step and process is not None:
            self._happens(process.name.partition("/")[0])
        await super()._reach()


async def a_node_dies_at_a_step(world: World) -> None:
    """Servers crash at one call to the target, and the backups still complete.

    The seed selects the call and the victim: the caller, the meta leader or all servers. They stay
    down until unpinned history would be collected.
    """
    who, step = divmod(world.seed, STEPS)
    deaths: list[Awaitable[None]] = []

    async def die(nodes: list[SimNode]) -> None:
        for node in nodes:
            await node.crash()
        await asyncio.sleep(FORGOTTEN_S)
        world.start_all()

    def happens(caller: str) -> None:
        victims = ([named(world, caller)], [leading(world, META_GROUP)[0]], world.nodes)[who % 3]
        deaths.append(outside.run(asyncio.ensure_future, die(victims)))

    outside = copy_context()
    target = world.target = _Counting(world.target, step + 1, happens)
    archive = await Archive(world).open()
    await archive.back_up()
    await archive.change()
    target.calls = 0
    with suppress(KotobaError, ProcessDied):
        await archive.ask(full=True)
    await archive.done()
    assert target.calls < STEPS or deaths, "there are steps at which nobody ever dies"
    target.calls = STEPS
    await asyncio.gather(*deaths)
    await at_rest(world, archive.watch)
    await archive.change()
    await archive.back_up()
    kinds = [one.span.kind for one in await archive.compare()]
    assert sorted(kinds) == ["full", "full", "increment", "increment"], kinds
    assert (await archive.job()).doubt is None


async def a_leader_dies_half_way(world: World) -> None:
    """The new leader resumes after the segments recorded in the log and rewrites none of them."""
    archive = await Archive(world).open()
    held = HeldUp(archive.target, "put")
    await archive.ask()
    await held.begun()
    await asyncio.sleep(2 * CLOSED_S)
    (job,) = await world.nodes[0].ask(lambda cluster: cluster.backup_jobs())
    assert (job.backups[0].state, job.backups[0].partitions_done) == ("copying", 1)
    written = dict(archive.target.content)
    await leading(world, META_GROUP)[0].crash()
    await archive.done()
    await archive.compare()
    assert all(archive.target.content[name] is content for name, content in written.items())


async def history_would_be_collected(world: World) -> None:
    """The retention period elapses during a backup and between two backups."""
    archive = await Archive(world).open()
    for kind in ("full", "increment"):
        held = HeldUp(archive.target, "put")
        await archive.ask()
        await held.begun()
        await archive.change()
        await asyncio.sleep(FORGOTTEN_S)
        held.release()
        assert (await archive.done()).kind == kind
        await archive.change()
        await asyncio.sleep(FORGOTTEN_S)
    await archive.compare()


async def a_pin_is_taken_away(world: World) -> None:
    """Removing the pin fails a running incremental backup, and the next backup is a full one."""
    archive = await Archive(world).open()
    await archive.back_up()
    await archive.change()
    held = HeldUp(archive.target, "create")
    job = await archive.ask()
    await held.begun()
    await world.nodes[0].ask(lambda cluster: cluster.remove_pin(f"backup-{job.id}"))
    await asyncio.sleep(FORGOTTEN_S)
    assert await world.nodes[0].ask(lambda cluster: cluster.pins()) == []
    held.release()
    assert "history is kept only since" in await archive.failure()
    assert (await archive.back_up()).kind == "full"


async def a_pin_is_forgotten(world: World) -> None:
    """A pin expires if every scheduled backup fails."""
    archive = await Archive(world).open()
    first = await archive.back_up(every_s=2)
    archive.target.trouble = "no space left"
    await asyncio.sleep(world.config.backup.lease_ms / 1000 + FORGOTTEN_S)
    pins = await world.nodes[0].ask(lambda cluster: cluster.pins())
    assert first.upto not in [pin.timestamp for pin in pins], "a pin is kept for ever"
    assert replica_of(world.nodes[0], 1).horizon > parse_timestamp(first.upto or "")
    archive.target.trouble = None
    await asyncio.sleep(3)
    assert [one.span.kind for one in await archive.compare()][:2] == ["full", "full"]


async def a_transaction_is_undecided(world: World) -> None:
    """A backup includes an acknowledged transaction whose intents are unresolved."""
    archive = await Archive(world).open()
    await asyncio.sleep(CLOSED_S)
    held = [HeldUp(node.cluster.node.default.participant, "resolve") for node in world.nodes]
    written = await write(world.nodes[0], *archive.vertices[:2])
    await archive.ask()
    await asyncio.sleep(CLOSED_S)
    for one in held:
        one.release()
    assert parse_timestamp((await archive.done()).upto or "") >= written.timestamp
    await at_rest(world, archive.watch)
    await archive.compare()


async def _a_copy_is_harmed(world: World, harm: Callable[[bytes], bytes | None]) -> None:
    archive = await Archive(world).open()
    await asyncio.sleep(CLOSED_S)
    archive.damage(world.nodes[world.seed % 3], keys.ENTITY, harm)
    await archive.back_up()
    await archive.compare()


async def a_copy_has_rotted(world: World) -> None:
    """One replica has a flipped bit in each vertex, which leaves CIDs and checksums unchanged."""

    def flipped(record: bytes) -> bytes:
        is_vertex = record and record_kind(record) == VERTEX
        return record[:-1] + bytes([record[-1] ^ 1]) if is_vertex else record

    await _a_copy_is_harmed(world, flipped)


async def a_copy_has_lost_rows(world: World) -> None:
    """One replica loses rows, while its remaining blocks have valid hashes."""
    await _a_copy_is_harmed(world, lambda record: None)


async def a_chain_has_a_hole(world: World) -> None:
    """All replicas lack some changes, as after a bug. The next full backup detects it."""
    archive = await Archive(world).open()
    await archive.back_up()
    await archive.change()
    await asyncio.sleep(CLOSED_S)
    for node in world.nodes:
        archive.damage(node, keys.CHANGE, lambda change: None)
    await archive.back_up(full=True)
    await asyncio.sleep(CLOSED_S)
    issues = await world.nodes[1].ask(lambda cluster: cluster.issues())
    assert "backups_differ" in [issue.code for issue in issues], "a hole goes unnoticed"


async def each_has_a_folder_of_its_own(world: World) -> None:
    """If each server sees a different target folder, no segment is written."""
    for node in world.nodes:
        node.target = MemoryTarget(world.target.url)
    archive = await Archive(world).open()
    await archive.ask()
    ended = (await archive.job()).backups[0]
    files = [name for node in world.nodes if node.target for name in node.target.content]
    assert len(files) == 1, "pages are spread over the machines"
    assert "all servers must see the same folder" in (ended.detail or "")


async def a_target_loses_its_pages(world: World) -> None:
    """The target is emptied during a backup, as if its disk were remounted."""
    archive = await Archive(world).open()
    held = HeldUp(archive.target, "put")
    await archive.ask()
    await held.begun()
    await asyncio.sleep(CLOSED_S)
    archive.target.content.clear()
    held.release()
    assert "are gone" in await archive.failure()


async def a_base_is_deleted(world: World) -> None:
    """After a base backup is deleted, the next backup is a full one."""
    archive = await Archive(world).open()
    await archive.back_up()
    await archive.back_up()
    await BackupRepository(archive.target).remove((await archive.compare())[0].span.folder)
    assert (await archive.back_up()).kind == "full", "an increment builds on nothing"


async def a_restore_comes_between(world: World) -> None:
    """A restore writes below the end of the chain, where an incremental backup would miss it."""
    await settle(world, AT_HOME_S)
    archive, node = Archive(world), world.nodes[0]
    await archive.back_up()
    await shelve(BackupRepository(archive.target), None, 10, [vertex_row("Ada", 1)])
    await node.ask(lambda cluster: cluster.restore(archive.target.url, cluster="c1"))
    with pytest.raises(Unavailable, match="being restored"):
        await archive.ask()
    await world.until(lambda: node.cluster.node.default.mode().name == "open", 30, "it is open")
    backup = await archive.back_up()
    assert (backup.kind, backup.rows) == ("full", 1), "what was restored is in no backup"


async def requests_are_remembered(world: World) -> None:
    """Each backup contains the idempotency records of its time span."""
    archive = await Archive(world).open()
    answers = []
    for key in ("before", "between"):
        edge = CreateEdge("TO", archive.vertices[0], archive.vertices[1])
        answers.append([await execute(world.nodes[0], edge, idempotency_key=key)])
        await archive.back_up()
    for backup, answer in zip(await archive.compare(), answers, strict=True):
        assert await answers_in(archive.target, backup) == [answer], "a retry would write"


async def a_pin_is_away_for_a_while(world: World) -> None:
    """Without a pin, requests are not indexed by time, so an incremental backup must scan all.

    History is still retained meanwhile.
    """
    archive, node = await Archive(world).open(), world.nodes[0]
    held = HeldUp(archive.target, "files")
    job = await archive.ask()
    await held.begun()
    await node.ask(lambda cluster: cluster.remove_pin(f"backup-{job.id}"))
    await asyncio.sleep(1.5)  # until the partitions see the removal
    edge = CreateEdge("TO", archive.vertices[0], archive.vertices[1])
    answers = [[await execute(node, edge, idempotency_key=f"k{n}")] for n in range(20)]
    held.release()
    await archive.done()
    assert (await archive.back_up()).kind == "increment"
    found = await answers_in(archive.target, (await archive.compare())[1])
    assert all(answer in found for answer in answers), "a retry would write"


async def answers_in(target: MemoryTarget, backup: Manifest) -> list[list[OperationResult]]:
    pages = [await BackupRepository(target).page(backup.span, name) for name in backup.pages]
    entries = [decode_idempotency_record(key.entry) for page in pages for key in page.keys]
    return [one.results for one in entries if one.results]


async def the_disks_fill_under_a_detach(world: World) -> None:
    """The disks fill during a committed detach, which blocks closing until its edges are gone."""
    archive, node = await Archive(world).open(), world.nodes[0]
    hub = (await create(node)).digest
    for vertex in archive.vertices[:4]:
        await execute(node, CreateEdge("TO", hub, vertex))
    held = [
        HeldUp(one.cluster.node.default._resolver._deletion, "delete_edges") for one in world.nodes
    ]
    deleting = asyncio.ensure_future(execute(node, DeleteNode(hub, detach=True)))
    await asyncio.sleep(0.2)
    for one in world.nodes:
        one.fill_disk(RESERVE_BYTES // 3, with_reserve=False)
    await world.until(lambda: replica_of(node, 1).room == "nowhere", 5, "the disks are full")
    for deletion in held:
        deletion.release()
    await asyncio.gather(deleting, return_exceptions=True)
    await archive.back_up()
    await archive.compare()
    with pytest.raises(StorageFull):
        await create(node)
