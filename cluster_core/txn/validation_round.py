"""Validation rounds: leaders check read sets without a log entry.

In a quorum round (``replication/quorum_rounds.py``), each leader checks that no version above the
snapshot, applied or in flight, and no intent touches its partition's read set
(``read_validation.py``). If all agree and are confirmed, then everything that was read was still
current when the round began. A failure needs no confirmation, since it only causes another attempt.

Unlike an intent, a round blocks no later write. A round for a ``commit`` timestamp C orders them
instead: only servers whose clocks are durably at C respond. So the leader writes above C from then
on, and so does any successor, which needs the vote of one of them.

Rows that pass may be returned to a client, so a leader does not pass a snapshot that its
acknowledgement barrier would hold (``replication/ack_barrier.py``).

A round can also take claims that are free (``claims/``). It never waits for one.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import count
from typing import Any, NamedTuple

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import Expiry
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import Conflict, KotobaError, NoLeader, error_from_fields
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.model.values import encode_message, message_decoder
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders, Leader
from cluster_core.replication.locking.locks import Priority
from cluster_core.replication.quorum_rounds import QuorumRounds, Round
from cluster_core.replication.replica_tables import Here
from cluster_core.replication.router import Router
from cluster_core.txn.claims.leader import ClaimLeader, ClaimRequest
from cluster_core.txn.read_validation import conflicting_writer, validate_read_set

__all__ = ["ValidationRounds"]


class _Check(msgspec.Struct, array_like=True, frozen=True):
    """One transaction's share for one server. Groups with equal read sets are listed together."""

    read_sets: list[tuple[list[GroupId], ReadSet]]
    commit: Timestamp
    priority: Priority
    owner: int = 0
    locks: list[tuple[GroupId, bytes]] = []
    """Ignored, like ``owner``. Release 0.5 sends both, and they keep ``claim`` in its position."""
    claim: ClaimRequest | None = None


class _Request(msgspec.Struct, array_like=True, frozen=True):
    """``known`` is the caller's version of the peer's replica table, and ``commit`` the highest
    commit timestamp in the round. A server that only confirms leaders gets no ``checks``.
    """

    known: int
    commit: Timestamp
    checks: dict[int, _Check]


class _Response(msgspec.Struct, array_like=True, frozen=True):
    """``failures`` has the error fields of each check that did not pass."""

    version: int
    failures: dict[int, dict[str, Any]]
    table: list[Here] | None = None


class _Validation(NamedTuple):
    checks: dict[NodeId, _Check]
    """The share of each server that is believed to lead."""
    commit: Timestamp
    passed: asyncio.Future[None]


_decode_request = message_decoder(_Request)
_decode_response = msgspec.msgpack.Decoder(_Response).decode


