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
from cluster_core.topology.membership.bootstrap import Founding
from cluster_core.topology.placement.table import GroupTable, founding_group

__all__ = ["FOUNDING", "founding_entry", "partition_table"]

FOUNDING: Final = b"founding"
"""Name of the meta group's state that holds the founding."""


def founding_entry(founding: Founding) -> Iterator[tuple[bytes, bytes]]:
    """What each founder has of the meta group's log, keys and values of RAFT."""
    state = keys.state(META_GROUP, FOUNDING)
    command = Command(timestamp=1, puts=[state, msgspec.msgpack.encode(founding)])
    return first_entry(META_GROUP, encode_command(command))


def partition_table(founding: Founding) -> dict[GroupId, GroupTable]:
    """The groups of the cluster. Replica ids count in the order of preference to lead."""
    names = [member.node_id for member in founding.members]
    return {
        group: founding_group(
            [names[number] for number in places.nodes], places.voters, places.first_id
        )
        for group, places in enumerate(founding.groups)
    }
