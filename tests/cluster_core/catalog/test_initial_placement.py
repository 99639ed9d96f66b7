"""Tests of the initial partition table of a new cluster."""

from zlib import crc32

import msgspec
import pytest

from cluster_core.catalog.servers.initial_placement import partition_table
from cluster_core.common.config import ClusterConfig
from cluster_core.common.types import META_GROUP
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.placement import ring
from cluster_core.topology.placement.meta_voters import VOTERS_MAX


def initial_cluster(voters: int, witnesses: int = 0, replication_factor: int = 3) -> InitialCluster:
    members = [Profile(f"node{n}", f"store{n}", f"127.0.0.1:{n}") for n in range(1, voters + 1)]
    members += [
        Profile(f"witness{n}", f"storew{n}", f"127.0.0.1:9{n}", role="witness")
        for n in range(1, witnesses + 1)
    ]
    return InitialCluster.of(members, ClusterConfig(replication_factor=replication_factor))


def test_every_group_has_its_replicas_and_they_are_numbered_by_preference() -> None:
    tables = partition_table(initial_cluster(5))
    assert len(tables) == 65
    for group, table in tables.items():
        if group != META_GROUP:
            assert sorted(table.members) == [1, 2, 3]
            assert table.voters == (1, 2, 3)
            assert len(set(table.members.values())) == 3


def test_a_small_cluster_has_as_many_replicas_as_servers() -> None:
    assert all(len(table.voters) == 2 for table in partition_table(initial_cluster(2)).values())


def test_the_meta_group_is_everywhere_and_has_at_most_five_voters() -> None:
    meta = partition_table(initial_cluster(7))[META_GROUP]
    assert len(meta.members) == 7
    assert len(meta.voters) == VOTERS_MAX


def test_a_witness_is_a_learner_in_every_group() -> None:
    for table in partition_table(initial_cluster(3, witnesses=1)).values():
        learners = [node for replica, node in table.members.items() if replica not in table.voters]
        assert learners == ["witness1"]
        assert table.members[1] != "witness1"


def test_a_cluster_keeps_its_placement_across_versions(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    kept = msgspec.msgpack.encode(initial_cluster(5))
    before = partition_table(initial_cluster(5))
    monkeypatch.setattr(ring, "_point", lambda text: crc32(text.encode()))
    assert partition_table(initial_cluster(5)) != before
    assert partition_table(msgspec.msgpack.decode(kept, type=InitialCluster)) == before


def test_all_servers_compute_the_same_table() -> None:
    members = initial_cluster(5, witnesses=1).members
    again = InitialCluster.of(reversed(members), ClusterConfig())
    assert partition_table(again) == partition_table(initial_cluster(5, witnesses=1))