class ValidationRounds(QuorumRounds[_Validation, _Response]):
    """Runs validation rounds for local transactions, and responds to those of peers."""

    def __init__(
        self,
        router: Router,
        leaders: ConfirmedLeaders,
        clock: HybridClock,
        limits: LimitConfig,
        claims: ClaimLeader,
    ) -> None:
        super().__init__(router, leaders, "txn.validate", _decode_response)
        self._clock = clock
        self._limits = limits
        self._claims = claims
        self._numbers = count()
        self._expiry = Expiry(lambda: NoLeader("the reads were not validated in time"))
        self._rpc.handle_at_once("txn.validate", self._serve)

    def validate(
        self,
        read_sets: Iterable[tuple[GroupId, ReadSet]],
        deadline: float,
        *,
        commit: Timestamp = 0,
        priority: Priority = (0, b""),
        claims: Mapping[NodeId, ClaimRequest] | None = None,
    ) -> asyncio.Future[None]:
        """Validate ``read_sets`` in a round that begins after this call.

        Raises, or the future fails with, Outdated, NoLeader, Unavailable or Conflict. A Conflict
        with an intent has ``may_wait`` if ``priority`` is the older one (wait-die). One with
        ``is_locked`` means that one of ``claims`` would have to wait. ``read_sets`` must include
        their locks.
        """
        checks: dict[NodeId, _Check] = {}
        for group, read_set in read_sets:
            if (node := self._router.ready_leader(group)) is None:
                raise NoLeader(f"no leader is known for {self._router.partitions.title_of(group)}")
            if (check := checks.get(node)) is None:
                check = checks[node] = _Check([], commit, priority, claim=(claims or {}).get(node))
            if check.read_sets and check.read_sets[-1][1] == read_set:
                check.read_sets[-1][0].append(group)
            else:
                check.read_sets.append(([group], read_set))
        passed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._next_questions()[next(self._numbers)] = _Validation(checks, commit, passed)
        return self._expiry.watch(passed, deadline)

    # The transaction's server.

    def _first_asked(self, questions: dict[int, _Validation]) -> frozenset[NodeId]:
        """The leaders, and the fastest other voters that complete their quorums."""
        asked = {self._router.node_id}
        for validation in questions.values():
            asked.update(validation.checks)
        peers = self._rpc.peers
        if asked >= peers:
            return peers
        for validation in questions.values():
            for group, _ in _groups(validation):
                table = self._router.tables.get(group)  # its database may have been dropped
                voters = [] if table is None else table.voter_nodes
                if (lacking := len(voters) // 2 + 1 - len(asked.intersection(voters))) > 0:
                    others = [node for node in voters if node in peers and node not in asked]
                    others.sort(key=lambda node: self._delays_s.get(node, 0.0))
                    asked.update(others[:lacking])
        return frozenset(asked)

    def _request(self, questions: dict[int, _Validation], peer: NodeId) -> bytes:
        return encode_message(self._request_for(questions, peer))

    def _request_for(self, questions: dict[int, _Validation], node: NodeId) -> _Request:
        checks = {
            number: validation.checks[node]
            for number, validation in questions.items()
            if node in validation.checks and not validation.passed.done()
        }
        commit = max((validation.commit for validation in questions.values()), default=0)
        return _Request(self._leaders.known_version(node), commit, checks)

    def _respond_here(
        self, questions: dict[int, _Validation], give: Callable[[_Response | None], None]
    ) -> None:
        give(self._respond(self._request_for(questions, self._router.node_id)))

    def _resolve(
        self, round_: Round[_Validation, _Response], confirmed: Mapping[GroupId, Leader]
    ) -> None:
        for number, validation in list(round_.questions.items()):
            if not validation.passed.done():
                self._decide(number, validation, round_.responses, confirmed)
            if validation.passed.done():
                del round_.questions[number]

    def _decide(
        self,
        number: int,
        validation: _Validation,
        responses: Mapping[NodeId, _Response],
        confirmed: Mapping[GroupId, Leader],
    ) -> None:
        for node in validation.checks:
            if node in responses and number in responses[node].failures:
                validation.passed.set_exception(error_from_fields(responses[node].failures[number]))
                return
        for group, node in _groups(validation):
            if (leader := confirmed.get(group)) is None:
                return
            if leader.node != node:
                title = self._router.partitions.title_of(group)
                validation.passed.set_exception(NoLeader(f"{title} has a new leader"))
                return
        validation.passed.set_result(None)

    def _futures(self, question: _Validation) -> Iterable[asyncio.Future[None]]:
        return (question.passed,)

    # The queried server.

    def _serve(self, peer: NodeId, request_id: int, body: bytes) -> None:
        request = _decode_request(body)
        if (response := self._respond(request)) is None:
            error = NoLeader("the clock waits for its ceiling to be on disk")
            self._rpc.reply_error(peer, request_id, error)
            return
        if (table := self._leaders.table_of(response.version, request.known)) is not None:
            response = msgspec.structs.replace(response, table=table)
        self._rpc.reply(peer, request_id, encode_message(response))

    def _respond(self, request: _Request) -> _Response | None:
        """Serve a round in one turn. Return None if a restart could forget the raised clock."""
        if not self._has_promised(request.commit):
            return None
        failures: dict[int, dict[str, Any]] = {}
        for number, check in request.checks.items():
            try:
                self._lock(check)
                walked = count() if check.commit else None  # a commit can fall back to locks
                for groups, read_set in check.read_sets:
                    self._validate(groups, read_set, check, walked)
            except KotobaError as error:
                failures[number] = error.fields()
        return _Response(self._leaders.look(), failures)

    def _has_promised(self, commit: Timestamp) -> bool:
        """True if this server will only issue timestamps above ``commit``. The request's frame has
        raised its clock.
        """
        return commit <= self._clock.latest and self._clock.is_covered(commit)

    def _lock(self, check: _Check) -> None:
        if check.claim is not None and not self._claims.try_grant(check.claim):
            error = Conflict("another transaction is changing this entity")
            error.is_locked = True
            raise error

    def _validate(
        self, groups: list[GroupId], read_set: ReadSet, check: _Check, walked: Iterator[int] | None
    ) -> None:
        if not check.commit and self._router.holds.lowest < read_set.since:
            raise Conflict("a snapshot read holds back what was read")
        for group in groups:
            _, evaluation = self._router.leading(group)
            if evaluation.mode.name != "open":
                raise evaluation.mode.refusal()
            if read_set.entries or evaluation.is_written_after(read_set.since):
                validate_read_set(
                    evaluation, read_set, self._limits, is_unlocked=True, walked=walked
                )
            if evaluation.is_writing and (intent := conflicting_writer(evaluation, read_set)):
                error = Conflict("another transaction holds a conflicting lock; try again")
                error.may_wait = check.priority < (intent.begin, intent.transaction)
                raise error


def _groups(validation: _Validation) -> Iterable[tuple[GroupId, NodeId]]:
    """Each group of ``validation``, with the server that has its read set."""
    return [
        (group, node)
        for node, check in validation.checks.items()
        for groups, _ in check.read_sets
        for group in groups
    ]
