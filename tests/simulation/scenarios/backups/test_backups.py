"""Tests of backups in a simulated cluster: fault schedules, random runs and admin requests."""

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.scheduling.deadlines import within
from cluster_core.errors import (
    AlreadyExists,
    HistoryCollected,
    InvalidRequest,
    NotFound,
    TargetFailed,
    TooLarge,
    Unavailable,
)
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.jobs.archive import repository
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import Row
from cluster_core.jobs.archive.segments import decode_page
from cluster_core.jobs.backup import copier, runner
from cluster_core.jobs.backup.job_table import JOBS_MAX
from cluster_core.jobs.backup.pins import PINS_MAX, Pin, Pins, PinTable
from cluster_core.storage import keys
from tests.simulation.checks.backups import rows_of
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import World, play, simulate
from tests.simulation.runs import run
from tests.simulation.schedules import backups
from tests.simulation.schedules.backups import FORGETS_SOON, FORGOTTEN_S, STEPS, Archive
from tests.simulation.schedules.disaster_recovery import refound
from tests.simulation.schedules.steps import (
    CLOSED_S,
    Events,
    HeldUp,
    execute,
    read,
    replica_of,
    settle,
    update,
)

pytestmark = pytest.mark.simulation

Live = Callable[[World], Coroutine[Any, Any, None]]


@pytest.mark.slow
@pytest.mark.parametrize("step", range(STEPS))
def test_a_backup_survives_server_crashes_at_every_step(step: int) -> None:
    """The victim rotates among the calling server, the meta leader and all servers."""
    play(step + step % 3 * STEPS, backups.a_node_dies_at_a_step, config=FORGETS_SOON)


@pytest.mark.slow
def test_backups_are_complete_under_all_faults() -> None:
    """For more seeds, run ``python -m tests.simulation --backups``."""
    run(2, seconds=8, clients=3, bank_clients=1, detach_clients=1, backups=True)


async def two_at_once(world: World) -> None:
    archive = await Archive(world).open()
    held = HeldUp(archive.target, "put")
    job = await archive.ask()
    await held.begun()
    with pytest.raises(AlreadyExists, match="is under way since"):
        await archive.ask(full=True)
    await world.nodes[1].ask(lambda cluster: cluster.stop_backup_job(job.id))
    held.release()
    await asyncio.sleep(CLOSED_S)
    assert await archive.compare() == []
    assert await world.nodes[2].ask(lambda cluster: cluster.pins()) == []
    assert (await archive.back_up()).kind == "full"


async def a_target_is_full(world: World) -> None:
    """The target is full briefly, then long enough to fail a backup, and then has space again."""
    archive = await Archive(world).open()
    events = await world.nodes[2].ask(_events)
    for lasts_s, state in ((2, "done"), (8, "failed")):
        await archive.change()
        held = HeldUp(archive.target, "put")
        await archive.ask()
        await held.begun()
        archive.target.trouble = "no space left"
        held.release()
        await asyncio.sleep(lasts_s)
        (job,) = await world.nodes[0].ask(lambda cluster: cluster.backup_jobs())
        assert "/backups cannot be used: no space left" in (job.backups[0].detail or "")
        archive.target.trouble = None
        assert (await archive.job()).backups[0].state == state
    issues = await world.nodes[1].ask(lambda cluster: cluster.issues())
    assert "backup_failed" in [issue.code for issue in issues]
    assert (await archive.back_up()).kind == "increment"
    assert len(await archive.compare()) == 2
    await asyncio.sleep(1)
    assert [seen[0] for seen in events.seen] == ["BackupFinished", "BackupFailed", "BackupFinished"]


