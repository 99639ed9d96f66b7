"""The meaning of an expiry policy, as the Cypher that finds and deletes its due elements.

A number counts milliseconds. One before 1973 is probably a time in seconds, so it is *spared* until
it is due in that unit too. Each range has its own index seek, so sweeps never read past spared
entries.
"""

from math import inf, nextafter
from typing import Final, NamedTuple

from cluster_core.common.cypher_names import backticked
from cluster_core.graph.model.temporal.types import DAY_NS, DateTime

__all__ = ["BATCH_MAX", "DueElements", "ValueRange", "epoch_ms", "instant", "intended_ms"]

BATCH_MAX: Final = 1_000
"""The elements that one transaction deletes, not counting the relationships of nodes."""
YEAR_1973_MS: Final = 94_694_400_000
_YEAR_1_MS: Final = -62_135_596_800_000


class ValueRange(NamedTuple):
    """The parameters of the statements: inclusive bounds on values of one type."""

    cutoff: float | DateTime
    floor: float | None = None


class DueElements(NamedTuple):
    """The elements whose property ``key`` is at least ``after_ms`` in the past."""

    label: str
    key: str
    for_relationships: bool
    after_ms: int
    has_floor: bool = False
    """True if the statements take ``$floor`` as well as ``$cutoff``."""

    def cutoffs(self, now_ms: int) -> tuple[int, DateTime]:
        """Return ``$cutoff`` for each type that expires. A comparison across types is null."""
        return now_ms - self.after_ms, instant(now_ms - self.after_ms)

    def ranges(self, now_ms: int) -> list[ValueRange]:
        """Return the due values: seconds, milliseconds and datetimes."""
        cutoff_ms, cutoff = self.cutoffs(now_ms)
        seconds = ValueRange(min(cutoff_ms, cutoff_ms / 1000))
        return [seconds, ValueRange(cutoff_ms, YEAR_1973_MS), ValueRange(cutoff)]

    def spared(self, now_ms: int) -> ValueRange:
        """Return the numbers before 1973 that are due only as milliseconds."""
        cutoff_ms, _ = self.cutoffs(now_ms)
        return ValueRange(min(cutoff_ms, YEAR_1973_MS - 1), nextafter(cutoff_ms / 1000, inf))

    def within(self, values: ValueRange) -> DueElements:
        return self._replace(has_floor=values.floor is not None)

    def sample(self) -> str:
        """Return the statement that seeks one value of the range."""
        return self.search(1) if self.for_relationships else self.oldest()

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
        return f"MATCH {pattern} WHERE {self._condition()} RETURN {value}"

    def _condition(self) -> str:
        value = f"e.{backticked(self.key)}"
        return f"{value} <= $cutoff" + (f" AND {value} >= $floor" if self.has_floor else "")

    def deletion(self) -> str:
        """Return the statement that deletes those of ``$ids`` that are still due."""
        pattern = "()-[e]->()" if self.for_relationships else "(e)"
        return (
            f"MATCH {pattern} WHERE elementId(e) IN $ids AND e:{backticked(self.label)} "
            f"AND {self._condition()} DETACH DELETE e RETURN count(*)"
        )


def instant(milliseconds: int) -> DateTime:
    return DateTime(*divmod(milliseconds * 1_000_000, DAY_NS), 0)


def epoch_ms(value: float | DateTime) -> int:
    """Return the time of a due value, but no earlier than the year 1: it may be minus infinity."""
    return int(max(_YEAR_1_MS, value.epoch_ns // 10**6 if isinstance(value, DateTime) else value))


def intended_ms(value: float | DateTime) -> int:
    """Like :func:`epoch_ms`, but read a number that was spared as seconds."""
    if isinstance(value, DateTime) or not 0 < value < YEAR_1973_MS:
        return epoch_ms(value)
    return int(value * 1000)
