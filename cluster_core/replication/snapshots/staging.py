"""Snapshot staging: stores received chunks on disk, and installs them crash-safely.

Chunks are stored in the engine under their own keys. Neither side holds more than one in memory,
and a transfer resumes after a crash of the receiver.

For the same reason, **installation** takes many writes. The first sets a marker and deletes the old
state atomically. From then on the replica is unusable, and only the restartable
:meth:`Staging.replace` may touch it. The last write removes the marker and the staged chunks.
Writes become durable in order, so a crash leaves the whole old replica, the whole new one, or the
marker with everything needed to finish. SST files bypass that order, so they wait for a sync of
the marker.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from hashlib import sha256
from typing import Final

import msgspec

from cluster_core.common.ports import DATA, GATHERED, RAFT, Batch, Engine
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import GroupId
from cluster_core.errors import StorageFailed, StorageFull
from cluster_core.raft.messages import SnapshotOffer
from cluster_core.replication.gc_journal import is_journal_key
from cluster_core.replication.log_store import LogStore
from cluster_core.replication.snapshots.messages import LAST_PART, PART, decode_pairs, is_intact
from cluster_core.storage import keys

__all__ = ["Manifest", "Staging"]

_PAIRS_PER_TURN: Final = 1_000
_CHECKSUM_BYTES: Final = 32
_BACKLOG_POLL_S: Final = 0.1
_BACKLOG_POLLS_MAX: Final = 100
"""An SST file waits so long for compaction. Too many files in level 0 would stall all writes."""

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
        await self._begin_replacing(prefix, keeps_log)
        payloads = map(self._payload, range(self.next))
        for payload in payloads:
            if payload.startswith((PART, LAST_PART)):
                await self._ingest(_file_parts(payload, payloads))
            else:
                await self._put_pairs(payload, prefix)
        batch = self._engine.batch()
        if not keeps_log:
            log.replace(batch, self.manifest.offer.index, self.manifest.offer.last_term)
        for of_old_state in (keys.collected, keys.distrusted):
            batch.delete(RAFT, of_old_state(self.group))
        self._clear(batch)
        self._write(batch)
        await self._synced()

    async def _begin_replacing(self, prefix: bytes, keeps_log: bool) -> None:
        """Set the marker and delete the old state, atomically and durably.

        A new replica has no state, and a range deletion would keep its files from the bottom level.
        """
        self.manifest = msgspec.structs.replace(self.manifest, replacing=True, keeps_log=keeps_log)
        batch = self._engine.batch()
        batch.put(RAFT, keys.staged_transfer(self.group), _encode(self.manifest))
        batch.delete(RAFT, keys.journal_marker(self.group))  # the snapshot may bring its own
        batch.delete_range(GATHERED, prefix, keys.after(prefix))  # even if empty: it ends a load
        if self._engine.first(DATA, prefix, keys.after(prefix)) is not None:
            batch.delete_range(DATA, prefix, keys.after(prefix))
        self._write(batch)
        await self._synced()

    async def _ingest(self, parts: AsyncIterator[bytes]) -> None:
        try:
            for _ in range(_BACKLOG_POLLS_MAX):
                if not self._engine.has_l0_backlog():
                    break
                await asyncio.sleep(_BACKLOG_POLL_S)
            await self._engine.ssts.ingest(parts)
        except StorageFailed, StorageFull:
            self._write(self._engine.batch())  # the host learns of a stopped store from a write
            raise

    async def _put_pairs(self, encoded: bytes, prefix: bytes) -> None:
        batch = self._engine.batch()
        pairs = iter(decode_pairs(encoded))
        async for some in in_slices(zip(pairs, pairs, strict=True), _PAIRS_PER_TURN):
            for key, value in some:
                assert key.startswith(prefix), "a snapshot holds its own group"
                batch.put(_family_of(key), key, value)
        self._write(batch)
        await self._synced()

    def _payload(self, number: int) -> bytes:
        checksum, payload = self._chunk(number)
        if not is_intact(payload, checksum):
            raise StorageFailed(f"the disk has changed a staged snapshot of group {self.group}")
        return payload

    def _chunk(self, number: int) -> tuple[bytes, bytes]:
        value = self._engine.get(RAFT, keys.staged_chunk(self.group, number))
        if value is None:
            raise StorageFailed(f"chunk {number} of a staged snapshot is not on the disk")
        return value[:_CHECKSUM_BYTES], value[_CHECKSUM_BYTES:]

    def _clear(self, batch: Batch) -> None:
        staged = keys.staged(self.group)
        batch.delete_range(RAFT, staged, keys.after(staged))


async def _file_parts(payload: bytes, following: Iterator[bytes]) -> AsyncIterator[bytes]:
    """Yield the parts of the SST file that begins with ``payload``."""
    while payload.startswith(PART):
        yield payload[len(PART) :]
        await give_way()
        payload = next(following, b"")
    assert payload.startswith(LAST_PART), "a snapshot holds whole files"
    yield payload[len(LAST_PART) :]


def _family_of(key: bytes) -> int:
    if is_journal_key(key):
        return RAFT
    return GATHERED if key[2:3] == keys.GATHERED else DATA