async def each_try_comes_half_way(world: World) -> None:
    """Backups that write segments but never finish are not progress, so the pin expires."""
    archive = await Archive(world).open()
    first = await archive.back_up(every_s=2)

    async def files(folder: str) -> list[str]:
        raise TargetFailed("it may not be listed")

    archive.target.files = files  # type: ignore[method-assign]
    archive.target.delay_s = 0.2
    for _ in range(12):
        await archive.change()
        await asyncio.sleep(world.config.backup.lease_ms / 1000 / 6)
    pins = await world.nodes[0].ask(lambda cluster: cluster.pins())
    assert first.upto not in [pin.timestamp for pin in pins]


async def _events(cluster: KotobaCluster) -> Events:
    return Events(cluster, "BackupFinished", "BackupFailed")


async def a_schedule_is_kept(world: World) -> None:
    archive = await Archive(world).open()
    await archive.ask(every_s=2, full_every_s=5)
    for _ in range(4):
        await archive.change()
        await asyncio.sleep(2)
    spans = [one.span for one in await archive.compare()]
    assert [one.kind for one in spans[:5]] == ["full", *["increment"] * 2, "full", "increment"]
    assert spans[3].upto == spans[4].upto
    assert (await archive.job()).doubt is None


async def what_changed_after_a_time(world: World) -> None:
    archive = await Archive(world).open()
    first = await update(world.nodes[0], archive.vertices[0], n=8)
    await update(world.nodes[0], archive.vertices[0], n=9)
    assert (await archive.back_up(after=first.timestamp)).rows == 1
    assert await world.nodes[0].ask(lambda cluster: cluster.pins()) == []
    await asyncio.sleep(FORGOTTEN_S)
    await archive.ask(after=first.timestamp)
    assert "history is kept only since" in await archive.failure()


async def a_pin_keeps_the_past(world: World) -> None:
    archive = await Archive(world).open()
    node, vertex = world.nodes[0], archive.vertices[-1]
    pin = await node.ask(lambda cluster: cluster.put_pin("audit", lease_s=60))
    then = parse_timestamp(pin.timestamp)
    await update(node, vertex, n=7)
    await asyncio.sleep(FORGOTTEN_S)
    assert await read(node, vertex, as_of=then) == [0]
    for name, timestamp in (("audit", then - 1), ("backup-1", None), ("soon", then << 1)):
        with pytest.raises(InvalidRequest):
            await node.ask(partial(KotobaCluster.put_pin, name=name, timestamp=timestamp))
    world.nodes[1].fill_disk(0, with_reserve=False)
    await asyncio.sleep(FORGOTTEN_S)
    with pytest.raises(HistoryCollected):
        await node.ask(lambda cluster: cluster.put_pin("late", then))
    assert await node.ask(lambda cluster: cluster.pins()) == []


async def pages_are_those_of_backups(world: World) -> None:
    archive = await Archive(world).open()
    await archive.back_up()
    await world.nodes[0].ask(lambda cluster: cluster.put_pin("reader"))
    await archive.change()
    await archive.back_up()
    await asyncio.sleep(CLOSED_S)
    backup, node = (await archive.compare())[1], world.nodes[-1]
    page_of = partial(KotobaCluster.archive_page, after=backup.span.after, upto=backup.span.upto)
    rows: list[Row] = []
    for partition in range(world.config.partition_count):
        cursor: bytes | None = b""
        while cursor is not None:
            page = await node.ask(partial(page_of, partition=partition, cursor=cursor))
            rows += decode_page(page.packed).rows
            cursor = page.cursor
    assert rows == await rows_of(BackupRepository(archive.target), backup)
    with pytest.raises(Unavailable, match="final only up to"):
        await node.ask(partial(page_of, partition=0, upto=page.closed << 1))
    with pytest.raises(NotFound):
        await node.ask(partial(page_of, partition=2))
    with pytest.raises(HistoryCollected):
        await node.ask(partial(page_of, partition=0, after=1))


