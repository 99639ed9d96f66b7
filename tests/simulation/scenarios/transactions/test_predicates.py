"""Tests of commits whose reads are checked by a validation round."""

import pytest

from cluster_core.errors import Conflict, NoLeader, Outdated
from cluster_core.graph.requests.operations import CreateEdge
from cluster_core.txn import read_validation
from cluster_core.txn.atomic import UNLOCKED_ATTEMPTS
from cluster_core.txn.validation_round import ValidationRounds
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.predicates import (
    READ_EDGES,
    READ_VERTEX,
    merge_equal_values,
    searching,
)
from tests.simulation.schedules.steps import (
    FIVE_PARTITIONS,
    at_home,
    at_rest,
    execute,
    leading,
)

pytestmark = pytest.mark.simulation


def commands(world: World) -> dict[int, int]:
    return {group: leading(world, group)[1].commands_applied for group in world.groups if group}


@pytest.mark.parametrize("reading", ["", READ_VERTEX, READ_EDGES], ids=["none", "vertex", "edges"])
def test_a_search_logs_nothing_outside_the_written_partition(reading: str) -> None:
    async def scenario(world: World) -> None:
        async with searching(world, reading) as search:
            before = commands(world)
            assert await search.commit()
        assert commands(world) == before | {search.home: before[search.home] + 2}

    play(1, scenario, config=FIVE_PARTITIONS)


def test_reads_are_locked_at_once_if_a_round_would_examine_too_many_edges(monkeypatch) -> None:
    """Each partition is within the limit, but some server leads two of the four unlocked ones."""
    rounds = []
    validate = ValidationRounds.validate

    def counted(self, read_sets, deadline, **how):
        rounds.append(how.get("commit"))
        return validate(self, read_sets, deadline, **how)

    async def scenario(world: World) -> None:
        watch, vertices = Watch(world), await at_home(world)
        node = world.nodes[0]
        for vertex in vertices.values():
            await execute(node, CreateEdge("LOOP", vertex, vertex))

        async def begin(cluster):
            transaction = cluster.begin_cypher(timeout_ms=60_000)
            await transaction.run(
                "MATCH (v {n: 0}) UNWIND [1] AS unfused MATCH (v)-[:LOOP]->() RETURN count(*)"
            )
            await transaction.run("CREATE (:Total)")
            return transaction

        transaction = await node.ask(begin)
        for vertex in vertices.values():  # a partition without a write examines nothing
            await execute(node, CreateEdge("OTHER", vertex, vertex))
        before = commands(world)
        monkeypatch.setattr(read_validation, "WALKED_MAX", 1)
        monkeypatch.setattr(ValidationRounds, "validate", counted)
        await node.ask(lambda _: transaction.commit())
        await at_rest(world, watch, History())
        assert all(count > before[group] for group, count in commands(world).items())

    play(1, scenario, config=FIVE_PARTITIONS)
    assert len(rounds) == 1


@pytest.mark.parametrize("error", [Conflict, NoLeader, Outdated])
def test_reads_are_locked_after_failed_rounds(monkeypatch, error) -> None:
    rounds = []

    def fail(self, read_sets, deadline, **how):
        rounds.append(how["commit"])
        raise error("on purpose")

    async def scenario(world: World) -> None:
        async with searching(world, READ_VERTEX) as search:
            monkeypatch.setattr(ValidationRounds, "validate", fail)
            assert await search.commit()

    play(1, scenario, config=FIVE_PARTITIONS)
    assert len(rounds) == UNLOCKED_ATTEMPTS


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [3, 5])
def test_concurrent_merges_of_a_value_all_succeed_and_create_one_node(nodes: int) -> None:
    play(2, merge_equal_values, nodes=nodes, config=FIVE_PARTITIONS)
