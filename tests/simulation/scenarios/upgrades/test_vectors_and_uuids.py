"""Tests that vectors and UUIDs wait for every member and standby, and then reach all of them."""

import asyncio
import sys
from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from cluster_core import (
    BatchOperation,
    Comparison,
    CreateNode,
    FindNodes,
    KotobaCluster,
    MergeNode,
    UuidValue,
    VectorValue,
)
from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.ports import Protocols
from cluster_core.common.versioning.versions import FLOOR
from cluster_core.cypher.prepared import offloading
from cluster_core.cypher.procedures import PROCEDURES, Procedure
from cluster_core.cypher.values import Kind
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.blocks import digest_of, first_node_block
from cluster_core.graph.model.vectors import COORDINATE_FORMATS
from cluster_core.jobs.archive.segments import pages_of_firsts
from cluster_core.topology.membership.handshake import SPOKEN
from tests.seeds import reported_seed
from tests.simulation.harness.eager_cache import eager_cache
from tests.simulation.harness.forced_sharding import forced_sharding
from tests.simulation.harness.pair import Pair, in_pair
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.standby import caught_up, come_to, insist, standby_state_of
from tests.simulation.schedules.steps import IDLE, settle
from tests.simulation.schedules.upgrades import restart_with, versions

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

PREVIOUS = Protocols(SPOKEN.oldest, FLOOR)
CONFIG = replace(IDLE, partition_count=2)
ID = UuidValue(bytes(range(16)))
VECTOR = VectorValue.of("FLOAT32", [1, 2])
STORE = "CREATE (:A {v: vector([1, 2], 2, FLOAT32)})"
CONSTRAINT = "CREATE CONSTRAINT FOR (n:A) REQUIRE n.v IS :: VECTOR<FLOAT32>(2)"


def cypher(statement: str, **parameters: Any) -> Callable[[KotobaCluster], Any]:
    return lambda cluster: cluster.execute_cypher(statement, parameters)


ENTRANCES = [
    cypher(STORE),
    cypher("MATCH (n) RETURN uuid()"),
    cypher("MATCH (n) WHERE n.v = $row.v[0] RETURN n", row={"v": [VECTOR]}),
    cypher("CALL apoc.cypher.doIt('CREATE ({id: uuid()})', {})"),
    cypher("CALL acme.id() YIELD id CREATE ({id: id})"),
    cypher("CREATE ALIAS a FOR DATABASE neo4j PROPERTIES {id: $id}", id=ID),
    cypher(CONSTRAINT),
    cypher("CREATE CONSTRAINT FOR (n:B) REQUIRE n.id IS :: STRING | UUID"),
    lambda it: it.execute_operation(CreateNode((), {"ids": [ID]})),
    lambda it: it.execute_operation(MergeNode(label="Keyed", key={"id": ID})),
    lambda it: it.execute_batch([BatchOperation(CreateNode((), {"v": VECTOR}))]),
    lambda it: it.execute_transaction([BatchOperation(CreateNode((), {"v": VECTOR}))]),
    lambda it: it.execute_query(FindNodes(where=Comparison("id", "eq", ID))),
]


@pytest.fixture(autouse=True)
def procedure_with_a_uuid(monkeypatch):
    async def body(_store):
        return [[ID]]

    monkeypatch.setitem(PROCEDURES, "acme.id", Procedure("acme.id", {}, {"id": Kind.UUID}, body))


async def settle_with_an_old_member(world: World) -> None:
    world.nodes[-1].protocols = PREVIOUS
    await settle(world, 1.0)


async def upgrade(world: World) -> None:
    await restart_with(world.nodes[-1], SPOKEN)
    await world.until(lambda: versions(world) == {SPOKEN.newest}, 20, "the new version")
    await world.until_ready()


async def require_refused(world: World, why: str) -> None:
    for request in ENTRANCES:
        with pytest.raises(InvalidRequest, match=f"a VECTOR or UUID needs cluster version.*{why}"):
            await world.nodes[0].ask(request)


