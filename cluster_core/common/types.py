"""Basic value types: ids, names, digests and timestamps.

``NodeId`` and ``NodeName`` identify a server; in storage code a graph node is a *vertex*. The types
declare their ranges, so the decoder rejects a peer's message with a value out of range, and later
code need not check.
"""

import re
from typing import Annotated, Final, Literal

from msgspec import Meta

NodeId = str
"""Member id of a server: its name, with a suffix if an earlier store had that name, as in
``node2#7``. It belongs to one store and is never reused (``topology/membership/members.py``).
"""

NodeName = str
"""The name of a server, chosen by its operator and shown to users."""

NODE_ID_PATTERN: Final = r"^[A-Za-z0-9_][A-Za-z0-9._-]{0,63}\Z"
"""Server names are used as file names, so none is ``..``, is hidden, or looks like an option."""

Address = Annotated[str, Meta(pattern=r"^[A-Za-z0-9._:\[\]-]*\Z")]
"""``host:port``. Restricted because it appears in HTTP headers and in suggested shell commands."""

ZONE_PATTERN: Final = r"^[A-Za-z0-9_][A-Za-z0-9._-]{0,63}(/[A-Za-z0-9_][A-Za-z0-9._-]{0,63})?$"
"""A zone, or ``region/zone``. Restricted because zones appear in status output."""

ZONE_RULE: Final = (
    "must be a zone, or a region and a zone like eu/1: each 1 to 64 letters, digits, dots, "
    "underscores or hyphens"
)

VIRTUAL_NODES_MAX: Final = 1_000

VirtualNodes = Annotated[int, Meta(ge=1, le=VIRTUAL_NODES_MAX)]
"""Placement weight of a server: one with 200 gets twice the replicas and leaderships of one with
100.
"""

GroupId = Annotated[int, Meta(ge=0, lt=1 << 16)]
"""Number of a Raft group: 0 is the meta group, partition ``p`` is group ``p + 1``."""

Partition = Annotated[int, Meta(ge=0, lt=(1 << 16) - 1)]
"""Number of a partition of the graph."""

ReplicaId = Annotated[int, Meta(ge=0, lt=1 << 62)]
"""Identity of one replica of one group; never reused."""

Timestamp = Annotated[int, Meta(ge=0)]
"""Hybrid logical clock reading: 48 bits of wall milliseconds, 16 bits of counter."""

Digest = Annotated[bytes, Meta(max_length=32)]
"""The 32-byte sha2-256 digest of a CID, the only part in which our CIDs differ."""

ID_BYTES: Final = 8

EntityId = Annotated[bytes, Meta(max_length=ID_BYTES)]
"""The first ``ID_BYTES`` of an entity's digest, used in keys, locks and adjacency lists. Ids are
unique within a partition (``graph/evaluation/evaluate.py``), so an id identifies a vertex globally,
and an edge within the partition of its source.
"""

Name = Annotated[bytes, Meta(max_length=32)]
"""A digest or an id. A lookup by full digest never returns another entity with the same id."""

IsolationLevel = Literal["serializable", "read-committed"]
Consistency = Literal["strong", "read_your_writes", "eventual"]

META_GROUP: Final = 0
"""The Raft group that replicates the catalog, such as replica placement and indexes."""

FIRST_PARTITION_GROUP: Final = 1
"""A loop over all partitions may add this instead of calling :func:`group_of` for each."""


def name_of(node: NodeId) -> NodeName:
    """Return the server name in a member id: ``node2`` for ``node2#7``."""
    return node.partition("#")[0]


def listing_order(node: NodeId) -> tuple[str | int, ...]:
    """Return a natural sort key, by which ``node2`` comes before ``node10``."""
    parts = re.split("([0-9]+)", node)
    return tuple(int(part) if number % 2 else part for number, part in enumerate(parts))


def group_of(partition: int) -> GroupId:
    """The Raft group that replicates ``partition``."""
    return partition + 1


def title_of(group: GroupId) -> str:
    """Return the name of ``group`` for messages."""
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
