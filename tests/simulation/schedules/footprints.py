"""Schedules for the invariant that skipped intents cannot change the answer.

A write is committed, but its intents stay unresolved. Every read that begins then must return
what it returns after their resolution. Reads outside their footprint must not wait.
"""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final, NamedTuple

import pytest

from cluster_core.coordinator.statements.execution import retry
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.txn.resolution import IntentResolver
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.column_cache import stored_or_cached
from tests.simulation.schedules.steps import AT_HOME_S, held, settle

__all__ = ["WRITES", "read_beside", "search_beside_segments", "start", "unresolved"]

_PROMPT_S: Final = 0.2
"""Long enough for a statement that does not wait, and too short for recovery."""

_GRAPH: Final = (
    (0, "CREATE CONSTRAINT FOR (b:B) REQUIRE b.id IS UNIQUE"),
    (1, "CREATE (:A {n: 1}), ({n: 2}), (:Other {n: 3})"),
    (0, "CREATE (:B {id: 1, n: 4})"),
    (2, "CREATE (:Hub {n: 5})"),
    (0, "MATCH (a:A), (b:B) CREATE (a)-[:T {n: 6}]->(b), (a)-[:U {n: 7}]->(b)"),
    (0, "MATCH (a:A), (h:Hub) UNWIND [8, 9, 10] AS n CREATE (a)-[:H {n: n}]->(h)"),
)
"""Statements with their servers, chosen so that the edges cross partitions."""
_READS: Final = {
    "nodes": "MATCH (v) RETURN v.n",
    "A": "MATCH (v:A) RETURN count(*)",
    "New": "MATCH (v:New) RETURN v.n ORDER BY v.n LIMIT 3",
    "Other": "MATCH (v:Other) RETURN v.n",
    "record": "MATCH (b:B {id: 1}) RETURN b.n",
    "edges": "MATCH ()-[e]->() RETURN count(*)",
    "H": "MATCH ()-[e:H]->() RETURN count(*)",
    "in": "MATCH (b:B {id: 1}) RETURN COUNT { (b)<--() }",
    "in-T": "MATCH (b:B {id: 1})<-[e:T]-() RETURN e.n",
    "in-U": "MATCH (b:B {id: 1}) RETURN COUNT { (b)<-[:U]-() }",
}


class Write(NamedTuple):
    statement: str
    blocked: set[str]
    """The only reads that may wait for it."""


_OF_T: Final = {"edges", "in", "in-T"}
WRITES: Final = {
    "relabel": Write("MATCH (a:A) REMOVE a:A SET a:New", {"nodes", "A", "New"}),
    "unlabelled": Write("MATCH (v {n: 2}) SET v.n = 0", {"nodes"}),
    "link": Write("MATCH (a:A), (b:B) CREATE (a)-[:T {n: 0}]->(b)", _OF_T),
    "unlink": Write("MATCH ()-[e:T]->() DELETE e", _OF_T),
    "edge property": Write("MATCH ()-[e:T]->() SET e.n = 0", _OF_T),
    "update and link": Write(
        "MATCH (b:B) SET b.n = 0 CREATE (b)-[:T {n: 0}]->(b)", {"nodes", "record", "in-U", *_OF_T}
    ),
    "detach": Write("MATCH (h:Hub) DETACH DELETE h", {"nodes", "edges", "H"}),
}


async def start(world: World) -> None:
    await settle(world, AT_HOME_S)
    for server, statement in _GRAPH:
        await stored_or_cached(world.nodes[server], statement)
    await asyncio.sleep(_PROMPT_S)


async def _in_segments(node: SimNode, statement: str) -> asyncio.Future[Any]:
    """Start a write that leaves intents in all its partitions, also in its home."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(retry, "needs_segments", lambda *_: True)
        writing = asyncio.ensure_future(stored_or_cached(node, statement))
        await asyncio.sleep(_PROMPT_S)
    return writing


@asynccontextmanager
async def unresolved(world: World, statement: str) -> AsyncIterator[None]:
    """Commit ``statement``, and resolve its intents when the block ends."""
    with held(IntentResolver, "_finish") as calls:
        writing = await _in_segments(world.nodes[0], statement)
        assert calls, "the write has not committed"
        yield
    await writing


async def read_beside(write: str, world: World, *, from_cache: bool = False) -> None:
    """Run all reads before, during and after one of ``WRITES``."""

    def read_all() -> list[asyncio.Future[Any]]:
        node = world.nodes[world.seed % 3]
        return [asyncio.ensure_future(stored_or_cached(node, text)) for text in _READS.values()]

    statement, blocked = WRITES[write]
    await start(world)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", 0 if from_cache else math.inf)
        before = await asyncio.gather(*read_all())
        async with unresolved(world, statement):
            during = read_all()
            await asyncio.sleep(_PROMPT_S)
            waiting = {name for name, read in zip(_READS, during, strict=True) if not read.done()}
        answers = await asyncio.gather(*during)
        patch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
        after = await asyncio.gather(*read_all())
    assert after != before
    assert answers == after, f"a skipped intent changed an answer: {answers}, then {after}"
    assert waiting <= blocked, f"unrelated reads waited: {waiting - blocked}"


async def search_beside_segments(world: World) -> None:
    """Two searches commit while a large transaction that changes one of them is unresolved."""

    async def search(label: str) -> Any:
        async def begin(cluster: Any) -> Any:
            transaction = cluster.begin_cypher()
            await transaction.run(f"MATCH (v:{label}) WITH count(*) AS n CREATE (:Count {{n: n}})")
            return transaction

        transaction = await node.ask(begin)
        return lambda: asyncio.ensure_future(node.ask(lambda _: transaction.commit()))

    await start(world)
    node = world.nodes[1]
    commits = [await search("Other"), await search("New")]
    async with unresolved(world, "CREATE (:New)"):
        unrelated, related = (commit() for commit in commits)
        await asyncio.sleep(_PROMPT_S)
        assert unrelated.done(), "an unrelated search waited"
    await asyncio.gather(unrelated, related)
    counts = await stored_or_cached(node, "MATCH (c:Count) RETURN c.n")
    assert counts == [1, 1], "a skipped intent changed an answer"
