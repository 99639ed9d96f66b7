"""Tests of restore and bulk load under faults and with invalid backups."""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from cluster_core.catalog.manifest_file import ArchivedKey
from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import first_of_ms
from cluster_core.errors import AlreadyExists, BackupDamaged, InvalidRequest, NotFound, Unavailable
from cluster_core.graph.model.blocks import first_node_block
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import Row
from cluster_core.jobs.ingest import external_sort, sst_builder
from cluster_core.jobs.ingest.verifier import IngestVerifier
from tests.cluster_core.jobs.archive.examples import created
from tests.simulation.harness.world import SIM_CONFIG, World, play
from tests.simulation.schedules import restoring, successors
from tests.simulation.schedules.backup_history import shelve
from tests.simulation.schedules.restoring import (
    FORGETFUL,
    backed_up,
    begin,
    come_to,
    job_of,
    require_graph,
)
from tests.simulation.schedules.steps import create, held, settle

pytestmark = pytest.mark.simulation

Schedule = Callable[[World], Coroutine[Any, Any, None]]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "nodes"),
    [
        (0, 3),
        *(pytest.param(seed, 3 + seed % 2 * 2, marks=pytest.mark.slow) for seed in (1, 2)),
    ],
)
def test_a_restore_survives_a_crash_of_any_server_at_any_step(seed: int, nodes: int) -> None:
    play(seed, restoring.crash_at_each_step, nodes=nodes)


@pytest.mark.slow
@pytest.mark.parametrize(
    "schedule",
    [
        restoring.write_before_it_begins,
        restoring.bring_a_page_late,
        restoring.crash_with_gathered_keys,
        restoring.crash_without_runs,
        restoring.give_up_with_gathered_keys,
        restoring.give_up_with_pages_answered,
        restoring.move_under_a_parcel,
        restoring.lead_again_with_a_table,
        restoring.bring_what_has_not_expired,
        restoring.bring_half_edges,
        restoring.bring_an_edge_under_another_id,
        restoring.bring_the_future,
        restoring.look_into_the_gap,
    ],
)
def test_restore_invariants_hold(schedule: Schedule) -> None:
    play(0, schedule)


@pytest.mark.slow
@pytest.mark.parametrize(
    "schedule", [successors.retry_at_a_successor, successors.retry_at_more_partitions]
)
def test_a_retry_is_not_executed_again_by_a_restored_cluster(schedule: Schedule) -> None:
    play(0, schedule, config=successors.REMEMBERS_A_MINUTE)


@pytest.mark.slow
def test_logs_are_truncated_early_only_while_all_replicas_keep_up() -> None:
    play(0, restoring.come_back_to_short_logs, config=restoring.LONG_LOGS)


