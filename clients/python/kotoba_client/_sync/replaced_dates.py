# Written by `make clients` from _async/replaced_dates.py; do not edit.

"""The warning that an upsert gives timestamps to properties that hold dates.

A timestamp never equals a date, so such a load breaks comparisons, or duplicates the nodes of a
date key. pandas causes it by having no dtype for dates. The check reads a bounded sample, and
nothing at all for a frame without timestamps.
"""

import warnings
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any, Final

from kotoba_client._sync.reads import Reads
from kotoba_client.array_values import Frame
from kotoba_client.errors import ProblemError, Truncated
from kotoba_client.models import Edge, Node
from kotoba_client.operations import ByKey
from kotoba_client.temporal import Temporal

__all__ = ["warn_of_replaced_dates"]

SAMPLE_RUNS: Final = 10
RUN_ROWS: Final = 30


def warn_of_replaced_dates(
    client: Reads, frame: Frame, label: str, key: Sequence[str], *, edges: bool = False
) -> None:
    """Warn if the nodes that the rows name, or the first edges with ``label``, have such dates."""
    names = [name for name in frame.names if _is_timestamp(frame.first_value(name))]
    if not names:
        return
    stored: Iterable[Node | Edge] = ()
    with suppress(ProblemError, Truncated, TypeError, ValueError):  # the load reports its own
        if edges:
            stored = client.find_edges(label, limit=SAMPLE_RUNS * RUN_ROWS).all()
        elif wanted := _sampled_keys(frame, label, key):
            stored = client.get_many(wanted)
    for name in names:
        if any(_kind(entity.properties.get(name)) == "date" for entity in stored):
            subject = f"{label} {'edges' if edges else 'nodes'}"
            effect = "creates them again" if name in key else "replaces the dates"
            warnings.warn(
                f"the column {name!r} has timestamps, but {subject} have dates there, so this load "
                f"{effect}. To load dates, convert it: frame[{name!r}].dt.date",
                stacklevel=3,
            )


def _sampled_keys(frame: Frame, label: str, key: Sequence[str]) -> list[ByKey]:
    """Return the keys of rows from all over the frame, with dates in place of timestamps too."""
    keys = []
    for start in range(0, len(frame), max(RUN_ROWS, len(frame) // SAMPLE_RUNS)):
        for row in frame.rows(start, start + RUN_ROWS):
            given = {name: row[name] for name in key}
            if all(value is not None for value in given.values()):
                dated = {name: _day(value) for name, value in given.items()}
                has_timestamps = any(map(_is_timestamp, given.values()))
                keys += [ByKey(label, given), *[ByKey(label, dated)] * has_timestamps]
    return keys


def _day(value: Any) -> Any:
    return Temporal("date", str(value)[:10]) if _is_timestamp(value) else value


def _is_timestamp(value: Any) -> bool:
    return isinstance(value, datetime) or _kind(value) in ("datetime", "localdatetime")


def _kind(value: Any) -> str | None:
    return value.kind if isinstance(value, Temporal) else None
