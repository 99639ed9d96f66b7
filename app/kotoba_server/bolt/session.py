"""Bolt session state machine: the valid message order and the open results. It does no I/O.

::

                HELLO                   LOGON            RUN
    NEGOTIATION ─────► AUTHENTICATION ◄───────► READY ◄───────► STREAMING
                                        LOGOFF   ▲ │    the last PULL or DISCARD
                                COMMIT, ROLLBACK │ ▼ BEGIN
                                              TRANSACTION       RUN, PULL, DISCARD

1. A failure ends the transaction and enters FAILED, where everything is ignored until RESET. A
   COMMIT pipelined behind a failed statement therefore commits nothing.
2. RESET jumps the queue: earlier messages that have not started are ignored.
3. A message that is invalid in the current state ends the connection, as does any failure before
   authentication.
"""

from enum import IntEnum, auto
from typing import Final

from cluster_core.common.config import LimitConfig
from cluster_core.common.resources.memory import MemoryBudget, Reservation
from cluster_core.common.resources.tenants import Owner, Tenant
from cluster_core.errors import TooLarge
from kotoba_server.bolt.framing import Version, Violation
from kotoba_server.bolt.messages import (
    Begin,
    Commit,
    Discard,
    Hello,
    Logoff,
    Logon,
    Pull,
    Request,
    Reset,
    Rollback,
    Route,
    Run,
    Telemetry,
)
from kotoba_server.bolt.results import FailedResult, OpenResult

__all__ = ["Session", "State"]

OPEN_RESULTS_MAX: Final = LimitConfig().open_results_max
_FREE_RESULTS: Final = 8
"""So many small results of a transaction are outside the memory budget."""

_WITH_NOOP: Final = Version(4, 1)
_WITH_LOGON: Final = Version(5, 1)


class State(IntEnum):
    NEGOTIATION = auto()
    AUTHENTICATION = auto()
    READY = auto()
    STREAMING = auto()
    TRANSACTION = auto()
    FAILED = auto()
    DEFUNCT = auto()


_UNAUTHENTICATED: Final = (State.NEGOTIATION, State.AUTHENTICATION, State.DEFUNCT)
_HOLDING: Final = (State.STREAMING, State.TRANSACTION)

_AFTER: Final[dict[tuple[State, type[Request]], State]] = {
    (State.NEGOTIATION, Hello): State.AUTHENTICATION,
    (State.AUTHENTICATION, Logon): State.READY,
    (State.READY, Logoff): State.AUTHENTICATION,
    (State.READY, Route): State.READY,
    (State.READY, Telemetry): State.READY,
    (State.READY, Run): State.STREAMING,
    (State.READY, Begin): State.TRANSACTION,
    (State.STREAMING, Pull): State.STREAMING,
    (State.STREAMING, Discard): State.STREAMING,
    (State.TRANSACTION, Run): State.TRANSACTION,
    (State.TRANSACTION, Pull): State.TRANSACTION,
    (State.TRANSACTION, Discard): State.TRANSACTION,
    (State.TRANSACTION, Commit): State.READY,
    (State.TRANSACTION, Rollback): State.READY,
    (State.READY, Reset): State.READY,
    (State.STREAMING, Reset): State.READY,
    (State.TRANSACTION, Reset): State.READY,
    (State.FAILED, Reset): State.READY,
}


class Session:
    """Protocol state of one connection.

    For each request, call :meth:`admits`, execute it, then call :meth:`succeed` or :meth:`fail`.
    """

    def __init__(self, version: Version, results_max: int = OPEN_RESULTS_MAX) -> None:
        self._results_max = results_max
        self.version: Final = version
        self.state = State.NEGOTIATION
        self.is_authenticated = False
        self.holds = False
        """True if a transaction or result is open."""
        self.ignores = False
        """True if requests are ignored until RESET."""
        self._resets = 0
        """RESET messages that are queued."""
        self._results: dict[int, OpenResult | FailedResult] = {}
        self._results_bytes = 0
        self._memory: Reservation | None = None
        """One reservation for all small results, so that together they count as large work."""
        self._last = -1

    @property
    def has_logon(self) -> bool:
        """True if this version authenticates with LOGON instead of HELLO."""
        return self.version >= _WITH_LOGON

    @property
    def has_noop(self) -> bool:
        """True if this version allows a keep-alive between messages."""
        return self.version >= _WITH_NOOP

    def interrupt(self) -> None:
        """Record that a RESET has arrived, possibly behind other messages."""
        self._resets += 1
        self.ignores = self.is_authenticated

    def admits(self, request: Request) -> bool:
        """Return True to execute ``request``, False to ignore it. Raises Violation."""
        kind = type(request)
        if kind is Reset:
            self._resets = max(0, self._resets - 1)
        elif self.ignores:
            return False
        if (self.state, kind) not in _AFTER or (kind is Logoff and not self.has_logon):
            raise Violation(f"{request.name} is not allowed in the state {self.state.name}")
        if kind is Run and len(self._results) >= (most := self._results_max):
            detail = f"A transaction may have at most {most} unconsumed results. Consume one first"
            raise TooLarge.beyond("open_results_max", most, detail)
        return True

    def succeed(self, request: Request) -> None:
        state = _AFTER[self.state, type(request)]
        is_read = not self._results and state is State.STREAMING
        is_greeted = type(request) is Hello and not self.has_logon
        self._enter(State.READY if is_read or is_greeted else state)

    def fail(self, *, fatal: bool = False) -> None:
        self._enter(State.FAILED if self.is_authenticated and not fatal else State.DEFUNCT)

    def _enter(self, state: State) -> None:
        self.state = state
        self.is_authenticated, self.holds = state not in _UNAUTHENTICATED, state in _HOLDING
        self.ignores = self.is_authenticated if self._resets else state is State.FAILED
        if not self.holds:
            while self._results:
                self._close(self._results.popitem()[1])
            self._last, self._memory = -1, None

    def reserve(self, budget: MemoryBudget, tenant: Tenant) -> None:
        """Account for the open results before another statement. Raises Overloaded or TooLarge."""
        if len(self._results) >= _FREE_RESULTS:
            self._memory = self._memory or budget.reserve("results")
            self._memory.owner = Owner(tenant, self._preempt)
            self._memory.resize(self._results_bytes)

    def _preempt(self) -> bool:
        for result in list(self._results.values()):
            if isinstance(result, OpenResult):
                result.preempt()
        return True

    def open(self, result: OpenResult | FailedResult) -> int:
        """Keep a statement's result until it is closed, and return its query id."""
        self._last += 1
        self._results[self._last] = result
        self._results_bytes += result.unreserved_bytes
        return self._last

    def result(self, qid: int) -> OpenResult | FailedResult:
        """Return a result; -1 means the latest. Raises Violation if it is not open."""
        number = self._last if qid == -1 else qid
        if number not in self._results:
            raise Violation(f"The result {number} is not open")
        return self._results[number]

    def close(self, qid: int) -> None:
        """Forget an open result, and stop its statement."""
        self._close(self._results.pop(self._last if qid == -1 else qid))

    def _close(self, result: OpenResult | FailedResult) -> None:
        result.close()
        self._results_bytes -= result.unreserved_bytes
        if self._memory is not None:
            self._memory.record(min(self._memory.size_bytes, self._results_bytes))
