"""Tests of search indexes under random faults, and of their saved copies and memory budget.

The schedules for their rules run with their mutants (``mutants/of_search.py``).
"""

import asyncio
import gc
import weakref
from dataclasses import replace

import pytest

from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.cluster import KotobaCluster
from cluster_core.coordinator.derived.search import local_index, upkeep
from cluster_core.coordinator.derived.search.local_index import LocalIndex
from cluster_core.coordinator.derived.version_source import VersionSource
from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.errors import TooLarge
from cluster_core.search import vector_space
from cluster_core.search.text import ANALYZERS
from tests.simulation.clients.search import INDEXES
from tests.simulation.harness.pair import Pair
from tests.simulation.runs import run
from tests.simulation.schedules.search import (
    SAVED_S,
    builds,
    cypher,
    indexed,
    play_searched,
    restart,
    searched,
)
from tests.simulation.schedules.standby import caught_up, come_to, insist
from tests.simulation.schedules.steps import AT_HOME_S, IDLE, held, replica_of, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

WORKLOAD = {"clients": 1, "bank_clients": 0, "search_clients": 3}


@pytest.mark.parametrize(("seed", "nodes"), [(2, 3), (1, 5)])
def test_searches_agree_with_scans_whatever_fails(seed, nodes):
    assert run(seed, nodes=nodes, seconds=2, **WORKLOAD).searches > 5


def test_a_seed_determines_a_run_with_searches():
    first, second = (run(3, seconds=0.7, **WORKLOAD) for _ in range(2))
    assert first.searches > 0
    assert first.world.fingerprint() == second.world.fingerprint()


def test_a_restarted_server_advances_its_saved_copy_and_a_drop_removes_it():
    async def scenario(world):
        node, other, _ = await indexed(world)
        await node.crash()
        await cypher(other, "MATCH (d {v: [1]}) SET d.v = [4]")
        await restart(world, node)
        assert (await searched(node), builds(node)) == ([2, 3, 4], 0)
        await cypher(other, "DROP INDEX near")
        with pytest.raises(ProcedureCallFailed):
            await searched(node)
        await asyncio.sleep(SAVED_S)
        assert not any(it.search_folder.exists() for it in world.nodes)
        assert not node.cluster.node.default.searches.local

    play_searched(scenario, 0)


def test_an_idle_server_reads_no_versions_and_a_busy_one_follows_unasked():
    async def scenario(world):
        node, other, _ = await indexed(world)
        with held(VersionSource, "_read") as calls:
            await asyncio.sleep(SAVED_S)
            assert (await searched(node), calls) == ([1, 2, 3], [])
        await cypher(other, "CREATE (:Doc {v: [4]})")
        await asyncio.sleep(SAVED_S)
        with held(VersionSource, "_read") as calls:
            assert (await searched(node), calls) == ([1, 2, 3, 4], [])

    play_searched(scenario, 0)


def test_a_query_that_the_index_refuses_fails_the_procedure():
    async def scenario(world):
        (node,) = await indexed(world)
        with pytest.raises(ProcedureCallFailed, match="query vector"):
            await cypher(node, "CALL db.index.vector.queryNodes('near', 1, 'text')")

    play_searched(scenario, 0, nodes=1)


def test_a_copy_that_was_saved_before_its_graph_was_built_is_saved_again(monkeypatch):
    async def scenario(world):
        (node,) = await indexed(world)
        assert not any(node.search_folder.rglob("*.usearch"))
        monkeypatch.setattr(vector_space, "_GRAPH_FROM_US", -1)
        await asyncio.sleep(SAVED_S)
        assert any(node.search_folder.rglob("*.usearch"))

    play_searched(scenario, 0, nodes=1)


