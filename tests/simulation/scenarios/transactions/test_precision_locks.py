"""Tests of which writes wait for a transaction whose reservation has lapsed, and for how long."""

import asyncio

import pytest

from cluster_core.coordinator.statements.execution.locking import precision
from cluster_core.errors import Conflict
from cluster_core.txn.claims.claimant import IDLE_S
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.schedules import precision_locks
from tests.simulation.schedules.lock_waits import YIELD, outcome_of, waiting
from tests.simulation.schedules.open_transactions import Session
from tests.simulation.schedules.precision_locks import (
    MATCHING,
    RENAME,
    UNRELATED,
    UPDATE,
    lapsed,
    with_users,
    without_waiting,
)
from tests.simulation.schedules.progress import cypher

pytestmark = [pytest.mark.simulation, pytest.mark.slow]
either_policy = pytest.mark.parametrize("config", [YIELD, SIM_CONFIG], ids=["yield", "hold"])

SEARCHES = [
    "MATCH (u:User {id: 1, n: 0})",
    "MATCH (u:User) WHERE u.id < 2",
    "MATCH (u:User) WHERE u.id IN [1, 2]",
    "MATCH (u:User) WHERE u.id % 500 = 1 AND u.n = 0",
    "MATCH (u:User) WHERE u.id = 1 OR u.name = 'u2'",
    "MATCH (u:User) WHERE u.name CONTAINS '1' AND size(u.name) = 2",
    "MATCH (u:User) WHERE u.name =~ '(?i)u1'",
    "MATCH (u) WHERE toLower(u.name) IN $names",
    "MATCH (u:User) WHERE toLower(u.name) = 'u1' AND NOT (u)-->() AND rand() < 2",
    "MATCH (u:User) WHERE any(name IN $names WHERE name = toLower(u.name))",
    "MATCH (u:User) WHERE NOT all(name IN $names WHERE name <> toLower(u.name))",
    "MATCH (u:User) WHERE toUpper(u.name) IN [name IN $names | toUpper(name)]",
    "MATCH (v:User) WITH v AS u, toLower(v.name) AS name WHERE name = 'u1'",
    "UNWIND $names AS name MATCH (u:User) WHERE toLower(u.name) = name",
    "MATCH (u:User) WHERE toLower(u.name) = 'u1' WITH u ORDER BY u.id LIMIT 1",
    "MATCH (u:User) WHERE reduce(s = 'u', id IN [u.id] | s + id) = 'u1'",
    "MATCH (u:User) WHERE CASE u.id WHEN CASE u.n WHEN 5 THEN 0 END, 1 THEN true END",
    "CALL () { MATCH (u:User) WHERE toLower(u.name) = 'u1' RETURN u }",
    "OPTIONAL MATCH (x) WHERE elementId(x) ENDS WITH '!' MATCH (u:User {id: 1})",
]
LINK = "MATCH (u:User {{id: {}}}) CREATE (u)-[:OWNS {{code: '{}'}}]->(:Item)".format


async def only_the_match_waits(world, holder, matching, unrelated):
    _, other, third = world.nodes
    await without_waiting(cypher(third, unrelated))
    written = await waiting(cypher(other, matching), 1)
    await holder.commit()
    await written


@either_policy
@pytest.mark.parametrize(
    "schedule",
    [precision_locks.insert_beside_a_search, precision_locks.insert_beside_a_holder_that_stays],
)
def test_a_matching_insert_waits_and_succeeds(schedule, config):
    play(1, schedule, config=config)


@pytest.mark.full
def test_a_miss_by_id_protects_the_other_searches_of_its_transaction():
    async def scenario(world):
        await with_users(world)
        holder = Session(world.nodes[0], integer_ids=True)
        await holder.run("MATCH (t:Tag) RETURN count(t)")
        await holder.run("OPTIONAL MATCH (n) WHERE id(n) = 123456789 CREATE (:Audit)")
        await only_the_match_waits(world, holder, "CREATE (:Tag)", "CREATE (:Audit)")

    play(1, scenario)


@pytest.mark.parametrize("search", SEARCHES)
@pytest.mark.full
def test_only_an_insert_that_passes_the_conditions_waits(search):
    async def scenario(world):
        await with_users(world)
        holder = await lapsed(world.nodes[0], f"{search} SET u.seen = 1", names=["u2", "u1"])
        insert = "CREATE (:User {{id: {}, name: '{}', n: 0}})".format
        await only_the_match_waits(world, holder, insert(1, "U1"), insert(900, "new"))

    play(1, scenario)


@pytest.mark.parametrize(
    ("statement", "matching", "unrelated"),
    [
        (UPDATE, RENAME(5, "U1"), RENAME(6, "new")),
        (UPDATE, "MATCH (i:Item {id: 5}) SET i:User, i.name = 'U1'", "MATCH (i:Item) SET i:User"),
        ("MATCH (u:User) WITH u SKIP 205 SET u.n = 1", UNRELATED, "CREATE (:Audit)"),
        (
            "MATCH ()-[r:OWNS]->() WHERE toLower(r.code) = 'c1' DELETE r",
            LINK(5, "C1"),
            LINK(6, "x"),
        ),
        (
            "MATCH (u:User)-[r]->() WHERE toLower(u.name) = 'u1' DELETE r",
            LINK(1, "x"),
            LINK(6, "x"),
        ),
        (
            "MATCH (:User)-[r]->() WHERE toLower(r.code) = 'c1' DELETE r",
            "CREATE (:User)-[:OWNS {code: 'C1'}]->()",
            UNRELATED,
        ),
        (
            "MATCH (:User)-[r]->() WHERE toLower(r.code) = 'c1' DELETE r",
            "MATCH ()-[r {code: 'c5'}]->() SET r.code = 'C1'",
            LINK(6, "x"),
        ),
    ],
    ids=["update", "new label", "whole label", "type", "neighbours", "pattern", "edge update"],
)
@pytest.mark.full
def test_only_a_write_that_changes_the_matches_waits(statement, matching, unrelated):
    async def scenario(world):
        await with_users(world)
        items = "MATCH (u:User) CREATE (u)-[:OWNS {code: 'c' + u.id}]->(:Item {id: u.id})"
        await cypher(world.nodes[0], items)
        holder = await lapsed(world.nodes[0], statement)
        await only_the_match_waits(world, holder, matching, unrelated)

    play(1, scenario)


