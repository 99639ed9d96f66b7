"""Initial replica placement: the partition table of a new cluster.

It is derived from the ``InitialCluster``, so all bootstrapping servers compute the same table
without communication. Later changes are state of the meta group (``placements.py``). The
``InitialCluster`` is also the first entry of that group's log, so later members learn it through
normal replication.
"""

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
"""Name of the meta group's state that holds the ``InitialCluster``."""


def initial_entry(initial_cluster: InitialCluster) -> Iterator[tuple[bytes, bytes]]:
    """Return the RAFT column family pairs of the meta group's first log entry."""
    state = keys.state(META_GROUP, INITIAL_CLUSTER)
    command = Command(timestamp=1, puts=[state, msgspec.msgpack.encode(initial_cluster)])
    return first_entry(META_GROUP, encode_command(command))


def partition_table(initial_cluster: InitialCluster) -> dict[GroupId, GroupTable]:
    """Return the table of each group. Replica ids ascend in order of leader preference."""
    names = [member.node_id for member in initial_cluster.members]
    return {
        group: initial_group(
            [names[number] for number in places.nodes], places.voters, places.first_id
        )
        for group, places in enumerate(initial_cluster.groups)
    }
