"""Tests of the join request and the other calls that precede a peer stream."""

import asyncio
from typing import Any, cast

import msgspec
import pytest
from msgspec.structs import replace

from cluster_core.catalog.servers.member_directory import EXCHANGE_MEMBERS, KnownMembers
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.errors import InvalidRequest, Refused, Unavailable
from cluster_core.replication.snapshots import SNAPSHOT
from cluster_core.server.bootstrap import JOIN, admit
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.membership.members import MemberList, initial_members
from tests.cluster_core.single_node import single_node

CONFIG = ClusterConfig(partition_count=4)
INITIAL_CLUSTER = InitialCluster.of([Profile("node9", "store", "node9:1")], CONFIG)
LATER = initial_members(INITIAL_CLUSTER).prefer((7,))
"""Of node9 alone, and later than the list with which a cluster begins."""


class Here:
    """The members, and what is known of them."""

    def __init__(self) -> None:
        self.joined: list[Profile] = []

    async def join(self, profile: Profile, deadline: float) -> None:
        self.joined.append(profile)

    def known(self) -> KnownMembers:
        return KnownMembers(initial_members(INITIAL_CLUSTER))


async def test_a_certificate_admits_the_server_that_it_names() -> None:
    here = cast("Any", Here())
    node2 = Profile("node2", "another store", "node2:1")
    body = msgspec.msgpack.encode(node2)
    with pytest.raises(Refused, match="the certificate is that of node3, not of node2"):
        await admit(
            body, "node3", initial_cluster=INITIAL_CLUSTER, members=here, member_directory=here
        )
    assert here.joined == []
    for certified in ("node2", None):  # without TLS there is none
        await admit(
            body, certified, initial_cluster=INITIAL_CLUSTER, members=here, member_directory=here
        )
    assert here.joined == [node2, node2]


@pytest.mark.parametrize(
    "where", ["a:1\r\nSet-Cookie: b=c", "a:1\n", "a:1; report-uri b", "$(b)", "中"]
)
async def test_addresses_with_unsafe_characters_are_refused(where: str) -> None:
    """Every node names those of all members to browsers, in a header, and to who starts another."""
    here = cast("Any", Here())
    for node2 in (
        Profile("node2", "store", where),
        Profile("node2", "store", "a:1", None, "voter", where),
    ):
        body = msgspec.msgpack.encode(node2)
        with pytest.raises(msgspec.ValidationError):
            await admit(
                body, None, initial_cluster=INITIAL_CLUSTER, members=here, member_directory=here
            )
    assert here.joined == []


async def test_undecodable_or_foreign_cluster_requests_change_nothing() -> None:
    async with single_node(CONFIG) as cluster:
        for method in (JOIN, EXCHANGE_MEMBERS, SNAPSHOT):
            for body in (b"", b"\xc1", b"\x90", b"\x91\xa1\xff"):
                with pytest.raises(InvalidRequest):
                    await cluster.lifecycle.on_call(method, body)
        without_us = LATER
        await cluster.lifecycle.on_call(EXCHANGE_MEMBERS, introduction(cluster, without_us))
        assert cluster.node.member_directory.members.version == 0


async def test_a_server_missing_from_a_pruned_list_was_removed_long_ago() -> None:
    async with single_node(CONFIG) as cluster:
        without_us = replace(LATER, forgets=True)
        await cluster.lifecycle.on_call(EXCHANGE_MEMBERS, introduction(cluster, without_us))
        async with asyncio.timeout(5):
            while (await cluster.readiness()).is_ready:  # noqa: ASYNC110 (there is no event)
                await asyncio.sleep(0.01)
        with pytest.raises(Unavailable, match="this server was removed from its cluster"):
            _ = cluster.node


def introduction(cluster: KotobaCluster, members: MemberList) -> bytes:
    """As another node tells of ``members``."""
    told: Any = (cluster.node.initial_cluster.cluster_id, members.version, {}, members)
    return msgspec.msgpack.encode(told)
