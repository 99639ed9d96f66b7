"""Tests of standby clusters: replication, promotion, switchover and refused requests."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import nullcontext
from dataclasses import replace
from hashlib import sha256
from typing import Any

import pytest

from cluster_core.catalog.access.users import Users
from cluster_core.cluster import KotobaCluster
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound, ReadOnly, Unavailable
from cluster_core.graph.requests.operations import BatchOperation, CreateNode, UpdateNode
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.ingest.segment_loader import SegmentLoader
from cluster_core.jobs.standby import protocol
from cluster_core.raft.messages import Entry
from cluster_core.replication.range_digest import WHOLE_GROUP
from cluster_core.scan.plan import Get
from tests.simulation.harness.pair import Pair, in_pair
from tests.simulation.harness.world import SIM_CONFIG, World, play
from tests.simulation.schedules import sources, standby, users
from tests.simulation.schedules.backups import Archive, answers_in
from tests.simulation.schedules.standby import caught_up, come_to, insist, standby_state_of
from tests.simulation.schedules.steps import ask, create, execute, read, settle, update

pytestmark = pytest.mark.simulation

Schedule = Callable[[Pair], Coroutine[Any, Any, None]]


@pytest.mark.slow
def test_a_promotion_leaves_no_partially_applied_window() -> None:
    play(0, in_pair(standby.promote_in_half_a_window))


@pytest.mark.slow
@pytest.mark.parametrize(
    "schedule",
    [
        standby.follow_and_promote,
        standby.switch_there_and_back,
        standby.switch_while_behind,
        standby.commit_across_a_switch,
        standby.build_indexes_behind,
        standby.take_a_switch_back,
        standby.promote_during_a_switch,
        standby.read_at_a_server_that_missed_the_promotion,
        standby.lead_elsewhere,
        sources.restart_with_a_dead_follower,
    ],
)
def test_standby_invariants_hold(schedule: Schedule) -> None:
    play(0, in_pair(schedule))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_a_restarted_former_primary_accepts_no_write(seed: int) -> None:
    play(seed, in_pair(sources.restart_after_a_promotion))


@pytest.mark.slow
def test_two_clusters_switch_over_under_all_faults() -> None:
    play(1, in_pair(sources.switch_through_all_faults), nodes=4)


def test_a_standby_reports_following_only_when_it_can_be_promoted() -> None:
    play(0, in_pair(sources.lose_a_source_before_its_first_window), nodes=1)


async def _follow(pair: Pair) -> None:
    await settle(pair.second)
    await insist(pair.second, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
    await caught_up(pair.first, pair.second)


def test_a_standby_reports_its_read_timestamp_and_waits_for_a_session() -> None:
    async def scenario(pair: Pair) -> None:
        await settle(pair.first)
        source, follower = pair.first.nodes[0], pair.second.nodes[1]
        vertex = (await create(source, n=0)).digest
        await _follow(pair)
        with pytest.raises(ReadOnly, match="standby of https://node1:1"):
            await update(follower, vertex, n=9)
        written = (await update(source, vertex, n=1)).timestamp
        found = await ask(follower, Get(cids=(vertex,)))
        assert found.statistics.consistency == "follower"
        assert found.statistics.staleness_ms is not None
        assert await read(follower, vertex, consistency="eventual", session=written) == [1]
        pair.cut()
        await update(source, vertex, n=2)
        await asyncio.sleep(5.0)  # longer than history is kept
        with pytest.raises(Unavailable, match="has not yet reached the time"):
            await read(
                follower, vertex, consistency="eventual", max_staleness_ms=900, timeout_ms=99
            )
        status = await follower.ask(KotobaCluster.following)
        assert (status.lag_ms or 0) > 4_000
        assert "cannot be reached" in (status.problem or "")
        assert await read(follower, vertex) == [1]
        pair.cut(is_cut=False)
        await caught_up(pair.first, pair.second)
        assert await read(follower, vertex) == [2]

    play(0, in_pair(scenario), config=sources.FORGETFUL)


@pytest.mark.slow
def test_a_backup_of_a_standby_reports_that_it_waits_for_the_source() -> None:
    async def scenario(pair: Pair) -> None:
        await settle(pair.first)
        follower = pair.second.nodes[0]
        await create(pair.first.nodes[0])
        await _follow(pair)
        pair.cut()
        await follower.ask(lambda cluster: cluster.back_up(pair.second.target.url))
        await asyncio.sleep(10)
        (job,) = await follower.ask(KotobaCluster.backup_jobs)
        assert "this standby has not reached" in (job.backups[0].detail or "")
        await follower.ask(KotobaCluster.promote)
        await asyncio.sleep(5)
        (job,) = await follower.ask(KotobaCluster.backup_jobs)
        assert (job.backups[0].state, job.backups[0].rows) == ("done", 1)

    play(0, in_pair(scenario), nodes=1)


def test_an_increment_of_a_standby_has_the_idempotency_records_of_its_source() -> None:
    async def scenario(pair: Pair) -> None:
        await settle(pair.first)
        await _follow(pair)
        archive = Archive(pair.second)
        await archive.back_up()
        made = await execute(pair.first.nodes[0], CreateNode(), idempotency_key="k")
        await asyncio.sleep(0.5)  # the clocks differ
        await archive.back_up()
        increment = (await BackupRepository(archive.target).catalogue()).backups[1]
        assert await answers_in(archive.target, increment) == [[made]]

    play(0, in_pair(scenario), nodes=1)


def test_a_stalled_initial_copy_does_not_pin_history_forever(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def load(*_: object, **__: object) -> None:
        raise Unavailable("the disks are full")

    async def scenario(pair: Pair) -> None:
        await settle(pair.first)
        await settle(pair.second)
        await insist(pair.second, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
        await asyncio.sleep(8)
        assert "disks are full" in standby_state_of(pair.second).problem
        assert not await pair.first.nodes[0].ask(KotobaCluster.pins)

    monkeypatch.setattr(SegmentLoader, "load", load)
    monkeypatch.setattr(protocol, "RENEW_EVERY_S", 1.0)
    config = replace(SIM_CONFIG, backup=replace(SIM_CONFIG.backup, lease_ms=4_000))
    play(0, in_pair(scenario), nodes=1, config=config)


@pytest.mark.slow
def test_users_roles_and_limited_keys_are_replicated_and_revoked() -> None:
    shop = sha256(b"shop").digest()

    async def scenario(pair: Pair) -> None:
        await settle(pair.first)
        source, follower = pair.first.nodes[0], pair.second.nodes[0]
        await users.create(source, "root")
        await _follow(pair)
        assert follower.cluster.identify(None) is None
        await users.create(source, "ada", "reader")
        key = await source.ask(lambda c: c.create_key("shop", "writer", shop, databases=["shop"]))
        await caught_up(pair.first, pair.second)
        assert (await users.log_in(follower, "ada")).may("read", "neo4j")
        assert set(follower.cluster.authenticate_key(shop).privileges) == {"shop"}
        await users.create(follower, "local", "reader")
        await users.administer(follower, Users.drop_user, "local")
        with pytest.raises(ReadOnly, match="change them there"):
            await users.administer(follower, Users.drop_user, "ada")
        with pytest.raises(ReadOnly, match="change them there"):
            await users.administer(follower, Users.revoke_roles, ["reader"], ["ada"])
        with pytest.raises(ReadOnly, match="change them there"):
            await follower.ask(lambda cluster: cluster.revoke_key(key.id))
        await users.administer(source, Users.drop_user, "ada")
        await source.ask(lambda cluster: cluster.revoke_key(key.id))
        await caught_up(pair.first, pair.second)
        assert await users.log_in(follower, "ada") is None
        assert follower.cluster.authenticate_key(shop) is None

    play(0, in_pair(scenario), nodes=1, config=users.CHEAP_HASHES)


@pytest.mark.slow
def test_idempotency_keys_and_batch_results_are_replicated() -> None:
    admin, reader = (sha256(name).digest() for name in (b"admin", b"reader"))

    async def scenario(pair: Pair) -> None:
        await settle(pair.first)
        source, follower = pair.first.nodes[0], pair.second.nodes[0]
        await source.ask(lambda cluster: cluster.create_key("admin", "admin", admin))
        await _follow(pair)
        assert follower.cluster.identify(None) is None
        key = await source.ask(lambda cluster: cluster.create_key("reader", "reader", reader))
        batch = [BatchOperation(UpdateNode((await create(source)).digest, {"n": 1}))]
        first = await source.ask(lambda cluster: cluster.execute_batch(batch, idempotency_key="k"))
        await update(source, batch[0].operation.digest, n=2)  # type: ignore[union-attr]
        await caught_up(pair.first, pair.second)
        assert follower.cluster.identify(reader) == key
        await source.ask(lambda cluster: cluster.revoke_key(key.id))
        await caught_up(pair.first, pair.second)
        assert follower.cluster.identify(reader) is None
        await follower.ask(KotobaCluster.stop_following)
        await follower.ask(KotobaCluster.promote)
        await come_to(pair.second, "open")
        again = await follower.ask(lambda one: one.execute_batch(batch, idempotency_key="k"))
        assert again == first
        assert standby_state_of(pair.first).state == "open", "one that was stopped fences nobody"
        assert not await source.ask(KotobaCluster.pins)

    play(0, in_pair(scenario))


@pytest.mark.slow
def test_a_cluster_that_cannot_become_a_standby_is_told_why_and_stays_unchanged() -> None:
    async def scenario(world: World) -> None:
        pair = Pair(world)
        for one in (pair.second, world):
            one.start_all()
        await settle(world, 0.5)
        source, follower, address = world.nodes[0], pair.second.nodes[0], pair.to_first.addresses[0]
        with pytest.raises(NotFound):
            await follower.ask(KotobaCluster.following)
        with pytest.raises(InvalidRequest, match="--primary-addresses"):
            await follower.ask(lambda cluster: cluster.follow("https://elsewhere"))
        pair.to_first.to = pair.second
        with pytest.raises(InvalidRequest, match="itself"):
            await follower.ask(lambda cluster: cluster.follow(address))
        pair.to_first.to = world
        await follower.ask(lambda cluster: cluster.follow(address))
        with pytest.raises(InvalidRequest, match="initial copy is not complete"):
            await follower.ask(KotobaCluster.promote)
        await caught_up(world, pair.second)
        back = pair.to_second.addresses[0]
        with pytest.raises(InvalidRequest, match="follows the requesting cluster"):
            await source.ask(lambda cluster: cluster.follow(back))
        await create(source)
        with pytest.raises(AlreadyExists, match="has nodes"):
            await source.ask(lambda cluster: cluster.follow(back))
        with pytest.raises(InvalidRequest, match="only a standby, or a cluster fenced by"):
            await source.ask(lambda cluster: cluster.stop_following(empty=True))
        for garbage in (b"", b"\xc1", b"\x91" * 999):
            with pytest.raises(InvalidRequest):
                await source.ask(lambda cluster, asked=garbage: cluster.answer_follower(asked))  # type: ignore[misc]

    play(0, scenario)


def test_a_checkpoint_is_not_hashed_across_a_change_of_mode() -> None:
    """Emptying a cluster deletes what the hash looks up, and a healthy replica would be blamed."""

    async def scenario(world: World) -> None:
        await settle(world)

        async def hash_twice(cluster: KotobaCluster) -> None:
            checker, replica = cluster.node.comparison, cluster.node.host.replicas[1]
            for has_changed in (False, True):
                checker._open(replica, Entry(index=replica.applied, term=1, data=WHOLE_GROUP))
                reading, replica.comparing = checker._readings.pop(), False
                if has_changed:
                    replica.mode = replica.mode.next("open")
                with pytest.raises(Unavailable) if has_changed else nullcontext():
                    await checker._read(reading)

        await world.nodes[0].ask(hash_twice)

    play(0, scenario)
