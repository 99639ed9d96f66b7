"""Tests of follower reads at closed timestamps, with and without a reachable leader."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

import pytest
from msgspec import structs

from cluster_core.common.hlc import COUNTER_BITS
from cluster_core.common.ports import DATA
from cluster_core.common.types import id_of
from cluster_core.coordinator.read import queries
from cluster_core.errors import HistoryCollected, KotobaError
from cluster_core.graph.requests.operations import DeleteNode, UpdateNode
from cluster_core.query.execute import execute as execute_query
from cluster_core.scan.plan import Count, FindNodes, Get, History, OrderBy
from cluster_core.scan.results import QueryResult
from cluster_core.storage import keys
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, play
from tests.simulation.schedules.members import let_go, until_arranged, until_gone
from tests.simulation.schedules.staleness import read_what_grew_old, restart_while_cut_off
from tests.simulation.schedules.steps import (
    CLOSED_S,
    ask,
    create,
    execute,
    named,
    set_links,
    settle,
    table_of,
    transact,
    update,
)

pytestmark = pytest.mark.simulation

HOUR_MS: Final = 3_600_000


def values(result: QueryResult) -> list[Any]:
    return [row.properties["n"] for row in result.rows]  # type: ignore[union-attr]


def test_reported_staleness_includes_the_duration_of_the_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def takes_long(*about: Any) -> QueryResult:
        result = await execute_query(*about)
        await asyncio.sleep(3)
        return result

    monkeypatch.setattr(queries, "execute", takes_long)

    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        made = await create(world.nodes[0], n=1)
        await asyncio.sleep(CLOSED_S)
        reading = asyncio.ensure_future(ask(world.nodes[1], FindNodes(), consistency="eventual"))
        await asyncio.sleep(1)
        await update(world.nodes[0], made.digest, n=2)
        missed_at = world.loop.time()
        result = await reading
        assert values(result) == [1]
        assert result.statistics.staleness_ms is not None
        assert result.statistics.staleness_ms >= (world.loop.time() - missed_at) * 1000

    play(14, scenario)


def test_a_session_reads_its_write_at_every_server() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        for value in range(20):
            made = await create(world.nodes[0], n=value)
            for node in world.nodes:
                result = await ask(
                    node,
                    Get(cids=(made.digest,)),
                    consistency="read_your_writes",
                    session=made.timestamp,
                )
                assert values(result) == [value]
                assert result.session >= made.timestamp

    play(1, scenario)


def test_a_response_never_moves_the_session_token_backwards() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        first = await create(world.nodes[0], n=1)
        session = first.timestamp
        for value in range(2, 10):
            session = (await create(world.nodes[0], n=value)).timestamp
        result = await ask(world.nodes[1], Get(cids=(first.digest,)), session=session)
        assert result.session >= session

    play(2, scenario)


@pytest.mark.slow
def test_a_closed_timestamp_is_served_without_a_reachable_leader() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        made = await create(world.nodes[0], n=1)
        await asyncio.sleep(CLOSED_S)
        alone = world.nodes[2]
        set_links(world, alone, *world.nodes[:2], cut=True)
        await asyncio.sleep(5)
        changed = await update(world.nodes[0], made.digest, n=2)
        get, count = Get(cids=(made.digest,)), Count()
        how = {"consistency": "read_your_writes", "session": made.timestamp}
        for query in (get, count):
            result = await ask(alone, query, **how)
            assert result.statistics.consistency == "read_your_writes"
            assert result.statistics.staleness_ms is not None
            assert result.statistics.staleness_ms > 4_000
            assert result.timestamp >= made.timestamp
        past = await ask(alone, get, as_of=made.timestamp)
        assert (values(past), past.statistics.consistency) == ([1], "as_of")
        assert values(await ask(alone, get, consistency="eventual")) == [1]
        for impossible in (
            {"consistency": "eventual", "max_staleness_ms": 1_000},
            {"consistency": "read_your_writes", "session": changed.timestamp},
            {"as_of": changed.timestamp},
            {"consistency": "strong"},
        ):
            for query in (get, count):
                with pytest.raises(KotobaError):
                    await ask(alone, query, timeout_ms=1_000, **impossible)
        await asyncio.sleep(CLOSED_S)
        fresh = await ask(world.nodes[1], get, consistency="eventual", max_staleness_ms=1_000)
        assert values(fresh) == [2]
        assert fresh.statistics.staleness_ms is not None
        assert fresh.statistics.staleness_ms <= 1_000

    play(3, scenario)


def test_a_closed_timestamp_names_the_index_that_replicas_must_have_applied() -> None:
    """Local replicas are included, because one may be replaced before it is read."""

    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        await create(world.nodes[0], n=1)
        await asyncio.sleep(CLOSED_S)
        node = world.nodes[1].cluster.node
        partitions = range(node.initial_cluster.partition_count)
        point = node.default.follower_reads.newest(1)
        assert point is not None
        assert sorted(point.applied) == list(partitions)
        for partition, index in point.applied.items():
            assert 0 < index <= node.host.replicas[partition + 1].applied

    play(3, scenario)


def test_bounded_staleness_reads_are_served_locally_when_possible() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        await create(world.nodes[0], n=1)
        await asyncio.sleep(CLOSED_S)
        for node in world.nodes:
            result = await ask(node, Count(), consistency="eventual", max_staleness_ms=500)
            assert result.statistics.consistency == "eventual"
            assert result.statistics.staleness_ms is not None
            assert result.statistics.staleness_ms <= 500
            now = await ask(node, Count(), consistency="eventual", max_staleness_ms=0)
            assert now.statistics.consistency == "strong"
            assert now.statistics.staleness_ms == 0

    play(4, scenario)


@pytest.mark.slow
def test_bounded_staleness_reads_are_served_locally_after_the_cluster_shrinks() -> None:
    async def scenario(world: World) -> None:
        watch = Watch(world)
        await settle(world)
        for leaving in world.nodes[3:]:
            await let_go(world.nodes[0], leaving)
            await until_gone(world, leaving)
            await world.retire(leaving)
        await until_arranged(world, watch)
        await asyncio.sleep(CLOSED_S)
        for node in world.nodes:
            result = await ask(node, Count(), consistency="eventual", max_staleness_ms=500)
            assert result.statistics.consistency == "eventual"

    play(4, scenario, nodes=5)


async def stands_still(world: World, node: SimNode) -> None:
    await node.pause(15)


async def is_set_back(world: World, node: SimNode) -> None:
    node.clock.jump(-HOUR_MS)


async def is_set_ahead(world: World, node: SimNode) -> None:
    node.clock.jump(HOUR_MS)


async def nothing_more(world: World, node: SimNode) -> None:
    pass


@pytest.mark.slow
@pytest.mark.parametrize("mishap", [nothing_more, stands_still, is_set_back, is_set_ahead])
def test_an_isolated_server_knows_the_staleness_of_its_snapshot(
    mishap: Callable[[World, SimNode], Awaitable[None]],
) -> None:
    play(10, partial(read_what_grew_old, mishap=mishap))


@pytest.mark.slow
def test_a_server_that_restarts_while_isolated_reports_nothing_as_fresh() -> None:
    play(10, restart_while_cut_off)


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 3])
def test_lagging_clocks_do_not_understate_staleness(count: int) -> None:
    """For an hour, these servers' timestamps advance only when they receive messages."""

    async def scenario(world: World) -> None:
        await settle(world)
        for node in world.nodes[-count:]:
            node.clock.jump(-HOUR_MS)
        await asyncio.sleep(3)  # until the new time is trusted
        await read_what_grew_old(world, nothing_more)

    play(10, scenario)


