"""Cuts a data frame into batches of rows, and checks those rows, free of I/O.

A batch covers a fixed range of the frame, which depends only on the data. So a repeated load makes
the same batches, whatever the graph holds by then.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence, Sized
from contextlib import suppress
from datetime import date, time, timedelta
from itertools import chain
from math import isnan
from types import NoneType
from typing import Any, Final, NamedTuple

from kotoba_client.array_values import Frame, to_python
from kotoba_client.load_results import RowFailure
from kotoba_client.routing import is_cid
from kotoba_client.temporal import Temporal

__all__ = ["Batch", "End", "NodeKey", "batches_of", "by_column", "comparable", "require_columns"]

NodeKey = tuple[str, str]
"""A label, and the property that identifies a node with that label."""

BATCH_ROWS: Final = 10_000
BATCH_ITEMS: Final = 250_000
"""A batch of wide rows has about this many values, list items and words of text."""
_SAMPLE_ROWS: Final = 100


class Batch(NamedTuple):
    """The rows of a range that have passed the checks, by column, and the failures of the rest."""

    start: int
    offsets: Sequence[int]
    """The places of the rows in the order of the load, in which ``start`` is the first."""
    positions: Sequence[int]
    """The places of the rows in the frame."""
    ends: Sequence[list[str]]
    """For edges: the CIDs of the sources and of the targets."""
    key: dict[str, list[Any]]
    properties: dict[str, list[Any]]
    absent: dict[str, list[bool]]
    """Flags the rows that do not name a property, which an upsert leaves as it is."""
    failures: list[RowFailure]


class End(NamedTuple):
    """The column that names one end of each edge. Without a ``key``, it holds CIDs."""

    column: str
    key: NodeKey | None
    cids: Mapping[Hashable, list[str]]
    """The nodes that have each :func:`comparable` value of the key."""

    def cid(self, value: Any) -> str:
        if _is_empty(value):
            raise ValueError(f"the column {self.column!r} is empty")
        if self.key is None:
            if not is_cid(str(value)):
                raise ValueError(
                    f"{value!r:.80} is not a CID (column {self.column!r}); "
                    "to find nodes by a property, pass source_key=(label, property)"
                )
            return str(value)
        found = self.cids.get(comparable(value), ())
        if len(found) != 1:
            label, name = self.key
            nodes = f"{len(found)} {label} nodes have" if found else f"no {label} node has"
            raise ValueError(f"{nodes} {name} {value!r:.80} (column {self.column!r})")
        return found[0]


def require_columns(frame: Frame, names: Iterable[str]) -> None:
    for name in names if frame.names or len(frame) else ():  # an empty list names no column
        if name not in frame.names:
            raise ValueError(f"there is no column {name!r}; the columns are {frame.names}")


def comparable(value: Any) -> Hashable:
    """Return a key that is equal for values that the database holds equal: 1 and 1.0, not true."""
    if type(value) in (str, int, float):
        return value  # type: ignore[no-any-return]
    value = to_python(value)
    if isinstance(value, list | tuple):
        return tuple(map(comparable, value))
    if isinstance(value, date | time | timedelta):
        value = Temporal.of(value)
    if isinstance(value, Temporal):
        with suppress(ValueError):
            return Temporal, value.kind, value.to_nanoseconds()
    return (bool, value) if isinstance(value, bool) else _hashable(value)


def _hashable(value: Any) -> Hashable:
    kind: type = type(value)
    return value if isinstance(value, Hashable) else (kind, repr(value))


def by_column(frame: Frame, name: str) -> list[int]:
    """Return the positions of the rows, with those of one value together and in their order."""
    groups: defaultdict[Hashable, list[int]] = defaultdict(list)
    for position, value in enumerate(frame.column(name)):
        groups[comparable(value)].append(position)
    return list(chain.from_iterable(groups.values()))


def batches_of(
    frame: Frame,
    order: Sequence[int] | None = None,
    *,
    ends: Sequence[End] = (),
    key: Sequence[str] | None = None,
) -> Iterator[Batch]:
    """Yield the rows in ``order``. With a ``key``, they are upserts: only one may have each key."""
    frame, order = (frame, range(len(frame))) if order is None else (frame.take(order), order)
    size, first_rows = _rows_per_batch(frame), dict[Hashable, int]()
    for start in range(0, len(frame), size):
        positions, columns = order[start : start + size], frame.columns(start, start + size)
        reasons: dict[int, str] = {}
        cids = [_cids(end, columns[end.column], reasons) for end in ends]
        columns = {name: _with_float_lists(values) for name, values in columns.items()}
        keys = {name: columns[name] for name in key or ()}
        if key is not None:
            _check_keys(positions, cids, keys, first_rows, reasons)
        used = {*keys, *(end.column for end in ends)}
        properties = {name: values for name, values in columns.items() if name not in used}
        offsets = range(start, start + len(positions))
        absent = frame.absent(start, start + size)
        batch = Batch(start, offsets, positions, cids, keys, properties, absent, [])
        yield _without(reasons, batch)


def _rows_per_batch(frame: Frame) -> int:
    def items(value: Any) -> int:
        length = len(value) if isinstance(value, Sized) else 0
        return 1 + (length // 16 if isinstance(value, str | bytes) else length)

    sample = chain.from_iterable(frame.columns(0, _SAMPLE_ROWS).values())
    fitting = BATCH_ITEMS * min(len(frame), _SAMPLE_ROWS) // max(sum(map(items, sample)), 1)
    return max(min(fitting, BATCH_ROWS), 1)


def _with_float_lists(values: list[Any]) -> list[Any]:
    """Apply Cypher's rule for stored lists, so that operations and bulk loads store the same."""
    return values if {list, tuple}.isdisjoint(map(type, values)) else list(map(_as_floats, values))


