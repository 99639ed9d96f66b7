"""What a Cypher statement answers, and its parameters as the API wants them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import isfinite, isnan
from typing import Any

import msgspec

from kotoba_client.errors import Truncated
from kotoba_client.models import CypherStatistics, Edge, Node, PlanStep
from kotoba_client.values import value_from_json

__all__ = ["Path", "Table", "parameter_to_json"]


class Path(msgspec.Struct, frozen=True):
    """In the order walked: edge *i* joins nodes *i* and *i* + 1, in either direction."""

    nodes: list[Node]
    edges: list[Edge]


class Table(msgspec.Struct, frozen=True, kw_only=True):
    """Iterate over it for each row as a dict, by the names of the columns. That raises Truncated
    behind the last one, if a bound of the database has cut the others."""

    columns: list[str]
    rows: list[list[Any]]
    """Values of properties, lists, dicts, :class:`Node`, :class:`Edge` and :class:`Path`."""
    truncated: bool
    bound: str | None
    timestamp: str
    """Of the commit, or else of the snapshot."""
    statistics: CypherStatistics
    plan: PlanStep | None = None
    """Of ``EXPLAIN`` and ``PROFILE``."""

    def __post_init__(self) -> None:
        self.rows[:] = map(_from_json, self.rows)

    def __iter__(self) -> Iterator[dict[str, Any]]:
        for row in self.rows:
            yield dict(zip(self.columns, row, strict=True))
        if self.truncated:
            raise Truncated(self.bound)

    def value(self) -> Any:
        """The only one, as of ``RETURN count(*)``. Raises ValueError where there are more, or
        none."""
        if len(self.rows) != 1 or len(self.columns) != 1:
            raise ValueError(f"there are {len(self.rows)} rows of {len(self.columns)} columns")
        return self.rows[0][0]


_OF_THE_GRAPH: Mapping[str, type] = {"node": Node, "edge": Edge, "path": Path}


def _from_json(value: Any) -> Any:
    if isinstance(value, list):
        return [_from_json(item) for item in value]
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
    """``value`` with the forms that only Cypher has; the rest is as in a property."""
    if isinstance(value, list | tuple):
        return [parameter_to_json(item) for item in value]
    if isinstance(value, Mapping):
        entries = {key: parameter_to_json(item) for key, item in value.items()}
        return {"/": {"map": entries}} if entries.keys() == {"/"} else entries
    if isinstance(value, float) and not isfinite(value):
        return {"/": {"float": "NaN" if isnan(value) else "Infinity" if value > 0 else "-Infinity"}}
    return value
