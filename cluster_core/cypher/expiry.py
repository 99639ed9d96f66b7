"""The meaning of an expiry policy, as the Cypher that finds and deletes its due elements."""

from __future__ import annotations

from typing import Final, NamedTuple

from cluster_core.common.cypher_names import backticked
from cluster_core.graph.model.temporal.types import DAY_NS, DateTime

__all__ = ["BATCH_MAX", "DueElements", "epoch_ms", "instant"]

BATCH_MAX: Final = 1_000
"""The elements that one transaction deletes, not counting the relationships of nodes."""
_YEAR_1_MS: Final = -62_135_596_800_000


class DueElements(NamedTuple):
    """The elements whose property ``key`` is at least ``after_ms`` in the past."""

    label: str
    key: str
    for_relationships: bool
    after_ms: int

    def cutoffs(self, now_ms: int) -> tuple[int, DateTime]:
        """Return ``$cutoff`` for each type that expires. A comparison across types is null."""
        return now_ms - self.after_ms, instant(now_ms - self.after_ms)

    def search(self, limit: int) -> str:
        """Return the statement for due elements: value, id, and a relationship's start node.

        Without an order they come partition by partition, so a batch commits in few partitions.
        """
        source = "elementId(source)" if self.for_relationships else "null"
        return f"{self._values()}, elementId(e), {source} LIMIT {limit}"

    def oldest(self) -> str:
        """Return the statement for the oldest due value. For relationships, it reads all."""
        return f"{self._values()} ORDER BY e.{backticked(self.key)} LIMIT 1"

    def _values(self) -> str:
        label, value = backticked(self.label), f"e.{backticked(self.key)}"
        pattern = f"(source)-[e:{label}]->()" if self.for_relationships else f"(e:{label})"
        return f"MATCH {pattern} WHERE {value} <= $cutoff RETURN {value}"

    def deletion(self) -> str:
        """Return the statement that deletes those of ``$ids`` that are still due."""
        pattern = "()-[e]->()" if self.for_relationships else "(e)"
        return (
            f"MATCH {pattern} WHERE elementId(e) IN $ids AND e:{backticked(self.label)} "
            f"AND e.{backticked(self.key)} <= $cutoff DETACH DELETE e RETURN count(*)"
        )


def instant(milliseconds: int) -> DateTime:
    return DateTime(*divmod(milliseconds * 1_000_000, DAY_NS), 0)


def epoch_ms(value: float | DateTime) -> int:
    """Return the time of a due value, but no earlier than the year 1: it may be minus infinity."""
    return int(max(_YEAR_1_MS, value.epoch_ns // 10**6 if isinstance(value, DateTime) else value))
