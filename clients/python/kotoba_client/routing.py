"""Request routing and retry policy, free of I/O and clocks.

:class:`Cluster` tracks the known servers. :class:`Attempts` is the retry state of one request::

    attempts = Attempts(cluster, request, now)
    while True:
        place = attempts.place(now)                    # the next server to try
        response = ...
        pause_s = attempts.refused(response, now)      # or attempts.unanswered(error, now)
"""

import random
import re
from base64 import b32decode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count
from typing import Any, Final, Literal, NamedTuple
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

__all__ = [
    "Attempts",
    "Cluster",
    "Place",
    "Request",
    "is_cid",
    "new_key",
    "partition_of",
    "pause_s",
]

ANSWER_S: Final = 5.0
"""The default server-side timeout."""
ANSWER_S_MAX: Final = 60.0
"""The maximum server-side timeout, except for a Cypher statement."""
PAUSE_S: Final = 0.05
"""Initial retry backoff. It doubles with each retry."""
PAUSE_S_MAX: Final = 2.0
SILENCE_S: Final = 1.0
"""Initial time for which an unresponsive server is skipped. It doubles with each failure."""
SILENCE_S_MAX: Final = 60.0
OUT_OF_REACH_S: Final = 600.0
"""Skip time for an advertised server that has never responded. It may be on a private network."""
DOUBLINGS_MAX: Final = 16
"""Cap on the backoff exponent. It is well past the maximums above; 1,024 would overflow a float."""
_CID: Final = re.compile("b[a-z2-7]{58}")


def is_cid(text: str) -> bool:
    """Return True if ``text`` has the form of a node's or an edge's CID."""
    return _CID.fullmatch(text) is not None


def partition_of(cid: str, partition_count: int) -> int:
    """Return the partition of a node. If the mapping ever changes, the server redirects."""
    digest = b32decode(cid[1:].upper() + "=" * (-len(cid[1:]) % 8))[4:]
    return int.from_bytes(digest[:8], "big") % partition_count


def new_key() -> str:
    """Return a new unique Idempotency-Key."""
    return uuid4().hex


def pause_s(tries: int) -> float:
    """Return the exponential backoff, with jitter, after ``tries`` failed attempts."""
    return min(PAUSE_S * 2.0 ** min(tries, DOUBLINGS_MAX), PAUSE_S_MAX) * random.uniform(0.5, 1.0)


class Cluster:
    """The client's view of a cluster: server addresses, their health, and partition leaders.

    The ``given`` addresses are used round-robin. Discovered servers are used only as partition
    leaders, for bulk work, or when none of ``given`` responds.
    """

    def __init__(self, given: Sequence[str], scheme: str = "http") -> None:
        if not given:
            raise ValueError(
                "a client needs the address of at least one server; give all if possible"
            )
        self.given = [_url(address, scheme) for address in given]
        self.id = ""
        self.partition_count = 0
        """Zero until the cluster has been discovered."""
        self.statement_s = self.statement_s_max = ANSWER_S_MAX
        """The default and the maximum timeout of a Cypher statement, as the servers report them."""
        self.scheme = urlsplit(self.given[0]).scheme
        self._named: list[str] = []
        self._leaders: dict[int, str] = {}
        self._reached: set[str] = set()
        self._silent: dict[str, tuple[int, float]] = {}
        """Per URL: the number of consecutive failures, and the time until which it is skipped."""
        self._turn = count(random.randrange(len(self.given)))

    def learn(self, status: Mapping[str, Any]) -> None:
        """Update this view from a ``GET /v1/status`` response."""
        self.id = status["cluster_id"] or ""
        self.partition_count = status["partitions"]["partition_count"]
        self.statement_s = status["cypher_timeout_ms"] / 1000
        self.statement_s_max = status["cypher_timeout_ms_max"] / 1000
        for member in status["membership"]["nodes"]:
            self.name(member["address"])

    def knows(self, url: str) -> bool:
        """Return True if ``url`` is known to be a server of this cluster.

        Servers advertise addresses on their own network. From the client, such an address may be
        unreachable or belong to another cluster.
        """
        return url in self.given or url in self._reached

    def name(self, address: str) -> str:
        """Record an address that another server advertised, and return its URL."""
        url = _url(address, self.scheme)
        if url not in self.given and url not in self._named:
            self._named.append(url)
        return url

    def any(self, now: float, *, everywhere: bool = False) -> str:
        """Pick the next responsive server round-robin, or the next of all if none is responsive."""
        turn = next(self._turn)
        for urls in ([*self.given, *self._named] if everywhere else self.given, self._named):
            answering = [url for url in urls if self.answers(url, now)]
            if answering:
                return answering[turn % len(answering)]
        return [*self.given, *self._named][turn % (len(self.given) + len(self._named))]

    def has_others(self, now: float) -> bool:
        """Return True if any server can be tried immediately."""
        return any(self.answers(url, now) for url in (*self.given, *self._named))

    def answers(self, url: str, now: float) -> bool:
        """Return True unless ``url`` is being skipped after a failure."""
        return url not in self._silent or self._silent[url][1] <= now

    def answered(self, url: str) -> None:
        self._reached.add(url)
        self._silent.pop(url, None)

    def was_silent(self, url: str, now: float) -> None:
        if not self.answers(url, now):
            return  # all in-flight requests report the same failure; count it once
        times, _ = self._silent.get(url, (0, 0.0))
        silence_s = min(SILENCE_S * 2.0 ** min(times, DOUBLINGS_MAX), SILENCE_S_MAX)
        if not self.knows(url):
            silence_s = OUT_OF_REACH_S
        self._silent[url] = times + 1, now + silence_s

    def leader(self, cid: str) -> str | None:
        """Return the last known leader of the partition of ``cid``."""
        if not self.partition_count or not is_cid(cid):
            return None
        return self._leaders.get(partition_of(cid, self.partition_count))

    def leads(self, cid: str, url: str) -> None:
        if self.partition_count and is_cid(cid):
            self._leaders[partition_of(cid, self.partition_count)] = url


