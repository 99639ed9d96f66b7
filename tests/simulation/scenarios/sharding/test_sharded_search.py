"""Tests of sharded search on clusters with more servers than replicas."""

import asyncio
from dataclasses import replace

import numpy as np
import pytest

from cluster_core.coordinator.derived import sharding
from cluster_core.coordinator.derived.search import local_index, sharded
from cluster_core.coordinator.derived.search.indexes import SearchIndexes
from cluster_core.coordinator.derived.search.local_index import LocalIndex
from cluster_core.coordinator.derived.search.local_searcher import LocalSearcher
from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.errors import KotobaError, OutcomeUnknown, Terminated, TooLarge, Unavailable
from cluster_core.search import vector_space
from cluster_core.search.text import structure as text_structure
from cluster_core.search.vector_graph import Graph
from tests.simulation.clients.search import INDEXES
from tests.simulation.harness.forced_sharding import set_sharded
from tests.simulation.runs import run
from tests.simulation.schedules import search as schedules
from tests.simulation.schedules.documents import CONFIG, filled, matching
from tests.simulation.schedules.search import SAVED_S, builds, cypher, play_searched, restart
from tests.simulation.schedules.steps import AT_HOME_S, IDLE, held, named, settle, table_of

pytestmark = [pytest.mark.simulation, pytest.mark.slow, pytest.mark.full]

TEXTS = [
    "w0",
    "w1 w7 w20",
    '"w0 w1"~2',
    "+w2 -w3 w1*",
    "w11~1^3 w4",
    "x1~2",
    "/w2./",
    "absent",
    "*:*",
]
REPLACED_S = local_index.REPLACE_AFTER_S + 2 * SAVED_S
NEAR = "CALL db.index.vector.queryNodes('near', $k, $v) YIELD node, score RETURN node.x, score"
RUNNING = (
    "SHOW TRANSACTIONS YIELD transactionId, currentQuery "
    "WHERE currentQuery STARTS WITH 'CALL' RETURN transactionId"
)
OWN_WRITES = (
    "MATCH (a:Doc {x: 1}), (b:Doc {x: 2}) SET a.text = 'w0 w0 new' DETACH DELETE b "
    "CREATE (:Doc {x: -1, text: 'w1 w0'})"
)


@pytest.fixture
def forced(monkeypatch):
    set_sharded(monkeypatch)


def ranked(rows):
    """Return the hits in an order that does not depend on ties."""
    scores = [score for _, score in rows]
    assert scores == sorted(scores, reverse=True)
    return sorted(rows)


async def hits(node, statement=None, *, how=(), **parameters):
    parameters = parameters or {"text": "w0 w3"}
    result = await cypher(node, statement or matching(), parameters=parameters, **dict(how))
    return ranked(result.rows)


async def after_own_writes(cluster):
    transaction = cluster.begin_cypher()
    await transaction.run(OWN_WRITES)
    result = await transaction.run(matching(), {"text": "w0 w1 new"})
    transaction.rollback()
    return ranked(result.rows)


async def answers(node):
    found = [await hits(node, matching(), text=text) for text in TEXTS]
    found.append(await hits(node, matching("relationship"), text=TEXTS[1]))
    found.append(await hits(node, matching(options="{skip: 2, limit: 3}"), text=TEXTS[1]))
    found.append(await hits(node, NEAR, k=7, v=[0, 0.5, 1]))
    found.append(await hits(node, NEAR, k=2**62, v=[1, 1, 1]))
    found.append(await node.ask(after_own_writes))
    found.append((await node.ask(lambda it: it.search("words", text="w5 w9", limit=3))).hits)
    return found


def contents(node):
    return [index.current for index in node.cluster.node.default.searches.local.values()]


def own_partitions(node):
    groups = node.world.groups[1:]
    return {group - 1 for group in groups if node.name in table_of(node, group).nodes}


def follows_its_replicas(node):
    return all(it is not None and it.held == own_partitions(node) for it in contents(node))


