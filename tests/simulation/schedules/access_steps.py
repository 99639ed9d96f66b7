"""The steps of an access history. Each acts as an administrator, and says what "before" means.

A step raises Refusal if it cannot be taken. Any step may follow any other, so a history
stays valid when steps are removed from it.
"""

import asyncio
from abc import ABC, abstractmethod
from dataclasses import dataclass

from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.types import Timestamp
from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.checks.access_bounds import (
    require_denials_kept,
    require_no_gain,
    require_only_home_gains,
)
from tests.simulation.clients.access_probes import PASSWORD, digest
from tests.simulation.schedules.access_sites import Refusal, Site, Sites
from tests.simulation.schedules.standby import come_to
from tests.simulation.schedules.standby_databases import all_caught_up
from tests.simulation.schedules.upgrades import PATIENCE_S, restart_with, versions


class Step(ABC):
    @abstractmethod
    async def take(self, sites: Sites) -> None:
        """Act, and assert that nobody has gained what the step may not give."""


# Steps that may give more.


@dataclass(frozen=True)
class Grant(Step):
    """A grant, or the revocation of a denial."""

    command: str
    database: str = ""
    """The name that it mentions. A grant on a missing database would count for a later copy."""

    async def take(self, sites: Sites) -> None:
        if self.database and self.database not in sites.view.targets:
            raise Refusal(f"there is no {self.database}")
        await sites.primary.execute(self.command)
        await sites.observe()


@dataclass(frozen=True)
class CreateUser(Step):
    user: str
    home: str
    roles: str

    async def take(self, sites: Sites) -> None:
        await sites.primary.execute(
            f"CREATE USER {self.user} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED "
            f"SET HOME DATABASE {self.home}"
        )
        await sites.primary.execute(f"GRANT ROLE {self.roles} TO {self.user}")
        await sites.observe()


@dataclass(frozen=True)
class CreateKey(Step):
    """``ops`` is an administrator, and ``app`` writes to ``shop``."""

    key: str

    async def take(self, sites: Sites) -> None:
        role, databases = ("admin", None) if self.key == "ops" else ("writer", ["shop"])
        await sites.primary.attempt(
            lambda it: it.create_key(self.key, role, digest(self.key), databases=databases)
        )
        await sites.observe()


@dataclass(frozen=True)
class Relabel(Step):
    database: str
    node: str
    clause: str

    async def take(self, sites: Sites) -> None:
        await sites.primary.execute(f"MATCH (n:{self.node}) {self.clause}", self.database)
        require_no_gain(*await sites.observe(), written=(self.database, self.node))


# Steps that take away.


@dataclass(frozen=True)
class Restrict(Step):
    """A denial, the revocation of a grant, or the end of a user."""

    command: str

    async def take(self, sites: Sites) -> None:
        await sites.primary.execute(self.command)
        require_no_gain(*await sites.observe())


@dataclass(frozen=True)
class RevokeRole(Step):
    """This also revokes the denials of the role, if it has any."""

    role: str
    user: str

    async def take(self, sites: Sites) -> None:
        await sites.primary.execute(f"REVOKE ROLE {self.role} FROM {self.user}")
        before, after = await sites.observe()
        if (self.role, "DENIED") not in {(row.role, row.access) for row in before.privileges}:
            require_no_gain(before, after)


@dataclass(frozen=True)
class RevokeKey(Step):
    key: str

    async def take(self, sites: Sites) -> None:
        ids = {key.name: key.id for key in await sites.primary.ask(KotobaCluster.keys)}
        await sites.primary.attempt(lambda cluster: cluster.revoke_key(ids.get(self.key, "none")))
        require_no_gain(*await sites.observe())


# Steps that put data in a new place.


@dataclass(frozen=True)
class SwitchAlias(Step):
    """Create or switch ``live``, or drop it if there is no target."""

    target: str | None

    async def take(self, sites: Sites) -> None:
        switch = f"CREATE OR REPLACE ALIAS live FOR DATABASE {self.target}"
        await sites.primary.execute(switch if self.target else "DROP ALIAS live FOR DATABASE")
        before, after = await sites.observe()
        require_denials_kept(before, after)
        require_only_home_gains(before, after)


@dataclass(frozen=True)
class Clone(Step):
    source: str
    copy: str
    age: int
    """The number of steps since the copied moment."""

    async def take(self, sites: Sites) -> None:
        site = sites.primary
        as_of = _earlier(site.moments[:-1], self.age)
        await site.attempt(lambda it: it.clone_database(self.source, self.copy, as_of=as_of))
        await site.until_restored(self.copy)
        require_no_gain(*await sites.observe(), sources={self.copy: self.source})


@dataclass(frozen=True)
class BackUp(Step):
    async def take(self, sites: Sites) -> None:
        site = sites.primary
        await site.ask(lambda it: it.back_up(site.world.target.url, full=not site.backups))
        (job,) = await site.poll(
            KotobaCluster.backup_jobs, lambda jobs: all(it.ended_at for it in jobs[0].backups)
        )
        assert job.backups[0].state == "done", job.backups[0].detail
        require_no_gain(*await sites.observe())
        site.backups.append((parse_timestamp(job.backups[0].upto), sites.view))


