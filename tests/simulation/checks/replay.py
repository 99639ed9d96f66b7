"""Strict serializability of statements: one after the other, they give the answers that they gave.

The cluster says which order it means: that of the timestamps of commits and snapshots. So there is
nothing to search for. Plain Python does in that order what each statement says, which catches
phantoms and write skew as well as lost updates; and the order has to agree with real time.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from cluster_core.common.types import Timestamp

__all__ = ["Happened", "replay"]

State = TypeVar("State")


@dataclass(slots=True, kw_only=True)
class Happened(Generic[State]):
    """A transaction. Each of its ``steps`` changes a state, and gives what it should answer."""

    name: str
    steps: Sequence[Callable[[State], Any]]
    answers: Sequence[Any] | None
    """None: they never arrived."""
    timestamp: Timestamp
    wrote: bool
    call: int
    returned: int | None
    is_blind: bool = False
    """It read nothing, so its timestamp owes nothing to those of other partitions."""


def replay(history: Sequence[Happened[State]], state: State) -> None:
    """Raises an AssertionError at the first that cannot have happened where it stands."""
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