@pytest.mark.parametrize("statement", [UPDATE, "MATCH (u:User {name: 'U1'}) RETURN count(*)"])
@pytest.mark.full
def test_a_search_after_the_lapse_is_protected_too(statement):
    async def scenario(world):
        await with_users(world)
        holder = await lapsed(world.nodes[0], UPDATE.replace("u1", "u2"))
        await holder.run(statement)
        await only_the_match_waits(world, holder, MATCHING, UNRELATED)

    play(1, scenario)


@pytest.mark.full
def test_an_update_passes_a_statement_that_does_not_use_its_property():
    async def scenario(world):
        await with_users(world)
        holder = await lapsed(world.nodes[0])
        await holder.run("MATCH (u:User) RETURN count(*)")
        await only_the_match_waits(world, holder, UNRELATED, RENAME(6, "new"))

    play(1, scenario)


@pytest.mark.full
def test_a_ranking_commits_beside_a_stream_of_unrelated_inserts():
    async def scenario(world):
        await with_users(world)
        holder = await lapsed(
            world.nodes[0], UPDATE.replace("SET", "WITH u ORDER BY u.id LIMIT 1 SET")
        )
        await without_waiting(cypher(world.nodes[1], UNRELATED))
        committed = asyncio.ensure_future(holder.commit())
        while not committed.done():
            await asyncio.gather(*(cypher(node, UNRELATED) for node in world.nodes))
        await committed

    play(1, scenario)


@pytest.mark.full
@pytest.mark.parametrize("hops", ["-[:KNOWS]->()", "-[:KNOWS*2]->(:Item)"])
def test_a_change_to_a_node_on_a_matched_path_waits(hops):
    async def scenario(world):
        await with_users(world)
        path = "MATCH (a:User {id: 1}), (b:User {id: 5}) CREATE (a)-[:KNOWS]->(b)-[:KNOWS]->(:Item)"
        await cypher(world.nodes[0], path)
        holder = await lapsed(
            world.nodes[0],
            f"MATCH (u:User) WHERE u.id % 500 = 1 WITH u LIMIT 5 MATCH p = (u){hops} "
            "SET u.n = 2 RETURN [x IN nodes(p) | x.name]",
        )
        await only_the_match_waits(world, holder, RENAME(5, "new"), UNRELATED)

    play(1, scenario)


@pytest.mark.parametrize("bound", ["STATEMENTS_MAX", "PARAMETER_BYTES_MAX", "WORK_MAX"])
@pytest.mark.full
def test_beyond_a_bound_the_whole_label_waits(bound, monkeypatch):
    async def scenario(world):
        await with_users(world)
        holder = await lapsed(world.nodes[0], UPDATE.replace("'u1'", "$name"), name="u1")
        await only_the_match_waits(world, holder, UNRELATED, "CREATE (:Audit)")

    monkeypatch.setattr(precision, bound, 0)
    play(1, scenario)


@either_policy
def test_an_insert_passes_an_idle_holder(config):
    async def scenario(world):
        await with_users(world)
        await lapsed(world.nodes[0])
        await asyncio.wait_for(cypher(world.nodes[1], MATCHING), IDLE_S)

    play(1, scenario, config=config)


@either_policy
@pytest.mark.parametrize("timeout_ms", [400, 2_000])
@pytest.mark.full
def test_an_insert_with_a_short_timeout_passes_all_holders(timeout_ms, config):
    async def scenario(world):
        await with_users(world)
        for number, node in enumerate(world.nodes):
            await lapsed(node, f"MATCH (u:User) WHERE u.id IN [{number}, 900] SET u.n = 1")
        writer = Session(world.nodes[1], timeout_ms=timeout_ms)
        await writer.run("CREATE (:User {id: 900})")
        await writer.commit()

    play(1, scenario, config=config)


@either_policy
def test_an_insert_wins_a_deadlock_with_a_precision_lock(config):
    async def scenario(world):
        await with_users(world)
        node, other, _ = world.nodes
        await cypher(node, "CREATE (:Counter {n: 0})")
        count = "MATCH (c:Counter) SET c.n = c.n + 1 RETURN c.n"
        holder, writer = await lapsed(node), Session(other)
        await writer.run(count)
        await writer.run(MATCHING)
        committed = await waiting(writer.commit())
        async with asyncio.timeout(1):
            assert isinstance(await outcome_of(holder.run(count)), Conflict)
            await committed

    play(1, scenario, config=config)


@either_policy
@pytest.mark.full
def test_a_holder_replays_while_a_transaction_with_locks_waits_for_it(config):
    async def scenario(world):
        await with_users(world)
        node, other, third = world.nodes
        holder, writer = await lapsed(node), Session(other)
        await cypher(third, UNRELATED)
        await writer.run(RENAME(5, "U1"))
        committed = await waiting(writer.commit(), 1)
        await holder.commit()
        await committed

    play(1, scenario, config=config)
