"""A linearizability checker for recorded histories.

A history is linearizable if every operation can be assigned a point between its call and its return
at which it takes effect, such that a sequential object would have given the same responses (Herlihy
& Wing 1990). The search is Wing & Gong's (1993) with Lowe's memoization (2017), as in Porcupine:
walk the history, linearize any operation that was called before the first pending return, and
backtrack on reaching the return of an operation that is not yet linearized. Keys are independent,
so each is searched separately (Herlihy & Wing, theorem 1: locality).

An operation of unknown outcome has no return: it may take effect at any time after its call, or
never. The search succeeds when every operation *with* a return is linearized.
"""

import enum
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final, Literal, Protocol

__all__ = ["REJECTED", "UNKNOWN", "Model", "Operation", "Rejected", "Result", "check"]


class _Mark(enum.Enum):
    REJECTED = "rejected"
    UNKNOWN = "unknown"


REJECTED: Final = _Mark.REJECTED
"""Returned by a model if the operation cannot have produced this output in this state."""

UNKNOWN: Final = _Mark.UNKNOWN
"""The output of an operation whose outcome is unknown."""

Rejected = Literal[_Mark.REJECTED]


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """One operation of a history.

    ``call`` and ``returned`` are unique, increasing positions in the history, so they also order
    events at the same virtual time. ``returned`` is None for an unknown outcome.
    """

    client: str
    key: Hashable
    action: Any
    output: Any
    call: int
    returned: int | None
    note: str = ""
    """Context for reports, such as the time and the server."""

    def __post_init__(self) -> None:
        assert (self.returned is None) == (self.output is UNKNOWN)
        assert self.returned is None or self.call < self.returned


class Model[State: Hashable](Protocol):
    """The sequential specification of an object, as a state machine."""

    def initial(self) -> State: ...

    def step(self, state: State, action: Any, output: Any) -> State | Rejected:
        """Return the state after ``action`` produced ``output``, or REJECTED if that is impossible.

        If ``output`` is UNKNOWN, assume that the action takes effect here: return the state after
        its success, or REJECTED if it cannot succeed. The checker covers the case that it never
        does.
        """
        ...


@dataclass(frozen=True, slots=True)
class Result:
    """The checker's verdict. ``undecided`` means that the search reached its step limit."""

    outcome: Literal["linearizable", "violation", "undecided"]
    steps: int
    key: Hashable = None
    report: str = ""

    @property
    def ok(self) -> bool:
        return self.outcome == "linearizable"


def check(history: Iterable[Operation], model: Model[Any], *, steps_max: int = 2_000_000) -> Result:
    """Check that ``history`` is linearizable, with one instance of ``model`` per key.

    ``steps_max`` bounds the total search over all keys. A violation at any key takes precedence
    over an undecided search at another.
    """
    undecided: Result | None = None
    steps = 0
    for key, operations in _by_key(history).items():
        search = _Search(operations, model, steps_max - steps)
        verdict = search.run()
        steps += search.steps
        if verdict == "violation":
            return Result(verdict, steps, key, search.report(key, verdict))
        if verdict == "undecided" and undecided is None:
            undecided = Result(verdict, steps, key, search.report(key, verdict))
    return undecided or Result("linearizable", steps)


def _by_key(history: Iterable[Operation]) -> dict[Hashable, list[Operation]]:
    keys: dict[Hashable, list[Operation]] = {}
    for operation in history:
        keys.setdefault(operation.key, []).append(operation)
    return keys


