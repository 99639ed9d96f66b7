"""Snapshot sender: streams a partition from the leader to a follower.

A snapshot is the partition's key range at one applied index, frozen by an engine scan while writes
continue. One chunk at a time is in memory, until the receiver has made it durable. A transfer thus
survives a lost response, a broken connection or a restart of the receiver. It ends, releasing the
view, when the receiver refuses it or is unreachable for too long, or when leadership is lost. Raft
then requests another.

The log after the snapshot's index is retained during the transfer and while the receiver catches up
(``raft/progress.py``), however fast writes arrive.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from hashlib import sha256
from typing import Final

from cluster_core.common.config import ReplicationConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import DATA, GATHERED, Engine, Random, Scan
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.pacer import Pacer
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import GroupId, NodeId, ReplicaId, title_of
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import KotobaError, Overloaded, StorageFull, Unavailable, Unreachable
from cluster_core.raft import NotLeading, SnapshotNeeded
from cluster_core.raft.membership import encode_configuration
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica
from cluster_core.replication.snapshots.channels import Channel
from cluster_core.replication.snapshots.messages import (
    Begin,
    Chunk,
    Finish,
    Header,
    Position,
    Request,
    decode_position,
    encode,
    encode_pairs,
)
from cluster_core.storage import keys

__all__ = ["Sender"]

log = logging.getLogger("kotoba.snapshots")

RETRY_S: Final = 0.2
"""The delay between two attempts at one request."""

BUSY_S: Final = 0.5
"""The delay before a new transfer to a receiver that is busy or out of disk space."""

RETRY_TIMEOUT_S: Final = 30.0
"""A transfer to a silent receiver is abandoned after this long, because the frozen view and the
retained log occupy disk space.
"""

PAIRS_PER_TURN: Final = 512

PACED_S_MAX: Final = 2.0
"""The longest delay of one chunk, well before the receiver takes the transfer for stalled."""

LAG_S_MAX: Final = 2.0
"""A voter that has been behind for longer may have failed."""

POLL_S: Final = 0.1
"""The interval at which the receiver is polled during installation."""


class Sender:
    """The snapshot sender of one server. ``channel_to(node)`` connects to a peer."""

    def __init__(
        self,
        host: ReplicationHost,
        engine: Engine,
        clock: HybridClock,
        channel_to: Callable[[NodeId], Channel],
        random: Random,
        config: ReplicationConfig,
        cluster_id: str,
    ) -> None:
        self._host = host
        self._engine = engine
        self._clock = clock
        self._channel_to = channel_to
        self._random = random
        self._config = config
        self._cluster_id = cluster_id
        self._attempts: dict[tuple[GroupId, ReplicaId], asyncio.Task[None]] = {}
        """The newest running attempt for each receiver."""
        self._views: dict[tuple[GroupId, ReplicaId], _Outgoing] = {}
        """The frozen view of each attempt."""
        self.frozen = 0
        """The number of views frozen since startup, one per attempt."""
        self.sent = 0
        """The number of snapshots that receivers have installed."""
        host.on_snapshot_needed = self.needed

    async def close(self) -> None:
        tasks = list(self._attempts.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def needed(self, replica: Replica, need: SnapshotNeeded) -> None:
        """Start sending a snapshot. The outcome is always reported to Raft.

        An attempt from an earlier leadership may still be waiting. It is cancelled without a
        report, because Raft would take its failure for that of the new attempt.
        """
        node = replica.members.get(need.target)
        if node is None:
            replica.raft.snapshot_failed(need.target)
            return
        attempt = (replica.group, need.target)
        if attempt in self._attempts:
            self._attempts[attempt].cancel()
        self._attempts[attempt] = spawn(self._send(replica, need.target, node))

    def arrived_bytes(self, group: GroupId, target: ReplicaId) -> int:
        """The bytes of the current transfer that are durable on ``target``."""
        view = self._views.get((group, target))
        return 0 if view is None else view.arrived_bytes

    def rebuild(self, replica: Replica, target: ReplicaId) -> None:
        """Send a snapshot that a diverged replica requested, unless one is already in progress."""
        if (replica.group, target) not in self._attempts:
            self.needed(replica, SnapshotNeeded(target, 0))

    async def _send(self, replica: Replica, target: ReplicaId, node: NodeId) -> None:
        arrived = 0
        try:
            arrived = await self._transfer(replica, target, node)
            self.sent += 1
        except (Overloaded, StorageFull):
            await asyncio.sleep(BUSY_S)
        except (KotobaError, NotLeading, *UNREADABLE) as error:
            log.info("no snapshot of %s for %s yet: %s", title_of(replica.group), node, error)
        finally:
            attempt = (replica.group, target)
            if self._attempts.get(attempt) is asyncio.current_task():
                del self._attempts[attempt]
                self._views.pop(attempt, None)
                if arrived:
                    replica.raft.snapshot_finished(target, arrived)
                else:
                    replica.raft.snapshot_failed(target)
                self._host.mark(replica)

    async def _transfer(self, replica: Replica, target: ReplicaId, node: NodeId) -> int:
        """Send one snapshot and return its index. Raises KotobaError or NotLeading."""
        outgoing = self._freeze(replica, target, node)
        self._views[replica.group, target] = outgoing
        await outgoing.run()
        return outgoing.header.offer.index

    def _freeze(self, replica: Replica, target: ReplicaId, node: NodeId) -> _Outgoing:
        """Take the view, the offer and the configuration in one turn, so that they match."""
        offer = replica.raft.snapshot_offer(target)
        prefix = keys.group_prefix(replica.group)
        frozen = [self._engine.scan(one, prefix, keys.after(prefix)) for one in (DATA, GATHERED)]
        configuration = encode_configuration(replica.raft.applied_configuration)
        self.frozen += 1
        header = Header(
            self._cluster_id,
            self._host.node_id,
            self._clock.latest,
            self._random.randbytes(16),
            offer,
        )
        chunks = _chunks(frozen, self._config.snapshot_chunk_bytes)
        return _Outgoing(
            replica, header, configuration, chunks, self._channel_to(node), target, self._host.pacer
        )


class _Outgoing:
    """The transfer of one frozen view."""

    def __init__(
        self,
        replica: Replica,
        header: Header,
        configuration: bytes,
        chunks: Iterator[bytes],
        channel: Channel,
        target: ReplicaId,
        pacer: Pacer,
    ) -> None:
        self.header = header
        self.arrived_bytes = 0
        self._replica = replica
        self._configuration = configuration
        self._chunks = chunks
        self._channel = channel
        self._target = target
        self._pacer = pacer

    async def run(self) -> None:
        """Send until the receiver has installed the snapshot, or turns out not to need it."""
        header = self.header
        if (await self._ask(Begin(header, self._configuration), patient=False)).installed:
            return
        log.debug("group %d: a snapshot at %d leaves", header.offer.group, header.offer.index)
        of_all = sha256()
        number = 0
        while pairs := await self._next_chunk():
            checksum = sha256(pairs).digest()
            of_all.update(checksum)
            if (await self._ask(Chunk(header, number, checksum, pairs))).installed:
                return
            self.arrived_bytes += len(pairs)
            number += 1
        finish = Finish(header, number, of_all.digest())
        while not (await self._ask(finish)).installed:  # noqa: ASYNC110 (elsewhere)
            await asyncio.sleep(POLL_S)

    async def _next_chunk(self) -> bytes | None:
        chunk, until = next(self._chunks, None), within(PACED_S_MAX)
        while chunk == b"":
            await give_way()
            is_paced = _is_spare(self._replica, self._target)
            async with self._pacer.step("replica_copies", until if is_paced else 0.0):
                chunk = next(self._chunks, None)
        return chunk

    async def _ask(self, request: Request, *, patient: bool = True) -> Position:
        """Send one request. With ``patient``, retry while the receiver is unreachable or full.

        Raises the last error, or NotLeading when leadership is lost.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + RETRY_TIMEOUT_S
        body = encode(request)
        while True:
            self._require_leading()
            try:
                return decode_position(await self._channel(body))
            except (Unreachable, Unavailable, StorageFull):
                if not patient or loop.time() >= deadline:
                    raise
                await asyncio.sleep(RETRY_S)

    def _require_leading(self) -> None:
        raft = self._replica.raft
        if not raft.is_leader or raft.term != self.header.offer.term:
            raise NotLeading


def _is_spare(leader: Replica, target: ReplicaId) -> bool:
    """True if the group tolerates a failure without ``target``, so that its copy is not urgent."""
    voters, now = leader.raft.voters, asyncio.get_running_loop().time()
    if not leader.is_leader or target in voters or len(voters) < 3:
        return False
    followers = (voter for voter in voters if voter != leader.id)
    return all(leader.level_since(voter, now) > now - LAG_S_MAX for voter in followers)


def _chunks(frozen: list[Scan], bytes_max: int) -> Iterator[bytes]:
    """Encode a frozen view in chunks that exceed ``bytes_max`` by at most one pair.

    An empty one marks the end of a time slice.
    """
    pairs: list[bytes] = []
    size = 0
    for scan in frozen:
        for key, value in scan:
            pairs += (key, value)
            size += len(key) + len(value)
            if size >= bytes_max:
                yield encode_pairs(pairs)
                pairs, size = [], 0
            elif not len(pairs) % (2 * PAIRS_PER_TURN):
                yield b""
    if pairs:
        yield encode_pairs(pairs)
