"""``format()``, and the constructors that read text by a pattern. Invalid input raises ValueError.

>>> formatted(parsed("date", "29.2.2024", "d.M.yyyy"), "EEEE")
'Thursday'
"""

from typing import Final

from cluster_core.cypher.temporal.components import parts_of
from cluster_core.cypher.temporal.duration_patterns import formatted_duration, parsed_duration
from cluster_core.cypher.temporal.patterns import pattern_of
from cluster_core.graph.model.temporal import (
    Date,
    Duration,
    Instant,
    LocalDateTime,
    LocalTime,
    Time,
    placed,
    zoned,
)

__all__ = ["formatted", "parsed"]

_REGIONS: Final = {
    **dict.fromkeys(("CET", "CEST"), "Europe/Paris"),
    **dict.fromkeys(("EST", "EDT"), "America/New_York"),
    **dict.fromkeys(("CST", "CDT"), "America/Chicago"),
    **dict.fromkeys(("MST", "MDT"), "America/Denver"),
    **dict.fromkeys(("PST", "PDT"), "America/Los_Angeles"),
    "JST": "Asia/Tokyo",
    "UTC": "UTC",
    "GMT": "GMT",
}
"""As in Java, these abbreviations stand for a region, whatever the season."""


def formatted(value: Instant | Duration, pattern: str) -> str:
    if isinstance(value, Duration):
        return formatted_duration(value, pattern)
    return pattern_of(pattern, built_in=True).format(parts_of(value))


def parsed(name: str, text: str, pattern: str) -> Instant | Duration:
    """Read a value of the type ``name``. The fields that the type lacks are dropped.

    As in Neo4j, so are the region of a time, and the zone of a datetime without an hour.
    """
    if name == "duration":
        return parsed_duration(text, pattern)
    fields = pattern_of(pattern, built_in=True).parse(text)
    days, nanos, zone, _ = fields.checked_parts()
    region = _REGIONS.get(fields.zone_name) or zone or 0
    if "date" not in name:
        if nanos is None:
            raise ValueError("the pattern needs an hour: H, or h with a")
        offsets = (it for it in (fields.offset_s, region, 0) if isinstance(it, int))
        return LocalTime(nanos) if name == "localtime" else Time(nanos, next(offsets))
    if days is None:
        raise ValueError("the pattern needs a whole date, such as yyyy-MM-dd")
    if name != "datetime":
        return Date(days) if name == "date" else LocalDateTime(days, nanos or 0)
    if nanos is None:
        return placed(days, 0, 0)
    if fields.offset_s is not None:
        return zoned(placed(days, nanos, fields.offset_s).epoch_ns, region)
    return placed(days, nanos, region, zone if isinstance(zone, int) else None)
