"""Batched ReadIndex: linearizable reads of single partitions, in rounds that all readers share.

In one round, the reading server queries the servers with voters of the wanted groups. Each leader
responds with its applied index and the timestamp at that index. This read index is valid once a
quorum has confirmed the leader (``confirmed_leaders.py``), and then covers every write acknowledged
before the round began. Any replica that has applied the index serves the read at that timestamp, so
it reveals nothing that the leader's acknowledgement barrier would hold
(``replication/ack_barrier.py``).

If the reader and the leader form a quorum, only the leader is queried. Knowledge of leaders and
voters may be stale, so a round that falls short continues with all other servers. The leader's own
configuration defines the quorum.

A leader must be confirmed after a read begins, so readers that arrive during a round share the next
one. A round costs one frame to and from each server, for any number of partitions and readers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec

from cluster_core.common.deadlines import within
from cluster_core.common.supervision import spawn
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import KotobaError, NoLeader, Unavailable
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders, Here
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router
from cluster_core.replication.rpc import PeerRpc, read_answer

__all__ = ["ReadIndex", "ReadIndexBatcher"]

PATIENCE_S: Final = 1.0
"""The timeout for a response. A reader that waits for a stalled leader cannot learn it sooner."""

OVERTAKE_S: Final = 0.005
"""A round that takes longer no longer delays the next: it may wait for a stalled server that most
readers do not need.
"""

ASK_OTHERS_S: Final = 0.05
"""After this long, a round also queries the other servers."""

FLOOR_TIMEOUT_S: Final = 0.005
"""The longest that a leader delays its response to reach its read floor. It rarely waits, and then
only for in-flight entries to commit.
"""


class ReadIndex(msgspec.Struct, array_like=True, frozen=True):
    """A partition may be read at ``timestamp`` on any replica that has applied ``index``."""

    index: int
    timestamp: Timestamp


class _Request(msgspec.Struct, array_like=True, frozen=True):
    """A ReadIndex request. ``known`` is the reader's version of the peer's replica table."""

    known: int
    groups: list[GroupId]


class _Response(msgspec.Struct, array_like=True, frozen=True):
    """A ReadIndex response. ``moments`` covers the groups that the server leads and can serve."""

    version: int
    moments: dict[GroupId, ReadIndex]
    table: list[Here] | None = None


_encode = msgspec.msgpack.Encoder().encode
_decode_request = msgspec.msgpack.Decoder(_Request).decode
_decode_response = msgspec.msgpack.Decoder(_Response).decode

_Readers = dict[GroupId, list[asyncio.Future[ReadIndex]]]


class _Round:
    """One ReadIndex round.

    ``readers`` have no read index yet, ``asked`` are the servers that have not responded, and
    ``others`` are queried if those do not suffice.
    """

    __slots__ = ("answers", "asked", "began", "others", "readers", "timers")

    def __init__(self, readers: _Readers, others: frozenset[NodeId]) -> None:
        self.began = asyncio.get_running_loop().time()
        self.timers: list[asyncio.TimerHandle] = []
        self.readers = readers
        self.others = others
        self.asked: set[NodeId] = set()
        self.answers: dict[NodeId, _Response] = {}


class ReadIndexBatcher:
    """Runs ReadIndex rounds for local readers, and responds to those of peers."""

    def __init__(self, router: Router, leaders: ConfirmedLeaders) -> None:
        self._router = router
        self._host = router.host
        self._rpc: PeerRpc = router.rpc
        self._leaders = leaders
        self._waiting: _Readers = {}
        """The readers of the next round."""
        self._latest: _Round | None = None
        """The running round that delays the next one."""
        self._unsettled: dict[_Round, None] = {}
        """All rounds that still have readers."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._rpc.handle_at_once("moments", self._serve)

    def of(self, group: GroupId) -> asyncio.Future[ReadIndex]:
        """A future for the read index of ``group``. Fails with NoLeader or Unavailable."""
        if self._host.is_closed:
            raise Unavailable(f"{self._router.node_id} is stopping")
        loop = asyncio.get_running_loop()
        if not self._waiting:
            if (latest := self._latest) is None:
                loop.call_soon(self._begin)
            else:
                latest.timers.append(loop.call_at(latest.began + OVERTAKE_S, self._next, latest))
        moment: asyncio.Future[ReadIndex] = loop.create_future()
        self._waiting.setdefault(group, []).append(moment)
        return moment

    async def close(self) -> None:
        stopping = Unavailable(f"{self._router.node_id} is stopping")
        for readers in [self._waiting, *(round_.readers for round_ in self._unsettled)]:
            _fail(readers, stopping)
        for task in sorted(self._tasks, key=lambda task: task.get_name()):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    # The reading server.

    def _begin(self) -> None:
        readers, self._waiting = self._waiting, {}
        peers, first = self._rpc.peers, self._first_asked(readers)
        round_ = self._latest = _Round(readers, peers - first)
        self._unsettled[round_] = None
        self._ask(round_, peers & first)
        round_.asked.add(self._router.node_id)
        if round_.others:
            loop = asyncio.get_running_loop()
            round_.timers.append(loop.call_later(ASK_OTHERS_S, self._ask_others, round_))
        self._answer(sorted(readers), partial(self._take, round_, self._router.node_id))

    def _first_asked(self, groups: Collection[GroupId]) -> frozenset[NodeId]:
        """The servers to query first.

        A remote leader must respond anyway, and may suffice. A local leader needs any of its
        voters, so all are queried and the fastest counts.
        """
        leaders = set()
        for group in groups:
            replica = self._host.replicas.get(group)
            if replica is None or replica.leader is None or not _decides_with_leader(replica):
                return self._router.electorate(groups)
            leaders.add(replica.leader)
        return frozenset(leaders)

    def _ask(self, round_: _Round, peers: frozenset[NodeId]) -> None:
        groups = sorted(round_.readers)
        for peer in sorted(peers):
            request = _Request(self._leaders.known_version(peer), groups)
            answer = self._rpc.ask(peer, "moments", _encode(request), deadline=within(PATIENCE_S))
            round_.asked.add(peer)
            answer.add_done_callback(partial(self._answered, round_, peer))

    def _ask_others(self, round_: _Round) -> None:
        """Query the remaining servers, because the first are too few or too slow."""
        if round_.readers:
            others, round_.others = round_.others, frozenset()
            self._ask(round_, others)

    def _answered(self, round_: _Round, peer: NodeId, answer: asyncio.Future[bytes]) -> None:
        self._take(round_, peer, read_answer(answer, _decode_response))

    def _take(self, round_: _Round, node: NodeId, answer: _Response | None) -> None:
        """Record the response of ``node``, or its failure if ``answer`` is None."""
        round_.asked.discard(node)
        if answer is not None:
            self._leaders.learn(node, answer.version, answer.table)
            round_.answers[node] = answer
        self._settle(round_)

    def _settle(self, round_: _Round) -> None:
        """Resolve the readers whose leaders the responses confirm."""
        if not round_.readers:
            return
        versions = {node: answer.version for node, answer in round_.answers.items()}
        confirmed = self._leaders.confirmed(versions)
        for group in list(round_.readers):
            leader = confirmed.get(group)
            if leader is None:
                continue
            moment = round_.answers[leader.node].moments.get(group)
            if moment is None:
                continue
            if group not in self._host.replicas:
                self._router.learn(group, leader.node)
            for reader in round_.readers.pop(group):
                if not reader.done():
                    reader.set_result(moment)
        if round_.readers and not round_.asked:
            self._ask_others(round_)
        if not round_.asked:
            _fail(round_.readers, NoLeader("not every partition's leader has answered"))
        if not round_.readers:
            del self._unsettled[round_]
            for timer in round_.timers:
                timer.cancel()
            self._next(round_)

    def _next(self, round_: _Round) -> None:
        """Let the next round start without waiting for ``round_``."""
        if self._latest is not round_:
            return
        self._latest = None
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._begin)

    # The queried server.

    def _serve(self, peer: NodeId, request_id: int, body: bytes) -> None:
        request = _decode_request(body)

        def reply(answer: _Response) -> None:
            table = self._leaders.table_of(answer.version, request.known)
            if table is not None:
                answer = msgspec.structs.replace(answer, table=table)
            self._rpc.reply(peer, request_id, _encode(answer))
            for group in answer.moments:
                replica = self._host.replicas.get(group)
                if replica is not None and replica.raft.commit_untold:
                    # The reader's replica may be waiting for this commit index.
                    self._host.tell_commit(replica)

        self._answer(request.groups, reply)

    def _answer(self, groups: list[GroupId], give: Callable[[_Response], None]) -> None:
        """Pass the response to ``give``, at once unless a read floor or a hold delays it."""
        led = self._led(groups)
        if all(replica.has_reached_read_floor for replica in led):
            answer = self._answer_of(led)
            if self._host.holds.lowest >= _newest(answer):
                give(answer)
                return
        spawn(self._answer_later(groups, give), self._tasks)

    async def _answer_later(self, groups: list[GroupId], give: Callable[[_Response], None]) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(FLOOR_TIMEOUT_S):
                floors = [replica.read_floor_reached() for replica in self._led(groups)]
                await asyncio.gather(*floors, return_exceptions=True)
        answer = self._answer_of(
            [replica for replica in self._led(groups) if replica.has_reached_read_floor]
        )
        await self._host.holds.passed(_newest(answer))
        give(answer)

    def _led(self, groups: list[GroupId]) -> list[Replica]:
        """The replicas of ``groups`` that lead here and may evaluate."""
        known = [self._host.replicas.get(group) for group in groups]
        return [
            replica
            for replica in known
            if replica is not None
            and replica.is_leader
            and replica.evaluation is not None
            and replica.failed is None
        ]

    def _answer_of(self, led: list[Replica]) -> _Response:
        """Build the response in one event-loop turn."""
        moments = {
            replica.group: ReadIndex(replica.applied, replica.applied_timestamp) for replica in led
        }
        return _Response(self._leaders.look(), moments)


def _decides_with_leader(replica: Replica) -> bool:
    """True if the replica is a follower that forms a quorum with its leader."""
    voters = replica.raft.voters
    return len(voters) <= 3 and replica.id in voters and not replica.is_leader


def _fail(readers: _Readers, error: KotobaError) -> None:
    for waiting in readers.values():
        for reader in waiting:
            if not reader.done():
                reader.set_exception(error)
    readers.clear()


def _newest(answer: _Response) -> Timestamp:
    return max((moment.timestamp for moment in answer.moments.values()), default=0)
