"""Tests of the full simulation: guarantees under random faults, startup time and determinism."""

import os
import pathlib
import subprocess
import sys

import pytest

from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.runs import run
from tests.simulation.schedules.steps import led_by

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def test_a_cluster_without_faults_is_linearizable() -> None:
    made = run(1, seconds=10, chaos=False)
    assert len(made.history.acknowledged) > 100
    assert all(event.returned is not None for event in made.history.events)


async def until_led_at_once(world: World) -> None:
    """Start the servers, and require leaders for all groups within one election timeout."""

    def led(node: SimNode) -> int:
        return len(led_by(node))

    world.start_all()
    await world.until(lambda: all(node.founded for node in world.nodes), 30, "founded")
    await world.until(lambda: sum(map(led, world.nodes)) == len(world.groups), 0.9, "all led")


def test_a_new_cluster_does_not_wait_for_an_election_time_out() -> None:
    play(1, until_led_at_once)


def test_a_restarted_single_server_does_not_wait_for_an_election_timeout() -> None:
    async def scenario(world: World) -> None:
        await until_led_at_once(world)
        await world.nodes[0].crash()
        await until_led_at_once(world)

    play(1, scenario, nodes=1)


@pytest.mark.parametrize("seed", range(100, 110))
def test_invariants_hold_under_faults(seed: int) -> None:
    run(seed)


@pytest.mark.parametrize("seed", [5, 12, 19])
def test_cypher_stays_serializable_while_the_cluster_version_rises(seed: int) -> None:
    made = run(seed, seconds=8, clients=1, bank_clients=1, cypher_clients=4)
    assert any(line.endswith("is upgraded") for line in made.world.trace)
    assert {node.folder_version for node in made.world.nodes} == {SPOKEN.newest + 1}


def test_the_same_seed_gives_the_same_run() -> None:
    first, again, other = run(7, seconds=8), run(7, seconds=8), run(8, seconds=8)
    assert first.world.trace == again.world.trace
    assert first.world.fingerprint() != other.world.fingerprint()


def test_the_same_seed_gives_the_same_run_with_more_servers_than_replicas() -> None:
    first, again = run(9, nodes=5, seconds=4), run(9, nodes=5, seconds=4)
    assert first.world.trace == again.world.trace


_PRINT = "from tests.simulation.runs import run; print(run(7, seconds=3).world.fingerprint())"


def test_a_run_does_not_depend_on_the_order_of_sets() -> None:
    """String hashes, and therefore set order, differ between Python processes."""
    prints = {
        subprocess.run(
            [sys.executable, "-c", _PRINT],
            env={
                **os.environ,
                "PYTHONHASHSEED": str(seed),
                "PYTHONPATH": os.pathsep.join(sys.path),
            },
            cwd=pathlib.Path(__file__).parents[4],
            check=True,
            capture_output=True,
            text=True,
        ).stdout
        for seed in (1, 2)
    }
    assert len(prints) == 1


TENANT_WORKLOADS = [
    {"unique_key_clients": 1, "cypher_clients": 1},
    {"nodes": 5, "detach_clients": 1, "edge_batch_clients": 1},
    {"nodes": 4, "cypher_clients": 2, "cached_readers": 1, "large_statements": True},
    {"search_clients": 2},
]


def test_invariants_hold_in_a_second_database() -> None:
    made = run(200, seconds=4, clients=3, tenant=True)
    assert made.world.partitions.first
    assert made.history.acknowledged


@pytest.mark.full
@pytest.mark.parametrize("seed", range(201, 209))
def test_all_workloads_hold_in_a_second_database(seed: int) -> None:
    run(seed, seconds=8, clients=2, bank_clients=1, tenant=True, **TENANT_WORKLOADS[seed % 4])
