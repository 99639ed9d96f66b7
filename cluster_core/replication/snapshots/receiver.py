"""Snapshot receiver: admits transfers, stages their chunks and installs the snapshot.

The number of concurrent transfers and their rate are limited; other senders retry. A chunk is
durable before it is acknowledged. When all chunks are verified, the replica is withdrawn, replaced
(``staging.py``) and returned to service with the same Raft instance.

Meanwhile that instance responds to heartbeats and vote requests from its old log. This is safe: the
new state is not acknowledged until it is durable, and the old log contains everything acknowledged
before. The new state is at least as up-to-date (§5.4.1), so a server that crashes in between and
then votes by the snapshot's last entry refuses no candidate wrongly.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Final

from cluster_core.common.config import ReplicationConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import GroupId, NodeName, name_of, title_of
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import (
    Conflict,
    InvalidRequest,
    KotobaError,
    Overloaded,
    Refused,
    StorageFull,
)
from cluster_core.raft.membership import decode_configuration
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.log_store import LogStore
from cluster_core.replication.replica import Replica
from cluster_core.replication.snapshots.messages import (
    Begin,
    Chunk,
    Finish,
    Header,
    Position,
    Request,
    decode_request,
    encode,
    is_intact,
)
from cluster_core.replication.snapshots.staging import Manifest, Staging

__all__ = ["Receiver"]

log = logging.getLogger("kotoba.snapshots")

IDLE_S: Final = 60.0
"""A transfer that is idle for this long is dropped with its chunks. It is twice the time for which
a sender retries.
"""

STALLED_S: Final = 5.0
"""A transfer that is idle for this long no longer counts towards the concurrency limit."""


class _Transfer:
    """One snapshot that this server is receiving or installing."""

    __slots__ = ("seen", "staging", "task")

    def __init__(self, staging: Staging, now: float) -> None:
        self.staging = staging
        self.seen = now
        self.task: asyncio.Task[None] | None = None
        """Verifies and installs the snapshot once all chunks have arrived."""

    @property
    def id(self) -> bytes:
        return self.staging.manifest.transfer


class Receiver:
    """The snapshot receiver of one server.

    ``open_replica(group)`` starts a replica from the engine, after a resumed installation or the
    rebuild of a diverged replica.
    """

    def __init__(
        self,
        host: ReplicationHost,
        engine: Engine,
        clock: HybridClock,
        config: ReplicationConfig,
        cluster_id: str,
        open_replica: Callable[[GroupId], None],
    ) -> None:
        self._host = host
        self._engine = engine
        self._clock = clock
        self._config = config
        self._cluster_id = cluster_id
        self._open_replica = open_replica
        self._transfers: dict[GroupId, _Transfer] = {}
        self._free_at = 0.0
        """The earliest time at which the rate limit allows the next acknowledgement."""
        self.installed = 0
        """The number of snapshots installed since startup."""

    # Starting and stopping.

    def load(self, group: GroupId) -> bool:
        """Resume any transfer for ``group`` that a restart interrupted.

        Returns True if it was being installed. The caller must then not start the replica;
        ``open_replica`` will.
        """
        staging = Staging.load(self._engine, group, self._host.write, self._host.synced)
        if staging is None:
            return False
        transfer = _Transfer(staging, asyncio.get_running_loop().time())
        self._transfers[group] = transfer
        if staging.manifest.replacing:
            self._run(transfer, self._resume(transfer))
            return True
        return False

    async def close(self) -> None:
        tasks = [one.task for one in self._transfers.values() if one.task is not None]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def tidy(self) -> None:
        """Drop idle transfers and their staged chunks."""
        now = asyncio.get_running_loop().time()
        for transfer in list(self._transfers.values()):
            if transfer.task is None and now - transfer.seen > IDLE_S:
                self._drop(transfer)

    def replaces(self, group: GroupId) -> bool:
        """True if a snapshot is being verified or installed. The replica must not be removed."""
        transfer = self._transfers.get(group)
        return transfer is not None and transfer.task is not None

    def forget(self, group: GroupId) -> None:
        """Forget the transfer of a removed replica, whose staged chunks are deleted with it."""
        assert not self.replaces(group)
        self._transfers.pop(group, None)

    # Requests.

    async def serve(self, body: bytes, *, certified: NodeName | None = None) -> bytes:
        """Handle a sender's request, or raise a KotobaError to refuse it.

        ``certified`` is the name in the sender's certificate, if it has one.
        """
        try:
            request = decode_request(body)
        except UNREADABLE:
            raise InvalidRequest("this is not a valid snapshot request", errors=[]) from None
        sender = request.header.sender
        if certified not in (None, name_of(sender)):
            raise Refused(f"the certificate is that of {certified}, not of {sender}")
        return encode(await self._position(request))

    async def _position(self, request: Request) -> Position:
        header = request.header
        if header.cluster_id != self._cluster_id:
            raise Refused("this server belongs to another cluster")
        self._clock.merge(header.clock, header.sender)
        transfer = self._transfers.get(header.offer.group)
        if transfer is not None and transfer.task is not None:
            return self._busy(transfer, header)
        replica = self._replica_of(header)
        replica.raft.step(header.offer)
        self._host.mark(replica)
        if replica.raft.commit >= header.offer.index and not replica.raft.distrusted:
            await self._host.synced()
            return Position(0, installed=True)
        if header.offer.term != replica.raft.term or not replica.raft.wants(header.offer):
            raise Conflict("this replica does not want that snapshot")
        if isinstance(request, Begin):
            return self._begin(replica, request)
        if isinstance(request, Chunk):
            return await self._add(self._known(header), request)
        return self._finish(replica, self._known(header), request)

    def _replica_of(self, header: Header) -> Replica:
        replica = self._host.find(header.offer.group)
        if replica is None or replica.id != header.offer.target:
            raise Conflict("there is no such replica here")
        if replica.members.get(header.offer.source) != header.sender:
            raise Refused(f"{header.sender} does not have that replica")
        if replica.raft.is_leader and header.offer.term == replica.raft.term:
            raise Refused(f"{header.sender} does not lead that term: this server does")
        return replica

    def _busy(self, transfer: _Transfer, header: Header) -> Position:
        if transfer.id != header.transfer:
            raise Overloaded("this replica is being replaced by another snapshot")
        return Position(transfer.staging.next)

    def _known(self, header: Header) -> _Transfer:
        transfer = self._transfers.get(header.offer.group)
        if transfer is None or transfer.id != header.transfer:
            raise Conflict("this transfer is not known here (any more)")
        transfer.seen = asyncio.get_running_loop().time()
        return transfer

    def _begin(self, replica: Replica, request: Begin) -> Position:
        header, group = request.header, replica.group
        transfer = self._transfers.get(group)
        if transfer is None or transfer.id != header.transfer:
            self._admit(group)
            manifest = Manifest(header.transfer, header.offer, request.configuration)
            staging = Staging(self._engine, self._host.write, self._host.synced, manifest)
            staging.begin()
            transfer = _Transfer(staging, asyncio.get_running_loop().time())
            self._transfers[group] = transfer
        return Position(self._known(header).staging.next, sst_format=self._engine.ssts.format)

    def _admit(self, group: GroupId) -> None:
        self._require_room(1)
        now = asyncio.get_running_loop().time()
        under_way = sum(
            one.task is not None or now - one.seen < STALLED_S
            for other, one in self._transfers.items()
            if other != group
        )
        if under_way >= self._config.snapshots_incoming_max:
            raise Overloaded("too many other snapshots are being received")

    async def _add(self, transfer: _Transfer, chunk: Chunk) -> Position:
        staging = transfer.staging
        if chunk.number > staging.next:
            raise Conflict("a part of the snapshot is missing")
        if not is_intact(chunk.pairs, chunk.checksum):
            raise Conflict("a part of the snapshot does not match its checksum")
        if chunk.number == staging.next:
            self._require_room(1)
            staging.add(chunk.checksum, chunk.pairs)
            await self._pace(len(chunk.pairs))
        await self._host.synced()
        return Position(chunk.number + 1)

    async def _pace(self, size: int) -> None:
        """Throttle the sender by delaying the acknowledgement of a chunk."""
        now = asyncio.get_running_loop().time()
        self._free_at = max(now, self._free_at) + size / self._config.snapshot_bytes_per_s
        await asyncio.sleep(self._free_at - now)
        await give_way()

    def _require_room(self, chunks: int) -> None:
        wanted = chunks * self._config.snapshot_chunk_bytes
        if not self._engine.has_room() or self._engine.disk_free_bytes() < wanted:
            raise StorageFull("there is no room for a snapshot on this server's disk")

    def _finish(self, replica: Replica, transfer: _Transfer, request: Finish) -> Position:
        staging = transfer.staging
        if staging.next != request.chunks:
            raise Conflict("a part of the snapshot is missing")
        self._require_room(request.chunks)  # installation writes a second copy
        self._run(transfer, self._replace(replica, transfer, request))
        return Position(staging.next)

    # Replacing a replica.

    async def _replace(self, replica: Replica, transfer: _Transfer, request: Finish) -> None:
        staging = transfer.staging
        if not await staging.verify(request.chunks, request.digest):
            log.warning("a snapshot of %s does not match its digest", title_of(replica.group))
            self._drop(transfer)
        elif not replica.raft.begin_restore(staging.manifest.offer):
            self._drop(transfer)
        else:
            self._host.mark(replica)
            await self._host.synced()
            self._host.withdraw(replica)
            if replica.raft.distrusted:
                await self._rebuild(replica, staging)
            else:
                await staging.replace(replica.log)
                self._host.renew(replica, decode_configuration(staging.manifest.configuration))
            del self._transfers[replica.group]
            self._note_installed(staging)

    async def _rebuild(self, replica: Replica, staging: Staging) -> None:
        """Rebuild a diverged replica as a restart would, from the snapshot and its intact log."""
        keeps_log = replica.raft.has_last_of(staging.manifest.offer)
        await staging.replace(replica.log, keeps_log=keeps_log)
        self._host.discard(replica)
        self._open_replica(replica.group)

    async def _resume(self, transfer: _Transfer) -> None:
        """Resume an installation that a crash interrupted."""
        staging = transfer.staging
        log_store = LogStore(self._engine, staging.group)
        await staging.replace(log_store, keeps_log=staging.manifest.keeps_log)
        del self._transfers[staging.group]
        self._open_replica(staging.group)
        self._note_installed(staging)

    def _note_installed(self, staging: Staging) -> None:
        self.installed += 1
        log.debug(
            "group %d: installed a snapshot at %d", staging.group, staging.manifest.offer.index
        )

    def _run(self, transfer: _Transfer, work: Coroutine[None, None, None]) -> None:
        task = spawn(_guarded(work))
        transfer.task = task

    def _drop(self, transfer: _Transfer) -> None:
        del self._transfers[transfer.staging.group]
        with suppress(KotobaError):  # the host reports storage failures
            transfer.staging.drop()


async def _guarded(work: Coroutine[None, None, None]) -> None:
    """Run an installation and log its failure. A restart resumes it."""
    try:
        await work
    except KotobaError as error:
        log.warning("a replica is not replaced: %s", error.detail)
    except Exception:
        log.exception("a replica is not replaced")
