"""Schedules of transactions with schema and administration commands. See ``of_commands.py``."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import NamedTuple

from cluster_core.catalog.schema.index_batches import IndexBatches
from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import META_GROUP
from cluster_core.errors import Conflict, OutcomeUnknown, RequestError, RetryError
from tests.simulation.checks.invariants.command_atomicity import CommandAtomicity, Commands
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import at_rest, held, leading, settle


class Script(NamedTuple):
    """The statements of a transaction, after those that create what it removes."""

    before: list[str]
    statements: list[str]
    commands: Commands


def _unique(name: str) -> str:
    return f"CREATE CONSTRAINT {name} FOR (n:Item) REQUIRE n.{name} IS UNIQUE"


def migration(n: int) -> Script:
    return Script(
        [_unique(f"old{n}"), f"CREATE (:Item {{one{n}: 1, two{n}: 1}})"],
        [
            f"DROP CONSTRAINT old{n}",
            _unique(f"one{n}"),
            f"CREATE INDEX index{n} FOR (n:Item) ON (n.index{n})",
            _unique(f"two{n}"),
        ],
        Commands({f"one{n}", f"two{n}", f"index{n}"}, {f"old{n}"}),
    )


def onboarding(n: int) -> Script:
    return Script(
        [f"CREATE DATABASE shop{n}", f"CREATE ROLE guest{n}"],
        [
            f"DROP ROLE guest{n}",
            f"CREATE OR REPLACE DATABASE shop{n} OPTIONS {{partitions: 2}}",
            f"CREATE DATABASE crm{n}",
            f"CREATE ROLE clerk{n}",
            f"CREATE ALIAS app{n} FOR DATABASE crm{n}",
        ],
        Commands(
            {f"shop{n}/2", f"crm{n}/1", f"role:clerk{n}", f"alias:app{n}"},
            {f"shop{n}/1", f"role:guest{n}"},
        ),
    )


async def _run(node: SimNode, statement: str) -> None:
    await node.ask(lambda cluster: cluster.execute_cypher(statement))


async def _prepared(world: World, *scripts: Script) -> tuple[Watch, CommandAtomicity]:
    watch = Watch(world)
    await settle(world, 1)
    for script in scripts:
        for statement in script.before:
            await _run(world.nodes[0], statement)
    atomicity = CommandAtomicity(world, leading(world, META_GROUP)[1].applied)
    atomicity.transactions += (script.commands for script in scripts)
    return watch, atomicity


async def _transact(
    node: SimNode,
    script: Script,
    before_commit: Callable[[KotobaCluster], Awaitable[object]] | None = None,
    *,
    commits: bool = True,
) -> Exception | None:
    """Run a script, note its outcome, and return its error."""
    commands = script.commands

    async def run(cluster: KotobaCluster) -> None:
        transaction = cluster.begin_cypher()
        for statement in script.statements:
            await transaction.run(statement)
        if before_commit is not None:
            await before_commit(cluster)
        if commits:
            commands.state = "sent"
            await transaction.commit()
            commands.state = "committed"
        transaction.rollback()

    try:
        await node.ask(run)
    except (RequestError, RetryError) as error:
        commands.state = "failed"
        return error
    except (OutcomeUnknown, ProcessDied) as error:
        return error
    return None


async def _end(world: World, watch: Watch, atomicity: CommandAtomicity) -> None:
    await at_rest(world, watch)
    with suppress(AssertionError):  # the invariant reports it
        await world.until(lambda: not atomicity.has_provisional(), 30, "no provisional constraint")
    await at_rest(world, watch)
    atomicity.at_rest()


async def commit_and_roll_back(world: World) -> None:
    scripts = migration(0), onboarding(0), migration(1), onboarding(1)
    watch, atomicity = await _prepared(world, *scripts)
    for number, script in enumerate(scripts):
        error = await _transact(world.nodes[number % 3], script, commits=number < 2)
        assert error is None, repr(error)
    await _end(world, watch, atomicity)


async def violate_before_the_commit(world: World) -> None:
    """The second constraint fails, after the first was built."""
    watch, atomicity = await _prepared(world, script := migration(0))
    duplicate = "CREATE (:Item {two0: 1})"
    error = await _transact(world.nodes[0], script, lambda at: at.execute_cypher(duplicate))
    assert "Unable to create Constraint" in str(error)
    await _run(world.nodes[1], "CREATE (:Item {one0: 1})")
    await _end(world, watch, atomicity)


async def race_with_other_commands(world: World) -> None:
    """A rival takes a name of the transaction, just before or during its commit."""
    delays_s = 0, 0.002, 0.005, 0.01
    rivals = [
        (script, rival, delay_s)
        for n, delay_s in enumerate(delays_s)
        for script, rival in (
            (migration(n), f"CREATE INDEX taken{n} FOR (n:Rival) ON (n.taken{n})"),
            (onboarding(n), f"CREATE DATABASE taken{n}"),
            (onboarding(n + len(delays_s)), f"CREATE ROLE taken{n}"),
        )
    ]
    watch, atomicity = await _prepared(world, *(script for script, _, _ in rivals))
    for script, rival, delay_s in rivals:
        script.statements.append(rival)
        ready = asyncio.Event()

        async def pause(_: object, ready: asyncio.Event = ready) -> None:
            ready.set()
            await asyncio.sleep(0.005)

        committing = asyncio.ensure_future(_transact(world.nodes[0], script, pause))
        await ready.wait()
        await asyncio.sleep(delay_s)
        has_won = False
        with suppress(RequestError):
            await _run(world.nodes[1], rival)
            has_won = True
        error = await committing
        assert isinstance(error, Conflict if has_won else type(None)), f"{rival}: {error!r}"
    await _end(world, watch, atomicity)


async def crash_after_building(world: World) -> None:
    """The server of a transaction crashes with built constraints, which nobody has committed."""
    watch, atomicity = await _prepared(world, script := migration(0))
    victim = world.random.choice(world.nodes)
    with held(IndexBatches, "commit") as calls:
        committing = asyncio.ensure_future(_transact(victim, script))
        await world.until(lambda: bool(calls), 30, "the constraints are built")
        assert atomicity.has_provisional()
        await victim.crash()
        await committing
    script.commands.state = "failed"
    await _end(world, watch, atomicity)


async def commit_under_faults(world: World) -> None:
    """Servers crash during the commits: their own one, or the meta group's leader."""
    scripts = [make(n) for n in range(4) for make in (migration, onboarding)]
    watch, atomicity = await _prepared(world, *scripts)
    for script in scripts:
        node, ready = world.random.choice(world.nodes), asyncio.Event()

        async def note(_: object, ready: asyncio.Event = ready) -> None:
            ready.set()

        victim = world.random.choice([node, leading(world, META_GROUP)[0]])
        committing = asyncio.ensure_future(_transact(node, script, note))
        await ready.wait()
        await asyncio.sleep(world.random.choice((0.01, 0.05, 0.3)) * world.random.random())
        await victim.crash()
        await committing
        victim.start()
        await world.until_ready()
        await asyncio.sleep(3)
    await _end(world, watch, atomicity)


async def commit_in_chaos(world: World) -> None:
    scripts = [make(n) for n in range(4) for make in (migration, onboarding)]
    watch, atomicity = await _prepared(world, *scripts)
    chaos = Chaos(world, turnover=False)

    async def transact(number: int, script: Script) -> None:
        await asyncio.sleep(1.5 * number)
        await _transact(world.random.choice(world.nodes), script)

    transactions = (transact(*pair) for pair in enumerate(scripts))
    await asyncio.gather(chaos.run(world.loop.time() + 12), *transactions)
    await chaos.end()
    await _end(world, watch, atomicity)
