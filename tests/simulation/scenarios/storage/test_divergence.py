"""Tests of the consistency check: a diverged replica, and no other, is quarantined and rebuilt.

Ordinary simulated runs check their replicas continuously. A reported divergence is logged as an
error, which fails the run. These tests corrupt a store on purpose.
"""

import pytest

from tests.simulation.harness.world import World
from tests.simulation.schedules.divergence import (
    COLLECTING,
    GROUP,
    SEVERAL,
    Damage,
    a_changed_byte,
    a_lost_pair,
    a_surplus_pair,
    collect_at_different_times,
    damage,
    differ_in_a_late_range,
    differ_without_a_quorum,
    distrusted,
    followers,
    lack_an_intent,
    play_compared,
    restart_who_differs,
    serves,
)
from tests.simulation.schedules.members import force_out
from tests.simulation.schedules.steps import Events, leading

pytestmark = [pytest.mark.simulation]


@pytest.mark.slow
@pytest.mark.parametrize("what", [a_changed_byte, a_lost_pair, a_surplus_pair])
def test_a_divergent_follower_is_quarantined_and_rebuilt(what: Damage) -> None:
    async def scenario(world: World) -> None:
        leader, _ = leading(world, GROUP)
        victim = followers(world)[0]
        events = Events(leader.cluster, "ReplicaDiverged", "ReplicaRebuilt")
        damage(victim, what)
        await world.until(lambda: not serves(victim), 10, "it is withdrawn")
        await world.until(lambda: distrusted(world) == {victim.name}, 5, "all know")
        health = await leader.ask(lambda cluster: cluster.check_health())
        assert health.reasons == [
            f"the replica of partition 0 at {victim.name} differs from the others and is being "
            "rebuilt",
            f"1 of {world.config.partition_count} partitions are under-replicated",
        ]
        await world.until(lambda: serves(victim), 20, "it is back")
        await world.until(lambda: len(events.seen) == 2, 10, "all know")
        assert events.seen == [
            ("ReplicaDiverged", victim.name, 0),
            ("ReplicaRebuilt", victim.name, 0),
        ]

    play_compared(1, scenario)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 3])
def test_a_divergent_leader_transfers_leadership_first(seed: int) -> None:
    async def scenario(world: World) -> None:
        victim, _ = leading(world, GROUP)
        damage(victim, a_lost_pair)
        await world.until(lambda: not serves(victim), 10, "it is withdrawn")
        assert leading(world, GROUP)[0] is not victim
        await world.until(lambda: serves(victim), 20, "it is back")

    play_compared(seed, scenario)


@pytest.mark.slow
def test_a_replica_that_lacks_the_intent_of_a_commit_serves_nobody_and_is_rebuilt() -> None:
    play_compared(7, lack_an_intent, config=SEVERAL)


@pytest.mark.slow
def test_a_server_with_a_new_disk_is_no_longer_considered_divergent() -> None:
    async def scenario(world: World) -> None:
        leader, _ = leading(world, GROUP)
        victim = followers(world)[0]
        damage(victim, a_changed_byte)
        await world.until(lambda: distrusted(world) == {victim.name}, 10, "it is known", every=0.01)
        await victim.crash()
        victim.replace_disk()
        await force_out(leader, victim)
        victim.start()

    play_compared(8, scenario)


@pytest.mark.slow
def test_a_quarantine_survives_a_restart() -> None:
    play_compared(4, restart_who_differs)


@pytest.mark.slow
def test_no_replica_is_quarantined_without_an_agreeing_quorum() -> None:
    play_compared(5, differ_without_a_quorum)


@pytest.mark.slow
def test_uneven_gc_progress_is_not_divergence() -> None:
    play_compared(6, collect_at_different_times, config=COLLECTING, accused=False)


@pytest.mark.full
def test_a_difference_in_the_last_of_many_ranges_is_found() -> None:
    play_compared(1, differ_in_a_late_range, config=COLLECTING)
