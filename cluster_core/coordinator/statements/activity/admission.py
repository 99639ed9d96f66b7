"""Admission control for Cypher statements and open transactions on one server."""

from __future__ import annotations

from contextlib import AbstractContextManager

from cluster_core.common.config import LimitConfig
from cluster_core.errors import Overloaded

__all__ = ["Admission"]


class Admission:
    """Counts running statements and open transactions, and raises Overloaded at their limits."""

    def __init__(self, limits: LimitConfig) -> None:
        self._limits = limits
        self._running = 0
        self._open = 0

    def statement(self) -> AbstractContextManager[None]:
        """Hold the slot of a statement for the duration of a block."""
        return self

    def __enter__(self) -> None:
        if self._running >= self._limits.inflight_reads_max:
            raise self._overloaded("inflight_reads_max", "statements are in flight")
        self._running += 1

    def __exit__(self, *_: object) -> None:
        self._running -= 1

    def suspend(self) -> None:
        """Keep the slot of a running statement beyond its block, until :meth:`end_suspended`."""
        self._running += 1

    def end_suspended(self) -> None:
        self._running -= 1

    def open(self) -> None:
        if self._open >= self._limits.open_transactions_max:
            raise self._overloaded("open_transactions_max", "transactions are open")
        self._open += 1

    def close(self) -> None:
        self._open -= 1

    def _overloaded(self, name: str, what: str) -> Overloaded:
        bound = getattr(self._limits, name)
        return Overloaded(f"{bound} {what} on this server ({name})", limit=bound, name=name)
