"""Simulated runs of fragments, gathers and sharded searches under faults and rebalancing."""

import pytest

from tests.simulation.harness.forced_sharding import Traffic
from tests.simulation.runs import run
from tests.simulation.schedules.sharding import SCHEDULES, play_sharded

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

WORKLOAD = {
    "sharded": True,
    "clients": 1,
    "bank_clients": 0,
    "cypher_clients": 2,
    "cached_readers": 2,
    "search_clients": 1,
}


def require_sharded_work(done):
    assert min(Traffic.of(done.cypher_history.metrics.values())) > 0
    assert done.searches > 0


@pytest.mark.full  # the gate runs them as the controls of their mutants
@pytest.mark.parametrize("schedule", SCHEDULES)
def test_each_partition_counts_once(schedule):
    play_sharded(schedule, 1)


@pytest.mark.parametrize("seed", [0, 2])
def test_sharded_reads_are_serializable_under_faults(seed):
    require_sharded_work(run(seed, nodes=4 + seed // 2, seconds=3 if seed else 1.5, **WORKLOAD))


@pytest.mark.full
@pytest.mark.parametrize("seed", range(2))
def test_sharded_reads_are_serializable_while_replicas_move_and_servers_die(seed):
    done = run(seed, nodes=5, seconds=4, pace=0.4, only=("move_replicas", "crash"), **WORKLOAD)
    require_sharded_work(done)
    assert done.configurations > 0


@pytest.mark.full
def test_sharded_reads_are_serializable_while_servers_join_and_leave():
    done = run(1, nodes=4, seconds=4, pace=0.5, turnover=True, **WORKLOAD)
    require_sharded_work(done)
    assert len(done.world.machines) > 4


@pytest.mark.full
def test_the_same_seed_gives_the_same_sharded_run():
    first, second = (run(3, nodes=4, seconds=0.5, **WORKLOAD) for _ in range(2))
    assert first.world.fingerprint() == second.world.fingerprint()
