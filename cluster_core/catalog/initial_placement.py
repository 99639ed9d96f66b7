"""The partition table with which a cluster begins: which nodes have the replicas of which group.

The founding says it, so every founder has the same one without asking anybody; what changed since
is state of the meta group (``placements.py``). The founding itself is the first entry of that
group's log: whoever comes to the cluster later learns it as all else that was decided.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from cluster_core.common.types import META_GROUP, GroupId
from cluster_core.replication.command import Command, encode_command
from cluster_core.replication.log_store import first_entry
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.placement.table import GroupTable, initial_group

__all__ = ["INITIAL_CLUSTER", "initial_entry", "partition_table"]

INITIAL_CLUSTER: Final = b"founding"
"""Name of the meta group's state that holds the founding."""


def initial_entry(initial_cluster: InitialCluster) -> Iterator[tuple[bytes, bytes]]:
    """What each founder has of the meta group's log, keys and values of RAFT."""
    state = keys.state(META_GROUP, INITIAL_CLUSTER)
    command = Command(timestamp=1, puts=[state, msgspec.msgpack.encode(initial_cluster)])
    return first_entry(META_GROUP, encode_command(command))


def partition_table(initial_cluster: InitialCluster) -> dict[GroupId, GroupTable]:
    """The groups of the cluster. Replica ids count in the order of preference to lead."""
    names = [member.node_id for member in initial_cluster.members]
    return {
        group: initial_group(
            [names[number] for number in places.nodes], places.voters, places.first_id
        )
        for group, places in enumerate(initial_cluster.groups)
    }
