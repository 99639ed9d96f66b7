"""Schedules for the files of the column cache: eviction, damage, restarts and a full disk.

:func:`play_with_files` runs a schedule.
"""

import asyncio
from dataclasses import replace
from string import ascii_uppercase
from typing import Any, Final

import pytest

from cluster_core.columns.files.data_file import DataFile
from cluster_core.columns.files.folder import MemoryFolder
from cluster_core.columns.lifecycle.saved import SavedGenerations
from cluster_core.common.config import ClusterConfig
from cluster_core.common.reports.metrics import ColumnCacheMetrics
from cluster_core.coordinator.derived import cache_builds, cache_upkeep
from cluster_core.coordinator.derived.column_cache import ColumnCache
from cluster_core.storage.memory import _Families
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules import divergence, restoring
from tests.simulation.schedules.column_cache import (
    VALUES,
    Schedule,
    cached,
    play_cached,
    populated,
    stored_or_cached,
)
from tests.simulation.schedules.steps import CLOSED_S, IDLE, leading, settle

_SAVED_S: Final = 2.5
"""The cache has been saved after this long."""
_RETENTION_S: Final = 4.0
_COUNT: Final = 12
_CHAIN: Final = f"""UNWIND range(1, {_COUNT}) AS n
CREATE (:A {{n: n, s: 'text ' + n}})-[:T {{n: n}}]->(:B {{n: -n}})"""
_NUMBERS: Final = "MATCH (a:A) RETURN a.n"
_ENDS: Final = "MATCH (:A)-[e:T]->() WITH endNode(e) AS b, e RETURN e.n + b.n"


def _with_budget(size_bytes: int) -> ClusterConfig:
    storage = replace(IDLE.storage, column_cache_bytes_max=size_bytes)
    return replace(IDLE, partition_count=2, storage=storage)


def _cache(node: SimNode) -> ColumnCache:
    return node.cluster.node.default.statements.columns


def _metrics(node: SimNode) -> ColumnCacheMetrics:
    return node.cluster.node.column_metrics


async def _run(node: SimNode, statement: str, **parameters: Any) -> None:
    await node.ask(lambda cluster: cluster.execute_cypher(statement, parameters))


async def _filled(world: World) -> SimNode:
    """Return a server whose cache has ``_CHAIN`` in its base."""
    await settle(world)
    await _run(node := world.nodes[0], _CHAIN)
    assert await cached(node, _NUMBERS) == list(range(1, _COUNT + 1))
    return node


async def _restart(world: World, node: SimNode) -> None:
    await node.crash()
    await settle(world)


# Residency.


async def read_after_every_eviction(world: World) -> None:
    """Nothing stays resident between statements, and the tail has rows of every sort."""
    node = await _filled(world)
    await _run(node, "CREATE (:A {n: 13})-[:T {n: 13}]->(:B {n: -13})")
    await _run(node, "MATCH (a:A {n: 1})-[e]->(b) SET e.n = 7, b.n = -7")
    with pytest.MonkeyPatch.context() as patch:
        stalls, read_now = [], DataFile.read_now
        patch.setattr(DataFile, "read_now", lambda *it: stalls.append(it) or read_now(*it))
        for _ in range(2):
            assert await cached(node, _NUMBERS) == list(range(1, 14)), "a row is lost"
            assert await cached(node, _ENDS) == [0] * 13, "an edge is lost"
    assert not stalls, "the event loop has read the file"


async def scan_more_than_the_budget(world: World) -> None:
    """Statements read columns and records that exceed the budget, between two traversals."""
    await settle(world)
    node, hop = world.nodes[0], "MATCH (:A)-[:T]->(b:B) RETURN count(DISTINCT b)"
    await _run(node, _CHAIN)
    await _run(node, "MATCH (a:A) SET a += $values", values=dict.fromkeys(ascii_uppercase, 1))
    _cache(node)._discard()
    assert await cached(node, hop) == [_COUNT]
    for name in ascii_uppercase:
        assert await cached(node, f"MATCH (a:A) RETURN sum(a.{name})") == [_COUNT]
    before = _metrics(node).read_bytes
    assert await cached(node, hop) == [_COUNT]
    assert _metrics(node).read_bytes == before, "the topology was evicted"