async def move_all_replicas(world, partition):
    """Move a partition to the servers that have no replica of it."""
    node = world.nodes[0]
    others = [it.name for it in world.nodes if partition not in own_partitions(it)]
    await node.ask(lambda cluster: cluster.change_replicas(partition, others))

    def has_moved():
        tables = [table_of(it, partition + 1) for it in world.nodes]
        return all(set(table.members.values()) == set(others) for table in tables)

    await world.until(has_moved, 20, "the move")


def test_holders_filter_before_the_limit_also_from_their_saved_copies(forced):
    search = (
        "MATCH (d:Doc) SEARCH d IN (VECTOR INDEX some FOR $v WHERE d.x >= 50 LIMIT 7) RETURN d.x"
    )

    async def scenario(world):
        vectors = await filled(world, names=())
        await cypher(world.nodes[0], "CREATE VECTOR INDEX some FOR (d:Doc) ON d.v WITH [d.x]")
        await asyncio.sleep(SAVED_S)
        for node in world.nodes:
            await node.crash()
            await restart(world, node)
        cosines = vectors[50:, 0] / np.linalg.norm(vectors[50:], axis=1)
        expected = [[50 + at] for at in np.argsort(-cosines)[:7].tolist()]
        for node in world.nodes:
            assert (await cypher(node, search, parameters={"v": [1, 0, 0]})).rows == expected
            assert (builds(node), follows_its_replicas(node)) == (0, True)

    play_searched(scenario, 0, nodes=6, config=CONFIG)


def test_scores_equal_the_unsharded_ones_for_any_placement(monkeypatch):
    async def scenario(world):
        await filled(world)
        first, second, *_, last = world.nodes
        expected = await answers(first)
        assert len(expected[0]) > 2 * 16, "it takes a second page"
        set_sharded(monkeypatch)
        await asyncio.sleep(REPLACED_S)
        assert all(map(follows_its_replicas, world.nodes))
        for name in range(len(INDEXES)):
            assert sum(contents(node)[name].rows.live_count for node in world.nodes) == 3 * 60
        assert all(0 < contents(node)[0].rows.live_count < 60 for node in world.nodes)
        assert await answers(first) == expected
        await move_all_replicas(world, 0)
        assert await answers(second) == expected
        await last.crash()
        assert await answers(first) == expected

    monkeypatch.setattr(text_structure, "ALIGN_CHARACTERS", 100)
    monkeypatch.setattr(text_structure, "MIN_BACKLOG", 1)
    play_searched(scenario, 0, nodes=6, config=CONFIG)


def test_a_profile_shows_the_holders_hits_and_bytes(monkeypatch):
    async def searched(node, statement, **parameters):
        plan = (await cypher(node, f"PROFILE {statement}", parameters=parameters)).plan
        return [(it.details, it.rows) for it in plan.children if it.name == "Search"]

    async def scenario(world):
        await filled(world, names=["near", "words"])
        node = world.nodes[0]
        assert await searched(node, NEAR, k=60, v=[0, 0, 1]) == []
        set_sharded(monkeypatch)
        await asyncio.sleep(REPLACED_S)
        holders = sorted(node.cluster.node.default.sharding.holders(world.partitions))
        source = f"from {', '.join(holders)}"
        assert await searched(node, NEAR, k=60, v=[0, 0, 1]) == [(f"{source}: {60 * 16} bytes", 60)]
        ((details, rows),) = await searched(node, matching(options="{limit: 1}"), text="w0")
        assert (details.partition(":")[0], rows) == (source, len(holders))
        assert int(details.split()[-2]) > 16 * rows, "the statistics count too"

    play_searched(scenario, 0, nodes=4, config=CONFIG)


def test_a_query_may_have_a_lone_surrogate(monkeypatch):
    async def scenario(world):
        await filled(world, names=["words"])
        expected = await hits(world.nodes[0], text="w0 \ud800")
        set_sharded(monkeypatch)
        await asyncio.sleep(REPLACED_S)
        assert follows_its_replicas(world.nodes[0])
        assert await hits(world.nodes[0], text="w0 \ud800") == expected != []

    play_searched(scenario, 0, config=CONFIG)


