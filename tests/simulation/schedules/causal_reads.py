"""Schedules for causal reads by bookmarks, with the arguments that Bolt passes.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from contextlib import suppress

from cluster_core.errors import KotobaError
from kotoba_server.bolt.consistency import STALENESS_MS_MAX, options_of
from kotoba_server.bolt.messages import Options
from kotoba_server.gateway.neo4j.bookmarks import bookmark_of
from kotoba_server.gateway.transaction_options import CONSISTENCY_KEY
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import CLOSED_S, at_home, set_links

__all__ = [
    "DriverSession",
    "counters",
    "read_at_a_lagging_server",
    "read_while_cut_off",
    "sessions_under_faults",
]

SESSIONS = 3

_INCREMENT = (
    "MATCH (c:Counter {id: $id}), (t:Total) SET c.n = c.n + 1, t.n = t.n + 1 RETURN c.n AS n"
)
_READ = "MATCH (c:Counter) WITH c ORDER BY c.id RETURN collect(c.n)"


class DriverSession:
    """A driver's session: each transaction gets the bookmark of the last."""

    def __init__(self) -> None:
        self.bookmark = 0

    async def increment(self, node: SimNode, counter: int) -> int:
        (value,) = await self._transact(node, "strong", [_INCREMENT], {"id": counter})
        return value

    async def read(self, node: SimNode) -> list[int]:
        """Read all counters causally, and check by a second statement that it is one snapshot."""
        statements = [_READ, "MATCH (t:Total) RETURN t.n"]
        values, total = await self._transact(node, "read_your_writes", statements, {})
        assert sum(values) == total, f"a read saw {values} with the total {total}"
        return values

    async def _transact(self, node, level, statements, parameters):
        bookmarks = [bookmark_of(self.bookmark)] if self.bookmark else []
        options = Options(bookmarks=bookmarks, tx_metadata={CONSISTENCY_KEY: level})
        mode = options_of(options, "strong")

        async def work(cluster):
            transaction = cluster.begin_cypher(
                read_only=mode.read_only,
                consistency=mode.consistency,
                session=mode.session,
                max_staleness_ms=mode.max_staleness_ms,
                timeout_ms=1_000,
            )
            results = [await transaction.run(text, parameters) for text in statements]
            assert all(result.rows for result in results), "a read misses an existing node"
            return [result.rows[0][0] for result in results], await transaction.commit()

        values, timestamp = await node.ask(work)
        self.bookmark = max(self.bookmark, timestamp)
        return values


async def counters(world: World) -> None:
    """Create a counter for each session and their total, and wait until they are closed."""
    await at_home(world)
    create = "CREATE (:Total {n: 0}) FOREACH (id IN $ids | CREATE (:Counter {id: id, n: 0}))"
    await world.nodes[0].ask(lambda it: it.execute_cypher(create, {"ids": [*range(SESSIONS)]}))
    await asyncio.sleep(CLOSED_S)


async def read_at_a_lagging_server(world: World) -> None:
    """A session sees a write on one server, and reads on another that has not heard of it."""
    await counters(world)
    writer, reader = DriverSession(), DriverSession()
    current, other, lagging = world.nodes
    await writer.increment(current, 0)
    await world.until(
        lambda: current.cluster.node.default.follower_reads.newest(writer.bookmark) is not None,
        CLOSED_S,
        "the write is closed",
        every=0.000_1,
    )
    assert (await reader.read(current))[0] == 1
    for node in other, lagging:
        assert (await reader.read(node))[0] == 1, "a read went back in time"


async def read_while_cut_off(world: World) -> None:
    """An isolated server refuses causal reads once its snapshot is too old."""
    await counters(world)
    session, lonely = DriverSession(), world.nodes[2]
    await session.read(lonely)
    set_links(world, lonely, *world.nodes[:2], cut=True)
    assert await session.read(lonely) == [0] * SESSIONS
    await asyncio.sleep(STALENESS_MS_MAX / 1000)
    for reader in session, DriverSession():
        with suppress(KotobaError):
            await reader.read(lonely)
            raise AssertionError("an isolated server served a snapshot beyond the bound")


async def sessions_under_faults(world: World, seconds: float = 8.0) -> None:
    """Sessions write and read on random servers during random faults.

    Each read must see the session's writes, its earlier reads, and all writes that were
    acknowledged more than the staleness bound before it began.
    """
    await counters(world)
    now, chance = world.loop.time, world.random
    until, chaos = now() + seconds, Chaos(world)
    acknowledged: list[tuple[float, int, int]] = []
    reads = 0

    async def live(own: int) -> None:
        nonlocal reads
        session, seen, written = DriverSession(), [0] * SESSIONS, 0
        while now() < until or not (reads and written):
            await asyncio.sleep(chance.uniform(0, 0.15))
            node, began = chance.choice(world.nodes), now()
            with suppress(KotobaError, ProcessDied):
                if chance.random() < 0.2:
                    written = await session.increment(node, own)
                    acknowledged.append((now(), own, written))
                    continue
                values = await session.read(node)
                assert values[own] >= written, "a read missed its session's write"
                assert all(map(int.__ge__, values, seen)), "a read went back in time"
                for moment, counter, value in acknowledged:
                    is_due = moment < began - STALENESS_MS_MAX / 1000
                    assert not is_due or values[counter] >= value, "a read was too stale"
                seen, reads = values, reads + 1

    async def faults() -> None:
        await chaos.run(until)
        await chaos.end()

    await asyncio.gather(faults(), *map(live, range(SESSIONS)))
