"""Persistent server identity: store id, start counter, initial cluster, known members and clock.

The store id is drawn when the folder is first used, and is durable before any peer learns it. A
wiped disk is therefore a different store, and cannot pass for one that remembers its votes.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping

import msgspec

from cluster_core.catalog.servers.member_directory import KnownMembers
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import RAFT, Batch, Clock, Engine, Random
from cluster_core.common.types import NodeName
from cluster_core.errors import StorageFailed
from cluster_core.replication.flush_loop import CEILING_KEY
from cluster_core.storage import MemoryEngine, keys
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.membership.members import Member, initial_members

__all__ = ["Identity", "membership_records"]

_IDENTITY = keys.NODE_SCOPE + b"identity"
_STARTS = keys.NODE_SCOPE + b"starts"
_PROPOSED = keys.NODE_SCOPE + b"proposed"
_FOUNDED = keys.NODE_SCOPE + b"founded"
_KNOWN = keys.NODE_SCOPE + b"members"

_decode_initial_cluster = msgspec.msgpack.Decoder(InitialCluster).decode
_decode_known = msgspec.msgpack.Decoder(KnownMembers).decode


class _Stored(msgspec.Struct, array_like=True, frozen=True):
    name: NodeName
    store_id: str


_decode_stored = msgspec.msgpack.Decoder(_Stored).decode


def membership_records(
    initial_cluster: InitialCluster, known: KnownMembers
) -> Iterator[tuple[bytes, bytes]]:
    """Yield the RAFT column family pairs that record a server's cluster membership."""
    yield _FOUNDED, msgspec.msgpack.encode(initial_cluster)
    yield _KNOWN, msgspec.msgpack.encode(known)


class Identity:
    """The identity records of one store.

    ``proposed`` is None until it is persisted. So are ``initial_cluster`` and ``known``, which are
    persisted together.
    """

    def __init__(self, engine: Engine, store_id: str, start: int) -> None:
        self.store_id = store_id
        self.start = start
        """Counts the openings of this store, from 1."""
        self._engine = engine
        self.proposed = self._read(_PROPOSED)
        self.initial_cluster = self._read(_FOUNDED)
        self.known = self._read_known()
        self.on_change: Callable[[], None] = lambda: None
        """Called when ``known`` has changed."""

    @property
    def own(self) -> Member | None:
        """This server's entry in the last known member list; None if it has no cluster."""
        return None if self.known is None else self.known.members.of_store(self.store_id)

    @classmethod
    def find(cls, engine: Engine) -> tuple[NodeName, Identity] | None:
        """Return the server name and identity in a store, or None if it is empty."""
        value = engine.get(RAFT, _IDENTITY)
        if value is None:
            return None
        stored = _decode_stored(value)
        start = int.from_bytes(engine.get(RAFT, _STARTS) or b"", "big")
        return stored.name, cls(engine, stored.store_id, start)

    def records(self, name: NodeName) -> dict[bytes, bytes]:
        """The records from which :meth:`from_records` restores the identity of a member."""
        assert self.initial_cluster is not None
        assert self.known is not None
        stored = msgspec.msgpack.encode(_Stored(name, self.store_id))
        return {_IDENTITY: stored, **dict(membership_records(self.initial_cluster, self.known))}

    @classmethod
    def from_records(cls, records: Mapping[bytes, bytes], name: NodeName) -> Identity | None:
        """A read-only identity from a copy of its records; None unless they belong to ``name``."""
        owner, identity = cls.find_in(records) or (None, None)
        return identity if owner == name else None

    @classmethod
    def find_in(cls, records: Mapping[bytes, bytes]) -> tuple[NodeName, Identity] | None:
        """Like :meth:`find`, for a copy of the records."""
        engine = MemoryEngine()
        batch = engine.batch()
        batch.put_all(RAFT, list(records), list(records.values()))
        engine.write(batch)
        return cls.find(engine)

    @classmethod
    async def load(cls, engine: Engine, name: NodeName, random: Random) -> Identity:
        """Read the identity from ``engine`` or create one, and persist the new start count.

        Raises StorageFailed if the store belongs to another server.
        """
        new = cls(engine, random.randbytes(16).hex(), start=0)
        owner, identity = cls.find(engine) or (name, new)
        if owner != name:
            raise StorageFailed(
                f"this data folder belongs to {owner}; give {name} a folder of its own"
            )
        identity.start += 1
        batch = engine.batch()
        batch.put(RAFT, _IDENTITY, msgspec.msgpack.encode(_Stored(name, identity.store_id)))
        batch.put(RAFT, _STARTS, identity.start.to_bytes(8, "big"))
        engine.write(batch)
        await engine.sync()
        return identity

    async def propose(self, initial_cluster: InitialCluster) -> None:
        """Persist this server's bootstrap proposal. It never makes a different one."""
        assert self.proposed in (None, initial_cluster)
        await self._save([(_PROPOSED, msgspec.msgpack.encode(initial_cluster))])
        self.proposed = initial_cluster

    async def enter(
        self,
        initial_cluster: InitialCluster,
        known: KnownMembers,
        residents: Iterable[tuple[bytes, bytes]],
    ) -> None:
        """Persist this server's cluster and the records of its initial replicas."""
        assert self.initial_cluster is None
        await self._save([*membership_records(initial_cluster, known), *residents])
        self.initial_cluster, self.known = initial_cluster, known

    def remember(self, known: KnownMembers) -> Batch:
        """Update the known members, and return the batch that persists them."""
        self.known = known
        self.on_change()
        batch = self._engine.batch()
        batch.put(RAFT, _KNOWN, msgspec.msgpack.encode(known))
        return batch

    def clock(self, wall: Clock, ahead_ms: int) -> HybridClock:
        """Create the server's clock, above every timestamp of earlier processes."""
        value = self._engine.get(RAFT, CEILING_KEY)
        ceiling = 0 if value is None else int.from_bytes(value, "big")
        return HybridClock(wall, ceiling=ceiling, ahead_ms=ahead_ms)

    def _read_known(self) -> KnownMembers | None:
        value = self._engine.get(RAFT, _KNOWN)
        if value is not None:
            return _decode_known(value)
        return (
            None
            if self.initial_cluster is None
            else KnownMembers(initial_members(self.initial_cluster))
        )

    def _read(self, key: bytes) -> InitialCluster | None:
        value = self._engine.get(RAFT, key)
        return None if value is None else _decode_initial_cluster(value)

    async def _save(self, records: Iterable[tuple[bytes, bytes]]) -> None:
        batch = self._engine.batch()
        for key, value in records:
            batch.put(RAFT, key, value)
        self._engine.write(batch)
        await self._engine.sync()
