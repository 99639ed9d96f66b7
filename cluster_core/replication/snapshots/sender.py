"""Snapshot sender: streams a partition from the leader to a follower.

A snapshot is the partition's key range at one applied index, frozen by an engine scan while writes
continue. One chunk at a time is in memory, until the receiver has made it durable. A transfer thus
survives a lost response, a broken connection or a restart of the receiver. It ends, releasing the
view, when the receiver refuses it or is unreachable for too long, or when leadership is lost. Raft
then requests another.

The log after the snapshot's index is retained during the transfer and while the receiver catches up
(``raft/progress.py``), however fast writes arrive.
"""

import asyncio
import logging
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import closing
from functools import partial
from hashlib import sha256
from itertools import chain
from typing import Final

from cluster_core.common.config import ReplicationConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import DATA, GATHERED, Engine, Random, Scan, SstSpool
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.scheduling.pacer import Pacer
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import GroupId, NodeId, ReplicaId, title_of
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import (
    KotobaError,
    Overloaded,
    StorageFailed,
    StorageFull,
    Unavailable,
    Unreachable,
)
from cluster_core.raft import NotLeading, SnapshotNeeded
from cluster_core.raft.membership import encode_configuration
from cluster_core.replication import gc_journal
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica
from cluster_core.replication.snapshots.channels import Channel
from cluster_core.replication.snapshots.encoding import Steps, as_files, as_pairs
from cluster_core.replication.snapshots.messages import (
    Begin,
    Chunk,
    Finish,
    Header,
    Position,
    Request,
    decode_position,
    encode,
)
from cluster_core.storage import keys

__all__ = ["Sender"]

log = logging.getLogger("kotoba.snapshots")

RETRY_S: Final = 0.2
"""The delay between two attempts at one request."""

BUSY_S: Final = 0.5
"""The delay before a new transfer to a receiver that is busy or out of disk space."""

BUSY_SPACING_S: Final = 0.05
"""The interval between such attempts at one receiver, however many partitions wait for it."""

RETRY_TIMEOUT_S: Final = 30.0
"""A transfer to a silent receiver is abandoned after this long, because the frozen view and the
retained log occupy disk space.
"""

PAIRS_ONLY_S: Final = 600.0
"""After an SST file could not be written, this server sends pairs for so long."""