class _Search[State: Hashable]:
    """The backtracking search for one key.

    Events are numbered 1 to n in history order and form a doubly linked list, from which linearized
    operations are unlinked (Knuth's dancing links). The head is 0 and the end is -1.
    """

    def __init__(self, operations: Sequence[Operation], model: Model[State], steps_max: int):
        self.operations = sorted(operations, key=lambda operation: operation.call)
        self.model = model
        self.steps_max = steps_max
        self.steps = 0
        self.best: tuple[int, ...] = ()
        self._link()

    def _link(self) -> None:
        events: list[tuple[int, int]] = []  # (position in the history, operation's index)
        for index, operation in enumerate(self.operations):
            events.append((operation.call, index))
            if operation.returned is not None:
                events.append((operation.returned, index))
        events.sort()
        count = len(events)
        self._operation = [-1] + [index for _, index in events]
        self._return_of: dict[int, int] = {}  # event of a call -> event of its return
        call_of: dict[int, int] = {}
        for event, (_, index) in enumerate(events, start=1):
            if index in call_of:
                self._return_of[call_of[index]] = event
            else:
                call_of[index] = event
        self._is_call = [False] * (count + 1)
        for event in call_of.values():
            self._is_call[event] = True
        self._next = [event + 1 for event in range(count + 1)]
        self._next[count] = -1
        self._previous = [event - 1 for event in range(count + 1)]
        self._open = sum(1 for operation in self.operations if operation.returned is not None)

    def run(self) -> Literal["linearizable", "violation", "undecided"]:
        state = self.model.initial()
        done = 0  # bitset of linearized operations
        tried: set[tuple[int, State]] = {(done, state)}
        trail: list[tuple[int, State]] = []  # (event of the call, state before it)
        event = self._next[0]
        while self._open:
            if event != -1 and self._is_call[event]:
                index = self._operation[event]
                operation = self.operations[index]
                self.steps += 1
                if self.steps > self.steps_max:
                    return "undecided"
                after = self.model.step(state, operation.action, operation.output)
                # Skip an operation of unknown outcome that changes nothing. That equals its never
                # happening, and trying both would double the search for each such operation.
                idle = operation.returned is None and after == state
                if after is not REJECTED and not idle:
                    mark = (done | 1 << index, after)
                    if mark not in tried:
                        tried.add(mark)
                        trail.append((event, state))
                        done, state = mark
                        self._lift(event)
                        self._remember(trail)
                        event = self._next[0]
                        continue
                event = self._next[event]
                continue
            # This is the return of an operation that is not linearized, or the end of the list with
            # returns still pending. The last choice was wrong, so backtrack.
            if not trail:
                return "violation"
            event, state = trail.pop()
            done &= ~(1 << self._operation[event])
            self._put_back(event)
            event = self._next[event]
        return "linearizable"

    def _lift(self, call: int) -> None:
        self._unlink(call)
        end = self._return_of.get(call)
        if end is not None:
            self._unlink(end)
            self._open -= 1

    def _put_back(self, call: int) -> None:
        end = self._return_of.get(call)
        if end is not None:
            self._relink(end)
            self._open += 1
        self._relink(call)

    def _unlink(self, event: int) -> None:
        before, after = self._previous[event], self._next[event]
        self._next[before] = after
        if after != -1:
            self._previous[after] = before

    def _relink(self, event: int) -> None:
        before, after = self._previous[event], self._next[event]
        self._next[before] = event
        if after != -1:
            self._previous[after] = event

    def _remember(self, trail: list[tuple[int, State]]) -> None:
        if len(trail) > len(self.best):
            self.best = tuple(self._operation[event] for event, _ in trail)

    def report(self, key: Hashable, verdict: str) -> str:
        """Format the key's history: the longest linearization found, then the other operations."""
        lines = [f"{verdict} at key {_short(key)}: {len(self.operations)} operations"]
        lines.append(f"longest linearisation found ({len(self.best)} operations):")
        state = self.model.initial()
        for index in self.best:
            operation = self.operations[index]
            stepped = self.model.step(state, operation.action, operation.output)
            assert stepped is not REJECTED
            state = stepped
            lines.append(f"  {_line(operation)}   => {_short(state)}")
        lines.append("not explained by it:")
        placed = set(self.best)
        lines += [
            f"  {_line(operation)}"
            for index, operation in enumerate(self.operations)
            if index not in placed
        ]
        return "\n".join(lines)


def _line(operation: Operation) -> str:
    end = "?" if operation.returned is None else str(operation.returned)
    output = "unknown" if operation.output is UNKNOWN else _short(operation.output)
    note = f"  [{operation.note}]" if operation.note else ""
    span = f"{operation.call:>6} .. {end:<6}"
    return f"{span} {operation.client:<8} {_short(operation.action)} -> {output}{note}"


def _short(value: Any) -> str:
    """Format ``value`` for a report, with long byte strings cut to a hex prefix."""
    if isinstance(value, bytes) and len(value) > 6:
        return value[:4].hex()
    if isinstance(value, tuple):
        return "(" + ", ".join(_short(item) for item in value) + ")"
    return str(value)