async def a_majority_is_lost(world: World) -> None:
    """The survivor's partitions know of pins that its meta replica does not."""
    archive = await Archive(world).open()
    await archive.back_up()
    await asyncio.sleep(CLOSED_S)
    survivor, *lost = world.nodes
    pins = survivor.cluster.node.backups.pins
    ahead = PinTable(99, {"unheard": Pin(1, 1)})
    await survivor.ask(lambda _: pins.hold(ahead, within(1)))
    await asyncio.sleep(CLOSED_S)
    for node in world.nodes:
        await node.crash()
    for node in lost:
        world.give_up(node)
    await refound(world, [survivor])
    archive.watch = Watch(world)
    await settle(world)
    backup = await archive.back_up()
    assert backup.kind == "full"
    await asyncio.sleep(FORGOTTEN_S)
    assert 0 <= parse_timestamp(backup.upto or "") - replica_of(survivor, 1).horizon < 1000 << 16


async def a_target_is_misspelt(world: World) -> None:
    await settle(world)
    world.target.trouble = "there is no such folder"
    with pytest.raises(TargetFailed, match="no such folder"):
        await Archive(world).ask(every_s=60)
    assert await world.nodes[0].ask(KotobaCluster.backup_jobs) == []


async def an_increment_passes_no_older_request(world: World) -> None:
    """The older idempotency records are corrupted, so reading them would fail the backup."""
    archive, node = await Archive(world).open(), world.nodes[0]
    await execute(node, CreateNode(), idempotency_key="old")
    await archive.back_up()
    archive.damage(node, keys.DEDUPE, lambda entry: b"\xc1")
    made = await execute(node, CreateNode(), idempotency_key="new")
    await archive.back_up()
    assert await backups.answers_in(archive.target, (await archive.compare())[1]) == [[made]]


async def all_is_bounded(world: World) -> None:
    await settle(world)
    node = world.nodes[0]
    wrong: list[dict[str, Any]] = [{"target": "/"}, {"every_s": 0}, {"full_every_s": 1}]
    for how in wrong:
        with pytest.raises(InvalidRequest):
            await node.ask(partial(KotobaCluster.back_up, **({"target": "/backups"} | how)))
    for number in range(JOBS_MAX):
        await node.ask(partial(KotobaCluster.back_up, target=f"/backups/{number}"))
    for number in range(PINS_MAX):
        optional = f"export-{number}" if number % 2 else f"column-cache-{number}"
        for name in (optional, str(number)):
            await node.ask(partial(KotobaCluster.put_pin, name=name))
    with pytest.raises(TooLarge):
        await node.ask(lambda cluster: cluster.back_up("/backups/more"))
    for name in ("more", "export-more"):
        with pytest.raises(TooLarge):
            await node.ask(partial(KotobaCluster.put_pin, name=name))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("live", "nodes"),
    [
        (two_at_once, 3),
        (a_target_is_full, 3),
        pytest.param(each_try_comes_half_way, 1, marks=pytest.mark.slow),
        (what_changed_after_a_time, 3),
        (a_pin_keeps_the_past, 3),
        (pages_are_those_of_backups, 5),
        (all_is_bounded, 1),
        (a_target_is_misspelt, 1),
        (an_increment_passes_no_older_request, 1),
        (a_majority_is_lost, 3),
        (backups.history_would_be_collected, 1),
        (backups.a_transaction_is_undecided, 3),
        (backups.a_leader_dies_half_way, 3),
        (backups.a_copy_has_rotted, 3),
        (backups.requests_are_remembered, 3),
        pytest.param(a_schedule_is_kept, 3, marks=pytest.mark.slow),
    ],
    ids=lambda value: getattr(value, "__name__", value),
)
def test_backup_invariants_hold_in_simulation(live: Live, nodes: int) -> None:
    """The mutation tests run the other schedules, both with and without their mutants."""
    play(0, live, nodes=nodes, config=FORGETS_SOON)