async def require_accepted(world: World) -> None:
    await insist(world, cypher("CREATE CONSTRAINT FOR (n:Keyed) REQUIRE n.id IS UNIQUE"))
    for request in ENTRANCES:
        await world.nodes[0].ask(request)


async def follow(pair: Pair) -> None:
    await insist(pair.second, lambda cluster: cluster.follow(pair.to_first.addresses[0]))


def test_nothing_enters_while_a_member_has_the_previous_release():
    async def scenario(world: World) -> None:
        await settle_with_an_old_member(world)
        await require_refused(world, "upgrade the servers")
        await insist(world, cypher("CREATE ({uuid: randomUUID(), vector: [1.0]})"))
        await upgrade(world)
        await require_accepted(world)

    play(0, scenario, config=CONFIG)


@pytest.mark.full
def test_an_outdated_standby_holds_the_values_back_also_after_a_switchover():
    async def scenario(pair: Pair) -> None:
        await settle_with_an_old_member(pair.first)
        await settle(pair.second)
        await follow(pair)
        await caught_up(pair.first, pair.second)
        await insist(pair.second, KotobaCluster.switch)
        await come_to(pair.second, "open")
        await caught_up(pair.second, pair.first)
        await asyncio.sleep(1)
        await require_refused(pair.second, "which a standby has not reached")
        await upgrade(pair.first)
        await caught_up(pair.second, pair.first)
        await require_accepted(pair.second)
        await caught_up(pair.second, pair.first)
        found = await insist(pair.first, cypher("MATCH (n:A) RETURN n.v"))
        assert found.rows == [[VECTOR]]

    play(0, in_pair(scenario), config=CONFIG)


@pytest.mark.full
@pytest.mark.parametrize("statement", [STORE, CONSTRAINT])
def test_an_outdated_standby_gets_nothing_that_was_stored_before_it_came(statement):
    async def scenario(pair: Pair) -> None:
        await settle(pair.first)
        await settle_with_an_old_member(pair.second)
        await insist(pair.first, cypher(statement))
        await follow(pair)
        await pair.second.until(
            lambda: "VECTOR and UUID need" in standby_state_of(pair.second).problem, 30, "a refusal"
        )
        await asyncio.sleep(1)
        await pair.first.nodes[0].ask(cypher(STORE))  # the primary need not wait for it
        await upgrade(pair.second)
        await caught_up(pair.first, pair.second)
        found = await insist(pair.second, cypher("MATCH (n:A) RETURN DISTINCT n.v"))
        assert found.rows == [[VECTOR]]

    play(0, in_pair(scenario), config=CONFIG)


@pytest.mark.full
def test_a_restore_and_a_bulk_load_wait_for_the_upgrade():
    async def scenario(pair: Pair) -> None:
        pair.second.target = pair.first.target
        source, target = await Site(pair.first).start(), Site(pair.second)
        await source.execute("neo4j", STORE)
        before = (await source.back_up()).upto
        await source.execute("neo4j", CONSTRAINT)
        await source.back_up()
        await settle_with_an_old_member(pair.second)
        with pytest.raises(InvalidRequest, match="a VECTOR or UUID needs"):
            await target.restore()

        await target.insist(lambda cluster: cluster.create_database("loaded"))
        await target.insist(lambda cluster: cluster.database("loaded").begin_load("load"))
        as_of = parse_timestamp((await target.reaches("loaded", "loading")).as_of)
        block = first_node_block([], {"id": ID}, bytes(16))
        (page,) = pages_of_firsts([digest_of(block)], [block], as_of)
        with pytest.raises(InvalidRequest, match="a VECTOR or UUID needs"):
            await target.insist(lambda it: it.database("loaded").load_page("load", page))
        await target.insist(lambda cluster: cluster.drop_database("loaded"))

        await target.restore(as_of=parse_timestamp(before))
        await asyncio.sleep(10)
        status = await target.reaches("neo4j", "loading")
        assert "a VECTOR or UUID needs" in status.problem
        await upgrade(pair.second)
        await target.restored()
        assert await target.execute("neo4j", "MATCH (n:A) RETURN n.v") == [[VECTOR]]

    play(0, in_pair(scenario), config=CONFIG)


