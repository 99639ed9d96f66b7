"""Whom to ask, and when again: all that a client decides, without a socket or a clock.

:class:`Cluster` is what is known of the nodes. :class:`Attempts` is one request on its way::

    attempts = Attempts(cluster, request, now)
    while True:
        place = attempts.place(now)                    # who is asked next
        answer = ...
        pause_s = attempts.refused(answer, now)        # or attempts.unanswered(error, now)
"""

from __future__ import annotations

import random
import re
from base64 import b32decode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit
from uuid import uuid4

from kotoba_client.errors import (
    KotobaError,
    NotLeader,
    ProblemError,
    RetryError,
    Timeout,
    Unavailable,
)
from kotoba_client.values import to_json

__all__ = ["Attempts", "Cluster", "Place", "Request", "new_key", "partition_of", "pause_s"]

ANSWER_S: Final = 5.0
"""As long as a node takes at most, unless it is told otherwise."""
ANSWER_S_MAX: Final = 60.0
"""The longest that a node works on anything."""
PAUSE_S: Final = 0.05
"""Before a second try; twice as long each time."""
PAUSE_S_MAX: Final = 2.0
SILENCE_S: Final = 1.0
"""For how long nobody asks a node that did not answer; twice as long each time."""
SILENCE_S_MAX: Final = 60.0
OUT_OF_REACH_S: Final = 600.0
"""The same for a node that others name, and that never answered: it may be of an inner network."""
DOUBLINGS_MAX: Final = 16
"""Far beyond the bounds above; 1,024 would be more than a float holds."""
_CID: Final = re.compile("b[a-z2-7]{58}")


def partition_of(cid: str, partition_count: int) -> int:
    """Where a node of the graph lives. The database may move that some day: then it redirects."""
    digest = b32decode(cid[1:].upper() + "=" * (-len(cid[1:]) % 8))[4:]
    return int.from_bytes(digest[:8], "big") % partition_count


def new_key() -> str:
    """An Idempotency-Key that nobody else has."""
    return uuid4().hex


def pause_s(tries: int) -> float:
    """How long to wait after so many tries in vain."""
    return min(PAUSE_S * 2.0 ** min(tries, DOUBLINGS_MAX), PAUSE_S_MAX) * random.uniform(0.5, 1.0)


class Cluster:
    """The addresses of a cluster: which of them answer, and who leads which partition.

    ``given`` are asked in turn; those that nodes name only where they lead, where there is much to
    do, or when none of ``given`` answers.
    """

    def __init__(self, given: Sequence[str], scheme: str = "http") -> None:
        if not given:
            raise ValueError("a client needs the address of a node, better of all")
        self.given = [_url(address, scheme) for address in given]
        self.id = ""
        self.partition_count = 0
        """0: not known yet."""
        self.scheme = urlsplit(self.given[0]).scheme
        self._named: list[str] = []
        self._leaders: dict[int, str] = {}
        self._reached: set[str] = set()
        self._silent: dict[str, tuple[int, float]] = {}
        """How often in a row, and until when nobody asks."""
        self._turn = count(random.randrange(len(self.given)))

    def learn(self, status: Mapping[str, Any]) -> None:
        """What ``GET /v1/status`` says."""
        self.id = status["cluster_id"] or ""
        self.partition_count = status["partitions"]["partition_count"]
        for member in status["membership"]["nodes"]:
            self.name(member["address"])

    def knows(self, url: str) -> bool:
        """Whether it is certain that this is a node of the cluster. Nodes name addresses of their
        own network: from here nobody may be there, or a node of another cluster."""
        return url in self.given or url in self._reached

    def name(self, address: str) -> str:
        """The URL of a node that another one speaks of."""
        url = _url(address, self.scheme)
        if url not in self.given and url not in self._named:
            self._named.append(url)
        return url

    def any(self, now: float, *, everywhere: bool = False) -> str:
        """The next one that answers; when none is known to, the next of all."""
        turn = next(self._turn)
        for urls in ([*self.given, *self._named] if everywhere else self.given, self._named):
            answering = [url for url in urls if self.answers(url, now)]
            if answering:
                return answering[turn % len(answering)]
        return [*self.given, *self._named][turn % (len(self.given) + len(self._named))]

    def has_others(self, now: float) -> bool:
        """Whether somebody is left to be asked at once."""
        return any(self.answers(url, now) for url in (*self.given, *self._named))

    def answers(self, url: str, now: float) -> bool:
        """Whether there is no reason to think that it does not."""
        return url not in self._silent or self._silent[url][1] <= now

    def answered(self, url: str) -> None:
        self._reached.add(url)
        self._silent.pop(url, None)

    def was_silent(self, url: str, now: float) -> None:
        if not self.answers(url, now):
            return  # all requests that were on their way say so, and it is one silence
        times, _ = self._silent.get(url, (0, 0.0))
        silence_s = min(SILENCE_S * 2.0 ** min(times, DOUBLINGS_MAX), SILENCE_S_MAX)
        if not self.knows(url):
            silence_s = OUT_OF_REACH_S
        self._silent[url] = times + 1, now + silence_s

    def leader(self, cid: str) -> str | None:
        """Who led the partition of ``cid`` when it was last heard of."""
        if not self.partition_count or not _CID.fullmatch(cid):
            return None
        return self._leaders.get(partition_of(cid, self.partition_count))

    def leads(self, cid: str, url: str) -> None:
        if self.partition_count and _CID.fullmatch(cid):
            self._leaders[partition_of(cid, self.partition_count)] = url