def test_an_index_beyond_the_budget_fails_until_there_is_room():
    async def scenario(world):
        (node,) = await indexed(world)
        await cypher(node, "UNWIND range(1, 150) AS x CREATE (:Big {v: range(x, x + 999)})")
        await cypher(node, "CREATE VECTOR INDEX big FOR (n:Big) ON n.v")
        search = "CALL db.index.vector.queryNodes('big', 1, range(1, 1000))"
        with pytest.raises(TooLarge, match="search_index_bytes_max"):
            await cypher(node, search)
        shown = await cypher(node, "SHOW INDEXES YIELD state, failureMessage")
        assert [state for state, _ in shown.rows] == ["FAILED", "ONLINE"]
        assert "does not fit" in shown.rows[0][1]
        await asyncio.sleep(SAVED_S)
        assert "search_index_too_large" in [it.code for it in await node.ask(KotobaCluster.issues)]
        assert await searched(node) == [1, 2, 3]
        await cypher(node, "MATCH (n:Big) WHERE n.v[0] > 1 DELETE n")
        await asyncio.sleep(2 * SAVED_S)
        assert len((await cypher(node, search)).rows) == 1
        assert node.cluster.node.search_metrics.too_large == 0

    storage = replace(IDLE.storage, search_index_bytes_max=500_000)
    play_searched(scenario, 0, nodes=1, config=replace(IDLE, storage=storage))


WORDS = "CALL db.index.fulltext.queryNodes('words', $word) YIELD node RETURN count(node)"


def contents(node):
    return [index.current for index in node.cluster.node.default.searches.local.values()]


@pytest.mark.full
def test_busy_indexes_are_renewed_at_different_times_and_no_search_waits(monkeypatch):
    async def scenario(world):
        writer, *_ = await indexed(world, "[0]")
        await cypher(writer, INDEXES["words"])
        await asyncio.sleep(SAVED_S)
        first, renewed_at = [contents(node) for node in world.nodes], {}
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(LocalIndex, "discard", lambda _: pytest.fail("an index was discarded"))
            for x in range(1, 80):
                await cypher(
                    writer, "MATCH (d:Doc) SET d = {v: [$x], text: 'w' + $x}", **given(x=x)
                )
                for at, node in enumerate(world.nodes):
                    assert await searched(node) == [x]
                    assert (await cypher(node, WORDS, **given(word=f"w{x}"))).rows == [[1]]
                    for kind, content in enumerate(contents(node)):
                        if content is not first[at][kind]:
                            renewed_at.setdefault((kind, at), x)
                if len(renewed_at) == 6:
                    break
                await asyncio.sleep(0.3)
        assert all(len({renewed_at[kind, at] for at in range(3)}) > 1 for kind in range(2))
        assert all(it.rows.count < x - 20 for node in world.nodes for it in contents(node))

    monkeypatch.setattr(local_index, "RELEASED_ROWS_MIN", 15)
    play_searched(scenario, 0, config=replace(IDLE, partition_count=1))


def given(**parameters):
    return {"parameters": parameters}


def test_a_renewal_catches_up_and_serves_recent_snapshots_when_it_takes_over():
    async def scenario(world):
        (node,) = await indexed(world)
        (old,) = contents(node)
        with pytest.MonkeyPatch.context() as patch:
            for module in (upkeep, local_index):
                patch.setattr(module, "RETAINED_MS", 5_000)
            with held(LocalIndex, "_catch_up") as calls:
                old.structure.is_stale = True
                await world.until(lambda: bool(calls), 10, "the renewal")
                past = (await cypher(node, "CREATE (:Doc {v: [4]})")).timestamp
                assert await searched(node) == [1, 2, 3, 4]
                assert any(node.search_folder.rglob("manifest"))
            await asyncio.sleep(3)
            assert contents(node) == [old]
            recent = (await cypher(node, "CREATE (:Doc {v: [5]})")).timestamp
            await cypher(node, "CREATE (:Doc {v: [6]})")
            await world.until(lambda: contents(node) != [old], 10, "the takeover")
            (new,), before = contents(node), builds(node)
            assert new.rows.live_count == 6
            assert await searched(node, as_of=recent) == [1, 2, 3, 4, 5]
            assert await searched(node, as_of=past) == [1, 2, 3, 4]
            assert builds(node) == before

    play_searched(scenario, 0, nodes=1)


