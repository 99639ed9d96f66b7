"""Replica consistency check: detects, quarantines and rebuilds replicas whose state has diverged.

It should never find anything. But disk corruption or a bug could make one replica differ
permanently, and serve wrong reads.

**Checkpoint.** The leader appends a no-op log entry. At that index all replicas have the same
retained state (``mvcc_gc.py``). Each opens a scan there, hashes it in the background with a small
share of a core, and reports the digest to the leader. A large partition takes many checkpoints, one
for each range (``range_digest.py``). The next follows as soon as all connected replicas agree, and
otherwise after the interval: a replica that is still hashing would skip it. A range whose digests
differed is checked again, so a missing report or a lost verdict does not postpone its repair. If
all voters have reported and no quorum agrees, the check moves on.

**Verdict.** If a quorum of voters agrees on a digest, every replica with another digest has
diverged. Without such a quorum no replica is blamed, so a quorum of healthy replicas always
remains.

**Quarantine.** A diverged replica records that on disk, gives up leadership and is withdrawn: it
serves nothing and does not campaign. It still votes and acknowledges entries. Both depend only on
its log, which has its own protections, and a group that has lost another replica would otherwise
stall. Once the divergence is recorded in the catalog, it requests a snapshot and restarts from it.
Every server knows the quarantined replicas, for status, health and events, and to avoid leader
transfers to them.
"""

import asyncio
import logging
import math
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.common.config import ReplicationConfig
from cluster_core.common.ports import RAFT, Engine, Random
from cluster_core.common.scheduling.deadlines import Ticker, within
from cluster_core.common.scheduling.supervision import report_failure, spawn
from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId, title_of
from cluster_core.errors import KotobaError, NoLeader, Refused, Unavailable
from cluster_core.graph.model.events import EventType
from cluster_core.raft.messages import CHECKPOINT, Entry
from cluster_core.raft.quorum import VoteResult
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.replication.range_digest import RangeDigest, encode_range
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys

__all__ = ["ConsistencyChecker"]

log = logging.getLogger("kotoba.consistency_check")

RANGE_BYTES: Final = 512 << 20
"""The size of a range, before it is multiplied by the CPU share. It takes 10 to 20 seconds."""

STEP_S: Final = 0.000_5
"""The amount of work between two pauses."""

PENDING_MAX: Final = 8
"""The most checkpoints that may wait, each with an open scan; further ones are skipped. A server
starts no check while it has one of its own to read, so there is about one per leading server.
"""

LOOK_S: Final = 0.5
TELL_EVERY: Final = 10
"""The number of polls after which an unchanged quarantine list is sent again."""

ASK_TIMEOUT_S: Final = 1.0
ASK_TRIES: Final = 10


class _Report(msgspec.Struct, array_like=True, frozen=True):
    group: GroupId
    replica: ReplicaId
    index: int
    digest: bytes


class _Verdict(msgspec.Struct, array_like=True, frozen=True):
    """``replica`` differs from a quorum at the checkpoint ``index``."""

    group: GroupId
    replica: ReplicaId
    index: int


class _Checkpoint(msgspec.Struct, frozen=True):
    """A checkpoint that waits to be hashed."""

    replica: Replica
    index: int
    turn: int
    """The turn of the replica's mode."""
    range: RangeDigest


_REPORT: Final = Method("compare.report", _Report, EMPTY)
_VERDICT: Final = Method("compare.verdict", _Verdict, EMPTY)
_REBUILD: Final = Method("compare.rebuild", tuple[GroupId, ReplicaId], EMPTY)
_QUARANTINED: Final = Method("compare.distrusted", list[GroupId], EMPTY)


