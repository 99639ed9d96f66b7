"""Batched ReadIndex: linearizable reads of single partitions, in rounds that all readers share.

In a quorum round (``replication/quorum_rounds.py``), each leader responds with its applied index
and the timestamp at that index. This read index covers every write that was acknowledged before the
round began. Any replica that has applied the index serves the read at that timestamp, so it reveals
nothing that the leader's acknowledgement barrier would hold (``replication/ack_barrier.py``).

If the reader and the leader form a quorum, only the leader is queried.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders, Leader
from cluster_core.replication.quorum_rounds import QuorumRounds, Round
from cluster_core.replication.replica import Replica
from cluster_core.replication.replica_tables import Here
from cluster_core.replication.router import Router

__all__ = ["ReadIndex", "ReadIndexBatcher"]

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

_Readers = list[asyncio.Future[ReadIndex]]


class ReadIndexBatcher(QuorumRounds[_Readers, _Response]):
    """Runs ReadIndex rounds for local readers, and responds to those of peers.

    A round's questions are the readers of each group.
    """

    def __init__(self, router: Router, leaders: ConfirmedLeaders) -> None:
        super().__init__(router, leaders, "moments", _decode_response)
        self._tasks: set[asyncio.Task[None]] = set()
        self._rpc.handle_at_once("moments", self._serve)

    def of(self, group: GroupId) -> asyncio.Future[ReadIndex]:
        """A future for the read index of ``group``. Fails with NoLeader or Unavailable."""
        readers = self._next_questions().setdefault(group, [])
        readers.append(asyncio.get_running_loop().create_future())
        return readers[-1]

    async def stop(self) -> None:
        self.close()
        for task in sorted(self._tasks, key=lambda task: task.get_name()):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    # The reading server.

    def _first_asked(self, questions: dict[GroupId, _Readers]) -> frozenset[NodeId]:
        """The servers to query first.

        A remote leader must respond anyway, and may suffice. A local leader needs any of its
        voters, so all are queried and the fastest counts.
        """
        leaders = set()
        for group in questions:
            replica = self._router.replicas.get(group)
            if replica is None or replica.leader is None or not _decides_with_leader(replica):
                return self._router.electorate(questions)
            leaders.add(replica.leader)
        return frozenset(leaders)

    def _request(self, questions: dict[GroupId, _Readers], peer: NodeId) -> bytes:
        return _encode(_Request(self._leaders.known_version(peer), sorted(questions)))

    def _respond_here(
        self, questions: dict[GroupId, _Readers], give: Callable[[_Response], None]
    ) -> None:
        self._answer(sorted(questions), give)

    def _resolve(
        self, round_: Round[_Readers, _Response], confirmed: Mapping[GroupId, Leader]
    ) -> None:
        for group in list(round_.questions):
            leader = confirmed.get(group)
            if leader is None:
                continue
            moment = round_.responses[leader.node].moments.get(group)
            if moment is None:
                continue
            if group not in self._router.replicas:
                self._router.learn(group, leader.node)
            for reader in round_.questions.pop(group):
                if not reader.done():
                    reader.set_result(moment)

    def _futures(self, question: _Readers) -> _Readers:
        return question

    # The queried server.

    def _serve(self, peer: NodeId, request_id: int, body: bytes) -> None:
        request = _decode_request(body)

        def reply(answer: _Response) -> None:
            table = self._leaders.table_of(answer.version, request.known)
            if table is not None:
                answer = msgspec.structs.replace(answer, table=table)
            self._rpc.reply(peer, request_id, _encode(answer))
            for group in answer.moments:
                replica = self._router.replicas.get(group)
                if replica is not None:
                    # The reader's replica may be waiting for this commit index.
                    self._host.tell_commit(replica)

        self._answer(request.groups, reply)

    def _answer(self, groups: list[GroupId], give: Callable[[_Response], None]) -> None:
        """Pass the response to ``give``, at once unless a read floor or a hold delays it."""
        led = self._led(groups)
        if all(replica.has_reached_read_floor for replica in led):
            answer = self._answer_of(led)
            if self._router.holds.lowest >= _newest(answer):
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
        await self._router.holds.passed(_newest(answer))
        give(answer)

    def _led(self, groups: list[GroupId]) -> list[Replica]:
        """The replicas of ``groups`` that lead here and may evaluate."""
        known = [self._router.replicas.get(group) for group in groups]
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


def _newest(answer: _Response) -> Timestamp:
    return max((moment.timestamp for moment in answer.moments.values()), default=0)
