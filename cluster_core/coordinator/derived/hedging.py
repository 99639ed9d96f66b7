"""Hedged requests: ask other replicas too when a holder stays connected but does not answer.

A slow holder cannot be told from one that hangs, so its request stays open. Hedges must not add to
an overload. A server therefore runs one at a time for a database, none while most holders are late,
and none for a long time after one has proved useless.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from cluster_core.common.types import NodeId

__all__ = ["Hedges", "Progress"]

PATIENCE_S: Final = 3.0
"""The least wait before a hedge. A holder that only lags has refused by then."""
PATIENCE_FACTOR: Final = 4
"""A request may take so many times as long as the slowest answer of another holder."""
REST_FACTOR: Final = 10
"""The pause after a useless hedge, as a multiple of its duration."""
AVOID_S: Final = 30.0
"""A holder that a hedge has overtaken is asked last for so long."""


def _now() -> float:
    return asyncio.get_running_loop().time()


@dataclass(slots=True)
class Progress:
    """The requests of one scatter."""

    waiting: int = 0
    answered: int = 0
    slowest_s: float = 0.0

    @contextmanager
    def request(self) -> Iterator[None]:
        began = _now()
        self.waiting += 1
        try:
            yield
        finally:
            self.waiting -= 1
        self.answered += 1
        self.slowest_s = max(self.slowest_s, _now() - began)

    def is_straggler(self, waited_s: float) -> bool:
        is_late = waited_s >= max(PATIENCE_S, PATIENCE_FACTOR * self.slowest_s)
        return is_late and self.waiting <= max(self.answered, 1)


class Hedges:
    """The hedges of one server for one database."""

    def __init__(self) -> None:
        self._owners: list[Progress] = []
        self._rests_until = 0.0
        self._avoided_until: dict[NodeId, float] = {}

    def avoided(self) -> set[NodeId]:
        return {server for server, until in self._avoided_until.items() if _now() < until}

    def avoid(self, server: NodeId) -> None:
        self._avoided_until[server] = _now() + AVOID_S

    def allows(self, scatter: Progress) -> bool:
        """The scatter that is hedging may do so again, since a second holder may hang."""
        return self._owners[0] is scatter if self._owners else _now() >= self._rests_until

    @contextmanager
    def running(self, scatter: Progress, server: NodeId) -> Iterator[None]:
        """Hedge a request to ``server``. That is useless unless the caller then avoids it."""
        began, before = _now(), self._avoided_until.get(server)
        self._owners.append(scatter)
        try:
            yield
        finally:
            self._owners.pop()
            if self._avoided_until.get(server) == before:
                self._rests_until = _now() + REST_FACTOR * max(_now() - began, PATIENCE_S)
