"""Cypher result types and parameter encoding."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import isfinite, isnan
from typing import Any

import msgspec

from kotoba_client.errors import Truncated
from kotoba_client.models import CypherNotification, CypherStatistics, Edge, Node, PlanStep
from kotoba_client.values import value_from_json

__all__ = ["Path", "Table", "parameter_to_json", "row_from_json"]


class Path(msgspec.Struct, frozen=True):
    """A path in traversal order. Edge *i* joins nodes *i* and *i* + 1, in either direction."""

    nodes: list[Node]
    edges: list[Edge]


class Table(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a Cypher statement. Iteration yields each row as a dict keyed by column name.

    If a server limit cut the result short, iteration raises Truncated after the last row.
    """

    columns: list[str]
    rows: list[list[Any]]
    """Cells are property values, lists, dicts, :class:`Node`, :class:`Edge` or :class:`Path`."""
    truncated: bool
    bound: str | None
    timestamp: str
    """The commit timestamp, or the snapshot timestamp if nothing was committed."""
    statistics: CypherStatistics
    plan: PlanStep | None = None
    """The query plan, for ``EXPLAIN`` and ``PROFILE``."""
    notifications: list[CypherNotification] = msgspec.field(default_factory=list)
    """Warnings and advice, such as a label that no node has."""

    def __post_init__(self) -> None:
        self.rows[:] = map(row_from_json, self.rows)

    def __iter__(self) -> Iterator[dict[str, Any]]:
        for row in self.rows:
            yield dict(zip(self.columns, row, strict=True))
        if self.truncated:
            raise Truncated(self.bound)

    def value(self) -> Any:
        """Return the single value of a result such as ``RETURN count(*)``.

        Raises ValueError unless there is exactly one row and one column.
        """
        if len(self.rows) != 1 or len(self.columns) != 1:
            raise ValueError(f"there are {len(self.rows)} rows of {len(self.columns)} columns")
        return self.rows[0][0]


_OF_THE_GRAPH: Mapping[str, type] = {"node": Node, "edge": Edge, "path": Path}


_CONTAINERS = frozenset((list, dict))


def row_from_json(row: list[Any]) -> list[Any]:
    """Decode the typed values and graph elements in a row."""
    return row if _CONTAINERS.isdisjoint(map(type, row)) else list(map(_from_json, row))


def _from_json(value: Any) -> Any:
    if isinstance(value, list):
        return row_from_json(value)
    if not isinstance(value, dict):
        return value
    if value.keys() != {"/"}:
        return {key: _from_json(item) for key, item in value.items()}
    if isinstance(value["/"], dict):
        ((kind, content),) = value["/"].items()
        if kind in _OF_THE_GRAPH:
            return msgspec.convert(content, _OF_THE_GRAPH[kind])
        if kind == "map":
            return {"/": _from_json(content["/"])}
        if kind == "float":
            return float(content)
    return value_from_json(value)


def parameter_to_json(value: Any) -> Any:
    """Encode Cypher-only values (maps, non-finite floats). Others are encoded like properties."""
    if type(value) in (str, int):
        return value
    if isinstance(value, list | tuple):
        if {float}.issuperset(map(type, value)) and all(map(isfinite, value)):
            return list(value)
        return [parameter_to_json(item) for item in value]
    if isinstance(value, Mapping):
        entries = {key: parameter_to_json(item) for key, item in value.items()}
        return {"/": {"map": entries}} if entries.keys() == {"/"} else entries
    if isinstance(value, float) and not isfinite(value):
        return {"/": {"float": "NaN" if isnan(value) else "Infinity" if value > 0 else "-Infinity"}}
    return value