async def turn(nodes: Sequence[SimNode], query: FindNodes, **how: Any) -> list[QueryResult]:
    """Fetch all result pages, each from the next server."""
    pages: list[QueryResult] = []
    while not pages or pages[-1].cursor is not None:
        cursor = pages[-1].cursor if pages else None
        node = nodes[len(pages) % len(nodes)]
        pages.append(await ask(node, structs.replace(query, cursor=cursor), **how))
    return pages


def shown(pages: list[QueryResult]) -> list[Any]:
    return [value for page in pages for value in values(page)]


@pytest.mark.parametrize(
    "query", [FindNodes(limit=3), FindNodes(limit=3, order_by=(OrderBy("n"),))]
)
def test_pages_of_an_eventual_read_neither_lose_nor_duplicate_rows(query: FindNodes) -> None:
    """This holds although transactions are resolved between pages."""

    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        made = [(await create(world.nodes[0], n=value)).digest for value in range(12)]
        await asyncio.sleep(CLOSED_S)

        async def rotate(first: int) -> None:
            """Each vertex gets the next one's value."""
            steps = [
                UpdateNode(digest, {"n": (first + place) % len(made)})
                for place, digest in enumerate(made)
            ]
            await transact(world.nodes[first % 3], *steps)

        for first in range(1, 20):
            rotating = asyncio.ensure_future(rotate(first))
            await asyncio.sleep(world.random.uniform(0, 0.02))
            pages = await turn(world.nodes, query, consistency="eventual")
            assert sorted(shown(pages)) == list(range(len(made)))
            assert len({page.timestamp for page in pages}) == 1
            await rotating

    play(11, scenario)


