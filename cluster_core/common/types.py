"""Names for the plain values that travel through the whole system.

A cluster *node* is a process; a graph node is always called a *vertex* inside the code.

Each says what range it has: so a message of another node in which a value is out of it cannot be
read, and nobody behind the decoder has to ask.
"""

from __future__ import annotations

import re
from typing import Annotated, Final, Literal

from msgspec import Meta

NodeId = str
"""What the members of a cluster call a node: its name, and where another store had that name before
a number behind it, as in ``node2#7``. It is given once and dies with its store
(``membership/members.py``)."""

NodeName = str
"""Of a node, chosen by its operator: what people say and see."""

NODE_ID_PATTERN: Final = r"^[A-Za-z0-9_][A-Za-z0-9._-]{0,63}\Z"
"""Folders and files have the names of nodes: none is ``..``, hidden, or looks like an option."""

Address = Annotated[str, Meta(pattern=r"^[A-Za-z0-9._:\[\]-]*\Z")]
"""``host:port``. It ends up in headers that browsers obey, and in commands that people copy."""

ZONE_PATTERN: Final = r"^[A-Za-z0-9_][A-Za-z0-9._-]{0,63}(/[A-Za-z0-9_][A-Za-z0-9._-]{0,63})?$"
"""Of a zone, or of a region and a zone in it. Everybody who looks at the cluster reads them."""

ZONE_RULE: Final = (
    "must be a zone, or a region and a zone like eu/1: each 1 to 64 letters, digits, dots, "
    "underscores or hyphens"
)

VIRTUAL_NODES_MAX: Final = 1_000

VirtualNodes = Annotated[int, Meta(ge=1, le=VIRTUAL_NODES_MAX)]
"""As how many a node counts where replicas and leaderships are shared out: one with 200 has twice
as many as one with 100."""

GroupId = Annotated[int, Meta(ge=0, lt=1 << 16)]
"""Number of a Raft group: 0 is the meta group, partition ``p`` is group ``p + 1``."""

Partition = Annotated[int, Meta(ge=0, lt=(1 << 16) - 1)]
"""Number of a partition of the graph."""

ReplicaId = Annotated[int, Meta(ge=0, lt=1 << 62)]
"""Identity of one replica of one group; given once and never used again."""

Timestamp = Annotated[int, Meta(ge=0)]
"""Hybrid logical clock reading: 48 bits of wall milliseconds, 16 bits of counter."""

Digest = Annotated[bytes, Meta(max_length=32)]
"""The 32 bytes of a sha2-256 digest: all that tells one of our CIDs from another."""

ID_BYTES: Final = 8

EntityId = Annotated[bytes, Meta(max_length=ID_BYTES)]
"""The first ``ID_BYTES`` of an entity's digest: what keys, locks and lists of edges call it. Two
entities of one partition never have the same (``graph/evaluate.py``), so an id names a vertex
everywhere, and an edge in the partition of its source."""

Name = Annotated[bytes, Meta(max_length=32)]
"""A digest or an id. Whoever looks for a whole digest finds that entity or none, never its
namesake."""

Consistency = Literal["strong", "read_your_writes", "eventual"]

META_GROUP: Final = 0
"""The Raft group that decides about the cluster itself: where replicas are wanted, which indexes
there are."""


def name_of(node: NodeId) -> NodeName:
    """``node2`` of ``node2#7``: names have no such sign."""
    return node.partition("#")[0]


def listing_order(node: NodeId) -> tuple[str | int, ...]:
    """By which people list nodes: ``node2`` comes before ``node10``."""
    parts = re.split("([0-9]+)", node)
    return tuple(int(part) if number % 2 else part for number, part in enumerate(parts))


def group_of(partition: int) -> GroupId:
    """The Raft group that replicates ``partition``."""
    return partition + 1


def title_of(group: GroupId) -> str:
    """What people call it."""
    return "the meta group" if group == META_GROUP else f"partition {group - 1}"


def partition_of_group(group: GroupId) -> int:
    """The partition that ``group`` replicates; the meta group has none."""
    assert group != META_GROUP
    return group - 1


def id_of(name: Name) -> EntityId:
    return name[:ID_BYTES]


def partition_of(name: Name, partition_count: int) -> int:
    """The partition of the entity with this name: its id, modulo the count."""
    return int.from_bytes(name[:ID_BYTES], "big") % partition_count
