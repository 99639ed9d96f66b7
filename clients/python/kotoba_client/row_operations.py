"""Conversion of the rows of a data frame to write operations, free of I/O.

Labels and column names are fields of an operation, never part of a statement. A row that cannot be
written raises ValueError.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import date, time, timedelta
from typing import Any, NamedTuple

from kotoba_client.array_values import Frame, to_python
from kotoba_client.operations import CreateEdge, CreateNode, MergeEdge, MergeNode, Operation
from kotoba_client.routing import is_cid
from kotoba_client.temporal import Temporal

__all__ = ["EdgeRows", "End", "NodeKey", "NodeRows", "comparable", "require_columns"]

NodeKey = tuple[str, str]
"""A label, and the property that identifies a node with that label."""


def require_columns(frame: Frame, names: Iterable[str]) -> None:
    for name in names:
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
    return value if isinstance(value, Hashable) else (type(value), repr(value))


class _Upserts:
    """The keys of an upsert. Batches run in any order, so only one row may have each key."""

    def __init__(self, columns: Sequence[str]) -> None:
        self._columns = columns
        self._first_rows: dict[Hashable, int] = {}

    def take_key(self, position: int, row: dict[str, Any], *ends: str) -> dict[str, Any]:
        """Remove the key columns from ``row`` and return them."""
        key = {name: row.pop(name) for name in self._columns}
        for name, value in key.items():
            if value is None:
                raise ValueError(f"the key column {name!r} is empty")
        first = self._first_rows.setdefault(comparable([*ends, *key.values()]), position)
        if first != position:
            same = ["ends"] * bool(ends) + [f"{name} {value!r:.80}" for name, value in key.items()]
            raise ValueError(f"row {first} has the same {' and '.join(same)}")
        return key


class NodeRows:
    """Creates a node for each row or, with ``key`` columns, merges it by its first label."""

    def __init__(self, labels: Sequence[str], key: Sequence[str]) -> None:
        self._labels = labels
        self._upserts = _Upserts(key)
        self.is_upsert = bool(key)

    def operation(self, position: int, row: dict[str, Any]) -> Operation:
        if not self.is_upsert:
            return CreateNode(self._labels, _present(row))
        key = self._upserts.take_key(position, row)
        return MergeNode(self._labels[0], key, row, self._labels[1:])


class End(NamedTuple):
    """The column that names one end of each edge. Without a ``key``, it holds CIDs."""

    column: str
    key: NodeKey | None
    cids: Mapping[Hashable, list[str]]
    """The nodes that have each :func:`comparable` value of the key."""

    def cid(self, value: Any) -> str:
        if value is None:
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


class EdgeRows:
    """Creates an edge for each row or, as an upsert, merges it by its ends and ``key`` columns."""

    def __init__(self, label: str, ends: Sequence[End], key: Sequence[str], upsert: bool) -> None:
        self._label = label
        self._ends = ends
        self._upserts = _Upserts(key)
        self._properties_exclude = {end.column for end in ends}.difference(key)
        self.is_upsert = upsert or bool(key)

    def operation(self, position: int, row: dict[str, Any]) -> Operation:
        source, target = (end.cid(row[end.column]) for end in self._ends)
        for name in self._properties_exclude:
            del row[name]
        if not self.is_upsert:
            return CreateEdge(self._label, source, target, _present(row))
        key = self._upserts.take_key(position, row, source, target)
        return MergeEdge(self._label, source, target, row, key or None)


def _present(row: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in row.items() if value is not None}
