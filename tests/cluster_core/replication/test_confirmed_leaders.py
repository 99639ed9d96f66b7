"""Tests of leader confirmation from the replica tables of a quorum."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from cluster_core.raft.quorum import Configuration
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders, Here

GROUP = 1
VOTERS = Configuration.of((1, 2, 3), ())


def here(replica: int, term: int, *, leads: bool = False) -> Here:
    return Here(GROUP, replica, term, VOTERS if leads else None)


@pytest.fixture
def told() -> list[Any]:
    return []


@pytest.fixture
def leaders(told: list[Any]) -> ConfirmedLeaders:
    host: Any = SimpleNamespace(node_id="reader", replicas={})
    return ConfirmedLeaders(host, 1, lambda node, groups: told.append((node, groups)))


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


def test_a_replaced_replica_confirms_no_leader(leaders: ConfirmedLeaders, told: list[Any]) -> None:
    leaders.learn("old", 5, [here(1, 2, leads=True)])
    leaders.learn("new", 5, [here(2, 3, leads=True)])
    leaders.learn("old", 6, [here(1, 2, leads=True)])  # something else has changed there
    assert told == [("old", [GROUP]), ("new", [GROUP]), ("old", [])]