def test_a_late_pin_whose_lease_ends_during_its_request_reports_the_collected_history(monkeypatch):
    hold = Pins.hold

    async def slow_hold(*arguments):
        kept_since = await hold(*arguments)
        await asyncio.sleep(3)
        return kept_since

    async def scenario(world):
        await Archive(world).open()
        await asyncio.sleep(FORGOTTEN_S)
        monkeypatch.setattr(Pins, "hold", slow_hold)
        with pytest.raises(HistoryCollected):
            await world.nodes[0].ask(lambda cluster: cluster.put_pin("late", 1, lease_s=1))

    play(1, scenario, config=FORGETS_SOON)


async def require_reported_failure(archive, detail):
    while not (job := await archive.job()).has_failed:  # noqa: ASYNC110
        await asyncio.sleep(5)
    assert detail in job.backups[0].detail
    issues = await archive.world.nodes[0].ask(lambda cluster: cluster.issues())
    assert "backup_failed" in [issue.code for issue in issues]


def test_a_backup_that_crashes_is_a_failed_backup_and_the_next_one_runs(monkeypatch):
    class Panic(BaseException):
        pass

    async def panic(*_):
        raise Panic

    async def scenario(world):
        archive = await Archive(world).open()
        with monkeypatch.context() as patch:
            patch.setattr(archive.target, "create", panic)
            await archive.ask()
            async with asyncio.timeout(30):
                await require_reported_failure(archive, "internal error (Panic)")
        assert (await archive.back_up()).state == "done"

    (logged,) = simulate(0, scenario, config=FORGETS_SOON).failures
    assert "crashed" in logged


def test_a_manifest_that_is_too_large_is_encoded_once(monkeypatch):
    encode, manifests = repository.encode_manifest, []

    async def scenario(world):
        archive = await Archive(world).open()
        await archive.ask()
        assert "cannot list" in await archive.failure()
        assert len(manifests) == 1

    monkeypatch.setattr(repository, "MANIFEST_BYTES_MAX", 200)
    monkeypatch.setattr(
        repository, "encode_manifest", lambda it: manifests.append(it) or encode(it)
    )
    play(0, scenario, config=FORGETS_SOON)


@pytest.mark.slow
def test_a_backup_to_a_target_that_hangs_fails(monkeypatch):
    async def hang(*_):
        await asyncio.Event().wait()

    async def scenario(world):
        archive = await Archive(world).open()
        monkeypatch.setattr(BackupRepository, "put_page", hang)
        await archive.ask()
        async with asyncio.timeout(60):
            await require_reported_failure(archive, "could not write a page within 2 s")

    monkeypatch.setattr(copier, "STEP_S", 1.0)
    monkeypatch.setattr(copier, "STEP_S_MAX", 2.0)
    play(0, scenario, config=FORGETS_SOON)


@pytest.mark.slow
@pytest.mark.full
def test_progress_is_noted_within_partitions_and_less_often_with_many_pages(monkeypatch) -> None:
    async def noted(archive: Archive) -> list[float]:
        job, fractions = await archive.ask(), set()
        while job.backups[0].ended_at is None:
            await asyncio.sleep(0.2)
            (job,) = await archive.world.nodes[0].ask(lambda cluster: cluster.backup_jobs())
            fractions.add(job.backups[0].progress)
        await archive.world.nodes[0].ask(lambda cluster: cluster.stop_backup_job(job.id))
        return sorted(fractions)

    async def scenario(world: World) -> None:
        archive = await Archive(world).open()
        for _ in range(30):
            await execute(world.nodes[0], CreateNode((), {}))
        archive.target.delay_s = 0.6
        often = await noted(archive)
        assert (often[0], often[-1]) == (0, 1)
        assert set(often) - {0, 0.5, 1}, "only whole partitions count"
        monkeypatch.setattr(runner, "NOTED_PAGES_PER_S", 0.1)
        assert len(await noted(archive)) < len(often)

    play(0, scenario, config=FORGETS_SOON)