async def with_a_saved_french_index(world):
    (node,) = world.nodes
    await settle(world, AT_HOME_S)
    await cypher(node, "CREATE (:Doc {text: 'Hôtel'})")
    options = "OPTIONS {indexConfig: {`fulltext.analyzer`: 'french'}}"
    await cypher(node, f"{INDEXES['words']} {options}")
    await asyncio.sleep(SAVED_S)
    return node


async def with_a_reduced_french_index(world):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(LocalIndex, "_reduces", True)
        return await with_a_saved_french_index(world)


def test_a_saved_index_of_an_earlier_analysis_is_rebuilt(monkeypatch):
    french = ANALYZERS["french"]

    async def scenario(world):
        node = await with_a_saved_french_index(world)
        assert (await cypher(node, WORDS, **given(word="hotel"))).rows == [[0]]
        assert any(node.search_folder.rglob("manifest"))
        await node.stop()
        monkeypatch.setitem(ANALYZERS, "french", french)
        await restart(world, node)
        assert (await cypher(node, WORDS, **given(word="hotel"))).rows == [[1]]
        assert builds(node) == 1

    monkeypatch.setitem(ANALYZERS, "french", replace(french, secondary=None, revision=0))
    play_searched(scenario, 0, nodes=1)


def test_a_stop_saves_a_renewal_that_waits_to_take_over(monkeypatch):
    async def scenario(world):
        node = await with_a_reduced_french_index(world)
        monkeypatch.setattr(local_index, "RETAINED_MS", 600_000)
        for rows in [[0]], [[1]]:
            await node.stop()
            await restart(world, node)
            assert (await cypher(node, WORDS, **given(word="hotel"))).rows == rows
            await asyncio.sleep(local_index.REPLACE_AFTER_S + SAVED_S)
        assert builds(node) == 0

    play_searched(scenario, 0, nodes=1)


def test_a_stop_does_not_wait_for_the_next_round_of_each_renewal(monkeypatch):
    async def scenario(world):
        (node,) = await indexed(world)
        for number in range(10):
            await cypher(node, f"CREATE FULLTEXT INDEX FOR (d:Doc) ON EACH [d.text{number}]")
        await asyncio.sleep(SAVED_S)
        monkeypatch.setattr(local_index, "RETAINED_MS", 600_000)
        monkeypatch.setattr(local_index, "CATCH_UP_EVERY_S", 60)
        before = builds(node)
        for content in (renewed := contents(node)):
            content.structure.is_stale = True
        await world.until(lambda: builds(node) == before + len(renewed), 20, "the renewals")
        now = asyncio.get_running_loop().time
        began = now()
        await node.stop()
        assert now() - began < 1

    play_searched(scenario, 0, nodes=1)


def test_a_reduced_index_answers_until_it_is_renewed():
    async def found(node):
        return [(await cypher(node, WORDS, **given(word=it))).rows for it in ("hôtel", "hotel")]

    async def scenario(world):
        node = await with_a_reduced_french_index(world)
        with held(LocalIndex, "_built") as calls:
            for count in (1, 2):  # a restart in between does not end the renewal
                await node.crash()
                await restart(world, node)
                await world.until(lambda count=count: len(calls) == count, 10, "the renewal")
                await cypher(node, "CREATE (:Doc {text: 'gare'})")
                await asyncio.sleep(SAVED_S)
                assert await found(node) == [[[1]], [[0]]]
        await asyncio.sleep(2 * SAVED_S)
        assert await found(node) == [[[1]], [[1]]]
        await node.crash()
        await restart(world, node)
        assert (await found(node), builds(node)) == ([[[1]], [[1]]], 0)

    play_searched(scenario, 0, nodes=1)


BIG_SEARCH = "CALL db.index.vector.queryNodes('big', 1, range(1, 1000)) YIELD node RETURN node.v[0]"
BIG_NODES = "UNWIND range(1, $count) AS x CREATE (:Big {v: [y IN range(x, x + 999) | toFloat(y)]})"


