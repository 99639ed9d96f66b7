"""Tests that a crashed background task is reported, and restarted where that is safe."""

import asyncio

import pytest

from cluster_core.common.scheduling.supervision import STABLE_S
from cluster_core.jobs.rebalance.rebalancer import Rebalancer
from cluster_core.server.health import health_of, readiness_of
from cluster_core.server.lifecycle import Lifecycle
from tests.simulation.harness.world import play, simulate
from tests.simulation.schedules.steps import at_home, create, leading, read, settle, update

pytestmark = pytest.mark.simulation


class Panic(BaseException):
    """Like PyO3's PanicException, not an Exception."""


def panic(*_):
    raise Panic


async def issues_at(server):
    return await server.ask(lambda cluster: cluster.issues())


@pytest.mark.slow
def test_a_crashed_task_is_restarted_and_reported_and_still_fails_the_simulation(monkeypatch):
    async def scenario(world):
        await settle(world, 1)
        first, second, _ = world.nodes
        with monkeypatch.context() as patch:
            patch.setattr(first.founded.rebalancer, "_look", panic)
            await asyncio.sleep(3)
        health = health_of(first.cluster.observed)
        assert health.reasons == [
            "background task 'rebalancer' failed on node1 (Panic); it is being retried"
        ]
        assert health.can_serve
        (issue,) = await issues_at(second)
        assert (issue.code, issue.severity, issue.nodes) == ("task_failed", "warning", ["node1"])
        measures = await first.ask(lambda cluster: cluster.measure())
        (task,) = [task for task in measures.tasks if task.is_failing]
        assert task.failures > 1
        await asyncio.sleep(STABLE_S)
        assert health_of(first.cluster.observed).is_healthy
        assert await issues_at(second) == []

    failures = simulate(1, scenario).failures
    assert failures
    assert all("'rebalancer' crashed" in failure for failure in failures)


def test_an_assertion_in_a_task_fails_the_run_even_where_errors_are_expected(monkeypatch):
    async def broken(self):
        raise AssertionError("an invariant")

    async def scenario(world):
        for server in world.nodes:
            server.may_complain = True
        await settle(world, 1)

    monkeypatch.setattr(Rebalancer, "_look", broken)
    with pytest.raises(AssertionError, match="an invariant"):
        play(1, scenario)


@pytest.mark.slow
def test_a_panic_in_the_flush_loop_stops_the_server_and_does_not_blame_its_disk(monkeypatch):
    async def scenario(world):
        group, vertex = next(iter((await at_home(world)).items()))
        leader, _ = leading(world, group)
        crashing = next(server for server in world.nodes if server is not leader)
        crashing.may_complain = True
        monkeypatch.setattr(crashing.engine, "write", panic)
        await update(leader, vertex, n=1)
        await asyncio.sleep(3)
        seen = crashing.cluster.observed
        assert not seen.has_replicas
        assert not health_of(seen).can_serve
        assert readiness_of(seen).missing == [
            f"background task 'Raft' failed on {crashing.name} (Panic); "
            "the server must be restarted"
        ]
        found = {issue.code: issue.severity for issue in await issues_at(leader)}
        assert found == {"task_failed": "critical", "copy_missing": "warning"}
        await crashing.stop()
        await settle(world, 3)
        await create(crashing)
        assert await read(crashing, vertex) == [1]

    play(1, scenario)


def test_a_crash_while_the_cluster_forms_is_reported(monkeypatch):
    async def scenario(world):
        world.start_all()
        await asyncio.sleep(3)
        (missing,) = readiness_of(world.nodes[0].cluster.observed).missing
        assert "'cluster formation' failed on node1 (Panic)" in missing

    monkeypatch.setattr(Lifecycle, "_begin", panic)
    assert simulate(1, scenario, nodes=1).failures