def test_the_graphs_of_the_holders_find_the_nearest_vectors(forced, monkeypatch):
    async def scenario(world):
        vectors, found = await filled(world, 1_500, 16, ["near"]), 0
        for query in np.random.default_rng(1).normal(size=(20, 16)):
            nearest = np.argsort(((vectors - query) ** 2).sum(axis=1))[:10]
            rows = await hits(world.nodes[0], NEAR, k=10, v=query.tolist())
            found += len({x for x, _ in rows} & set(nearest.tolist()))
        assert len(searched) >= 20 * 3
        assert found >= 0.95 * 200

    searched, nearest = [], Graph.nearest
    monkeypatch.setattr(vector_space, "_GRAPH_FROM_US", -1)
    monkeypatch.setattr(Graph, "cost", lambda *_: 0)
    monkeypatch.setattr(Graph, "nearest", lambda *it: searched.append(1) or nearest(*it))
    play_searched(scenario, 0, nodes=6, config=CONFIG)


@pytest.mark.parametrize("step", ["counts", "best"])
@pytest.mark.parametrize("fault", ["death", "pause", "move"])
def test_a_search_outlasts_a_fault_in_either_round(forced, step, fault):
    async def scenario(world):
        await filled(world, names=["words"])
        node, expected = world.nodes[0], await hits(world.nodes[0])
        holders = node.cluster.node.default.sharding.holders(world.partitions)
        victim = named(world, max(holders))
        with held(LocalSearcher, step) as calls:
            search = asyncio.create_task(hits(node, how={"timeout_ms": 30_000}))
            await world.until(lambda: len(calls) == len(holders), 1, "all holders are asked")
            if fault == "death":
                await victim.crash()
            elif fault == "move":
                await move_all_replicas(world, holders[victim.name][0])
            assert not search.done()
        if fault == "pause":
            await victim.pause(10)
            assert search.done()
        assert await search == expected

    play_searched(scenario, 0, nodes=6, config=CONFIG)


@pytest.mark.full
@pytest.mark.parametrize("step", ["counts", "best"])
@pytest.mark.parametrize("wakes", [False, True])
def test_a_search_goes_on_without_a_holder_that_hangs(forced, step, wakes):
    async def scenario(world):
        await filled(world, names=["words"])
        node, expected = world.nodes[0], await hits(world.nodes[0])
        count = len(node.cluster.node.default.sharding.holders(world.partitions))
        with held(LocalSearcher, step) as calls:
            search = asyncio.create_task(hits(node, how={"timeout_ms": 6_000}))
            await world.until(lambda: len(calls) == count, 1, "all holders are asked")
            for call in calls[1:]:
                call.set()
            await world.until(lambda: len(calls) > count, 4, "another replica is asked")
            hung = None if wakes else calls.pop(0)
        assert await search == expected
        assert wakes or not hung.is_set()

    play_searched(scenario, 0, nodes=6, config=CONFIG)


def test_old_content_serves_while_its_replacement_is_built_and_a_new_holder_is_awaited(forced):
    async def scenario(world):
        await filled(world, names=["words"])
        node, expected = world.nodes[0], await hits(world.nodes[0])
        with held(LocalIndex, "_built") as calls:
            source, *_ = (it for it in world.nodes if 0 in own_partitions(it))
            target, *_ = (it for it in world.nodes if 0 not in own_partitions(it))
            await node.ask(lambda it: it.move_partition(0, source.name, target.name))
            await world.until(lambda: len(calls) == 2, 20, "two replacements")
            assert await hits(node) == expected
            await node.ask(lambda it: it.move_partition(0, target.name, source.name))
            await asyncio.sleep(SAVED_S)
            await move_all_replicas(world, 0)
            with pytest.raises(KotobaError, match=r"time|not yet indexed"):
                await hits(node, how={"timeout_ms": 500})
            search = asyncio.create_task(hits(node, how={"timeout_ms": 30_000}))
        assert await search == expected
        await world.until(lambda: all(map(follows_its_replicas, world.nodes)), 30, "replacement")

    play_searched(scenario, 0, nodes=6, config=CONFIG)