@dataclass(frozen=True)
class RestoreCopy(Step):
    source: str
    copy: str
    age: int
    """The number of steps between the restored moment and the newest backup."""

    async def take(self, sites: Sites) -> None:
        site = sites.primary
        await _restore(site, site, self.copy, self.age, source_database=self.source)
        require_no_gain(*await sites.observe(), sources={self.copy: self.source})


@dataclass(frozen=True)
class RestoreCluster(Step):
    """Replace all clusters by a new one, which is compared with the newest backup."""

    age: int
    is_secured: bool
    with_keys: bool

    async def take(self, sites: Sites) -> None:
        old, options = sites.primary, {"with_keys": True} if self.with_keys else {}
        new = await sites.add(SPOKEN, is_secured=self.is_secured)
        try:
            await _restore(old, new, "neo4j", self.age, **options)
            sites.primary = new
        finally:
            await (old if sites.primary is new else new).world.nodes[0].crash()
        if sites.standby:
            await sites.standby.world.nodes[0].crash()
        sites.standby = sites.lost = None
        _, after = await sites.observe()
        require_no_gain(old.backups[-1][1], after)
        require_denials_kept(old.backups[-1][1], after)


@dataclass(frozen=True)
class Follow(Step):
    """Let a standby catch up. If there is none, the lost primary or a new cluster becomes one."""

    async def take(self, sites: Sites) -> None:
        await _caught_up_standby(sites)


@dataclass(frozen=True)
class FailOver(Step):
    async def take(self, sites: Sites) -> None:
        standby = await _caught_up_standby(sites)
        await sites.primary.world.nodes[0].crash()
        await standby.ask(KotobaCluster.promote)
        await come_to(standby.world, "promoted")
        sites.lost, sites.standby = sites.primary, None
        await _take_over(sites, standby)


@dataclass(frozen=True)
class SwitchOver(Step):
    async def take(self, sites: Sites) -> None:
        standby = await _caught_up_standby(sites)
        await standby.ask(KotobaCluster.switch)
        await come_to(standby.world, "open")
        await come_to(sites.primary.world, "following")
        sites.standby = sites.primary
        await _take_over(sites, standby)


@dataclass(frozen=True)
class Upgrade(Step):
    """Raise the cluster version of the standby or, if that is done, of the primary."""

    async def take(self, sites: Sites) -> None:
        site = sites.standby if sites.standby and sites.standby.release != SPOKEN else sites.primary
        await _upgrade(site)
        require_no_gain(*await sites.observe())


def _earlier(moments: list[Timestamp], age: int) -> Timestamp | None:
    return moments[-age:][0] if age and moments else None


async def _restore(source: Site, target: Site, database: str, age: int, **options: object) -> None:
    if not source.backups:
        raise Refusal("there is no backup")
    first, newest = source.backups[0][0], source.backups[-1][0]
    as_of = _earlier([moment for moment in source.moments if first <= moment < newest][:-1], age)
    cluster_id = source.cluster.node.initial_cluster.cluster_id
    await target.attempt(
        lambda cluster: cluster.database(database).restore(
            source.world.target.url, cluster=cluster_id, as_of=as_of, forget_keys=True, **options
        )
    )
    await target.until_restored(database)


async def _upgrade(site: Site) -> None:
    world = site.world
    await restart_with(world.nodes[0], SPOKEN)
    await world.until_ready()
    await world.until(lambda: versions(world) == {SPOKEN.newest}, PATIENCE_S, "the next version")
    await asyncio.sleep(1)  # for the conversions that wait for the version


async def _caught_up_standby(sites: Sites) -> Site:
    """Return the standby, which is compared with the primary."""
    primary = sites.primary
    if (standby := sites.standby) is None:
        standby = await _emptied(sites.lost, primary) if sites.lost else None
        standby = standby or await sites.add(primary.release)
        standby.line.to, primary.line.to = primary.world, standby.world
        await standby.ask(lambda cluster: cluster.follow(standby.line.addresses[0]))
        sites.standby, sites.lost = standby, None
    await all_caught_up(primary.world, standby.world)
    require_no_gain(sites.view, await standby.observe())
    return standby


async def _emptied(lost: Site, primary: Site) -> Site:
    """Restart a lost primary, and empty it once its successor has fenced it."""
    await restart_with(lost.world.nodes[0], primary.release if lost.release != SPOKEN else SPOKEN)
    await lost.world.until_ready()
    await come_to(primary.world, "open")
    await lost.ask(lambda cluster: cluster.stop_following(empty=True))
    await come_to(lost.world, "open")
    return lost


async def _take_over(sites: Sites, standby: Site) -> None:
    sites.primary, standby.moments, standby.backups = standby, [], []
    await standby.world.until_ready()
    await asyncio.sleep(1)  # until all its databases are open
    before, after = await sites.observe()
    require_no_gain(before, after)
    require_denials_kept(before, after)
