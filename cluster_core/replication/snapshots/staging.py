"""Snapshot staging: stores received chunks on disk, and installs them crash-safely.

Chunks are stored in the engine under their own keys. Neither side holds more than one in memory,
and a transfer resumes after a crash of the receiver.

For the same reason, **installation** takes many writes. The first sets a marker and deletes the old
state atomically. From then on the replica is unusable, and only the restartable
:meth:`Staging.replace` may touch it. The last write removes the marker and the staged chunks.
Writes become durable in order, so a crash leaves the whole old replica, the whole new one, or the
marker with everything needed to finish.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from hashlib import sha256
from typing import Final

import msgspec

from cluster_core.common.ports import DATA, GATHERED, RAFT, Batch, Engine
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import GroupId
from cluster_core.errors import StorageFailed
from cluster_core.raft.messages import SnapshotOffer
from cluster_core.replication.log_store import LogStore
from cluster_core.replication.snapshots.messages import decode_pairs, is_intact
from cluster_core.storage import keys

__all__ = ["Manifest", "Staging"]

_PAIRS_PER_TURN: Final = 1_000
_CHECKSUM_BYTES: Final = 32

Write = Callable[[Batch], None]
Synced = Callable[[], Awaitable[None]]


class Manifest(msgspec.Struct, array_like=True, frozen=True):
    """The stored description of a staged snapshot.

    ``replacing`` is the installation marker. With ``keeps_log``, the log contains the snapshot's
    last entry and is kept.
    """

    transfer: bytes
    offer: SnapshotOffer
    configuration: bytes
    replacing: bool = False
    keeps_log: bool = False


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Manifest).decode


class Staging:
    """The staged chunks of one transfer to one local replica.

    ``write`` writes a batch after all earlier ones, and ``synced`` waits until all writes are
    durable. Both raise the error that stopped this server's storage.
    """

    def __init__(self, engine: Engine, write: Write, synced: Synced, manifest: Manifest) -> None:
        self.manifest = manifest
        self.group: GroupId = manifest.offer.group
        self.next = 0
        """The number of the next expected chunk. All earlier ones are staged."""
        self._engine = engine
        self._write = write
        self._synced = synced

    @classmethod
    def load(cls, engine: Engine, group: GroupId, write: Write, synced: Synced) -> Staging | None:
        """The transfer that was staged for ``group`` before a restart, if any."""
        value = engine.get(RAFT, keys.staged_transfer(group))
        if value is None:
            return None
        staging = cls(engine, write, synced, _decode(value))
        begin, end = keys.staged_chunk(group, 0), keys.after(keys.staged(group))
        for key, _ in engine.scan(RAFT, begin, end, reverse=True):
            staging.next = int.from_bytes(key[-8:], "big") + 1
            break
        return staging

    def begin(self) -> None:
        """Store the manifest, and delete the chunks of any other transfer."""
        batch = self._engine.batch()
        self._clear(batch)
        batch.put(RAFT, keys.staged_transfer(self.group), _encode(self.manifest))
        self._write(batch)

    def add(self, checksum: bytes, pairs: bytes) -> None:
        """Stage the next chunk. The caller has verified its checksum."""
        batch = self._engine.batch()
        batch.put(RAFT, keys.staged_chunk(self.group, self.next), checksum + pairs)
        self._write(batch)
        self.next += 1

    def drop(self) -> None:
        """Delete the manifest and the staged chunks."""
        assert not self.manifest.replacing, "the old replica is gone"
        batch = self._engine.batch()
        self._clear(batch)
        self._write(batch)

    async def verify(self, chunks: int, digest: bytes) -> bool:
        """True if the disk holds all chunks exactly as they were sent."""
        of_all = sha256()
        for number in range(self.next):
            checksum, pairs = self._chunk(number)
            if not is_intact(pairs, checksum):
                return False
            of_all.update(checksum)
            await give_way()
        return self.next == chunks and of_all.digest() == digest

    async def replace(self, log: LogStore, *, keeps_log: bool = False) -> None:
        """Install the snapshot. It is durable on return, and may be restarted after a crash.

        ``log`` is the replica's. Nothing else may use the replica or its log meanwhile.
        """
        prefix = keys.group_prefix(self.group)
        self._begin_replacing(prefix, keeps_log)
        for number in range(self.next):
            batch = self._engine.batch()
            await self._put_chunk(batch, number, prefix)
            self._write(batch)
            await self._synced()
        batch = self._engine.batch()
        if not keeps_log:
            log.replace(batch, self.manifest.offer.index, self.manifest.offer.last_term)
        for of_old_state in (keys.collected, keys.journal_marker, keys.distrusted):
            batch.delete(RAFT, of_old_state(self.group))
        self._clear(batch)
        self._write(batch)
        await self._synced()

    def _begin_replacing(self, prefix: bytes, keeps_log: bool) -> None:
        """Set the marker and delete the old state, atomically."""
        self.manifest = msgspec.structs.replace(self.manifest, replacing=True, keeps_log=keeps_log)
        batch = self._engine.batch()
        batch.put(RAFT, keys.staged_transfer(self.group), _encode(self.manifest))
        for family in (DATA, GATHERED):
            batch.delete_range(family, prefix, keys.after(prefix))
        self._write(batch)

    async def _put_chunk(self, batch: Batch, number: int, prefix: bytes) -> None:
        checksum, encoded = self._chunk(number)
        if not is_intact(encoded, checksum):
            raise StorageFailed(f"the disk has changed a staged snapshot of group {self.group}")
        pairs = iter(decode_pairs(encoded))
        async for some in in_slices(zip(pairs, pairs, strict=True), _PAIRS_PER_TURN):
            for key, value in some:
                assert key.startswith(prefix), "a snapshot holds its own group"
                batch.put(GATHERED if key[2:3] == keys.GATHERED else DATA, key, value)

    def _chunk(self, number: int) -> tuple[bytes, bytes]:
        value = self._engine.get(RAFT, keys.staged_chunk(self.group, number))
        if value is None:
            raise StorageFailed(f"chunk {number} of a staged snapshot is not on the disk")
        return value[:_CHECKSUM_BYTES], value[_CHECKSUM_BYTES:]

    def _clear(self, batch: Batch) -> None:
        staged = keys.staged(self.group)
        batch.delete_range(RAFT, staged, keys.after(staged))
