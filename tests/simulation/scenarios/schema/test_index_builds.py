"""Tests of index builds under targeted schedules, and of clusters with many indexes."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.pacer import Pacer
from cluster_core.coordinator.derived import version_source
from cluster_core.errors import OutcomeUnknown
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.jobs.standby import partitions
from cluster_core.scan.plan import AllOf, Comparison, FindNodes
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import World, play
from tests.simulation.runs import FORGETFUL
from tests.simulation.schedules import index_builds, restoring
from tests.simulation.schedules.standby import Run, caught_up, insist
from tests.simulation.schedules.steps import at_rest, execute, leading, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

MANY = 150
"""More indexes than any request or command handles at once."""


@pytest.mark.parametrize("name", index_builds.__all__)
def test_a_built_index_matches_the_graph(name: str) -> None:
    play(1, getattr(index_builds, name), config=FORGETFUL)


def test_backfills_leave_a_busy_server_to_the_build_that_a_search_waits_for(monkeypatch) -> None:
    """A page of the build and a command of a backfill each take 0.1 s of one processor."""

    async def client(cluster: KotobaCluster) -> None:
        processor, run = asyncio.Lock(), cluster.execute_cypher

        def costly(method):
            async def call(*arguments):
                result = await method(*arguments)
                async with processor:
                    await asyncio.sleep(0.1)
                return result

            return call

        await run("UNWIND range(1, 40) AS i CREATE (:Fact {text: 'word' + i})")
        with monkeypatch.context() as patch:
            source = version_source.VersionSource
            patch.setattr(version_source, "PAGE_BYTES", 1)
            patch.setattr(source, "_read", costly(source._read))
            patch.setattr(PartitionIndexes, "_propose", costly(PartitionIndexes._propose))
            for number in range(25):
                await run(f"CREATE INDEX FOR (n:Fact) ON (n.p{number})")
            await run("CREATE FULLTEXT INDEX facts FOR (n:Fact) ON EACH [n.text]")
            search = "CALL db.index.fulltext.queryNodes('facts', 'word7')"
            assert len((await run(search, timeout_ms=6_000)).rows) == 1
            await run("CALL db.awaitIndexes()")

    async def scenario(world: World) -> None:
        await settle(world)
        await world.nodes[0].ask(client)

    play(1, scenario, nodes=1)
    monkeypatch.setattr(Pacer, "rest_for_blocked_reads", AsyncMock())
    with pytest.raises(OutcomeUnknown):
        play(1, scenario, nodes=1)


async def declare_many(world: World) -> None:
    """Declare indexes and constraints on 50 labels, of which 10 are in use."""
    for at in range(30):
        await execute(world.nodes[0], CreateNode((f"L{at % 10}",), {"p0": at, "p1": at % 2}))

    async def declare(cluster: KotobaCluster) -> None:
        for at in range(MANY):
            await cluster.declare_index(f"L{at // 3}", f"p{at % 3}", unique=at % 9 == 0)
        await cluster.execute_cypher("CALL db.awaitIndexes()")

    await world.nodes[0].ask(declare)


async def ready_indexes(world: World) -> list[tuple[str, str, bool]]:
    found = await world.nodes[0].ask(KotobaCluster.indexes)
    return [(one.label, one.property, one.unique) for one in found if one.state == "ready"]


def test_a_standby_builds_many_indexes(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(world: World) -> None:
        pair = Pair(world)
        run = await Run.following(pair)
        pair.cut()
        await declare_many(world)
        pair.cut(is_cut=False)
        await run.require_alike(await caught_up(world, pair.second))
        assert await ready_indexes(pair.second) == await ready_indexes(world)
        assert len(await ready_indexes(world)) == MANY + 1

    monkeypatch.setattr(partitions, "BUILD_ENTITIES", 2)
    play(1, scenario, nodes=1)


def test_many_indexes_are_backed_up_and_restored() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        await declare_many(world)
        await asyncio.sleep(1)
        await world.nodes[0].ask(lambda cluster: cluster.back_up(world.target.url))
        await asyncio.sleep(5)
        other = Pair(world).second
        other.target, watch = world.target, Watch(other, beside=True)
        await settle(other)
        await restoring.begin(other.nodes[0])
        await restoring.come_to(other, "done")
        assert await ready_indexes(other) == await ready_indexes(world)
        assert len(await ready_indexes(other)) == MANY
        await at_rest(other, watch, History())

    play(1, scenario, nodes=1)


KINDS = (
    "CREATE INDEX FOR (n:K) ON (n.b, n.a)",
    "CREATE INDEX FOR (n:K) ON (n.b)",
    "CREATE INDEX FOR ()-[r:K]-() ON (r.b)",
    "CREATE TEXT INDEX FOR (n:K) ON (n.b)",
    "CREATE POINT INDEX FOR (n:K) ON (n.b)",
    "CREATE LOOKUP INDEX FOR (n) ON EACH labels(n)",
    "CREATE VECTOR INDEX FOR (n:K) ON n.v OPTIONS {indexConfig: {`vector.dimensions`: 1}}",
    "CREATE VECTOR INDEX FOR (n:K|L) ON n.v WITH [n.b, n.a]",
    "CREATE FULLTEXT INDEX words FOR ()-[r:K|L]-() ON EACH [r.text, r.b]",
    "CREATE CONSTRAINT FOR (n:K) REQUIRE (n.c, n.a) IS UNIQUE",
)


async def cypher(world: World, statement: str) -> list:
    return (await insist(world, lambda cluster: cluster.execute_cypher(statement))).rows


async def declare_kinds(world: World) -> None:
    created = "(n:K {a: i, b: i % 2})-[:K {b: i, text: 'w' + i}]->(n)"
    await cypher(world, f"UNWIND range(0, 19) AS i CREATE {created}")
    for statement in (*KINDS, "CALL db.awaitIndexes()"):
        await cypher(world, statement)


async def require_kinds(world: World, other: World) -> None:
    show = "SHOW INDEXES YIELD createStatement, state WHERE createStatement =~ '.*(`K`|LOOKUP).*'"
    await cypher(other, "CALL db.awaitIndexes()")
    listed = await cypher(other, show)
    assert listed == await cypher(world, show)
    assert [state for _, state in listed] == ["ONLINE"] * len(KINDS)
    where = AllOf((Comparison("b", "eq", 1), Comparison("a", "gt", 15)))
    query = FindNodes(labels=("K",), where=where)
    found = await insist(other, lambda cluster: cluster.execute_query(query))
    assert sorted(row.properties["a"] for row in found.rows) == [17, 19]
    assert found.statistics.index == "K.(b, a)"
    search = "CALL db.index.fulltext.queryRelationships('words', 'w7') YIELD relationship AS r"
    assert await cypher(other, f"{search} RETURN r.b") == [[7]]


def test_a_standby_builds_every_kind_of_index() -> None:
    async def scenario(world: World) -> None:
        pair = Pair(world)
        run = await Run.following(pair)
        await declare_kinds(world)
        await run.require_alike(await caught_up(world, pair.second))
        await cypher(pair.second, "CALL db.awaitIndexes()")
        await caught_up(world, pair.second)  # an index serves from the window after its build
        await require_kinds(world, pair.second)

    play(1, scenario, nodes=1)


def test_every_kind_of_index_survives_a_restart_and_a_restore() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        await declare_kinds(world)
        await world.nodes[0].crash()
        world.nodes[0].start()
        await settle(world)
        await world.nodes[0].ask(lambda cluster: cluster.back_up(world.target.url))
        await asyncio.sleep(5)
        other = Pair(world).second
        other.target, watch = world.target, Watch(other, beside=True)
        await settle(other)
        await restoring.begin(other.nodes[0])
        await restoring.come_to(other, "done")
        await require_kinds(world, other)
        await require_kinds(other, world)
        await at_rest(other, watch, History())

    play(1, scenario, nodes=1)


def test_a_burst_of_declarations_shares_one_command_in_a_partition() -> None:
    async def declare(cluster: KotobaCluster) -> None:
        for at in range(30):
            await cluster.declare_index(f"L{at}", "p")
            await asyncio.sleep(0.02)
        await cluster.execute_cypher("CALL db.awaitIndexes()")

    async def scenario(world: World) -> None:
        await settle(world, 1)
        node, replica = leading(world, 1)
        before = replica.commands_applied
        await node.ask(declare)
        assert replica.commands_applied == before + 1

    play(1, scenario, nodes=1)