def test_holders_stop_when_the_statement_ends_and_a_drop_ends_the_wait_for_them(forced):
    async def scenario(world):
        await filled(world, names=["words"])
        node, other, *_ = world.nodes
        with held(LocalSearcher, "best") as calls:
            search = asyncio.create_task(hits(node, how={"timeout_ms": 30_000}))
            await world.until(lambda: len(calls) == 6, 1, "all holders are asked")
            (running,) = (await cypher(node, RUNNING)).rows
            await cypher(node, "TERMINATE TRANSACTIONS $ids", parameters={"ids": running})
            with pytest.raises(Terminated):
                await search
            rows = [contents(it)[0].rows for it in world.nodes]
            await world.until(lambda: not any(it._readers for it in rows), 0.5, "no row is pinned")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(SearchIndexes, "by_id", refuse)
            search = asyncio.create_task(hits(node, how={"timeout_ms": 30_000}))
            await asyncio.sleep(SAVED_S)
            await cypher(other, "DROP INDEX words")
            await world.until(search.done, 5, "the search ends")
        with pytest.raises((Unavailable, ProcedureCallFailed), match=r"closed|no such"):
            await search

    def refuse(*_):
        raise Unavailable("not yet")

    play_searched(scenario, 0, nodes=6, config=CONFIG)


