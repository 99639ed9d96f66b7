"""Time zones: conversion between instants and local times.

The rules come from the ``tzdata`` package, never from the system, so that servers of the same
version agree. Invalid input raises ValueError.
"""

import re
from datetime import datetime, timedelta, tzinfo
from functools import cache
from typing import Final, TypeAlias

from cluster_core.graph.model.temporal.days import CYCLE_DAYS, days_of
from cluster_core.graph.model.temporal.types import DAY_NS, DAY_S, OFFSET_S_MAX, SECOND_NS, DateTime

__all__ = [
    "Zone",
    "abbreviation",
    "constant_offset_s",
    "local_offset_s",
    "offset_s_at",
    "placed",
    "zone_from_text",
    "zoned",
]

Zone: TypeAlias = int | str
"""An offset in seconds ahead of UTC, or an IANA time zone name."""

_OFFSET: Final = re.compile(
    r"(?:(?:GMT|UTC?)(?=...:))?([+-])(\d\d)(?::?([0-5]\d)(?::?([0-5]\d))?)?", re.ASCII
)
_FIRST_S: Final = days_of(1000) * DAY_S
_LAST_S: Final = days_of(9000) * DAY_S


def zone_from_text(text: str) -> Zone:
    """Parse a zone such as ``Z``, ``+01:00``, ``-0130`` or ``Europe/Stockholm``."""
    if text in ("Z", "z"):
        return 0
    match = _OFFSET.fullmatch(text)
    if match is None:
        name = text.replace(" ", "_")  # as in 'America/New York'
        name = _names().get(name.lower(), name)
        _rules(name)
        return name
    hours, minutes, seconds = (int(part or 0) for part in match.groups()[1:])
    offset_s = hours * 3600 + minutes * 60 + seconds
    if offset_s > OFFSET_S_MAX:
        raise ValueError("an offset must be at most 18 hours")
    return -offset_s if match[1] == "-" else offset_s


def zoned(epoch_ns: int, zone: Zone) -> DateTime:
    """Convert an instant to its local date and time in ``zone``."""
    offset_s = offset_s_at(epoch_ns // SECOND_NS, zone)
    days, nanos = divmod(epoch_ns + offset_s * SECOND_NS, DAY_NS)
    return DateTime(days, nanos, offset_s, zone if isinstance(zone, str) else "")


def placed(days: int, nanos: int, zone: Zone, preferred_offset_s: int | None = None) -> DateTime:
    """Convert a local date and time in ``zone`` to an instant.

    An ambiguous time is the earlier one, unless the later one has the preferred offset. A time in a
    gap moves forward by the length of the gap.
    """
    if isinstance(zone, int):
        return DateTime(days, nanos, zone)
    local_ns = days * DAY_NS + nanos
    if preferred_offset_s is not None:
        kept = zoned(local_ns - preferred_offset_s * SECOND_NS, zone)
        if kept.offset_s == preferred_offset_s:
            return kept
    return zoned(local_ns - local_offset_s(local_ns // SECOND_NS, zone) * SECOND_NS, zone)


def offset_s_at(epoch_s: int, zone: Zone) -> int:
    """Return the offset of a zone at an instant."""
    return zone if isinstance(zone, int) else _offset_s(_local(epoch_s, zone))


def local_offset_s(local_s: int, zone: Zone) -> int:
    """Return the offset for a local time. Within a transition, it is the earlier one."""
    return zone if isinstance(zone, int) else _offset_s(_like(local_s, zone))


def constant_offset_s(zone: Zone) -> int | None:
    """Return the offset of a zone that has never changed it, such as ``UTC``."""
    if isinstance(zone, int):
        return zone
    offset = _rules(zone).utcoffset(None)
    return None if offset is None else int(offset.total_seconds())


def abbreviation(epoch_ns: int, zone: str) -> str:
    """Return the short name of a zone at an instant, such as ``CEST``."""
    return _local(epoch_ns // SECOND_NS, zone).tzname() or zone


def _like(seconds: int, zone: str) -> datetime:
    """Map a local time into the standard library's range, preserving the offset of every zone."""
    if seconds < _FIRST_S:
        seconds = _FIRST_S
    elif seconds > _LAST_S:
        seconds = _LAST_S + (seconds - _LAST_S) % (CYCLE_DAYS * DAY_S)
    return _epoch_in(zone) + timedelta(0, seconds)


def _local(epoch_s: int, zone: str) -> datetime:
    return _rules(zone).fromutc(_like(epoch_s, zone))


def _offset_s(moment: datetime) -> int:
    offset = moment.utcoffset()
    assert offset is not None
    return int(offset.total_seconds())


@cache
def _epoch_in(zone: str) -> datetime:
    return datetime(1970, 1, 1, tzinfo=_rules(zone))


@cache
def _rules(name: str) -> tzinfo:
    from importlib.resources import files  # deferred: 10 ms with zoneinfo, and rarely needed
    from zoneinfo import ZoneInfo

    if _names().get(name.lower()) != name:
        raise ValueError(
            f"{name[:80]!r} is not a time zone; use a form like '+01:00' or 'Europe/Stockholm'"
        )
    with files("tzdata").joinpath(f"zoneinfo/{name}").open("rb") as file:
        return ZoneInfo.from_file(file, name)


@cache
def _names() -> dict[str, str]:
    """Return the names of all zones, by their lower-case form."""
    from importlib.resources import files

    return {name.lower(): name for name in files("tzdata").joinpath("zones").read_text().split()}
