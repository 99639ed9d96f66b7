"""Schedules for transactions that depend on some labels and properties of a node."""

from contextlib import suppress
from unittest.mock import patch

from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.errors import Conflict
from cluster_core.graph.requests.operations import DeleteNode
from tests.simulation.clients.workload import History
from tests.simulation.harness.lost_claims import leave_to_validation
from tests.simulation.schedules.open_transactions import COPY, Session, prepared
from tests.simulation.schedules.predicates import READ_VERTEX, searching
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.steps import HeldUp, at_rest, execute, read, update

LINK = "MATCH (a), (b) WHERE elementId(a) = $a AND elementId(b) = $b CREATE (a)-[:T]->(b)"


async def filter_by_a_changing_property(world):
    """Write skew: each of two transactions leaves its node if the other's is still there."""
    watch, ((node, x), (other, y), _) = await prepared(world)
    text = """MATCH (me), (you) WHERE elementId(me) = $me AND elementId(you) = $you AND you.n = 0
        SET me += $left RETURN count(*)"""
    first, second = Session(node), Session(other)
    await first.run(text, me=x, you=y, left={"n": 1})
    await second.run(text, me=y, you=x, left={"n": 1})
    await first.commit()
    with suppress(Conflict):
        await second.commit()
    assert await read(node, x, y) == [1, 0], "write skew"
    await at_rest(world, watch, History())


async def filter_by_an_unassigned_property(world):
    """The transaction's own assignments do not name the property that it filters by."""
    watch, ((node, x), (other, y), _) = await prepared(world)
    text = """MATCH (x), (y) WHERE elementId(x) = $x AND elementId(y) = $y AND y.n = 0
        SET x.saw_zero = true RETURN count(*)"""
    session = Session(node)
    await session.run(text, x=x, y=y)
    await update(other, y, n=1)
    with suppress(Conflict):
        await session.commit()
    assert await cypher(node, "MATCH (x {saw_zero: true}) RETURN x") == [], "it saw a stale value"
    await at_rest(world, watch, History())


async def assign_the_stored_value(world):
    """An assignment changes nothing in its snapshot, and commits after another one."""
    watch, ((node, x), (other, y), _) = await prepared(world)
    text = "MATCH (x), (y) WHERE elementId(x) = $x AND elementId(y) = $y SET x.n = 0, y.m = 1"
    session = Session(node)
    await session.run(text, x=x, y=y)
    leave_to_validation(world)
    await update(other, x, n=1)
    with suppress(Conflict):
        await session.commit()
        assert await read(node, x) == [0], "the later assignment has no effect"
    await at_rest(world, watch, History())


async def change_and_restore_a_used_property(world):
    """The property has another value at the commit timestamp, but not when the round arrives."""
    async with searching(world, READ_VERTEX, ":Absent") as search:
        await update(search.node, search.other, seen=True)
        round_ = HeldUp(search.node.cluster.node.default.validation, "validate")
        committed = search.commit()
        await round_.begun()
        await update(search.node, search.other, seen=None)
        round_.release()
        await committed


async def write_back_after_a_refresh(world):
    """A node that the first statement has read changes in another property, and is then updated."""
    watch, ((node, own), (other, x), _) = await prepared(world)
    session = Session(node)
    await session.run(COPY, x=x, own=own)
    await update(other, x, other=1)
    await session.run("MATCH (x) WHERE elementId(x) = $x SET x.last = 1", x=x)
    await session.commit()
    found = await cypher(node, "MATCH (x {last: 1}) RETURN x.other")
    assert found == [[1]], "an update is lost"
    await at_rest(world, watch, History())


async def link_to_a_deleted_node(world):
    """A write set keeps edges from dangling by itself, whatever the read set covers."""
    watch, ((node, a), (other, b), _) = await prepared(world)
    session = Session(node)
    await session.run(LINK, a=a, b=b)
    await execute(other, DeleteNode(b))
    with patch.object(ReadTracker, "read_set", lambda *_: []), suppress(Conflict):
        await session.commit()
    await at_rest(world, watch, History())


SCHEDULES = [
    filter_by_a_changing_property,
    filter_by_an_unassigned_property,
    assign_the_stored_value,
    change_and_restore_a_used_property,
    write_back_after_a_refresh,
    link_to_a_deleted_node,
]
