"""Search workload: changes indexed entities, and compares searches with a brute-force answer.

One statement searches an index and scans the same snapshot, sometimes in the past and sometimes
after its own write. An entity's vector and text follow from its number ``x``.
"""

from contextlib import suppress
from typing import Any, Final

from cluster_core.common.types import Timestamp
from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.cypher.statements import CypherResult
from cluster_core.errors import HistoryCollected, HistoryLost
from tests.simulation.clients.workload import Client, History, Unsure
from tests.simulation.harness.world import World

__all__ = ["INDEXES", "SearchClient", "search_clients_of"]

_EUCLIDEAN: Final = "OPTIONS {indexConfig: {`vector.similarity_function`: 'euclidean'}}"
INDEXES: Final = {
    "near": f"CREATE VECTOR INDEX near IF NOT EXISTS FOR (e:Doc) ON e.v {_EUCLIDEAN}",
    "words": "CREATE FULLTEXT INDEX words IF NOT EXISTS FOR (e:Doc) ON EACH [e.text]",
    "close": f"CREATE VECTOR INDEX close IF NOT EXISTS FOR ()-[e:CITES]-() ON e.v {_EUCLIDEAN}",
    "quotes": "CREATE FULLTEXT INDEX quotes IF NOT EXISTS FOR ()-[e:CITES]-() ON EACH [e.text]",
}
_NEAREST: Final = 3
_NODES: Final = "MATCH (e:Doc)"
_EDGES: Final = "MATCH ()-[e:CITES]->()"
_SEARCHES: Final = {
    "near": (f"vector.queryNodes('near', {_NEAREST}, [$at]) YIELD node", _NODES),
    "words": ("fulltext.queryNodes('words', $word) YIELD node", _NODES),
    "close": (f"vector.queryRelationships('close', {_NEAREST}, [$at]) YIELD relationship", _EDGES),
    "quotes": ("fulltext.queryRelationships('quotes', $word) YIELD relationship", _EDGES),
}
_ONE: Final = "WITH e ORDER BY abs(e.x - $at) LIMIT 1"
_WRITES: Final = (
    *["CREATE (e:Doc) SET e = $content"] * 3,
    *[f"{_NODES} {_ONE} CREATE (e)-[r:CITES]->(d:Doc) SET r = $content, d = $content"] * 2,
    f"{_NODES} {_ONE} SET e = $content",
    f"{_EDGES} {_ONE} SET e = $content",
    f"{_NODES} {_ONE} SET e.other = $at",
    f"{_NODES} {_ONE} REMOVE e:Doc",
    f"{_NODES} {_ONE} DETACH DELETE e",
    f"{_EDGES} {_ONE} DELETE e",
)


def _word(x: int) -> str:
    return f"w{x % 3}"


class SearchClient(Client):
    """A search that disagrees with the scan fails the run."""

    compared = 0
    _past: Timestamp | None = None

    async def _do_something(self) -> None:
        kind, name = self.random.random(), self.random.choice(list(INDEXES))
        write = self.random.choice(_WRITES)
        with suppress(Unsure, HistoryCollected, HistoryLost):
            try:
                if kind < 0.01:
                    await self._run(f"DROP INDEX {name} IF EXISTS")
                elif kind < 0.35:
                    await self._run(write)
                elif kind < 0.55:
                    await self._compare(name, f"CALL {{ {write} }}")
                else:
                    await self._compare(name, as_of=self._past if kind < 0.7 else None)
            except ProcedureCallFailed:
                await self._run(INDEXES[name])

    async def _run(
        self, statement: str, given: dict[str, Any] | None = None, as_of: Timestamp | None = None
    ) -> CypherResult:
        x = self.random.randrange(100)
        parameters = {"at": x, "content": {"x": x, "v": [x], "text": _word(x)}} | (given or {})
        result, _ = await self._attempt(
            lambda cluster, timeout_ms: cluster.execute_cypher(
                statement, parameters, as_of=as_of, timeout_ms=timeout_ms
            )
        )
        if self.random.random() < 0.1:
            self._past = result.timestamp or None
        return result

    async def _compare(self, name: str, write: str = "", as_of: Timestamp | None = None) -> None:
        search, scan = _SEARCHES[name]
        at = self.random.randrange(100) + 0.25  # so that only equal numbers are equally near
        word = _word(int(at))
        statement = (
            f"{write} CALL {{ CALL db.index.{search} AS e RETURN collect(e.x) AS found }} "
            f"CALL {{ {scan} RETURN collect(e.x) AS every }} RETURN found, every"
        )
        result = await self._run(statement, {"at": at, "word": word}, as_of)
        ((found, every),) = result.rows
        if search.startswith("vector"):
            expected = sorted(every, key=lambda x: abs(x - at))[:_NEAREST]
        else:
            found, expected = sorted(found), sorted(x for x in every if _word(x) == word)
        self.compared += 1
        if found != expected:
            self.world.failures.append(
                f"{statement} for {at} at {result.timestamp}:\n{found}\nand a scan:\n{expected}"
            )


def search_clients_of(world: World, history: History, count: int) -> list[SearchClient]:
    return [
        SearchClient(world, history, f"searcher{it}", home=world.nodes[it % len(world.nodes)])
        for it in range(count)
    ]