def play_within_budget(scenario):
    """Run ``scenario`` on one server, whose index takes two thirds of the budget."""

    async def prepared(world):
        (node,) = await indexed(world)
        await cypher(node, BIG_NODES, parameters={"count": 80})
        await cypher(node, "CREATE VECTOR INDEX big FOR (n:Big) ON n.v")
        await asyncio.sleep(SAVED_S)
        await scenario(node)

    storage = replace(IDLE.storage, search_index_bytes_max=500_000)
    play_searched(prepared, 0, nodes=1, config=replace(IDLE, storage=storage))


@pytest.mark.parametrize("is_upgraded", [True, False])
def test_an_index_without_room_for_its_second_stemmer_answers_without_it(monkeypatch, is_upgraded):
    french = ANALYZERS["french"]

    async def found(node):
        return [(await cypher(node, WORDS, **given(word=it))).rows for it in ("hôtel", "hotel")]

    async def scenario(node):
        texts = "UNWIND range(1, 310) AS i CREATE (:Doc {text: 'Hôtel w' + i})"
        await cypher(node, texts)
        options = "OPTIONS {indexConfig: {`fulltext.analyzer`: 'french'}}"
        await cypher(node, f"{INDEXES['words']} {options}")
        await asyncio.sleep(SAVED_S)
        assert await found(node) == [[[310]], [[0]]]
        monkeypatch.setitem(ANALYZERS, "french", french)
        await node.crash()
        await restart(node.world, node)
        await asyncio.sleep(local_index.REPLACE_AFTER_S + 2 * SAVED_S)
        assert (await found(node), builds(node)) == ([[[310]], [[0]]], int(is_upgraded))
        await cypher(node, "DROP INDEX big")
        await asyncio.sleep(local_index.REPLACE_AFTER_S + local_index.RETAINED_MS / 1000 + SAVED_S)
        assert await found(node) == [[[310]], [[310]]]

    if is_upgraded:
        monkeypatch.setitem(ANALYZERS, "french", replace(french, secondary=None, revision=0))
    play_within_budget(scenario)


def test_updates_of_other_properties_take_nothing_from_the_budget():
    async def scenario(node):
        before = builds(node)
        await cypher(node, "MATCH (n:Big) SET n.seen = true")
        assert ((await cypher(node, BIG_SEARCH)).rows, builds(node)) == ([[1]], before)

    play_within_budget(scenario)


def test_an_index_is_rebuilt_if_it_fits_only_without_its_ended_rows():
    async def scenario(node):
        await cypher(node, "MATCH (n:Big) SET n.v = [x IN n.v | x + 1]")
        assert (await cypher(node, BIG_SEARCH)).rows == [[2]]

    play_within_budget(scenario)


def test_an_index_gives_way_to_its_renewal_if_both_do_not_fit():
    async def scenario(node):
        contents(node)[1].structure.is_stale = True
        await asyncio.sleep(local_index.REPLACE_AFTER_S + 2 * SAVED_S)
        assert not contents(node)[1].structure.is_stale
        assert (await cypher(node, BIG_SEARCH)).rows == [[1]]

    play_within_budget(scenario)


def test_the_index_of_an_old_snapshot_gives_way_to_the_current_one():
    async def scenario(node):
        past = (await cypher(node, "MATCH (n:Big) WHERE n.v[0] > 55 DELETE n")).timestamp
        await cypher(node, "MATCH (n:Big) WHERE n.v[0] < 26 DELETE n")
        await cypher(node, "DROP INDEX big")
        await cypher(node, "CREATE VECTOR INDEX big FOR (n:Big) ON n.v")
        await asyncio.sleep(SAVED_S)
        assert (await cypher(node, BIG_SEARCH, as_of=past)).rows == [[1]]
        before = builds(node)
        await cypher(node, BIG_NODES, parameters={"count": 45})
        assert ((await cypher(node, BIG_SEARCH)).rows, builds(node)) == ([[1]], before)
        await asyncio.sleep(SAVED_S)
        assert node.cluster.node.search_metrics.size_bytes <= 500_000

    play_within_budget(scenario)


