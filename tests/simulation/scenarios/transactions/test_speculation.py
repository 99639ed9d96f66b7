"""Tests of small writes that first run on a closed snapshot."""

import asyncio

import pytest

from cluster_core.coordinator.read.snapshot_rounds import SnapshotRounds
from cluster_core.coordinator.statements.execution.speculation import SCANNED_MAX
from cluster_core.graph.model.cid import cid_text
from tests.simulation.harness.world import play
from tests.simulation.schedules import speculation
from tests.simulation.schedules.steps import at_home, leading

pytestmark = pytest.mark.simulation

COUNT = "UNWIND $ids AS id MATCH (c:Counter {id: id}) SET c.n = c.n + 1 RETURN sum(c.n)"


@pytest.mark.slow
@pytest.mark.parametrize("name", speculation.__all__)
def test_a_stale_snapshot_never_decides_the_outcome(name):
    play(1, getattr(speculation, name))


def count_up(monkeypatch, runs):
    """Increment the counters of each run. Return the sums, and the strong snapshots of each."""
    now, taken, sums, snapshots = SnapshotRounds.now, [], [], []
    monkeypatch.setattr(SnapshotRounds, "now", lambda *given: taken.append(1) or now(*given))

    async def scenario(world):
        async def run(text, **parameters):
            result = await world.nodes[0].ask(lambda it: it.execute_cypher(text, parameters))
            return result.rows

        await at_home(world)
        await run("CREATE CONSTRAINT FOR (c:Counter) REQUIRE c.id IS UNIQUE")
        await run("UNWIND range(0, $n) AS id CREATE (:Counter {id: id, n: 0})", n=2 * SCANNED_MAX)
        await asyncio.sleep(speculation.CLOSED_S)
        for ids in runs:
            taken.clear()
            sums.extend((await run(COUNT, ids=list(ids)))[0])
            snapshots.append(len(taken))

    play(1, scenario)
    return sums, snapshots


def test_a_repeated_small_write_takes_no_strong_snapshot(monkeypatch):
    assert count_up(monkeypatch, [[0], [1], [2], [3]]) == ([1, 1, 1, 1], [1, 0, 0, 0])


def test_a_write_sees_the_one_before_it(monkeypatch):
    assert count_up(monkeypatch, [[0]] * 5) == ([1, 2, 3, 4, 5], [1, 1, 1, 1, 1])


def test_a_large_run_of_the_same_text_is_not_bound_by_the_speculative_scan_limit(monkeypatch):
    runs = [[0], range(1, 2 * SCANNED_MAX), [2 * SCANNED_MAX]]
    assert count_up(monkeypatch, runs) == ([1, 2 * SCANNED_MAX - 1, 1], [1, 1, 1])


def test_a_write_survives_the_failure_of_the_server_that_it_reads_from():
    """The closed snapshot is still recent, and names a leader that no longer responds."""
    text = """MATCH (x), (own) WHERE elementId(x) = $x AND elementId(own) = $own
        SET own.n = own.n + x.n + 1 RETURN own.n"""

    async def scenario(world):
        vertices = await at_home(world)
        leaders = {group: leading(world, group)[0] for group in vertices}
        node, home, remote = next(
            (node, home, group)
            for home, node in leaders.items()
            for group in vertices
            if group not in node.cluster.node.host.replicas
        )
        given = {"x": cid_text(vertices[remote]), "own": cid_text(vertices[home])}
        await node.ask(lambda it: it.execute_cypher(text, given))
        await asyncio.sleep(speculation.CLOSED_S)
        for other in world.nodes:
            if other is not leaders[remote]:
                world.network.cut(leaders[remote].address, other.address, hold=True)
                world.network.cut(other.address, leaders[remote].address, hold=True)
        assert (await node.ask(lambda it: it.execute_cypher(text, given))).rows == [[2]]

    play(1, scenario, nodes=5)


def test_a_write_builds_no_search_index_for_a_closed_snapshot():
    """The index has just been rebuilt, so it starts after the newest closed timestamp."""
    text = """CALL db.index.fulltext.queryNodes('notes', 'graph') YIELD node
        CREATE (:Hit) RETURN node.text"""

    async def scenario(world):
        async def run(text):
            return (await world.nodes[0].ask(lambda it: it.execute_cypher(text))).rows

        await at_home(world)
        await run("CREATE FULLTEXT INDEX notes FOR (n:Note) ON EACH [n.text]")
        await run("CREATE (:Note {text: 'graph'})")
        await run(text)
        await asyncio.sleep(speculation.CLOSED_S)
        (index,) = world.nodes[0].cluster.node.default.searches.local.values()
        index.discard()
        await run("CALL db.index.fulltext.queryNodes('notes', 'graph')")
        assert (await run(text), index.historic) == ([["graph"]], None)

    play(1, scenario)