@pytest.mark.slow
def test_an_isolated_server_continues_pagination() -> None:
    """It pages through the last closed snapshot.

    After a restart it knows no snapshot, so it returns one page that is marked as truncated.
    """

    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        for value in range(5):
            await create(world.nodes[0], n=value)
        await asyncio.sleep(CLOSED_S)
        alone = world.nodes[2]
        set_links(world, alone, *world.nodes[:2], cut=True)
        query = FindNodes(limit=2, order_by=(OrderBy("n"),))
        how = {"consistency": "eventual", "timeout_ms": 100}
        for _ in range(2):
            assert shown(await turn([alone], query, **how)) == list(range(5))
            await asyncio.sleep(5)
        await alone.crash()
        alone.start()
        await asyncio.sleep(5)
        (page,) = await turn([alone], query, **how)
        assert (values(page), page.truncated, page.bound) == ([0, 1], True, "limit")
        (page,) = await turn([alone], structs.replace(query, limit=5), **how)
        assert (values(page), page.truncated) == (list(range(5)), False)

    play(12, scenario)


def test_eventual_pages_on_a_single_server_include_every_write() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        query = FindNodes(limit=2, order_by=(OrderBy("n"),))
        for value in range(10):
            await create(world.nodes[0], n=value)
            pages = await turn(world.nodes, query, consistency="eventual")
            assert shown(pages) == list(range(value + 1))

    play(13, scenario, nodes=1)


@pytest.mark.slow
def test_a_remote_partition_is_read_at_any_surviving_replica() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        for value in range(12):
            await create(world.nodes[0], n=value)
        await asyncio.sleep(CLOSED_S)
        members = table_of(world.nodes[0], 1).nodes
        for name in members[:2]:
            await named(world, name).crash()
        await asyncio.sleep(5)
        for node in world.nodes:
            if node.name not in members:
                found = await ask(node, FindNodes(), consistency="eventual", timeout_ms=500)
                assert sorted(values(found)) == list(range(12))
                age = found.statistics.staleness_ms
                assert age is None or age >= 5_000, "who is left may lack all since then"

    play(3, scenario, nodes=5)


def test_servers_without_a_replica_read_remotely_at_the_closed_timestamp() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        made = [await create(world.nodes[0], n=value) for value in range(8)]
        await asyncio.sleep(CLOSED_S)
        for node in world.nodes:
            result = await ask(node, Count(), as_of=made[3].timestamp)
            assert result.rows[0].count == 4  # type: ignore[union-attr]
            for value, one in enumerate(made):
                found = await ask(
                    node,
                    Get(cids=(one.digest,)),
                    consistency="read_your_writes",
                    session=made[-1].timestamp,
                )
                assert values(found) == [value]

    play(5, scenario, nodes=5)


SHORT: Final = replace(
    SIM_CONFIG, replication=replace(SIM_CONFIG.replication, history_retention_ms=2_000)
)


@pytest.mark.slow
def test_history_is_kept_for_the_retention_period_and_then_gone_everywhere() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        first = await create(world.nodes[0], n=1)
        doomed = await create(world.nodes[0], n=100)
        second = await update(world.nodes[1], first.digest, n=2)
        await update(world.nodes[1], first.digest, n=3)
        await execute(world.nodes[0], DeleteNode(doomed.digest))
        get = Get(cids=(first.digest,))
        await asyncio.sleep(CLOSED_S)
        for node in world.nodes:
            assert values(await ask(node, get, as_of=first.timestamp)) == [1]
            assert values(await ask(node, get, as_of=second.timestamp)) == [2]
        await asyncio.sleep(6)
        for node in world.nodes:
            with pytest.raises(HistoryCollected):
                await ask(node, get, as_of=first.timestamp)
            with pytest.raises(HistoryCollected):
                await ask(node, Count(), as_of=first.timestamp)
            assert values(await ask(node, get)) == [3]
            assert values(await ask(node, get, as_of=_ago(node, 1_500))) == [3]
            left = [key.hex() for key, _ in _pairs(node) if key[3:35] == second.version]
            left += [
                key.hex() for key, value in _pairs(node) if id_of(doomed.digest) in key + value
            ]
            assert not left

    play(6, scenario, config=SHORT)