def _url(address: str, scheme: str) -> str:
    url = address if "://" in address else f"{scheme}://{address}"
    return url.rstrip("/")


class Place(NamedTuple):
    url: str
    forward: bool
    """If true, the server forwards the request to the leader instead of redirecting."""
    answer_s: float
    """The server-side timeout of this attempt."""

    @property
    def timeout_ms(self) -> int:
        return int(self.answer_s * 1000)


@dataclass(frozen=True, kw_only=True, slots=True)
class Request:
    """An HTTP request with its routing and retry policy."""

    method: str
    path: str
    parameters: Mapping[str, str] = field(default_factory=dict)
    body: Any = field(default=None, repr=False)
    """A value for :func:`to_json`, or bytes that are sent unchanged. It may hold a password."""
    content_type: str = "application/json"
    idempotency_key: str | None = None
    repeatable: bool = False
    """True if the request is idempotent, either by nature or through its idempotency key."""
    cid: str | None = None
    """If set, the request is routed to the leader of this CID's partition."""
    accept: frozenset[int] = frozenset()
    """Status codes besides 2xx that are returned instead of raised."""
    everywhere: bool = False
    """If true, load is spread over all servers, not only the given addresses."""
    answer_s: float = ANSWER_S
    """The initial server-side timeout. It doubles after each timeout."""
    once_s: float = ANSWER_S_MAX
    """The server-side timeout when retries are disabled."""
    timed: bool = True
    """True if the endpoint accepts ``timeout_ms``: in the body for queries, else in the URL."""
    forwarded: bool = False
    """True if the request targets one leader and accepts the ``forward`` parameter."""
    streamed: bool = False
    """True to ask for NDJSON. A successful response is returned unread, and must be closed."""
    collected_bytes_max: int = 0
    """If set, each attempt reads the stream to its end, within so many bytes."""
    statement_timeout: Literal["client", "server"] | None = None
    """For a Cypher statement, whose timeout applies. An attempt gets all of it, because a retry
    would start from the beginning."""
    open_ended: bool = False
    """True to wait for the response as long as the server answers liveness probes."""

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
        return self.path in ("/v1/query", "/v1/search", "/v1/cypher")


class Attempts:
    """Retry state of one request: chooses the server and the backoff for each attempt.

    No attempt starts after ``timeout_s``. If it is 0, there is a single attempt, which may take the
    request's ``once_s``.
    """

    def __init__(self, cluster: Cluster, request: Request, timeout_s: float, now: float) -> None:
        self._cluster = cluster
        self._request = request
        self._timeout_s = timeout_s
        self._deadline = now + timeout_s
        self._asked: list[str] = []
        """The URLs tried since the last backoff."""
        self._leader = None if request.cid is None else cluster.leader(request.cid)
        self._pauses = 0
        self._answer_s = request.answer_s
        self._unknown = False
        """True if an earlier attempt may have been executed."""

    def place(self, now: float) -> Place:
        """Choose the server for the next attempt."""
        answer_s = self._attempt_s(now)
        if self._leader is not None and self._cluster.answers(self._leader, now):
            place = Place(self._leader, forward=False, answer_s=answer_s)
        else:
            # Ask for forwarding if only a server can determine the partition, as for a new entity,
            # or if the leader is unreachable from this client.
            forward = self._request.cid is None or self._leader is not None
            url = self._cluster.any(now, everywhere=self._request.everywhere)
            place = Place(url, forward, answer_s)
        self._asked.append(place.url)
        return place

    def _attempt_s(self, now: float) -> float:
        if not self._timeout_s:
            return self._request.once_s
        left_s = max(0.1, self._deadline - now)
        if self._request.statement_timeout is None:
            return max(0.1, min(self._answer_s, ANSWER_S_MAX, left_s))
        if self._request.statement_timeout == "server":
            left_s = max(left_s, self._cluster.statement_s)
        return min(left_s, self._cluster.statement_s_max)

    def answered(self, now: float) -> None:
        """Record a success and reset the deadline, so a broken stream gets the full timeout."""
        self._cluster.answered(self._asked[-1])
        self._deadline = now + self._timeout_s
        self._asked = self._asked[-1:]
        self._pauses = 0

    def refused(self, error: ProblemError, now: float) -> float:
        """Return the seconds to wait before retrying, or raise ``error`` if there is no retry."""
        url = self._asked[-1]
        if isinstance(error, Unavailable):  # affects this server only; others may be healthy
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
        """Like :meth:`refused`, for no response. ``sent`` means the request may have arrived."""
        if sent and not self._unknown and self._request.statement_timeout == "server":
            self._deadline = now + self._timeout_s  # the wait may have used up the time for retries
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
