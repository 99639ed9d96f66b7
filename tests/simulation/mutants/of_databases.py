"""Mutants of the life cycle of databases."""

from collections.abc import Callable, Coroutine
from typing import Any, Final

import pytest
from msgspec.structs import replace

from cluster_core.catalog import databases
from cluster_core.catalog.database_drops import DatabaseDrops
from cluster_core.catalog.database_table import DatabaseRow
from cluster_core.catalog.databases import Databases
from cluster_core.catalog.servers.placements import Placements
from cluster_core.catalog.servers.replica_records import LocalReplicaRecord, read_replica_record
from cluster_core.common.ports import Engine
from cluster_core.common.types import GroupId, NodeId, ReplicaId, name_of
from cluster_core.jobs.rebalance import local_replicas
from cluster_core.jobs.rebalance.local_replicas import LocalReplicas
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.topology.placement.table import GroupTable
from tests.simulation.harness.world import World
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import databases as schedules

__all__ = ["MUTANTS"]

LIFE_CYCLE: Final = "database life cycle"


def frees_a_name_before_the_fence(patch: pytest.MonkeyPatch) -> None:
    """A drop returns while a quorum of the database may still commit."""
    patch.setattr(DatabaseDrops, "_awaited", lambda self, row: [])


def frees_numbers_without_every_member(patch: pytest.MonkeyPatch) -> None:
    """A drop forgets a server that is down."""

    def enough(self: DatabaseDrops, database: int) -> bool:
        return len(self._confirmed.get(database, ())) >= 2

    patch.setattr(DatabaseDrops, "_is_deleted_everywhere", enough)


def reuses_the_replica_ids_of_a_dropped_database(patch: pytest.MonkeyPatch) -> None:
    """The replicas of each new database count from 1, and no server remembers the old ones."""
    new_row = Databases._new_row

    def from_one(self: Databases, *arguments: Any, **options: Any) -> DatabaseRow:
        return replace(new_row(self, *arguments, **options), first_replica=1)

    def unremembered(engine: Engine, group: GroupId) -> LocalReplicaRecord:
        return replace(read_replica_record(engine, group), removed=0)

    patch.setattr(Databases, "_new_row", from_one)
    patch.setattr(local_replicas, "read_replica_record", unremembered)


def founds_a_group_by_server_name(patch: pytest.MonkeyPatch) -> None:
    """A wiped server takes the founding replica of its predecessor."""
    follow = LocalReplicas._follow

    def by_name(self: LocalReplicas, group: GroupId, table: GroupTable) -> bool:
        own = self._host.node_id
        members: dict[ReplicaId, NodeId] = {
            replica: own if name_of(node) == name_of(own) else node
            for replica, node in table.members.items()
        }
        is_later = group not in self._placements.databases.default.partitions.groups
        return follow(self, group, replace(table, members=members) if is_later else table)

    patch.setattr(LocalReplicas, "_follow", by_name)


def keeps_the_data_of_a_dropped_database(patch: pytest.MonkeyPatch) -> None:
    """A server confirms a drop although it has only stopped its replicas."""
    patch.setattr(LocalReplicas, "_remove_dropped", lambda self, group: True)
    patch.setattr(LocalReplicas, "holds", lambda self, group: False)


def keeps_the_catalog_keys_of_a_dropped_database(patch: pytest.MonkeyPatch) -> None:
    """The index definitions of a dropped database stay in the meta group."""
    patch.setattr(Draft, "clear_catalog", lambda self, database: None)


def places_a_group_after_its_drop(patch: pytest.MonkeyPatch) -> None:
    """The meta leader judges by its applied rows whether a group exists."""

    def applied(self: Placements, evaluation: Evaluation, group: GroupId) -> bool:
        return group in self.founded

    patch.setattr(Placements, "_exists", applied)


def trusts_a_stale_catalog(patch: pytest.MonkeyPatch) -> None:
    """A server reports a database as missing without catching up."""

    async def at_once(self: Databases, deadline: float) -> None:
        pass

    patch.setattr(Databases, "catch_up", at_once)


def does_not_recognize_a_repeated_creation(patch: pytest.MonkeyPatch) -> None:
    """A creation whose response was lost fails as a duplicate of itself."""
    patch.setattr(Databases, "_is_created_by", lambda self, info, peer, request: False)


def repeats_a_drop_by_name(patch: pytest.MonkeyPatch) -> None:
    """A repeated drop hits the database that has the name now."""
    serve = Databases._serve_drop

    async def by_name(self: Databases, peer: NodeId, request: databases._Drop) -> list[NodeId]:
        current = self.find("shop")
        return await serve(self, peer, replace(request, id=current.id) if current else request)

    patch.setattr(Databases, "_serve_drop", by_name)


def _mutant(
    broken: Break,
    rule: str,
    schedule: Callable[[World], Coroutine[Any, Any, None]],
    checker: str,
    message: str,
    nodes: int = 3,
) -> Mutant:
    return Mutant(
        broken=broken,
        area="Databases",
        rule=rule,
        scenario=Everywhere(schedule, schedules.ONE_PARTITION, nodes),
        checker=checker,
        message=message,
        within=3,
        quick=nodes == 3,
    )


MUTANTS = [
    _mutant(
        frees_a_name_before_the_fence,
        "a name is free when no quorum of its database is left",
        schedules.drop_beside_a_quorum_that_is_cut_off,
        LIFE_CYCLE,
        "has a quorum",
        nodes=5,
    ),
    _mutant(
        frees_numbers_without_every_member,
        "a group number is free when every member has deleted its replica",
        schedules.drop_while_a_server_is_down,
        LIFE_CYCLE,
        "is reused|keys of dropped",
    ),
    _mutant(
        reuses_the_replica_ids_of_a_dropped_database,
        "the replica ids of a reused group number are higher",
        schedules.recreate,
        LIFE_CYCLE,
        "founded twice",
        nodes=4,
    ),
    _mutant(
        founds_a_group_by_server_name,
        "a wiped server is no founder",
        schedules.wipe_a_founder,
        LIFE_CYCLE,
        "founded twice",
    ),
    _mutant(
        keeps_the_data_of_a_dropped_database,
        "a drop deletes the replicas",
        schedules.lose_the_responses,
        LIFE_CYCLE,
        "keys of dropped",
    ),
    _mutant(
        keeps_the_catalog_keys_of_a_dropped_database,
        "a drop deletes the database's keys in the meta group",
        schedules.recreate,
        LIFE_CYCLE,
        "keys of dropped",
        nodes=4,
    ),
    _mutant(
        places_a_group_after_its_drop,
        "no table of a group is written after its drop",
        schedules.move_during_the_drop,
        LIFE_CYCLE,
        "keys of dropped",
    ),
    _mutant(
        trusts_a_stale_catalog,
        "a server catches up before it reports a database as missing",
        schedules.ask_a_server_whose_catalog_lags,
        "schedule",
        "is not found",
    ),
    _mutant(
        does_not_recognize_a_repeated_creation,
        "a repeated creation succeeds",
        schedules.lose_the_responses,
        "schedule",
        "conflicts with itself",
    ),
    _mutant(
        repeats_a_drop_by_name,
        "a repeated drop spares a successor of the same name",
        schedules.lose_the_responses,
        "schedule",
        "dropped twice",
    ),
]
