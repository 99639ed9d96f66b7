"""Schedules for statements that read the column cache and then write.

Another write commits between a statement's reads and its commit. The statement must run again if
that write changed what it read, and must not if it concerns other labels and types.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import pytest

from cluster_core.columns.reads import read_log
from cluster_core.common.types import Digest
from cluster_core.coordinator.statements.execution.retry import RetryLoop
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.reads import read_tracker
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    DeleteEdge,
    Operation,
    UpdateEdge,
    UpdateNode,
)
from tests.held import hold_back
from tests.simulation.harness.eager_cache import ANY_SAVING
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.column_cache import cached, stored_or_cached
from tests.simulation.schedules.steps import execute, settle

_HELD_S: Final = 0.1
_LIKED: Final = "MATCH (p:Person) UNWIND [1] AS unfused MATCH (p)-[l:LIKES]->(m)"


@contextmanager
def _cached_prefixes(limit: tuple[object, str] | None = None) -> Iterator[None]:
    """Send writing statements to the cache. With a ``limit``, every read exceeds that one."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "PREFIX_SAVING_MIN", ANY_SAVING)
        if limit is not None:
            patch.setattr(*limit, 0)
        yield


async def _create(node: SimNode, label: str, n: int = 0) -> Digest:
    return (await execute(node, CreateNode((label,), {"n": n}))).digest


async def _graph(world: World) -> tuple[SimNode, Digest, Digest, Digest]:
    """Return a server whose cache has a person, a post, and the relationship between them."""
    await settle(world)
    node = world.nodes[0]
    person, post = await _create(node, "Person"), await _create(node, "Post")
    like = await execute(node, CreateEdge("LIKES", person, post, {"n": 0}))
    await cached(node)
    return node, person, post, like.digest


async def _interleaved(node: SimNode, reading: str, *operations: Operation) -> tuple[int, int]:
    """Store a count, with ``operations`` before its commit. Return it, and the cached attempts."""
    statement = f"{reading} WITH count(*) AS n CREATE (:Decision {{n: n}}) RETURN n"
    metrics = node.cluster.node.column_metrics
    hits = metrics.hits
    with pytest.MonkeyPatch.context() as patch:
        go_on = hold_back(patch, RetryLoop, "commit")
        deciding = asyncio.ensure_future(stored_or_cached(node, statement))
        await asyncio.sleep(_HELD_S)
        assert metrics.hits == hits + 1, "the store was read"
        for operation in operations:
            await execute(node, operation)
        go_on.set()
    (count,) = await deciding
    return count, metrics.hits - hits


async def _change_what_was_read(world: World, limit: tuple[object, str] | None) -> None:
    node, person, post, like = await _graph(world)
    other = await _create(node, "Other")
    cases: list[tuple[str, Operation, int]] = [
        (f"{_LIKED} WHERE m.n + 1 > 1", UpdateNode(post, {"n": 1}), 1),
        (f"{_LIKED} WHERE m:Marked", UpdateNode(post, {}, ("Marked",)), 1),
        (f"{_LIKED} WHERE l.n + 1 > 1", UpdateEdge(like, {"n": 1}, person), 1),
        (_LIKED, CreateEdge("LIKES", person, other), 2),
        (f"{_LIKED} WITH m", DeleteEdge(like, person), 1),
        (
            "MATCH (p:Person) UNWIND [1] AS unfused MATCH (p)<--()",
            CreateEdge("NEW", other, person),
            1,
        ),
        ("MATCH (p:Person) WHERE p.n > 4", UpdateNode(person, {"n": 5}), 1),
        ("MATCH (p:Person) WHERE p.n > 3", UpdateNode(person, {"n": 0}), 0),
        ("MATCH (p:Person) WHERE p.n = 7", CreateNode(("Person",), {"n": 7}), 1),
        ("UNWIND [7, 8] AS k MATCH (p:Person {n: k})", CreateNode(("Person",), {"n": 8}), 2),
        ("MATCH (v:New)", CreateNode(("New",), {"n": 0}), 1),
    ]
    with _cached_prefixes(limit):
        for reading, operation, expected in cases:
            count, _ = await _interleaved(node, reading, operation)
            assert count == expected, f"committed after a write unseen: {reading}"