async def compare_saved_strings(world: World) -> None:
    """A dictionary is closed and evicted. The tail then repeats the strings of the base."""
    await settle(world)
    node, texts = world.nodes[0], [f"text {n}" for n in range(1, _COUNT + 1)]
    await _run(node, _CHAIN)
    assert await cached(node, "MATCH (a:A) RETURN a.s") == sorted(texts)
    assert _cache(node).latest.saved.columns[True, "s"].texts, "no string is outside the dictionary"
    await cached(node, f"MATCH (a:A) WHERE a.s IN {texts} RETURN count(*)")
    _cache(node).latest.shrink(0)
    _cache(node).budget.bytes_max = 1 << 20
    await _run(node, "UNWIND $texts AS s CREATE (:A {s: s})", texts=texts)
    found = await cached(node, f"MATCH (a:A) WHERE a.s IN {texts} RETURN a.s")
    assert found == sorted(texts * 2), "a string has two codes, or a code two strings"


async def read_across_compactions(world: World) -> None:
    """The tail fills several times, and the store is scanned only for the first base."""
    node = await _filled(world)
    with pytest.MonkeyPatch.context() as patch:
        patch.delattr(cache_builds.Builds, "_built")
        for step in range(1, 9):
            await _run(node, "MATCH (a:A) WHERE a.n % 2 = 0 SET a.n = a.n + 2")
            await _run(node, "MATCH (a:A {n: 1})-[e]->(b) DELETE e CREATE (a)-[:T {n: 1}]->(b)")
            expected = sorted(n + 2 * step * (1 - n % 2) for n in range(1, _COUNT + 1))
            assert await cached(node, _NUMBERS) == expected, "a version is lost"
            assert await cached(node, _ENDS) == [0] * _COUNT, "an edge is lost"
            await asyncio.sleep(0.1)
    assert _metrics(node).builds > 2


# Damage and a full disk.


async def read_damaged_files(world: World) -> None:
    """The file is zeroed, truncated or removed under a running server, and before a restart."""
    node = await _filled(world)
    folder = node.column_folder
    for restarts in (False, True):
        for kept in (1 / 2, 0):
            await asyncio.sleep(_SAVED_S)
            ((name, file),) = folder.files.items()
            end = int(len(file.content) * kept)
            file.content[end:] = bytes(len(file.content) - end) if kept else b""
            if restarts:
                folder.files.pop(name if not kept else "", None)
                await _restart(world, node)
            found = await stored_or_cached(node, _NUMBERS)
            assert found == list(range(1, _COUNT + 1)), "damage has changed an answer"
            assert await cached(node, _NUMBERS) == found, "the cache is not built again"


async def fill_the_disk(world: World) -> None:
    """The disk first has no room for more files, and then needs the room of those that it has."""
    node = await _filled(world)
    folder, reserve = node.column_folder, _cache(node).budget.disk_reserve_bytes
    await asyncio.sleep(_SAVED_S)
    folder.capacity_bytes -= folder.free_bytes() - reserve
    assert await cached(node, _ENDS) == [0] * _COUNT
    assert folder.free_bytes() == reserve, "a file has taken from the reserve"
    folder.capacity_bytes -= reserve * 3 // 4
    await asyncio.sleep(_SAVED_S)
    assert not folder.files, "the files have not yielded"
    assert await stored_or_cached(node, _ENDS) == [0] * _COUNT
    assert _metrics(node).is_too_large
    folder.capacity_bytes += 2 * reserve
    await asyncio.sleep(_SAVED_S)
    assert await cached(node, _ENDS) == [0] * _COUNT


# Restarts.


async def reopen_after_writes(world: World) -> None:
    """Some writes are in the saved tail, and others only in the change log."""
    node = await _filled(world)
    await _run(node, "MATCH (a:A {n: 1}) DETACH DELETE a")
    await _run(node, "MATCH (a:A {n: 2}) REMOVE a:A")
    await _run(node, "MATCH (b:B {n: -3}) SET b:A CREATE (b)-[:T {n: 13}]->(:B {n: -13})")
    await cached(node, _NUMBERS)
    await asyncio.sleep(_SAVED_S)
    await _run(node, "MATCH (a:A {n: 4}) SET a.n = 40")
    await _restart(world, node)
    assert await cached(node, _NUMBERS) == [-3, 3, *range(5, _COUNT + 1), 40], "a write is lost"
    assert await cached(node, _ENDS) == [0] * (_COUNT - 1), "an edge is lost"
    assert (_metrics(node).builds, _metrics(node).reopenings) == (1, 1)


async def reopen_after_a_quiet_time(world: World) -> None:
    """No statement reads the cache for longer than the change log is kept."""
    node = await _filled(world)
    for _ in range(6):
        await _run(node, "CREATE (:Other)")
        await asyncio.sleep(_RETENTION_S / 2)
    await _restart(world, node)
    assert await cached(node, _NUMBERS) == list(range(1, _COUNT + 1))
    assert _metrics(node).reopenings == 1, "the files have outlived the change log"


