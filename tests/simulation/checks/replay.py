"""Strict serializability checker for Cypher statements, by serial replay against a model.

Commit and snapshot timestamps give the serial order that the cluster claims, so no search is
needed. Each statement is replayed in that order in plain Python and must give the recorded result.
This detects phantoms and write skew as well as lost updates. The order must also respect real time.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from cluster_core.common.types import Timestamp

__all__ = ["Happened", "replay"]


@dataclass(slots=True, kw_only=True)
class Happened[State]:
    """A recorded transaction. Each step updates the model and returns the expected result."""

    name: str
    steps: Sequence[Callable[[State], Any]]
    answers: Sequence[Any] | None
    """The result of each step, or None if no response arrived."""
    timestamp: Timestamp
    wrote: bool
    call: int
    returned: int | None
    is_blind: bool = False
    """True for a blind write, whose timestamp is independent of those of other partitions."""


def replay[State](history: Sequence[Happened[State]], state: State) -> None:
    """Replay ``history`` in timestamp order, asserting its results and its real-time order."""
    ordered = sorted(history, key=lambda one: (one.timestamp, not one.wrote))
    for place, one in enumerate(ordered):
        expected = [step(state) for step in one.steps]
        before = "\n".join(map(str, ordered[max(0, place - 6) : place]))
        assert one.answers in (None, expected), f"not {expected}:\n{one}\nafter:\n{before}"
    returned = [(one.returned, one) for one in ordered if one.returned is not None]
    for then in ordered:
        earlier = [one for at, one in returned if at < then.call and one.timestamp > then.timestamp]
        assert then.is_blind or not earlier, (
            f"{then}\nwas called after, and is before\n{earlier[0]}"
        )