def _url(address: str, scheme: str) -> str:
    url = address if "://" in address else f"{scheme}://{address}"
    return url.rstrip("/")


class Place(NamedTuple):
    url: str
    forward: bool
    """Whether the node shall pass the request on to the leader, rather than name it."""
    answer_s: float
    """How long it may take."""

    @property
    def timeout_ms(self) -> int:
        return int(self.answer_s * 1000)


@dataclass(frozen=True, kw_only=True, slots=True)
class Request:
    """What is asked, and how often it may be."""

    method: str
    path: str
    parameters: Mapping[str, str] = field(default_factory=dict)
    body: Any = None
    """What :func:`to_json` takes, or bytes that are sent as they are."""
    content_type: str = "application/json"
    idempotency_key: str | None = None
    repeatable: bool = False
    """Harmless when it is executed twice, or has a key under which it is not."""
    cid: str | None = None
    """Whose leader is asked, where that helps."""
    accept: frozenset[int] = frozenset()
    """Statuses that are answers, beside those of success."""
    everywhere: bool = False
    """Whether it is work enough to spread over all nodes, not only those whose address was
    given."""
    answer_s: float = ANSWER_S
    """How long a node may take at first; twice as long each time that this was not enough."""
    once_s: float = ANSWER_S_MAX
    """The same where there is no second attempt."""
    timed: bool = True
    """Whether it can say how long it may take: a query in its body, all others in a parameter."""
    forwarded: bool = False
    """Whether it belongs to one leader, and can say if it shall be passed on."""

    def parameters_at(self, place: Place) -> dict[str, str]:
        found = dict(self.parameters)
        if self.timed and not self._is_query:
            found["timeout_ms"] = str(place.timeout_ms)
        if self.forwarded:
            found["forward"] = str(place.forward).lower()
        return found

    def content_at(self, place: Place) -> bytes | None:
        if self.body is None or isinstance(self.body, bytes):
            return self.body
        if self.timed and self._is_query:
            return to_json({**self.body, "timeout_ms": place.timeout_ms})
        return to_json(self.body)

    @property
    def _is_query(self) -> bool:
        return self.path in ("/v1/query", "/v1/cypher")


class Attempts:
    """See the module. ``timeout_s``: after that no other attempt is made; with 0 there is only one,
    which may take the request's ``once_s``."""

    def __init__(self, cluster: Cluster, request: Request, timeout_s: float, now: float) -> None:
        self._cluster = cluster
        self._request = request
        self._timeout_s = timeout_s
        self._deadline = now + timeout_s
        self._asked: list[str] = []
        """Since the last pause."""
        self._leader = None if request.cid is None else cluster.leader(request.cid)
        self._pauses = 0
        self._answer_s = request.answer_s
        self._unknown = False
        """Whether it may have been executed without our knowledge."""

    def place(self, now: float) -> Place:
        """Who is asked next."""
        answer_s = self._request.once_s
        if self._timeout_s:
            answer_s = max(0.1, min(self._answer_s, ANSWER_S_MAX, self._deadline - now))
        if self._leader is not None and self._cluster.answers(self._leader, now):
            place = Place(self._leader, forward=False, answer_s=answer_s)
        else:
            # Only a node can tell where something new belongs. And a leader may be out of our
            # reach.
            forward = self._request.cid is None or self._leader is not None
            url = self._cluster.any(now, everywhere=self._request.everywhere)
            place = Place(url, forward, answer_s)
        self._asked.append(place.url)
        return place

    def answered(self, now: float) -> None:
        """All is well. A stream that breaks later has as much time as at first to go on."""
        self._cluster.answered(self._asked[-1])
        self._deadline = now + self._timeout_s
        self._asked = self._asked[-1:]
        self._pauses = 0

    def refused(self, error: ProblemError, now: float) -> float:
        """Seconds until it is tried again. Raises ``error`` when it is not."""
        url = self._asked[-1]
        if isinstance(error, Unavailable):  # of this node: others may be well
            return self._elsewhere(url, error, error.retry_after_s, now)
        self._cluster.answered(url)
        if isinstance(error, NotLeader) and error.problem.leader is not None:
            self._leader = self._cluster.name(error.problem.leader.address)
            if self._request.cid is not None:
                self._cluster.leads(self._request.cid, self._leader)
            if self._leader not in self._asked:
                return 0.0
        if isinstance(error, Timeout):
            self._unknown = True
            self._answer_s *= 2
        if not isinstance(error, RetryError):
            raise error
        return self._pause(error, error.retry_after_s, now)

    def unanswered(self, error: KotobaError, now: float, *, sent: bool) -> float:
        """As :meth:`refused`. ``sent``: the node may have got the request."""
        self._unknown |= sent
        return self._elsewhere(self._asked[-1], error, 0.0, now)

    def _elsewhere(self, url: str, error: KotobaError, at_least_s: float, now: float) -> float:
        self._cluster.was_silent(url, now)
        if self._cluster.has_others(now) and self._may_repeat(now):
            return 0.0
        return self._pause(error, at_least_s, now)

    def _pause(self, error: KotobaError, at_least_s: float, now: float) -> float:
        wait_s = max(pause_s(self._pauses), at_least_s)
        if not self._may_repeat(now + wait_s):
            if self._unknown:
                error.retry_with = self._request.idempotency_key
            raise error
        self._pauses += 1
        self._asked.clear()
        return wait_s

    def _may_repeat(self, then: float) -> bool:
        return then < self._deadline and (self._request.repeatable or not self._unknown)
