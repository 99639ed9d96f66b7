"""Tests of leader confirmation from the replica tables of a quorum."""

from types import SimpleNamespace
from typing import Any

import pytest

from cluster_core.common.partitions import Partitions
from cluster_core.raft.quorum import Configuration
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders
from cluster_core.replication.replica_tables import Here, ReplicaTables

GROUP = 1
VOTERS = Configuration.of((1, 2, 3), ())


def here(replica: int, term: int, *, leads: bool = False) -> Here:
    return Here(GROUP, replica, term, VOTERS if leads else None)


class Host:
    """The part of a host that replica tables read. Its replicas are followers."""

    def __init__(self) -> None:
        self.replicas: dict[int, Any] = {}
        self._changed: set[int] = set()

    def set_term(self, group: int, term: int) -> None:
        raft = SimpleNamespace(term=term)
        self.replicas[group] = SimpleNamespace(id=1, raft=raft, evaluation=None)
        self._changed.add(group)

    def remove(self, group: int) -> None:
        del self.replicas[group]
        self._changed.add(group)

    def take_changed_groups(self) -> set[int]:
        changed, self._changed = self._changed, set()
        return changed


@pytest.fixture
def host() -> Host:
    return Host()


@pytest.fixture
def told() -> list[Any]:
    return []


@pytest.fixture
def tables(host: Any, told: list[Any]) -> ReplicaTables:
    return ReplicaTables(host, 1, lambda node, groups: told.append((node, groups)))


def leaders_of(partitions: Partitions, tables: ReplicaTables, told: list[Any]) -> ConfirmedLeaders:
    router: Any = SimpleNamespace(
        node_id="reader",
        partitions=partitions,
        replicas={},
        learn_led_partitions=lambda node, groups: told.append((node, groups)),
    )
    return ConfirmedLeaders(router, tables)


@pytest.fixture
def leaders(tables: ReplicaTables, told: list[Any]) -> ConfirmedLeaders:
    return leaders_of(Partitions(0, 2), tables, told)


def test_a_partition_table_of_another_incarnation_is_reevaluated(
    leaders: ConfirmedLeaders,
) -> None:
    """Though it may have the same version: a process may end before it has synced anything."""
    versions = {"old": 5, "voter": 5}
    leaders.learn("old", 5, [here(1, 2, leads=True)])
    leaders.learn("voter", 5, [here(2, 2)])
    assert leaders.confirmed(versions)[GROUP].node == "old"
    leaders.forget("voter")
    leaders.learn("voter", 5, [here(2, 3)])  # it has voted for somebody else since
    assert GROUP not in leaders.confirmed(versions)


@pytest.mark.parametrize("source", ["leaders", "tables"])
def test_a_replaced_replica_confirms_no_leader(request, source, told: list[Any]) -> None:
    leaders = request.getfixturevalue(source)
    leaders.learn("old", 5, [here(1, 2, leads=True)])
    leaders.learn("new", 5, [here(2, 3, leads=True)])
    leaders.learn("old", 6, [here(1, 2, leads=True)])  # something else has changed there
    assert told == [("old", [GROUP]), ("new", [GROUP]), ("old", [])]


def test_a_change_in_one_database_leaves_the_table_of_another_alone(host, tables, leaders) -> None:
    other = leaders_of(Partitions(2, 1), tables, [])
    for group in range(4):
        host.set_term(group, 1)
    version, other_version = leaders.look(), other.look()
    host.set_term(3, 2)
    host.set_term(4, 1)
    assert leaders.look() == version
    assert other.look() > other_version
    assert [row.group for row in leaders.table] == [1, 2]
    assert other.table == [Here(3, 1, 2, None)]
    other_version = other.version
    host.remove(3)
    assert other.look() > other_version
    assert other.table == []


def test_only_changed_rows_of_a_peer_are_reported(tables) -> None:
    rows = [Here(group, 1, 1, None) for group in range(4)]
    tables.learn("peer", 5, rows)
    assert tables.take_changed_at_peers() == {0, 1, 2, 3}
    tables.learn("peer", 6, [rows[0], rows[1]._replace(term=2), rows[2]])
    assert tables.take_changed_at_peers() == {1, 3}
