"""The patterns of ``format(duration, pattern)`` and ``duration(text, pattern)``.

A duration's months, days and seconds are separate amounts. Each is divided among the units that the
pattern has for it, largest first. Any other character is literal. Invalid input raises ValueError.

>>> formatted_duration(parsed_duration("1:30", "H:mm"), "m 'minutes'")
'90 minutes'
"""

import re
from typing import Final

from cluster_core.cypher.temporal.constructors import duration_from_map
from cluster_core.cypher.temporal.patterns import tokens_of
from cluster_core.graph.model.temporal import Duration
from cluster_core.graph.model.temporal.types import split

__all__ = ["formatted_duration", "parsed_duration"]

_UNITS: Final = {
    **dict.fromkeys("yYu", "years"),
    **dict.fromkeys("qQ", "quarters"),
    **dict.fromkeys("ML", "months"),
    **dict.fromkeys("wW", "weeks"),
    **dict.fromkeys("dD", "days"),
    **dict.fromkeys("hHkK", "hours"),
    **dict.fromkeys("nS", "fraction"),
    "m": "minutes",
    "s": "seconds",
    "A": "milliseconds",
    "N": "nanoseconds",
}
_NUMBER: Final = re.compile(r"[+-]?[0-9]{1,19}")
_FRACTION: Final = re.compile(r"[0-9]{1,9}")


def _items(pattern: str) -> list[tuple[str | None, str]]:
    """Return each field as its unit and its letters, and each literal as None and its text."""
    return [
        (None, token[1:-1].replace("''", "'")) if token[0] == "'" else (_UNITS.get(token[0]), token)
        for token in tokens_of(pattern)
    ]


def _amounts(duration: Duration, units: set[str | None]) -> dict[str, int]:
    """As in a duration's components, the part below a second is never negative."""
    amounts = {}
    for rest, sizes in (
        (duration.months, {"years": 12, "quarters": 3, "months": 1}),
        (duration.days, {"weeks": 7, "days": 1}),
        (duration.seconds, {"hours": 3600, "minutes": 60, "seconds": 1}),
    ):
        for unit, size in sizes.items():
            if unit in units:
                amounts[unit], rest = split(rest, size)  # noqa: PLW2901
    nanos = rest * 10**9 + duration.nanos
    if "milliseconds" in units:
        amounts["milliseconds"], nanos = divmod(nanos, 10**6)
    return amounts | {"nanoseconds": nanos}


def formatted_duration(duration: Duration, pattern: str) -> str:
    items = _items(pattern)
    amounts, texts = _amounts(duration, {unit for unit, _ in items}), []
    for unit, text in items:
        if unit == "fraction":
            texts.append(f"{duration.nanos:09}"[: len(text)])
        else:
            texts.append(text if unit is None else f"{amounts[unit]:0{len(text)}}")
    return "".join(texts)


def parsed_duration(text: str, pattern: str) -> Duration:
    """A field takes all the digits at its place, however often its letter is repeated."""
    amounts: dict[str, int] = {}
    position = 0
    for unit, literal in _items(pattern):
        form = _FRACTION if unit == "fraction" else _NUMBER
        if unit is None and text.startswith(literal, position):
            position += len(literal)
        elif unit in amounts:
            raise ValueError(f"the pattern has the {unit} twice")
        elif unit is not None and (match := form.match(text, position)):
            amounts[unit] = int(match[0].ljust(9, "0") if unit == "fraction" else match[0])
            position = match.end()
        else:
            break
    else:
        if position == len(text):
            nanos = amounts.pop("fraction", 0) + amounts.get("nanoseconds", 0)
            return duration_from_map(amounts | {"nanoseconds": nanos})
    raise ValueError(f"{text[:80]!r} does not match the pattern at index {position}")