PACED_S_MAX: Final = 2.0
"""The longest silence of a sender, well before the receiver takes the transfer for stalled."""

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
        self._pairs_only_until = 0.0
        self._attempts: dict[tuple[GroupId, ReplicaId], asyncio.Task[None]] = {}
        """The newest running attempt for each receiver."""
        self._views: dict[tuple[GroupId, ReplicaId], _Outgoing] = {}
        """The frozen view of each attempt."""
        self._busy_queues: defaultdict[NodeId, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._running: Counter[NodeId] = Counter()
        """The number of transfers to each server."""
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
        except Overloaded, StorageFull:
            await asyncio.sleep(BUSY_S - BUSY_SPACING_S)
            async with self._busy_queues[node]:
                await asyncio.sleep(BUSY_SPACING_S)
        except (KotobaError, NotLeading, *UNREADABLE) as error:
            why = "this server no longer leads it" if isinstance(error, NotLeading) else error
            log.info("no snapshot of %s for %s yet: %s", title_of(replica.group), node, why)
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
        if self._running[node] >= self._config.snapshots_incoming_max:
            raise Overloaded(f"{node} would refuse another snapshot")
        outgoing = self._freeze(replica, target, node)
        self._views[replica.group, target] = outgoing
        self._running[node] += 1
        try:
            await outgoing.run()
        finally:
            self._running[node] -= 1
        return outgoing.header.offer.index

    def _freeze(self, replica: Replica, target: ReplicaId, node: NodeId) -> _Outgoing:
        """Take the view, the offer and the configuration in one turn, so that they match."""
        offer = replica.raft.snapshot_offer(target)
        prefix = keys.group_prefix(replica.group)
        frozen = [
            self._engine.bulk_scan(family, prefix, keys.after(prefix))
            for family in (DATA, GATHERED)
        ]
        frozen += gc_journal.freeze(self._engine, replica.group)
        configuration = encode_configuration(replica.raft.applied_configuration)
        self.frozen += 1
        header = Header(
            self._cluster_id,
            self._host.node_id,
            self._clock.latest,
            self._random.randbytes(16),
            offer,
        )
        steps = partial(self._steps, frozen)
        return _Outgoing(
            replica, header, configuration, steps, self._channel_to(node), target, self._host.pacer
        )

    def _steps(self, frozen: list[Scan], sst_format: str) -> Steps:
        """Encode the scans, DATA first, for a receiver that ingests files of ``sst_format``."""
        bytes_max = self._config.snapshot_chunk_bytes
        if sst_format == self._engine.ssts.format and now() >= self._pairs_only_until:
            try:
                yield from as_files(self._engine, frozen[0], bytes_max)
            except StorageFailed as error:
                log.warning("snapshots are sent without SST files for a while: %s", error)
                self._pairs_only_until = within(PAIRS_ONLY_S)
                raise
        yield from as_pairs(chain(*frozen), bytes_max)


class _Outgoing:
    """The transfer of one frozen view."""

    def __init__(
        self,
        replica: Replica,
        header: Header,
        configuration: bytes,
        steps: Callable[[str], Steps],
        channel: Channel,
        target: ReplicaId,
        pacer: Pacer,
    ) -> None:
        self.header = header
        self.arrived_bytes = 0
        self._replica = replica
        self._begin = Begin(header, configuration)
        self._steps = steps
        self._channel = channel
        self._target = target
        self._pacer = pacer

    async def run(self) -> None:
        """Send until the receiver has installed the snapshot, or turns out not to need it."""
        header = self.header
        if (position := await self._ask(self._begin, patient=False)).installed:
            return
        log.debug("group %d: a snapshot at %d leaves", header.offer.group, header.offer.index)
        of_all = sha256()
        number = 0
        with closing(self._steps(position.sst_format)) as steps:
            while payload := await self._next_payload(steps, keeps_alive=bool(position.sst_format)):
                checksum = sha256(payload).digest()
                of_all.update(checksum)
                if (await self._ask(Chunk(header, number, checksum, payload))).installed:
                    return
                self.arrived_bytes += len(payload)
                number += 1
        finish = Finish(header, number, of_all.digest())
        while not (await self._ask(finish)).installed:  # noqa: ASYNC110 (elsewhere)
            await asyncio.sleep(POLL_S)

    async def _next_payload(self, steps: Steps, *, keeps_alive: bool) -> bytes | None:
        """Run ``steps`` up to a payload. A receiver that knows no keepalive limits the pacing."""
        until = within(PACED_S_MAX)
        while True:
            is_paced = _is_spare(self._replica, self._target)
            async with self._pacer.step("replica_copies", until if is_paced else 0.0):
                step = next(steps, None)
            if step is None or (isinstance(step, bytes) and step):
                return step
            if not isinstance(step, bytes) and (error := await self._convert(step)):
                steps.throw(error)
            if keeps_alive and now() >= until:
                await self._ask(self._begin)
                until = within(PACED_S_MAX)
            await give_way()

    async def _convert(self, spool: SstSpool) -> StorageFailed | None:
        """Convert ``spool`` while sending keepalives. Returns the error of a failed conversion."""
        conversion = spawn(_try_converting(spool))
        try:
            while not (await asyncio.wait([conversion], timeout=PACED_S_MAX))[0]:
                await self._ask(self._begin)
            return conversion.result()
        finally:
            conversion.cancel()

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
            except Unreachable, Unavailable, StorageFull:
                if not patient or loop.time() >= deadline:
                    raise
                await asyncio.sleep(RETRY_S)

    def _require_leading(self) -> None:
        raft = self._replica.raft
        if not raft.is_leader or raft.term != self.header.offer.term:
            raise NotLeading


async def _try_converting(spool: SstSpool) -> StorageFailed | None:
    try:
        await spool.convert()
    except StorageFailed as error:
        return error
    return None


def _is_spare(leader: Replica, target: ReplicaId) -> bool:
    """True if the group tolerates a failure without ``target``, so that its copy is not urgent."""
    voters, moment = leader.raft.voters, now()
    if not leader.is_leader or target in voters or len(voters) < 3:
        return False
    followers = (voter for voter in voters if voter != leader.id)
    return all(leader.level_since(voter, moment) > moment - LAG_S_MAX for voter in followers)