async def reopen_beside_an_earlier_store(world: World) -> None:
    """A copy that is not atomic has later files than its store, whose clock and logs move on."""
    node = await _filled(world)
    await node.crash()
    earlier = _Families(node.disk.families)
    await settle(world)
    await _run(node, "MATCH (a:A {n: 1}) SET a.n = 100")
    await cached(node, _NUMBERS)
    await asyncio.sleep(_SAVED_S)
    await node.crash()
    later, node.column_folder, node.disk.families = node.column_folder, MemoryFolder(), earlier
    await settle(world)
    await _restart(world, node)  # each election adds an entry to every log
    await asyncio.sleep(_SAVED_S)
    await node.crash()
    node.column_folder = later
    await settle(world)
    assert await cached(node, _NUMBERS) == list(range(1, _COUNT + 1)), "a foreign write is served"


async def reopen_after_a_restore(world: World) -> None:
    """The cache of an empty cluster is saved. A graph is restored, but the files stay."""
    past, node = await restoring.backed_up(world), world.nodes[0]
    everything = "MATCH (v) OPTIONAL MATCH (v)-[e]->() RETURN count(DISTINCT v) + count(e)"
    assert await cached(node, everything) == [0]
    await asyncio.sleep(_SAVED_S)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SavedGenerations, "condemn", lambda _: None)
        await restoring.begin(node)
        await restoring.come_to(world, "done")
        await node.crash()
    await settle(world)
    assert node.column_folder.published is not None
    expected = [len(past.graph(past.times[-1]))]
    assert await cached(node, everything) == expected, "the empty graph is served"


async def reopen_after_a_divergence(world: World) -> None:
    """The cache is built from a damaged replica. The server restarts after the repair."""
    await populated(world)
    node = divergence.followers(world)[0]
    divergence.damage(node, divergence.a_changed_byte)
    assert await cached(node) == [1], "the damage has no effect"
    await node.ask(lambda _: _cache(node).save(_cache(node)._current))
    await world.until(lambda: bool(divergence.distrusted(world)), 30, "a verdict", every=0.005)
    await world.until(lambda: not divergence.distrusted(world), 30, "repair")
    await asyncio.sleep(_SAVED_S)
    await _restart(world, node)
    await asyncio.sleep(CLOSED_S)
    assert await cached(node) == [0], "the damage has outlived a restart"
    world.failures[:] = [it for it in world.failures if divergence.ACCUSATION not in it]


async def reopen_after_a_missed_divergence(world: World) -> None:
    """The cache is built from a damaged replica of a peer, which is repaired during an outage."""
    await populated(world)
    node = next(it for it in world.nodes if not divergence.serves(it))
    divergence.damage(leading(world, divergence.GROUP)[0], divergence.a_changed_byte)
    assert await cached(node) == [1], "the damage has no effect"
    await asyncio.sleep(_SAVED_S)
    await divergence.miss_the_repair(world, node)
    assert await stored_or_cached(node, VALUES) == [0], "the damage has outlived its replica"
    assert await cached(node) == [0]
    await asyncio.sleep(_SAVED_S)
    await _restart(world, node)
    assert (await cached(node), _metrics(node).reopenings) == ([0], 1), "the new files are unused"


_ROOMY: Final = _with_budget(1 << 20)
SCHEDULES: Final[dict[Schedule, ClusterConfig]] = {
    read_after_every_eviction: _with_budget(1),
    scan_more_than_the_budget: _with_budget(3_500),
    compare_saved_strings: _with_budget(1_000),
    read_across_compactions: _ROOMY,
    read_damaged_files: _with_budget(1),
    fill_the_disk: _ROOMY,
    reopen_after_writes: _ROOMY,
    reopen_after_a_quiet_time: replace(
        _ROOMY,
        replication=replace(IDLE.replication, history_retention_ms=int(1000 * _RETENTION_S)),
    ),
    reopen_beside_an_earlier_store: _ROOMY,
    reopen_after_a_restore: IDLE,
    reopen_after_a_divergence: divergence.CONFIG,
    reopen_after_a_missed_divergence: divergence.SELDOM,
}
"""Each schedule with its configuration."""


def play_with_files(schedule: Schedule, seed: int, *, nodes: int = 1) -> None:
    """Run a schedule with a cache that is saved every second."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_upkeep, "SAVE_S", 1.0)
        play_cached(schedule, seed, nodes=nodes, config=SCHEDULES[schedule])