class ConsistencyChecker:
    """Runs the consistency checks of one server, as leader and as follower.

    ``rebuild(replica, target)`` sends a snapshot from a leader. ``publish(type, node, group)``
    reports ReplicaDiverged and ReplicaRebuilt. ``record(deadline)`` makes it durable and known to
    all servers that a replica of a partition has diverged.
    """

    def __init__(
        self,
        host: ReplicationHost,
        rpc: PeerRpc,
        engine: Engine,
        config: ReplicationConfig,
        random: Random,
        rebuild: Callable[[Replica, ReplicaId], None],
        publish: Callable[[EventType, NodeId, GroupId], None],
        record: Callable[[float], Awaitable[None]],
    ) -> None:
        self._host = host
        self._rpc = rpc
        self._engine = engine
        self._config = config
        self._random = random
        self._rebuild = rebuild
        self._publish = publish
        self._record = record
        self._due: dict[GroupId, float] = {}
        """The time of the next check, for each group that this server leads."""
        self._watch = host.watch()
        self._readings: deque[_Checkpoint] = deque()
        self._waiting: asyncio.Future[None] | None = None
        self._own: dict[GroupId, int] = {}
        """The last checkpoint that each local replica has hashed."""
        self._rests: dict[GroupId, bytes] = {}
        """The start of the range after that checkpoint's, where any new leader continues."""
        self._ranges: dict[GroupId, bytes] = {}
        """The range of each group's last checkpoint, unless repeating it cannot give a verdict."""
        self._digests: dict[GroupId, tuple[int, dict[ReplicaId, bytes]]] = {}
        """The digests reported for the newest checkpoint of each group that this server leads."""
        self._distrusted: set[GroupId] = set()
        """Groups whose local replica has diverged and is not rebuilt yet."""
        self._unrecorded: set[GroupId] = set()
        """Groups whose local replica has diverged, until that is recorded."""
        self._recording: asyncio.Task[None] | None = None
        self._known: dict[NodeId, frozenset[GroupId]] = {}
        """The same for every server."""
        self._looks = 0
        self._tasks: set[asyncio.Task[None]] = set()
        self.compared = 0
        """The number of checkpoints hashed since startup."""
        self.quarantine_changes = 0
        """How often a replica on any server has entered or left quarantine, as far as known."""
        host.on_checkpoint = self._open
        host.on_difference = self._distrust
        rpc.serve(_REPORT, self._serve_report)
        rpc.serve(_VERDICT, self._serve_verdict)
        rpc.serve(_REBUILD, self._serve_rebuild)
        rpc.serve(_QUARANTINED, self._serve_distrusted)

    # Lifecycle.

    def load(self, groups: Iterable[GroupId]) -> None:
        """Withdraw the replicas that are marked as diverged. Call it before replicas start."""
        for group in groups:
            if self._is_marked(group):
                self._distrusted.add(group)
                self._unrecorded |= {group} - {META_GROUP}
                replica = self._host.replicas.get(group)
                if replica is not None:
                    self._withdraw(replica)

    async def run(self) -> None:
        """Run checks and repair diverged replicas until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._read_all())
                looks = Ticker(LOOK_S)
                while True:
                    await looks.next()
                    try:
                        self._look()
                    except KotobaError as error:
                        log.debug("the consistency check is retried later: %s", error.detail)
                    except Exception:
                        report_failure(log, "the consistency check failed")
        finally:
            tasks = sorted(self._tasks, key=lambda task: task.get_name())
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    def distrusted(self) -> dict[NodeId, frozenset[GroupId]]:
        """The groups with a diverged replica on each server, as far as known."""
        return {node: groups for node, groups in sorted(self._known.items()) if groups}

    def set_members(self, others: Collection[NodeId]) -> None:
        """Forget the quarantine lists of removed servers."""
        staying = {*others, self._host.node_id}
        self._known = {node: groups for node, groups in self._known.items() if node in staying}

    def forget(self, groups: Collection[GroupId]) -> None:
        """Forget the checks and quarantines of a dropped database."""
        for group in groups:
            self._due.pop(group, None)
            self._own.pop(group, None)
            self._rests.pop(group, None)
            self._ranges.pop(group, None)
            self._digests.pop(group, None)
        self._distrusted.difference_update(groups)
        self._unrecorded.difference_update(groups)
        self._known = {node: known.difference(groups) for node, known in self._known.items()}

    def at(self, group: GroupId) -> frozenset[NodeId]:
        """The servers whose replica of ``group`` has diverged, as far as known."""
        return frozenset(node for node, groups in self._known.items() if group in groups)

    def _look(self) -> None:
        if self._host.storage_error is not None:
            return
        self._begin_comparisons(asyncio.get_running_loop().time())
        for group in sorted(self._distrusted):
            self._advance_quarantine(group)
        self._start_recording()
        self._tell()

    # Checkpoints.

    def _begin_comparisons(self, now: float) -> None:
        """Start the most overdue check, unless one is running.

        Every group thus gets its turn, even if checking all takes longer than the interval.
        Ranges queue behind those of other leaders, so that the leaders take turns too.
        """
        interval = self._config.consistency_check_interval_ms / 1000
        replicas = self._host.replicas
        for group in sorted(self._watch.take()):
            if (replica := replicas.get(group)) is None or replica.evaluation is None:
                self._due.pop(group, None)
            elif group not in self._due:
                self._due[group] = now + interval * self._random.uniform(0.5, 1.0)
        if min(self._due.values(), default=math.inf) > now:
            return
        running = {group for group, replica in replicas.items() if replica.comparing}
        if running & self._due.keys():
            return
        for group in sorted(self._due, key=self._due.__getitem__):
            if self._due[group] > now:
                return
            overdue = replicas.get(group)
            if overdue is not None and overdue.raft.refusal() is None:
                self._due[group] = now + interval
                overdue.raft.propose(self._next_range(group), CHECKPOINT)
                self._host.mark(overdue)
                return

    def _next_range(self, group: GroupId) -> bytes:
        _, digests = self._digests.get(group, (0, {}))
        if len(set(digests.values())) > 1 and group in self._ranges:
            return self._ranges[group]
        size = math.ceil(RANGE_BYTES * self._config.consistency_check_share)
        return encode_range(self._rests.get(group, b""), size)

    def _open(self, replica: Replica, entry: Entry) -> None:
        """Open a scan, while the engine holds exactly the state at the checkpoint ``entry``."""
        self._ranges[replica.group] = entry.data
        if replica.failed is not None or replica.comparing or len(self._readings) >= PENDING_MAX:
            return
        replica.comparing = True
        digest = RangeDigest(self._engine, replica.group, replica.horizon, entry.data)
        self._readings.append(_Checkpoint(replica, entry.index, replica.mode.turn, digest))
        if self._waiting is not None and not self._waiting.done():
            self._waiting.set_result(None)

    async def _read_all(self) -> None:
        """Hash the checkpoints one at a time, so that together they stay within the CPU share."""
        while True:
            while not self._readings:
                self._waiting = asyncio.get_running_loop().create_future()
                await self._waiting
            await self._compare(self._readings.popleft())

    async def _compare(self, reading: _Checkpoint) -> None:
        """Hash and report a checkpoint. Its scan is released on return."""
        try:
            digest = await self._read(reading)
        except KotobaError as error:
            log.debug("group %d is not compared: %s", reading.replica.group, error.detail)
            return
        except Exception:
            report_failure(log, "group %d cannot be read", reading.replica.group)
            return
        finally:
            reading.replica.comparing = False
        self.compared += 1
        self._rests[reading.replica.group] = reading.range.rest
        await self._report(reading, digest)

    async def _read(self, reading: _Checkpoint) -> bytes:
        """Hash the retained state. Raises if the scan or the replica fails."""
        replica, work = reading.replica, 0.0
        while cost_s := reading.range.step():
            work += cost_s
            if work >= STEP_S:
                share = self._config.consistency_check_share
                await self._host.pacer.rest("consistency_checks", work, ceiling=share, floor=share)
                replica.require_intact()
                work = 0.0
        if replica.mode.turn != reading.turn:
            # The filter looks up version pointers in the present, where they may have been emptied.
            raise Unavailable("its mode has changed since the checkpoint")
        return reading.range.digest()

    async def _report(self, reading: _Checkpoint, digest: bytes) -> None:
        """Send the digest to the current leader, if there is one, in up to ``ASK_TRIES`` tries."""
        replica = reading.replica
        self._own[replica.group] = reading.index
        report = _Report(replica.group, replica.id, reading.index, digest)
        for _ in range(ASK_TRIES):
            leader = replica.leader
            try:
                replica.require_intact()
                if leader == self._host.node_id:
                    self._note(leader, report)
                elif leader is not None:
                    await self._rpc.call(leader, _REPORT, report, within(ASK_TIMEOUT_S))
                return
            except KotobaError:
                await asyncio.sleep(LOOK_S)

    # The leader's verdict.

    async def _serve_report(self, peer: NodeId, report: _Report) -> None:
        self._note(peer, report)

    def _note(self, peer: NodeId, report: _Report) -> None:
        replica = self._host.replicas.get(report.group)
        if replica is None or not replica.is_leader:
            raise NoLeader("this server does not lead that group")
        if replica.members.get(report.replica) != peer:
            raise Refused(f"{peer} does not have that replica")
        index, digests = self._digests.get(report.group, (0, {}))
        if report.index < index:
            return
        if report.index > index:
            digests = {}
            self._digests[report.group] = (report.index, digests)
        digests[report.replica] = report.digest
        self._judge(replica, report.index, digests)
        is_unfinished = report.group in self._due and self._rests.get(report.group)
        if is_unfinished and self._all_agree(replica, digests):
            self._due[report.group] = -math.inf

    def _all_agree(self, replica: Replica, digests: dict[ReplicaId, bytes]) -> bool:
        connected = {self._host.node_id, *self._rpc.peers}
        members = replica.raft.configuration.members
        awaited = {member for member in members if replica.members.get(member) in connected}
        return awaited <= digests.keys() and len(set(digests.values())) == 1

    def _judge(self, replica: Replica, index: int, digests: dict[ReplicaId, bytes]) -> None:
        """Blame the replicas that differ from an agreeing quorum, if there is such a quorum."""
        configuration = replica.raft.configuration
        for digest in sorted(set(digests.values())):
            agree = {other: told == digest for other, told in digests.items()}
            if configuration.vote_result(agree) is VoteResult.WON:
                for other in sorted(agree):
                    if not agree[other]:
                        self._declare_diverged(replica, _Verdict(replica.group, other, index))
                return
        if all(voter in digests for voter in replica.raft.voters):
            log.error("the replicas of %s differ, and no quorum agrees", title_of(replica.group))
            self._ranges.pop(replica.group, None)

    def _declare_diverged(self, replica: Replica, verdict: _Verdict) -> None:
        name = f"verdict on {verdict.group}/{verdict.replica}"
        if not any(task.get_name() == name for task in self._tasks):
            spawn(self._send_verdict(replica, verdict), self._tasks, name=name)

    async def _send_verdict(self, replica: Replica, verdict: _Verdict) -> None:
        node = replica.members.get(verdict.replica)
        for _ in range(ASK_TRIES):
            try:
                if node == self._host.node_id:
                    await self._quarantine(verdict)
                elif node is not None:
                    await self._rpc.call(node, _VERDICT, verdict, within(ASK_TIMEOUT_S))
                return
            except KotobaError:
                await asyncio.sleep(LOOK_S)

    async def _serve_verdict(self, peer: NodeId, verdict: _Verdict) -> None:
        replica = self._host.replicas.get(verdict.group)
        if replica is not None and replica.leader != peer:
            raise Refused(f"{peer} does not lead that group")
        await self._quarantine(verdict)

    # Quarantine.

    async def _quarantine(self, verdict: _Verdict) -> None:
        """Quarantine the local replica, if the verdict concerns its latest checkpoint."""
        group = verdict.group
        replica = self._host.replicas.get(group)
        if replica is None or replica.id != verdict.replica or group in self._distrusted:
            return
        if self._own.get(group) != verdict.index:
            return
        batch = self._engine.batch()
        batch.put(RAFT, keys.distrusted(group), verdict.index.to_bytes(8, "big"))
        self._host.write(batch)
        self._distrust(replica)
        await self._host.synced()

    def _distrust(self, replica: Replica) -> None:
        """Start the quarantine of ``replica``, whose divergence marker is already written."""
        group = replica.group
        if group in self._distrusted:
            return
        log.error(
            "the local replica of %s differs from the others and will be rebuilt", title_of(group)
        )
        self._own.pop(group, None)
        self._distrusted.add(group)
        self._unrecorded |= {group} - {META_GROUP}
        self._advance_quarantine(group)
        self._start_recording()
        self._tell()

    def _advance_quarantine(self, group: GroupId) -> None:
        """Advance a quarantine by one step: transfer leadership, withdraw, request a snapshot."""
        if not self._is_marked(group):
            self._distrusted.discard(group)  # it was replaced
            return
        replica = self._host.find(group)
        if replica is None:
            return
        if replica.is_leader:
            self._transfer_leadership(replica)
        elif not replica.raft.distrusted:
            self._withdraw(replica)
        elif replica.leader is not None and group not in self._unrecorded:
            self._rpc.notify(replica.leader, _REBUILD, (group, replica.id))

    def _start_recording(self) -> None:
        """Record the diverged replicas that serve no more. What is read later is not from them."""
        groups = self._unrecorded - (self._distrusted & self._host.replicas.keys())
        if groups and (self._recording is None or self._recording.done()):
            self._recording = spawn(self._record_all(groups), self._tasks, name="divergence record")

    async def _record_all(self, groups: set[GroupId]) -> None:
        with suppress(KotobaError):  # the next poll tries again
            await self._record(within(ASK_TIMEOUT_S))
            self._unrecorded -= groups

    def _transfer_leadership(self, replica: Replica) -> None:
        """Transfer leadership to a voter with another digest, or else step down."""
        _, digests = self._digests.get(replica.group, (0, {}))
        own = digests.get(replica.id)
        for voter in replica.raft.voters:
            node = replica.members.get(voter)
            if node in self._rpc.peers and digests.get(voter, own) != own:
                self._host.transfer(replica, node)
                return
        replica.raft.step_down()
        self._host.mark(replica)

    def _withdraw(self, replica: Replica) -> None:
        self._host.withdraw(replica)
        replica.raft.distrust()
        self._host.mark(replica)

    def _is_marked(self, group: GroupId) -> bool:
        return self._engine.get(RAFT, keys.distrusted(group)) is not None

    async def _serve_rebuild(self, peer: NodeId, request: tuple[GroupId, ReplicaId]) -> None:
        group, target = request
        replica = self._host.replicas.get(group)
        if replica is None or not replica.is_leader or replica.members.get(target) != peer:
            raise NoLeader("this server does not lead that group")
        self._rebuild(replica, target)

    # Quarantine lists.

    def _tell(self) -> None:
        """Broadcast the local quarantine list when it changes, and periodically in case of loss."""
        own = frozenset(self._distrusted)
        self._looks += 1
        if own != self._known.get(self._host.node_id, frozenset()) or (
            self._looks % TELL_EVERY == 0
        ):
            for peer in sorted(self._rpc.peers):
                self._rpc.notify(peer, _QUARANTINED, sorted(own))
        self._learn(self._host.node_id, own)

    async def _serve_distrusted(self, peer: NodeId, groups: list[GroupId]) -> None:
        self._learn(peer, frozenset(groups))

    def _learn(self, node: NodeId, groups: frozenset[GroupId]) -> None:
        before = self._known.get(node, frozenset())
        self._known[node] = groups
        for group in sorted(before ^ groups):
            self.quarantine_changes += 1
            differs = group in groups
            type_ = EventType.REPLICA_DIVERGED if differs else EventType.REPLICA_REBUILT
            self._publish(type_, node, group)
            replica = self._host.replicas.get(group)
            if replica is not None:
                replica.shunned = self.at(group)
