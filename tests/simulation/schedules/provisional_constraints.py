"""Schedules that copy a database while a transaction builds its constraints.

The transaction replaces the constraint ``old`` by ``one`` and ``two``. Each backup, clone and
standby must have the constraints of before the commit, or those of after it.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import pytest

from cluster_core.catalog.schema.index_batches import IndexBatches
from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import META_GROUP, Timestamp
from cluster_core.errors import Conflict, KotobaError
from cluster_core.graph.indexes.definitions import IndexState, name_of
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.backup.runner import BackupRunner
from cluster_core.jobs.ingest.point_in_time import indexes_at
from cluster_core.replication.evaluation import read_definitions
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import World
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.definitions import moment
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.standby import caught_up, come_to, insist, standby_state_of
from tests.simulation.schedules.steps import held, leading, settle

_BEFORE: Final = frozenset({"old"})
_AFTER: Final = frozenset({"one", "two"})
_LISTING: Final = "SHOW CONSTRAINTS YIELD name"
_OTHER_CONSTRAINTS: Final = "a copy has constraints that its source never had"


def _unique(name: str) -> str:
    return f"CREATE CONSTRAINT {name} FOR (n:Item) REQUIRE n.{name} IS UNIQUE"


async def _fill(world: World) -> None:
    await cypher(world.nodes[0], _unique("old"))
    await cypher(world.nodes[0], "CREATE (:Item {old: 1, one: 1, two: 1})")


@asynccontextmanager
async def _migrating(world: World, *, commits: bool) -> AsyncIterator[None]:
    """Run the block while the new constraints are built and provisional. Then end their commit."""
    commit, is_built, may_end = IndexBatches.commit, asyncio.Event(), asyncio.Event()

    async def late(*arguments):
        is_built.set()
        await may_end.wait()
        if not commits:
            raise Conflict("another command is in the way")
        return await commit(*arguments)

    async def migrate(cluster: KotobaCluster) -> None:
        transaction = cluster.begin_cypher()
        for statement in "DROP CONSTRAINT old", _unique("one"), _unique("two"):
            await transaction.run(statement)
        await transaction.commit()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(IndexBatches, "commit", late)
        migration = asyncio.ensure_future(world.nodes[0].ask(migrate))
        await is_built.wait()
        yield
        may_end.set()
        (error,) = await asyncio.gather(migration, return_exceptions=True)
        assert isinstance(error, type(None) if commits else Conflict), repr(error)


async def _require_enforced(world: World, database: str, expected: frozenset[str]) -> None:
    async def run(statement: str):
        return await world.nodes[0].ask(lambda it: it.database(database).execute_cypher(statement))

    await run("CALL db.awaitIndexes()")
    assert {name for (name,) in (await run(_LISTING)).rows} == expected, _OTHER_CONSTRAINTS
    for name in sorted(_BEFORE | _AFTER):
        try:
            await run(f"CREATE (:Item {{{name}: 1}})")
        except KotobaError:
            assert name in expected, f"`{name}` is enforced, but not listed"
        else:
            assert name not in expected, f"`{name}` is listed, but not enforced"


async def _archived(site: Site, at: Timestamp | None = None) -> set[str]:
    chain = await BackupRepository(site.target).chain(as_of=at)
    return set(map(name_of, indexes_at(chain.of("neo4j").backups[-1], chain.as_of)))


async def back_up_during_the_build(world: World, *, commits: bool = True) -> None:
    """One backup ends during the build. The next has that moment in its history."""
    site, outcome = await Site(world).start(), _AFTER if commits else _BEFORE
    await _fill(world)
    await site.back_up()
    async with _migrating(world, commits=commits):
        await site.back_up()
        assert await _archived(site) == _BEFORE, _OTHER_CONSTRAINTS
        during = await moment(site)
    await site.back_up()
    assert await _archived(site, during) == _BEFORE, _OTHER_CONSTRAINTS
    await site.restore(database="copy", source_database="neo4j")
    await site.restored("copy")
    await _require_enforced(world, "copy", outcome)


async def commit_during_a_backup(world: World, *, commits: bool = True) -> None:
    """The backup has its moment during the build, and reads the catalog after the commit."""
    site = await Site(world).start()
    await _fill(world)
    with held(BackupRunner, "_end") as calls:
        async with _migrating(world, commits=commits):
            await site.ask()
            await world.until(lambda: bool(calls), 30, "the data is copied")
    await site.done()
    assert await _archived(site) == _BEFORE, _OTHER_CONSTRAINTS


async def clone_during_the_build(world: World, *, commits: bool = True) -> None:
    site = await Site(world).start()
    await _fill(world)
    async with _migrating(world, commits=commits):
        await site.clone("neo4j", "during")
    await site.clone("neo4j", "after")
    for name, expected in ("during", _BEFORE), ("after", _AFTER if commits else _BEFORE):
        await site.restored(name)
        await _require_enforced(world, name, expected)


def _declared(world: World) -> frozenset[str]:
    indexes = read_definitions(leading(world, META_GROUP)[0].engine, META_GROUP)
    return frozenset(name_of(index) for index in indexes if index.state < IndexState.DROPPING)


async def follow_during_the_build(pair: Pair, *, commits: bool = True) -> None:
    """The standby misses the commit, and catches up. A promotion could follow any of its states."""
    primary, standby, outcome = pair.first, pair.second, _AFTER if commits else _BEFORE
    standby.start_all()
    await settle(primary, 1)
    await settle(standby)
    await _fill(primary)
    await insist(standby, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
    await caught_up(primary, standby)
    async with _migrating(primary, commits=commits):
        await caught_up(primary, standby)
        assert _declared(standby) == _BEFORE, _OTHER_CONSTRAINTS
        pair.cut()
        await asyncio.sleep(1)
    await cypher(primary.nodes[0], f"CREATE (:Item {{{'old' if commits else 'one'}: 1}})")
    ended = primary.nodes[0].cluster.now()
    await asyncio.sleep(2)
    pair.cut(is_cut=False)

    def has_caught_up() -> bool:
        has_passed = standby_state_of(standby).applied >= ended
        allowed = {outcome} if has_passed else {_BEFORE, outcome}
        assert _declared(standby) in allowed, f"{_OTHER_CONSTRAINTS}: {set(_declared(standby))}"
        return has_passed

    await standby.until(has_caught_up, 60, "the standby has caught up", every=0.001)
    await insist(standby, KotobaCluster.promote)
    await come_to(standby, "open")
    await _require_enforced(standby, "neo4j", outcome)