@pytest.mark.slow
@pytest.mark.parametrize(
    "query", [FindNodes(limit=3), FindNodes(limit=3, order_by=(OrderBy("n"),))]
)
def test_pagination_of_an_expired_snapshot_fails_with_410(
    query: FindNodes,
) -> None:
    """Until then each page shows the original snapshot, despite concurrent deletions."""

    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        made = [await create(world.nodes[0], n=value) for value in range(60)]
        seen: list[Any] = []
        cursor: str | None = None
        turned = 0
        while True:
            node = world.nodes[turned % len(world.nodes)]
            try:
                result = await ask(node, structs.replace(query, cursor=cursor))
            except HistoryCollected:
                break
            assert len(result.rows) == query.limit
            assert result.cursor is not None, "all were shown before they were gone"
            seen += values(result)
            cursor = result.cursor
            turned += 1
            await execute(node, DeleteNode(made.pop().digest))
            await asyncio.sleep(0.4)
        assert len(set(seen)) == len(seen) == query.limit * turned >= 9
        if query.order_by:
            assert seen == list(range(len(seen)))
        await asyncio.sleep(0.2)  # until every follower has applied the GC threshold
        for node in world.nodes:
            with pytest.raises(HistoryCollected):
                await ask(node, structs.replace(query, cursor=cursor))

    play(8, scenario, config=SHORT)


@pytest.mark.slow
def test_eventual_reads_survive_a_partition_leaderless_beyond_retention() -> None:
    """Its closed timestamp is below the other partitions' GC thresholds, so no snapshot exists."""

    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        for value in range(12):
            await create(world.nodes[0], n=value)
        await asyncio.sleep(CLOSED_S)
        *lost, left = table_of(world.nodes[0], 1).members.values()
        for name in lost:
            await named(world, name).crash()
        await asyncio.sleep(6)
        query = FindNodes(limit=2, order_by=(OrderBy("n"),))
        page = await ask(named(world, left), query, consistency="eventual", timeout_ms=500)
        assert (values(page), page.cursor, page.truncated) == ([0, 1], None, True)

    play(3, scenario, nodes=5, config=SHORT)


@pytest.mark.slow
def test_a_history_lists_retained_versions_and_flags_collected_ones() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        made = await create(world.nodes[0], n=0)
        written = [made]
        for value in range(1, 21):
            written.append(await update(world.nodes[value % 3], made.digest, n=value))
            await asyncio.sleep(0.3)
        query = History(digest=made.digest)
        for node in world.nodes:
            result = await ask(node, query)
            told = [row.timestamp for row in result.rows]  # type: ignore[union-attr]
            assert told == [one.timestamp for one in written[: -len(told) - 1 : -1]]
            assert 6 <= len(told) < len(written)
            assert (result.truncated, result.bound) == (True, "history")
            kept = written[-5].timestamp
            assert (await ask(node, query, as_of=kept)).rows[0].timestamp == kept  # type: ignore[union-attr]
            with pytest.raises(HistoryCollected):
                await ask(node, query, as_of=written[2].timestamp)
        fresh = await create(world.nodes[0], n=0)
        whole = await ask(world.nodes[1], History(digest=fresh.digest))
        assert (len(whole.rows), whole.truncated) == (1, False)

    play(9, scenario, config=SHORT)


def _ago(node: SimNode, milliseconds: int) -> int:
    founded = node.founded
    assert founded is not None
    return founded.clock.latest - (milliseconds << COUNTER_BITS)


def _pairs(node: SimNode) -> list[tuple[bytes, bytes]]:
    """Return a server's stored data without idempotency records."""
    pairs = node.engine.scan(DATA, b"", b"\xff" * 8)
    return [(key, value) for key, value in pairs if key[2:3] != keys.DEDUPE]