def test_the_timeout_and_the_memory_limit_of_a_statement_end_its_search(forced):
    async def scenario(world):
        await filled(world, names=["near"])
        node, rows = world.nodes[0], [contents(it)[0].rows for it in world.nodes]
        with held(LocalSearcher, "best") as calls:
            with pytest.raises(OutcomeUnknown, match="timeout_ms"):
                await hits(node, NEAR, how={"timeout_ms": 500}, k=1, v=[0, 0, 0])
            assert len(calls) == len(world.nodes)
            await world.until(lambda: not any(it._readers for it in rows), 0.5, "no row is pinned")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(sharded, "_HIT_BYTES", CONFIG.limits.cypher_memory_bytes_max // 30)
            assert len(await hits(node, NEAR, k=1, v=[0, 0, 0])) == 1
            with pytest.raises(TooLarge, match="too much memory"):
                await hits(node, NEAR, k=60, v=[0, 0, 0])

    play_searched(scenario, 0, nodes=4, config=CONFIG)


def test_an_answer_with_too_many_hits_is_refused(forced, monkeypatch):
    async def scenario(world):
        await filled(world, names=["near"])
        assert len(await hits(world.nodes[0], NEAR, k=3, v=[0, 0, 0])) == 3
        with pytest.raises(TooLarge, match="at most 3 hits"):
            await hits(world.nodes[0], NEAR, k=60, v=[0, 0, 0])

    monkeypatch.setattr(sharded, "ANSWER_HITS_MAX", 3)
    play_searched(scenario, 0, nodes=4, config=CONFIG)


def test_a_second_database_is_searched_through_a_server_without_a_replica_of_it(forced):
    async def scenario(world):
        world.use_tenant(1)
        await settle(world, AT_HOME_S)
        await world.create_tenant()
        await cypher(world.nodes[0], "UNWIND [1, 2] AS x CREATE (:Doc {v: [x]})")
        await cypher(world.nodes[0], INDEXES["near"])
        assert [await schedules.searched(node) for node in world.nodes] == [[1, 2]] * 5

    play_searched(scenario, 0, nodes=5)


def limited(bytes_max):
    return replace(CONFIG, storage=replace(IDLE.storage, search_index_bytes_max=bytes_max))


def test_an_index_beyond_the_budget_is_sharded_until_it_has_shrunk():
    async def scenario(world):
        vectors = await filled(world, 150, 1_000, ["near"])
        node, query = world.nodes[0], vectors[5].tolist()
        assert await hits(node, NEAR, k=1, v=query) == [[5, 1.0]]
        assert all(map(follows_its_replicas, world.nodes))
        assert (await cypher(node, "SHOW INDEXES YIELD state")).rows == [["ONLINE"]]
        await asyncio.sleep(SAVED_S)
        await node.crash()
        await restart(world, node)
        await asyncio.sleep(REPLACED_S)
        assert (follows_its_replicas(node), builds(node)) == (True, 0)

        await cypher(node, "MATCH (d:Doc) WHERE d.x > 9 DELETE d")
        await cypher(node, "DROP INDEX near")
        await cypher(node, INDEXES["near"])
        await asyncio.sleep(2 * REPLACED_S)
        assert [it.held for node in world.nodes for it in contents(node)] == [None] * 6
        assert await hits(node, NEAR, k=1, v=query) == [[5, 1.0]]

    play_searched(scenario, 0, nodes=6, config=limited(550_000))


def test_a_whole_index_gives_way_to_its_replacement_if_both_do_not_fit(monkeypatch):
    async def scenario(world):
        vectors = await filled(world, 120, 1_000, ["near"])
        metrics = [node.cluster.node.search_metrics for node in world.nodes]
        whole = metrics[0].size_bytes
        assert [it.held for node in world.nodes for it in contents(node)] == [None] * 6
        set_sharded(monkeypatch)
        while not all(map(follows_its_replicas, world.nodes)):
            assert await hits(world.nodes[0], NEAR, k=1, v=vectors[5].tolist()) == [[5, 1.0]]
            assert all(it.size_bytes <= 550_000 and not it.too_large for it in metrics)
            await asyncio.sleep(0.2)
        await asyncio.sleep(SAVED_S)
        assert sum(it.size_bytes for it in metrics) < 3.1 * whole

    play_searched(scenario, 0, nodes=6, config=limited(550_000))


def test_a_server_with_empty_partitions_does_not_try_the_whole_index_again():
    async def scenario(world):
        await filled(world, 30, 1_000, ["near"], is_spread=False)
        node = next(it for it in world.nodes if contents(it)[0])
        (content,) = contents(node)
        assert (content.held, content.rows.count) == (own_partitions(node), 0)
        await asyncio.sleep(2 * REPLACED_S)
        assert contents(node) == [content]

    play_searched(scenario, 0, nodes=6, config=limited(50_000))


def test_a_search_fails_if_no_replica_has_room_for_its_share():
    async def scenario(world):
        vectors = await filled(world, 60, 1_000, ["near"])
        with pytest.raises(TooLarge, match="search_index_bytes_max"):
            await hits(world.nodes[0], NEAR, k=1, v=vectors[0].tolist())

    play_searched(scenario, 0, nodes=6, config=limited(20_000))


def searches_of(node):
    return node.cluster.node.default.searches


def test_a_search_may_be_retried_while_the_only_replica_with_room_is_down(forced):
    async def scenario(world):
        await filled(world, names=["words"])
        *full, last = (it for it in world.nodes if 0 in own_partitions(it))
        node = next(it for it in world.nodes if it not in (*full, last))
        expected = await hits(node)
        for server in full:
            searches_of(server)._memory._bytes_max = 1
            searches_of(server)._evict()
        assert await hits(node) == expected
        await last.crash()
        await asyncio.sleep(AT_HOME_S)
        names = ", ".join(it.name for it in full)
        with pytest.raises(Unavailable, match=f"has answered.*does not fit on {names}"):
            await hits(node, how={"timeout_ms": 2_000})
        search = asyncio.create_task(hits(node, how={"timeout_ms": 30_000}))
        await restart(world, last)
        assert await search == expected

    play_searched(scenario, 0, nodes=6, config=CONFIG)


def test_an_outdated_build_gives_way_to_the_shard_of_another_index(monkeypatch):
    async def stalling(self, content, changes):
        await apply(self, content, changes)
        if content.held is None and content.rows.count == 120:
            stalled.append(content)
            await proceed.wait()

    async def scenario(world):
        await filled(world, 120, 1_000, [])
        await cypher(world.nodes[0], INDEXES["near"])
        await world.until(lambda: len(stalled) == 6, 10, "whole indexes are almost built")
        set_sharded(monkeypatch)
        await cypher(world.nodes[0], INDEXES["words"])
        await asyncio.sleep(SAVED_S)
        assert all(contents(node)[1] is not None for node in world.nodes)
        proceed.set()
        await asyncio.sleep(SAVED_S)
        assert all(map(follows_its_replicas, world.nodes))

    apply, stalled, proceed = LocalIndex._apply, [], asyncio.Event()
    monkeypatch.setattr(LocalIndex, "_apply", stalling)
    play_searched(scenario, 0, nodes=6, config=limited(520_000))


def test_a_failed_index_is_built_as_soon_as_another_has_shrunk(monkeypatch):
    async def scenario(world):
        await filled(world, 20, 1_000, [])
        node = world.nodes[0]
        await cypher(node, "CREATE (:Note {text: $text})", parameters={"text": "word " * 20_000})
        await cypher(node, "CREATE FULLTEXT INDEX notes FOR (n:Note) ON EACH [n.text]")
        await cypher(node, INDEXES["near"])
        await asyncio.sleep(SAVED_S)
        with pytest.raises(TooLarge, match=r"more than the [\d,]+ bytes .* of 200,000"):
            await hits(node, NEAR, k=1, v=[1] * 1_000)
        await cypher(node, "MATCH (n:Note) DELETE n")
        await asyncio.sleep(2 * SAVED_S)
        assert None not in contents(node)

    monkeypatch.setattr(local_index, "TOO_LARGE_PAUSE", 1e12)
    monkeypatch.setattr(text_structure, "MIN_BACKLOG", 1)
    play_searched(scenario, 0, config=limited(200_000))


def test_a_slow_index_of_an_old_snapshot_that_does_not_fit_ends_the_search(forced, monkeypatch):
    async def slow(self, point, held, *, is_historic=False):
        if not is_historic:
            return await built(self, point, held)
        await asyncio.sleep(sharding.CATCH_UP_S + 0.5)  # outlasts the request that started it
        raise self.too_large(is_historic=True)

    async def scenario(world):
        await filled(world, names=["words"])
        node = world.nodes[0]
        old = (await cypher(node, "MATCH (d:Doc) SET d.text = 'old'")).timestamp
        await cypher(node, "MATCH (d:Doc) SET d.text = 'new'")
        await asyncio.sleep(2 * SAVED_S)
        with pytest.raises(TooLarge, match=r"no replica of .* old snapshot"):
            await hits(node, how={"as_of": old, "timeout_ms": 30_000})

    built = LocalIndex._built
    monkeypatch.setattr(LocalIndex, "_built", slow)
    play_searched(scenario, 0, nodes=4, config=CONFIG)


def test_a_whole_index_answers_for_the_partitions_of_a_server_that_is_sharded(monkeypatch):
    async def scenario(world):
        await filled(world, names=["words"])
        node, other, *_ = world.nodes
        expected = await hits(node)
        node.cluster.node.default.sharding.weigh("columns", 2, 1)
        await asyncio.sleep(REPLACED_S)
        assert (follows_its_replicas(node), contents(other)[0].held) == (True, None)
        assert [await hits(it) for it in (node, other, node)] == [expected] * 3

    monkeypatch.setattr(text_structure, "ALIGN_CHARACTERS", 100)
    play_searched(scenario, 0, nodes=6, config=CONFIG)


@pytest.mark.parametrize(
    "schedule",
    [
        schedules.search_after_each_change,
        schedules.search_own_writes,
        schedules.write_after_a_search,
    ],
)
def test_the_rules_of_visibility_hold(forced, schedule):
    play_searched(schedule, 0, nodes=5)


def test_searches_agree_with_scans_whatever_fails(forced):
    assert run(1, nodes=5, seconds=2, clients=1, bank_clients=0, search_clients=3).searches > 5
