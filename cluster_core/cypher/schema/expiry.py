"""The meaning of an expiry policy, as the Cypher that finds and deletes its due elements.

A number counts milliseconds. One before 1973 is probably a time in seconds, so it is *spared* until
it is due in that unit too. Each range has its own index seek, so sweeps never read past spared
entries.

A local datetime is due once it is due in every time zone, and a date once its whole day is.
"""

from collections.abc import Awaitable, Callable
from math import inf, nextafter
from typing import Final, NamedTuple

from cluster_core.common.cypher_names import backticked
from cluster_core.errors import TooLarge
from cluster_core.graph.model.temporal.types import DAY_NS, Date, DateTime, LocalDateTime

__all__ = [
    "BATCH_MAX",
    "DueElements",
    "ValueRange",
    "epoch_ms",
    "instant",
    "intended_ms",
    "never_due_warning",
]

type Moment = float | DateTime | LocalDateTime | Date

BATCH_MAX: Final = 1_000
"""The elements that one transaction deletes, not counting the relationships of nodes."""
YEAR_1973_MS: Final = 94_694_400_000
_YEAR_1_MS: Final = -62_135_596_800_000
_YEAR_10000_DAY: Final = 2_932_897
_LAST_ZONE_NS: Final = DAY_NS // 2
"""The last time zone is 12 hours behind UTC."""
_STRINGS: Final[dict[str, Moment | str]] = {"strings": "\U0010ffff"}
_ZONELESS: Final[dict[str, Moment | str]] = {
    "dates": Date(_YEAR_10000_DAY),
    "local datetimes": LocalDateTime(_YEAR_10000_DAY, 0),
}
"""An upper bound for each type."""


class ValueRange(NamedTuple):
    """The parameters of the statements: inclusive bounds on values of one type."""

    cutoff: Moment | str
    floor: float | None = None


class DueElements(NamedTuple):
    """The elements whose property ``key`` is at least ``after_ms`` in the past."""

    label: str
    key: str
    for_relationships: bool
    after_ms: int
    covers_zoneless: bool = True
    """True if dates and local datetimes expire."""
    has_floor: bool = False
    """True if the statements take ``$floor`` as well as ``$cutoff``."""

    def cutoffs(self, now_ms: int) -> tuple[int, DateTime]:
        """Return ``$cutoff`` for numbers and datetimes. A comparison across types is null."""
        return now_ms - self.after_ms, instant(now_ms - self.after_ms)

    def zoneless_cutoffs(self, now_ms: int) -> tuple[LocalDateTime, Date]:
        cutoff_ms, _ = self.cutoffs(now_ms)
        local = LocalDateTime(*divmod(cutoff_ms * 10**6 - _LAST_ZONE_NS, DAY_NS))
        return local, Date(local.days - 1)

    def ranges(self, now_ms: int) -> list[ValueRange]:
        """Return the due values: seconds, milliseconds, datetimes, and those without a zone."""
        cutoff_ms, cutoff = self.cutoffs(now_ms)
        seconds = ValueRange(min(cutoff_ms, cutoff_ms / 1000))
        temporals = cutoff, *(self.zoneless_cutoffs(now_ms) if self.covers_zoneless else ())
        return [seconds, ValueRange(cutoff_ms, YEAR_1973_MS), *map(ValueRange, temporals)]

    async def type_never_due(self, has_any: Callable[[ValueRange], Awaitable[bool]]) -> str | None:
        """Name a type of stored values that look like times, and that the policy does not cover.

        ``has_any`` runs :meth:`sample`. The ranges of those types are normally empty.
        """
        for types, bound in (_STRINGS | ({} if self.covers_zoneless else _ZONELESS)).items():
            try:
                if await has_any(ValueRange(bound)):
                    return types
            except TooLarge:  # the range has more entries than a statement may read
                return types
        return None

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


def epoch_ms(value: Moment) -> int:
    """Return the latest time that a due value may mean.

    It is no earlier than the year 1, since a number may be minus infinity.
    """
    match value:
        case DateTime():
            value = value.epoch_ns // 10**6
        case LocalDateTime():
            value = (value.days * DAY_NS + value.nanos + _LAST_ZONE_NS) // 10**6
        case Date():
            value = ((value.days + 1) * DAY_NS + _LAST_ZONE_NS) // 10**6
    return int(max(_YEAR_1_MS, value))


def intended_ms(value: Moment) -> int:
    """Like :func:`epoch_ms`, but read a number that was spared as seconds."""
    if isinstance(value, int | float) and 0 < value < YEAR_1973_MS:
        return int(value * 1000)
    return epoch_ms(value)


def never_due_warning(key: str, types: str) -> str:
    """Return the warning for the result of :meth:`DueElements.type_never_due`."""
    if types in _STRINGS:
        remedy = "Store datetimes, or milliseconds since 1970."
    else:
        remedy = "To include them, set the policy again once all servers are upgraded."
    return f"Some values of `{key}` are {types}, which never expire under this policy. {remedy}"
