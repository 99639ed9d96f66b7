"""Schedules for transactions that run a compiled read and then write.

Another write commits in between. The transaction must end as it does after the same read by the
operators: with a conflict exactly if it is serializable, and its result has changed.
"""

import pytest

from cluster_core.cypher.runtime.compiled import tiering
from cluster_core.errors import Conflict
from tests.simulation.harness.forced_compilation import forced_compilation
from tests.simulation.schedules.lock_waits import outcome_of
from tests.simulation.schedules.open_transactions import Session
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.steps import settle

GRAPH = """CREATE (p:Person {id: $id}), (p)-[:LIKES {shown: true}]->(:Post {id: $id, n: 0}),
    (p)-[:LIKES {shown: false}]->(:Draft {id: $id, n: 0})"""
READ = "MATCH (p:Person {id: $id}) RETURN [(p)-[l:LIKES]->(m) | CASE WHEN l.shown THEN m.n END]"
CHANGES_RESULT = {
    "CREATE (:Person {id: $id})": True,
    "MATCH (m:Post {id: $id}) SET m.n = 1": True,
    "MATCH (p:Person {id: $id}) CREATE (p)-[:LIKES]->()": True,
    "MATCH (m:Draft {id: $id}) SET m.n = 1": False,
}


async def _conflicts(world, write, isolation):
    node, other, _ = world.nodes
    ((key,),) = await cypher(node, "MATCH (p:Person) RETURN count(p)")
    await cypher(node, GRAPH, id=key)
    session = Session(node, isolation=isolation)
    await session.run(READ, id=key)
    await cypher(other, write, id=key)

    async def decide():
        await session.run("CREATE (:Decision)")
        await session.commit()

    return isinstance(await outcome_of(decide()), Conflict)


async def write_after_a_compiled_read(world):
    """A needless conflict shows as a replay, which runs the read again."""
    await settle(world)
    for isolation in ("serializable", "read-committed"):
        for write, changes_result in CHANGES_RESULT.items():
            expected = changes_result and isolation == "serializable"
            with forced_compilation() as runs, pytest.MonkeyPatch.context() as patch:
                found = await _conflicts(world, write, isolation)
                assert runs["compiled"], "the read was not compiled"
                assert found or not expected, f"committed after a write unseen: {write}"
                assert expected or (not found and runs["compiled"] == 1), "a needless conflict"
                patch.setattr(tiering, "_is_plain", lambda _: False)
                assert await _conflicts(world, write, isolation) == found
