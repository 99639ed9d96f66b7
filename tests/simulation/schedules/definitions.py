"""Schedules in which indexes, constraints and credentials change between and during backups."""

import asyncio
from typing import Final

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP, Timestamp
from cluster_core.graph.indexes.definitions import name_of
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.ingest.point_in_time import credentials_at, indexes_at
from tests.simulation.harness.world import World
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.steps import leading

_USER: Final = "SET PASSWORD 'a-long-password' CHANGE NOT REQUIRED"
_UNIQUE: Final = "CREATE CONSTRAINT one_email FOR (p:Person) REQUIRE p.email IS UNIQUE"
_COMMANDS: Final = (
    ("neo4j", f"CREATE USER root {_USER}"),
    ("shop", "CREATE INDEX by_name FOR (p:Person) ON (p.name)"),
    ("neo4j", _UNIQUE),
    ("neo4j", "CREATE ROLE clerk"),
    ("shop", "DROP CONSTRAINT row_key"),
    ("neo4j", f"CREATE USER ada {_USER}"),
    ("neo4j", "GRANT ROLE clerk TO ada"),
    ("neo4j", "DROP CONSTRAINT one_email"),
    ("shop", "DROP INDEX by_name"),
    ("neo4j", "DROP ROLE clerk"),
    ("neo4j", _UNIQUE),
    ("shop", "CREATE INDEX by_name FOR (p:Person) ON (p.surname)"),
    ("neo4j", "RENAME USER ada TO grace"),
    ("neo4j", "REVOKE ACCESS ON HOME DATABASE FROM PUBLIC"),
)
_DATABASES: Final = ("neo4j", "shop")


async def moment(site: Site) -> Timestamp:
    """Return a time between the last command and the next."""
    now = site.world.nodes[0].cluster.now()
    await asyncio.sleep(0.01)
    return now


async def _definitions(site: Site) -> tuple[object, ...]:
    listing = "SHOW INDEXES YIELD name, properties"
    shown = [await site.execute(name, listing) for name in _DATABASES]
    credentials = await site.world.nodes[0].ask(lambda it: it.node.credentials.read(within(5)))
    indexes = ({(name, properties[0]) for name, properties in rows} for rows in shown)
    return *indexes, credentials.entries()


async def _archived(site: Site, at: Timestamp) -> tuple[object, ...]:
    chain = await BackupRepository(site.target).chain(as_of=at)
    parts = (chain.of(name).backups[-1] for name in _DATABASES)
    indexes = ({(name_of(it), it.property) for it in indexes_at(part, at)} for part in parts)
    return *indexes, credentials_at(chain.backups[-1], at).entries()


async def change_definitions_between_backups(world: World) -> None:
    """Every moment has its own definitions, also if a backup runs or the meta leader changes."""
    site = await Site(world).start(shop=1)
    await site.back_up()
    seen = {}
    for database, command in _COMMANDS:
        if is_backed_up := world.random.random() < 0.3:
            await site.ask(full=world.random.random() < 0.3)
        await site.execute(database, command)
        seen[await moment(site)] = await _definitions(site)
        if is_backed_up:
            await site.done()
        if world.random.random() < 0.15:
            await leading(world, META_GROUP)[0].crash()
            world.start_all()
            await world.until_ready()
    await site.back_up()
    for at, expected in seen.items():
        assert await _archived(site, at) == expected, "a moment has the definitions of another"