@pytest.mark.slow
def test_a_snapshot_includes_staged_restore_data() -> None:
    play(0, restoring.lead_by_a_snapshot, config=restoring.SHORT_LOGS)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in (1, 2, 3))]
)
def test_sst_files_continue_after_the_last_one_under_any_leader(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(external_sort, "CHUNK_BYTES_MAX", 200)
    monkeypatch.setattr(external_sort, "SCAN_BYTES", 200)
    monkeypatch.setattr(sst_builder, "TURNS_MAX", 3)
    monkeypatch.setattr(external_sort, "TURN_BYTES", 60)
    monkeypatch.setattr(sst_builder, "TABLE_BYTES", 100)
    play(seed, restoring.crash_between_tables)


@pytest.mark.slow
def test_no_garbage_is_collected_before_the_restore_completes() -> None:
    play(0, restoring.bring_a_deletion_first, config=FORGETFUL)


def test_an_unrestorable_backup_is_refused_and_changes_nothing() -> None:
    async def scenario(world: World) -> None:
        await backed_up(world)
        node, content = world.nodes[0], world.target.content
        base = next(name for name in content if name.endswith("full/backup.json"))
        manifest = content.pop(base)
        with pytest.raises(NotFound, match="lacks a backup that it builds on"):
            await begin(node)
        content[base] = manifest
        await create(node)
        with pytest.raises(AlreadyExists, match="this cluster has nodes"):
            await begin(node)
        assert job_of(world) is None

    play(0, scenario)


def test_a_backup_from_the_future_is_refused() -> None:
    async def scenario(world: World) -> None:
        await backed_up(world, ago_ms=-3_600_000)
        with pytest.raises(InvalidRequest, match="in the future"):
            await begin(world.nodes[0])

    play(0, scenario, nodes=1, config=replace(SIM_CONFIG, partition_count=2))


@pytest.mark.parametrize("then", ["mend", "insist"])
def test_a_damaged_page_keeps_the_cluster_unavailable(then: str) -> None:
    async def scenario(world: World) -> None:
        past = await backed_up(world)
        node, content = world.nodes[0], world.target.content
        name = [name for name in content if name.endswith(".zst")][-1]
        whole = content[name]
        content[name] = whole[:99] + bytes((whole[99] ^ 1,)) + whole[100:]
        await begin(node)
        assert "is damaged" in (await come_to(world, "damaged")).problem
        assert "restore_waits" in [issue.code for issue in await node.ask(KotobaCluster.issues)]
        with pytest.raises(AlreadyExists, match="another restore"):
            await begin(node, as_of=past.times[40])
        if then == "mend":
            content[name] = whole
            await come_to(world, "done")
            await require_graph(node, past.graph(past.times[-1]))
            return
        await node.ask(lambda cluster: cluster.insist_on_restore("damaged"))
        assert "skipped (1); the checksum" in (await come_to(world, "differs")).problem
        with pytest.raises(InvalidRequest, match="not damaged"):
            await node.ask(lambda cluster: cluster.insist_on_restore("damaged"))
        await node.ask(lambda cluster: cluster.insist_on_restore("differs"))
        await come_to(world, "done")
        with pytest.raises(InvalidRequest, match="open by now"):
            await node.ask(KotobaCluster.give_up_restore)

    play(0, scenario, nodes=1)


def test_a_missing_target_is_reported_and_waited_for() -> None:
    async def scenario(world: World) -> None:
        past = await backed_up(world)
        await begin(world.nodes[0])
        world.target.trouble = "it is gone"
        await asyncio.sleep(3)
        status = await world.nodes[0].ask(KotobaCluster.restoring)
        assert (status.state, status.problem) == ("loading", "/backups cannot be used: it is gone")
        world.target.trouble = None
        await come_to(world, "done")
        await require_graph(world.nodes[0], past.graph(past.times[-1]))

    play(0, scenario, nodes=1)


def test_a_concurrently_finished_full_backup_does_not_resurrect_deleted_data() -> None:
    """A backup schedule follows an incremental backup with a full one at the same timestamp."""

    async def scenario(world: World) -> None:
        past = await backed_up(world)
        node, content, end = world.nodes[0], world.target.content, past.times[-1]
        hidden = {name: content.pop(name) for name in [*content] if "increment/bafy" in name}
        await begin(node)
        await come_to(world, "damaged")
        await past.back_up(BackupRepository(world.target), [end])
        await node.crash()
        content.update(hidden)
        world.start_all()
        assert (await come_to(world, "done", "differs")).state == "done"
        await require_graph(node, past.graph(end))

    play(0, scenario, nodes=1)


def test_a_manifest_does_not_fill_the_log_of_the_meta_group() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        node = world.nodes[0]
        keys = [ArchivedKey("k" * 64, "admin", "0" * 64, "2020-01-01T00:00:00Z")] * 9_000
        await shelve(
            BackupRepository(world.target), None, first_of_ms(node.clock.wall_ms()), [], *keys
        )
        with pytest.raises(BackupDamaged, match="more indexes or API keys"):
            await begin(node, with_keys=True)

    play(0, scenario, nodes=1)


def test_a_unique_index_with_duplicates_is_restored_as_conflicted() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        node = world.nodes[0]
        at = first_of_ms(node.clock.wall_ms())
        blocks = [first_node_block(["Thing"], {"key": 1}, bytes([n]) * 16) for n in (1, 2)]
        duplicates: list[Row] = [created(block, at) for block in blocks]
        await shelve(BackupRepository(world.target), None, at, duplicates)
        await begin(node)
        await come_to(world, "done")
        await asyncio.sleep(2)
        states = {one.property: one.state for one in await node.ask(KotobaCluster.indexes)}
        assert states == {"n": "ready", "key": "conflicted"}

    play(0, scenario, nodes=1)


@pytest.mark.parametrize("with_keys", [False, True])
def test_a_cluster_with_keys_gets_those_of_the_backup_only_on_request(with_keys: bool) -> None:
    play(0, partial(restoring.bring_api_keys, with_keys=with_keys), nodes=1)


@pytest.mark.parametrize(
    "options", [{}, {"without_keys": True}, {"without_keys": True, "source_database": "neo4j"}]
)
def test_secured_data_in_an_open_cluster_is_an_issue_until_the_first_key(options: dict) -> None:
    async def scenario(world: World) -> None:
        async def is_reported() -> bool:
            issues = await node.ask(KotobaCluster.issues)
            return "restore_unprotected" in [issue.code for issue in issues]

        await settle(world)
        node = world.nodes[0]
        key = ArchivedKey("old", "admin", "2" * 64, "2020-01-01T00:00:00Z")
        upto = first_of_ms(node.clock.wall_ms())
        await shelve(BackupRepository(world.target), None, upto, [], key)
        await begin(node, **options)
        status = await come_to(world, "done")
        assert status.is_unprotected == await is_reported() == ("without_keys" in options)
        assert ("open to every client" in str(status.notes)) == status.is_unprotected
        await node.ask(lambda cluster: cluster.create_key("own", "admin", b"1" * 32))
        assert not await is_reported()

    play(0, scenario, nodes=1)


def test_the_status_shows_how_far_unfinished_partitions_are_checked() -> None:
    async def scenario(world: World) -> None:
        await backed_up(world)
        with held(IngestVerifier, "_walk_table") as scans:
            await begin(world.nodes[0])
            count = (await come_to(world, "checking")).count
            await asyncio.sleep(3)
            first = await come_to(world, "checking")
            scans[0].set()
            await asyncio.sleep(3)
            second = await come_to(world, "checking")
        assert (first.done, first.status().partly_done) == (0, pytest.approx(count / 6))
        assert second.partly_done == pytest.approx((count + 2) / 6)
        assert (await come_to(world, "done")).partly_done == 0

    play(0, scenario)


def test_a_check_that_keeps_failing_reports_its_problem_until_it_advances() -> None:
    async def fail_in_second_phase(verifier, job, group, report):
        await asyncio.sleep(1.5)
        report(0.5)
        await asyncio.sleep(1.5)
        raise Unavailable("the store is compacting")

    async def scenario(world: World) -> None:
        await backed_up(world)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(IngestVerifier, "walk", fail_in_second_phase)
            await begin(world.nodes[0])
            await come_to(world, "checking")
            await world.until(lambda: job_of(world).problem, 30, "the problem is reported")
            blocked = job_of(world)
            for _ in range(10):
                await asyncio.sleep(1)
                assert job_of(world) == blocked
        assert not (await come_to(world, "done")).problem

    play(0, scenario, nodes=1)
