"""Read-only views of replicas, through which invariants inspect the servers' state directly."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Protocol

from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import DATA, RAFT, Engine
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.raft import Configuration, decode_configuration
from cluster_core.raft.messages import CONFIGURATION
from cluster_core.replication.command import Command, decode_command
from cluster_core.replication.replica import Replica
from cluster_core.server.server import Server
from cluster_core.storage import keys
from tests.simulation.harness.world import SimNode, World

__all__ = [
    "Invariant",
    "Life",
    "ReplicaView",
    "Views",
    "command_of",
    "configuration_of",
    "term_of",
]

Life = tuple[str, int, GroupId, Replica]
"""(server, incarnation, group, replica): one replica until a restart or snapshot replaces it."""

_HEAD_BYTES = 8


@dataclass(frozen=True, slots=True)
class ReplicaView:
    """A read-only view of one replica in one running server process."""

    node: NodeId
    """The server's id. A machine with a new disk has a new id."""
    store: str
    """The id of the server's store."""
    incarnation: int
    group: GroupId
    replica: Replica
    engine: Engine
    founded: Server
    database: int = 0
    """The id of the replica's database. The meta group counts as part of the default one."""

    @property
    def partitions(self) -> Partitions:
        """Those of the replica's database."""
        return self.founded.placements.databases.owners[self.group].partitions

    @property
    def clock(self) -> Timestamp:
        """The highest timestamp that the server has issued or merged."""
        return self.founded.clock.latest

    @property
    def ceiling(self) -> Timestamp:
        """The durable upper bound on the timestamps that the server has issued."""
        return self.founded.clock.ceiling

    @property
    def life(self) -> Life:
        return (self.node, self.incarnation, self.group, self.replica)

    @property
    def term(self) -> int:
        term: int = self.replica.raft.term
        return term

    @property
    def leads(self) -> bool:
        return self.replica.is_leader

    @property
    def applied(self) -> int:
        return self.replica.applied

    @property
    def last_written(self) -> int:
        return self.replica.log.last_index()

    @property
    def first_kept(self) -> int:
        """The index of the oldest entry still in the log."""
        return self.replica.log.first_index()

    def entry(self, index: int) -> bytes | None:
        """Return an entry's kind (1 byte), term (7 bytes) and data, without the log's 8 bytes."""
        stored = self.engine.get(RAFT, keys.log_entry(self.group, index))
        return None if stored is None else stored[:_HEAD_BYTES] + stored[2 * _HEAD_BYTES :]

    def data(self) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over all key-value pairs of the replica's state machine."""
        prefix = keys.group_prefix(self.group)
        return self.engine.scan(DATA, prefix, keys.after(prefix))

    def table(self, table: bytes) -> Iterator[tuple[bytes, bytes]]:
        prefix = keys.table_prefix(self.group, table)
        return self.engine.scan(DATA, prefix, keys.after(prefix))


class Invariant(Protocol):
    """A property that must hold whenever it is checked. ``check`` asserts it."""

    def check(self, replicas: list[ReplicaView]) -> None: ...


def term_of(entry: bytes) -> int:
    return int.from_bytes(entry[1:_HEAD_BYTES], "big")


def command_of(entry: bytes) -> Command | None:
    """Decode the entry's state machine command. Return None if it has none."""
    is_command = len(entry) > _HEAD_BYTES and not entry[0]
    return decode_command(entry[_HEAD_BYTES:]) if is_command else None


def configuration_of(entry: bytes) -> Configuration | None:
    """Decode a configuration entry. Return None for any other entry."""
    return decode_configuration(entry[_HEAD_BYTES:]) if entry[0] == CONFIGURATION else None


class Views:
    """Returns views of all replicas on running servers.

    It is called every turn, so it returns the same list for as long as the replicas are the same.
    """

    def __init__(self, world: World):
        self._world = world
        self._replicas: list[Replica] = []
        self._views: list[ReplicaView] = []

    def __call__(self) -> list[ReplicaView]:
        replicas: list[Replica] = []
        for node in self._world.nodes:
            if (founded := node.founded) is not None:
                replicas += founded.host.replicas.values()
                replicas += founded.host.joining.values()
        if replicas != self._replicas:
            self._replicas = replicas
            self._views = [view for node in self._world.nodes for view in _views_of(node)]
        return self._views


def _views_of(node: SimNode) -> list[ReplicaView]:
    if (founded := node.founded) is None:
        return []
    replicas = [*founded.host.replicas.values(), *founded.host.joining.values()]
    owners = founded.placements.databases.owners
    store = founded.member_directory.hello().store_id
    return [
        ReplicaView(
            founded.node_id,
            store,
            node.incarnation,
            one.group,
            one,
            node.engine,
            founded,
            owners[one.group].id if one.group in owners else 0,
        )
        for one in sorted(replicas, key=lambda one: one.group)
    ]
