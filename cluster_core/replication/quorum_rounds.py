"""Quorum rounds: questions to partition leaders, whose answers count once a quorum confirms them.

In one round, this server queries the leaders of the wanted groups, and enough of their voters to
confirm them (``confirmed_leaders.py``). A confirmed leader's answer covers every write that was
acknowledged before the round began. Knowledge of leaders and voters may be stale, so a round that
falls short continues with all other servers. The leader's own configuration defines the quorum.

A leader must be confirmed after a question is asked, so questions that arrive during a round share
the next one. A round costs one frame to and from each server, for any number of questions.

ReadIndex (``coordinator/read/read_index.py``) and read-set validation (``txn/validation_round.py``)
are such rounds.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final, Protocol

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import GroupId, NodeId
from cluster_core.errors import KotobaError, NoLeader
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders, Leader
from cluster_core.replication.messaging.rpc import read_answer
from cluster_core.replication.replica_tables import Here
from cluster_core.replication.router import Router

__all__ = ["QuorumRounds", "Round"]

PATIENCE_S: Final = 1.0
"""The timeout for a response. A caller that waits for a stalled leader cannot learn it sooner."""

OVERTAKE_S: Final = 0.005
"""A round that takes longer no longer delays the next: it may wait for a stalled server that most
questions do not need.
"""

ASK_OTHERS_S: Final = 0.05
"""After this long, a round also queries the other servers."""


class _Response(Protocol):
    @property
    def version(self) -> int:
        """The version of the responder's replica table."""

    @property
    def table(self) -> list[Here] | None:
        """That table, unless the caller has it."""


class Round[Question, ResponseT: _Response]:
    """One round.

    ``questions`` have no confirmed answer yet, ``asked`` are the servers that have not responded,
    and ``others`` are queried if those do not suffice.
    """

    __slots__ = ("asked", "began", "others", "questions", "responses", "timers")

    def __init__(self, questions: dict[int, Question], others: frozenset[NodeId]) -> None:
        self.began = asyncio.get_running_loop().time()
        self.timers: list[asyncio.TimerHandle] = []
        self.questions = questions
        self.others = others
        self.asked: set[NodeId] = set()
        self.responses: dict[NodeId, ResponseT] = {}


class QuorumRounds[Question, ResponseT: _Response](ABC):
    """Runs the rounds of one RPC ``method``. A subclass defines its questions and responses."""

    def __init__(
        self,
        router: Router,
        leaders: ConfirmedLeaders,
        method: str,
        decode: Callable[[bytes], ResponseT],
    ) -> None:
        self._router = router
        self._host = router.host
        self._rpc = router.rpc
        self._leaders = leaders
        self._method = method
        self._decode = decode
        self._delays_s: dict[NodeId, float] = {}
        """How long each peer took to respond the last time, or had taken when it was overdue."""
        self._waiting: dict[int, Question] = {}
        """The questions of the next round."""
        self._latest: Round[Question, ResponseT] | None = None
        """The running round that delays the next one."""
        self._unsettled: dict[Round[Question, ResponseT], None] = {}
        """All rounds that still have questions."""

    @abstractmethod
    def _first_asked(self, questions: dict[int, Question]) -> frozenset[NodeId]:
        """The servers to query first."""

    @abstractmethod
    def _request(self, questions: dict[int, Question], peer: NodeId) -> bytes:
        """The request for ``peer``."""

    @abstractmethod
    def _respond_here(
        self, questions: dict[int, Question], give: Callable[[ResponseT | None], None]
    ) -> None:
        """Pass this server's own response to ``give``, now or later."""

    @abstractmethod
    def _resolve(
        self, round_: Round[Question, ResponseT], confirmed: Mapping[GroupId, Leader]
    ) -> None:
        """Complete and remove the questions that the responses so far decide."""

    @abstractmethod
    def _futures(self, question: Question) -> Iterable[asyncio.Future[Any]]:
        """The futures that wait for ``question``."""

    def _next_questions(self) -> dict[int, Question]:
        """Schedule the next round, and return its questions for the caller to add one."""
        if self._host.is_closed or self._router.is_dropped:
            raise self._router.closed_error()
        if not self._waiting:
            loop = asyncio.get_running_loop()
            if (latest := self._latest) is None:
                loop.call_soon(self._begin)
            else:
                overtaken = latest.began + OVERTAKE_S + self._host.slack_s / 4
                latest.timers.append(loop.call_at(overtaken, self._next, latest))
        return self._waiting

    def close(self) -> None:
        error = self._router.closed_error()
        for questions in [self._waiting, *(round_.questions for round_ in self._unsettled)]:
            self._fail(questions, error)

    def _begin(self) -> None:
        questions, self._waiting = self._waiting, {}
        peers, first = self._rpc.peers, self._first_asked(questions)
        round_ = self._latest = Round(questions, peers - first)
        self._unsettled[round_] = None
        self._ask(round_, peers & first)
        round_.asked.add(self._router.node_id)
        if round_.others:
            loop, wait_s = asyncio.get_running_loop(), ASK_OTHERS_S + self._host.slack_s
            round_.timers.append(loop.call_later(wait_s, self._overdue, round_))
        self._respond_here(questions, partial(self._take, round_, self._router.node_id))

    def _ask(self, round_: Round[Question, ResponseT], peers: frozenset[NodeId]) -> None:
        deadline = within(PATIENCE_S + self._host.slack_s)
        for peer in sorted(peers):
            request = self._request(round_.questions, peer)
            response = self._rpc.ask(peer, self._method, request, deadline=deadline)
            round_.asked.add(peer)
            response.add_done_callback(partial(self._responded, round_, peer))

    def _overdue(self, round_: Round[Question, ResponseT]) -> None:
        for peer in round_.asked:
            self._delays_s[peer] = max(ASK_OTHERS_S, self._delays_s.get(peer, 0.0))
        self._ask_others(round_)

    def _ask_others(self, round_: Round[Question, ResponseT]) -> None:
        """Query the remaining servers, because the first are too few or too slow."""
        if round_.questions:
            others, round_.others = round_.others, frozenset()
            self._ask(round_, others)

    def _responded(
        self, round_: Round[Question, ResponseT], peer: NodeId, response: asyncio.Future[bytes]
    ) -> None:
        self._delays_s[peer] = response.get_loop().time() - round_.began
        self._take(round_, peer, read_answer(response, self._decode))

    def _take(
        self, round_: Round[Question, ResponseT], node: NodeId, response: ResponseT | None
    ) -> None:
        """Record the response of ``node``, or its failure if ``response`` is None."""
        round_.asked.discard(node)
        if response is not None:
            self._leaders.learn(node, response.version, response.table)
            round_.responses[node] = response
        if round_.questions:
            self._settle(round_)

    def _settle(self, round_: Round[Question, ResponseT]) -> None:
        versions = {node: response.version for node, response in round_.responses.items()}
        self._resolve(round_, self._leaders.confirmed(versions))
        if round_.questions and not round_.asked:
            self._ask_others(round_)
            if not round_.asked:
                self._fail(round_.questions, NoLeader("not every partition's leader has answered"))
        if not round_.questions:
            del self._unsettled[round_]
            for timer in round_.timers:
                timer.cancel()
            self._next(round_)

    def _next(self, round_: Round[Question, ResponseT]) -> None:
        """Let the next round start without waiting for ``round_``."""
        if self._latest is not round_:
            return
        self._latest = None
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._begin)

    def _fail(self, questions: dict[int, Question], error: KotobaError) -> None:
        for question in questions.values():
            for future in self._futures(question):
                if not future.done():
                    future.set_exception(error)
        questions.clear()