def test_a_failed_build_frees_its_memory(monkeypatch):
    structures, new_structure = weakref.WeakSet(), local_index.new_structure

    def recorded(definition, **how):
        structures.add(structure := new_structure(definition, **how))
        return structure

    async def scenario(node):
        monkeypatch.setattr(local_index, "new_structure", recorded)
        await cypher(node, "CREATE FULLTEXT INDEX words FOR (n:Text) ON EACH [n.t]")
        words = " ".join(map(str, range(5_000)))
        await cypher(node, "CREATE (:Text {t: $t})", parameters={"t": words})
        with pytest.raises(TooLarge):
            await cypher(node, "CALL db.index.fulltext.queryNodes('words', '1')")
        await asyncio.sleep(0.1)
        gc.collect()
        assert not structures

    play_within_budget(scenario)


def test_a_saved_copy_beyond_the_budget_does_not_outlast_its_data():
    async def scenario(node):
        await node.stop()
        storage = replace(IDLE.storage, search_index_bytes_max=100_000)
        node.world.config = replace(IDLE, storage=storage)
        await restart(node.world, node)
        with pytest.raises(TooLarge):
            await cypher(node, BIG_SEARCH)
        await cypher(node, "MATCH (n:Big) WHERE n.v[0] > 1 DELETE n")
        await asyncio.sleep(2 * SAVED_S)
        assert (await cypher(node, BIG_SEARCH)).rows == [[1]]

    play_within_budget(scenario)


def test_an_index_outlives_a_replica_that_catches_up_by_snapshot():
    async def scenario(world):
        other, _, node = await indexed(world)
        before, replicas = builds(node), dict(node.cluster.node.host.replicas)
        paused = asyncio.create_task(node.pause(20))
        await asyncio.sleep(5)
        await cypher(other, "MATCH (d {v: [1]}) SET d.v = [4]")
        for _ in range(20):
            await cypher(other, "CREATE (:Filler {v: range(1, 999)})")
        await paused
        await settle(world, SAVED_S)
        assert replica_of(node, 1) is not replicas[1]
        assert (await searched(node), builds(node)) == ([2, 3, 4], before)

    play_searched(scenario, 0, config=replace(IDLE, partition_count=1))


def test_a_small_index_is_online_when_it_is_created_and_is_freed_however_soon_it_is_dropped():
    async def scenario(world):
        node, *_ = world.nodes
        await settle(world, AT_HOME_S)
        with pytest.MonkeyPatch.context() as patch:  # the catalog's next tick comes too late
            patch.setattr(IndexTable, "_advance", lambda _: asyncio.sleep(SAVED_S))
            await asyncio.sleep(SAVED_S / 2)
            await cypher(node, INDEXES["near"])
            assert (await cypher(node, "SHOW INDEXES YIELD state")).rows == [["ONLINE"]]
            await cypher(node, "DROP INDEX near")
        await asyncio.sleep(2 * SAVED_S)
        assert not node.cluster.node.default.searches.local

    play_searched(scenario, 0)


def test_a_standby_copies_the_definitions_and_searches_before_and_after_its_promotion():
    async def scenario(world):
        pair = Pair(world)
        standby, node = pair.second, pair.second.nodes[0]
        standby.start_all()
        primary, *_ = await indexed(world)
        await standby.until_ready()
        await insist(standby, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
        await caught_up(world, standby)
        await cypher(primary, INDEXES["quotes"])
        await cypher(primary, "CREATE (:Doc {v: [4]})")
        await asyncio.sleep(SAVED_S)
        await caught_up(world, standby)
        await asyncio.sleep(SAVED_S)
        assert await searched(node) == [1, 2, 3, 4]
        await insist(standby, KotobaCluster.promote)
        await come_to(standby, "open")
        await cypher(node, "MATCH (d {v: [1]}) DELETE d")
        assert await searched(node) == [2, 3, 4]
        shown = "SHOW INDEXES YIELD createStatement"
        assert (await cypher(node, shown)).rows == (await cypher(primary, shown)).rows

    play_searched(scenario, 0, config=replace(IDLE, partition_count=2))