def _as_floats(value: Any) -> Any:
    """Turn the integers among a list's floats into floats, unless one would lose digits."""
    if type(value) not in (list, tuple) or set(map(type, value)) - {NoneType} != {int, float}:
        return value
    is_exact = all(-(2**63) <= n < 2**63 and float(n) == n for n in value if type(n) is int)
    return [n if n is None else float(n) for n in value] if is_exact else value


def _cids(end: End, values: list[Any], reasons: dict[int, str]) -> list[str]:
    cids = []
    for index, value in enumerate(values):
        try:
            cids.append(end.cid(value))
        except ValueError as error:
            cids.append("")
            reasons.setdefault(index, str(error))
    return cids


def _check_keys(
    positions: Sequence[int],
    cids: list[list[str]],
    keys: dict[str, list[Any]],
    first_rows: dict[Hashable, int],
    reasons: dict[int, str],
) -> None:
    for name, values in keys.items():
        for index in (index for index, value in enumerate(values) if _is_empty(value)):
            reasons.setdefault(index, f"the key column {name!r} is empty")
    identities = zip(*cids, *(map(comparable, values) for values in keys.values()), strict=True)
    for index, (position, identity) in enumerate(zip(positions, identities, strict=True)):
        if index not in reasons and (first := first_rows.setdefault(identity, position)) < position:
            same = ["ends"] if cids else []
            same += (f"{name} {values[index]!r:.80}" for name, values in keys.items())
            reasons[index] = f"row {first} has the same {' and '.join(same)}"


def _is_empty(key: Any) -> bool:
    """NaN identifies nothing, since it does not equal itself."""
    return key is None or (type(key) is float and isnan(key))


def _without(reasons: dict[int, str], batch: Batch) -> Batch:
    def kept(values: Sequence[Any]) -> list[Any]:
        return [value for index, value in enumerate(values) if index not in reasons]

    if not reasons:
        return batch
    return Batch(
        batch.start,
        kept(batch.offsets),
        kept(batch.positions),
        list(map(kept, batch.ends)),
        {name: kept(values) for name, values in batch.key.items()},
        {name: kept(values) for name, values in batch.properties.items()},
        {name: kept(flags) for name, flags in batch.absent.items()},
        [RowFailure(batch.positions[index], reason) for index, reason in reasons.items()],
    )
