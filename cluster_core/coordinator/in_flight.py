"""Requests in flight: the counts that the limits of a server bound, over all its databases."""

from __future__ import annotations

from dataclasses import dataclass

__all__ = ["InFlight"]


@dataclass(slots=True)
class InFlight:
    queries: int = 0
    operations: int = 0