async def change_listed_reads(world: World) -> None:
    """The read set lists each entity and adjacency list."""
    await _change_what_was_read(world, None)


async def change_widened_reads(world: World) -> None:
    """The reads are too many for the read set."""
    await _change_what_was_read(world, (read_tracker, "LISTED_MAX"))


async def change_unlogged_reads(world: World) -> None:
    """The reads are too many for the read log."""
    await _change_what_was_read(world, (read_log, "IDS_MAX"))


async def change_other_labels(world: World) -> None:
    """Beside a large read, nodes of other labels and relationships of other types change."""
    node, person, post, _ = await _graph(world)
    for limit in ((read_tracker, "LISTED_MAX"), (read_log, "IDS_MAX")):
        other = await _create(node, "Other")
        edge = await execute(node, CreateEdge("KNOWS", person, other))
        operations = (
            CreateNode(("Other",), {}),
            UpdateNode(other, {"n": 1}),
            CreateEdge("KNOWS", person, post),
            UpdateEdge(edge.digest, {"n": 1}, person),
        )
        with _cached_prefixes(limit):
            reading = f"{_LIKED} WHERE l.n + m.n = 0 AND '{limit[1]}' <> ''"
            assert await _interleaved(node, reading, *operations) == (1, 1), "a needless conflict"


async def change_a_rejected_node(world: World) -> None:
    """A node that a scan's predicate rejects before and after its change is no conflict."""
    node, person, _, _ = await _graph(world)
    with _cached_prefixes():
        found = await _interleaved(
            node, "MATCH (p:Person WHERE p.n > 4)", UpdateNode(person, {"n": 1})
        )
    assert found == (0, 1), "a needless conflict"


async def change_widened_loads(world: World) -> None:
    """Too many records are loaded from the store, by the clauses after the first write."""
    node, person, post, like = await _graph(world)
    other = await _create(node, "Other")
    unrelated = UpdateNode(other, {"n": 1}), CreateEdge("KNOWS", person, other)
    cases: list[tuple[list[Operation], tuple[int, int]]] = [
        ([*unrelated], (1, 1)),
        ([UpdateNode(post, {"n": 1})], (0, 2)),
        ([UpdateEdge(like, {"n": -1}, person)], (1, 2)),
    ]
    with _cached_prefixes((read_tracker, "LISTED_MAX")):
        for number, (operations, expected) in enumerate(cases):
            reading = f"""MATCH (p:Person) CREATE (:Run{number})
                WITH p MATCH (p)-[l:LIKES]->(m) WHERE l.n + m.n = 0"""
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(cache_access, "CHANGE_COST", -2 * ANY_SAVING)  # no overlay
                patch.setattr(read_tracker, "LISTED_PER_CHANGE", 0)
                found = await _interleaved(node, reading, *operations)
            assert found[0] == expected[0], "committed after a write unseen"
            assert found[1] == expected[1], "a needless conflict"


async def read_own_writes(world: World) -> None:
    """Rows from the cache share their nodes, and later clauses see what the statement wrote."""
    node, person, _, _ = await _graph(world)
    await execute(node, CreateEdge("LIKES", person, await _create(node, "Post")))
    cases: list[tuple[str, list[Any]]] = [
        (f"{_LIKED} SET p.n = p.n + 1 RETURN p.n", [2, 2]),
        (f"{_LIKED} SET l.n = 1 WITH DISTINCT p RETURN COUNT {{ (p)-[{{n: 1}}]->() }}", [2]),
        (f"{_LIKED} DELETE l WITH DISTINCT p SET p.n = COUNT {{ (p)-->() }} RETURN p.n", [0]),
    ]
    with _cached_prefixes():
        for statement, expected in cases:
            assert await cached(node, statement) == expected, "a write of the statement is not seen"