def random_properties(random: Random, number: int) -> dict[str, Any]:
    coordinate_type = random.choice(list(COORDINATE_FORMATS))
    vector = None
    while vector is None:
        try:
            vector = VectorValue(coordinate_type, random.randbytes(8 * random.choice((1, 2, 40))))
        except ValueError:  # not finite
            continue
    ids = [UuidValue(random.randbytes(16)) for _ in range(3)]
    return {"n": number, "v": vector, "id": ids[0], "ids": ids[1:]}


@pytest.mark.full
def test_generated_values_survive_shards_the_feed_exports_a_standby_and_a_restore(monkeypatch):
    monkeypatch.setattr(offloading, "LONG_CHARACTERS", sys.maxsize)  # no threads in virtual time
    seed = reported_seed()
    random = Random(seed)
    rows = [random_properties(random, number) for number in range(60)]

    async def require_all(site: Site) -> None:
        for pattern in ("(e:A)", "()-[e:R]->()"):
            read = f"MATCH {pattern} RETURN e {{.n, .v, .id, .ids}} ORDER BY e.n"
            assert await site.execute("neo4j", read) == [[row] for row in rows]

    async def scenario(pair: Pair) -> None:
        site, standby = await Site(pair.first).start(), await Site(pair.second).start()
        await follow(pair)
        ((start,),) = await site.execute("neo4j", "CALL db.cdc.current() YIELD id RETURN id")
        create = "UNWIND $rows AS row CREATE (a:A)-[r:R]->(a) SET a = row, r = row"
        await site.execute("neo4j", create, rows=rows)
        await require_all(site)
        for row in rows[:6]:
            find = "MATCH (a:A {v: $v, id: $id}) RETURN a.n"
            assert await site.execute("neo4j", find, **row) == [[row["n"]]]

        feed = (
            "CALL db.cdc.query($start, [{select: 'n'}]) YIELD event "
            "WITH event.state.after.properties AS row RETURN row ORDER BY row.n"
        )
        assert await site.execute("neo4j", feed, start=start) == [[row] for row in rows]

        await site.execute("neo4j", "CREATE VECTOR INDEX near FOR (n:Near) ON n.v")
        near = "UNWIND range(0, 9) AS n CREATE (:Near {n: n, v: vector([n, 1], 2, INT8)})"
        await site.execute("neo4j", near)
        await site.execute("neo4j", "CALL db.awaitIndexes()")
        nearest = "CALL db.index.vector.queryNodes('near', 1, $v) YIELD node RETURN node.n"
        assert await site.execute("neo4j", nearest, v=VectorValue.of("FLOAT32", [4, 1])) == [[4]]

        await caught_up(pair.first, pair.second)
        await require_all(standby)
        await site.back_up()
        site = await site.lose_everything()
        await site.restore()
        await site.restored()
        await require_all(site)

        export = (
            "CALL apoc.export.cypher.query('MATCH (a:A)-[r]->() RETURN a, r', null, "
            "{stream: true, format: 'plain', useOptimizations: {type: 'none'}}) "
            "YIELD cypherStatements RETURN cypherStatements"
        )
        ((script,),) = await site.execute("neo4j", export)
        await site.execute("neo4j", "MATCH (n) DETACH DELETE n")
        for statement in script.removesuffix(";\n").split(";\n"):
            await site.execute("neo4j", statement)
        await require_all(site)

    with forced_sharding(), eager_cache(patience_s=30):
        play(seed, in_pair(scenario), config=replace(CONFIG, replication_factor=1))
