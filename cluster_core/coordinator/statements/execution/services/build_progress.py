"""Progress text of a statement that waits for index builds, for SHOW TRANSACTIONS."""

import math
from collections.abc import Iterable
from typing import Final

from cluster_core.cypher.store import Index

__all__ = ["BuildProgress"]

OBSERVED_S_MIN: Final = 5.0
"""A shorter wait has no estimate of the time left."""


class BuildProgress:
    """Estimates the time left from the average rate since the wait began.

    It starts again when the set of builds changes, or a new leader repeats work.
    """

    def __init__(self) -> None:
        self._names: list[str] = []
        self._began = self._first_percent = 0.0

    def describe(self, indexes: Iterable[Index], now: float) -> str:
        """Describe the running builds among ``indexes``."""
        building = [index for index in indexes if index.state == "building"]
        if not building:
            return ""
        names = [index.name for index in building]
        percent = sum(index.population_percent for index in building) / len(building)
        if names != self._names or percent < self._first_percent:
            self._names, self._began, self._first_percent = names, now, percent
        subject = f"index {names[0]}" if len(names) == 1 else f"{len(names):,} indexes"
        text = f"Building {subject}: {percent:.1f}%"
        elapsed_s, gained = now - self._began, percent - self._first_percent
        if elapsed_s < OBSERVED_S_MIN or not gained:
            return text
        return f"{text}, about {math.ceil((100 - percent) * elapsed_s / gained / 60):,} min left"
