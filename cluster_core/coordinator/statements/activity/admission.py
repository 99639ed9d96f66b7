"""Admission control for Cypher statements and open transactions on one server."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from cluster_core.common.config import LimitConfig
from cluster_core.errors import Overloaded

__all__ = ["Admission"]


class Admission:
    """Counts running statements and open transactions, and raises Overloaded at their limits."""

    def __init__(self, limits: LimitConfig) -> None:
        self._limits = limits
        self._running = 0
        self._open = 0

    @contextmanager
    def statement(self) -> Iterator[None]:
        self._require_below(self._running, "inflight_reads_max", "statements are in flight")
        self._running += 1
        try:
            yield
        finally:
            self._running -= 1

    def suspend(self) -> None:
        """Keep the slot of a running statement beyond its block, until :meth:`end_suspended`."""
        self._running += 1

    def end_suspended(self) -> None:
        self._running -= 1

    def open(self) -> None:
        self._require_below(self._open, "open_transactions_max", "transactions are open")
        self._open += 1

    def close(self) -> None:
        self._open -= 1

    def _require_below(self, count: int, name: str, what: str) -> None:
        if count >= (bound := getattr(self._limits, name)):
            raise Overloaded(f"{bound} {what} on this server ({name})", limit=bound, name=name)
