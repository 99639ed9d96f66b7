"""The steps of a write, and their durations computed from the servers' timestamps."""

from collections.abc import Iterable
from itertools import pairwise
from statistics import mean, median
from typing import Final, NamedTuple

__all__ = ["STEPS", "Stamp", "durations_us", "table"]

STEPS: Final = {
    "received": "",
    "proposed": "request parsed, placed, evaluated",
    "sent": "leader writes its log",
    "arrived": "entry travels to a follower",
    "written": "follower writes its log",
    "synced": "follower syncs",
    "acknowledged": "acknowledgement travels",
    "applied": "leader's own sync ends; applied",
    "answered": "response built and sent",
}
"""The steps in order, each with the work done since the previous step."""


class Stamp(NamedTuple):
    """The time at which a log entry reached ``step`` on a server. All servers share one clock."""

    step: str
    group: int
    entry: int
    at_ns: int


def durations_us(stamps: Iterable[Stamp]) -> list[list[float]]:
    """Return the intervals between steps for each write that was seen at every step.

    If both followers take a step, the earlier one counts, because one suffices for a quorum.
    """
    entries: dict[tuple[int, int], dict[str, int]] = {}
    for step, group, entry, at_ns in stamps:
        times = entries.setdefault((group, entry), {})
        times[step] = min(at_ns, times.get(step, at_ns))
    return [
        [(times[after] - times[before]) / 1000 for before, after in pairwise(STEPS)]
        for times in entries.values()
        if len(times) == len(STEPS)
    ]


def table(by_connections: dict[int, list[list[float]]]) -> str:
    """Format the means, which add up to the total, with the medians beside them."""
    lines = [_line("µs, mean (median); connections:", map(str, by_connections))]
    for place, what in enumerate(list(STEPS.values())[1:]):
        columns = ([write[place] for write in writes] for writes in by_connections.values())
        lines.append(_line(what, map(_cell, columns)))
    wholes = ([sum(write) for write in writes] for writes in by_connections.values())
    return "\n".join([*lines, _line("in all", map(_cell, wholes))])


def _cell(samples: list[float]) -> str:
    return f"{mean(samples):,.0f} ({median(samples):,.0f})" if samples else "none seen"


def _line(what: str, cells: Iterable[str]) -> str:
    return f"{what:34}" + "".join(f"{cell:>18}" for cell in cells)
