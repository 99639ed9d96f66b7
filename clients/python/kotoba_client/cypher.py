"""Cypher result types and parameter encoding."""

from collections.abc import Iterable, Iterator, Mapping
from copy import copy
from math import isfinite
from typing import Any, Final, overload

import msgspec
from msgspec.structs import asdict, force_setattr

from kotoba_client.array_values import is_float_array, named_values, to_python
from kotoba_client.conversions import Columns, Convertible, notation
from kotoba_client.foreign_types import from_tuples
from kotoba_client.models import CypherNotification, CypherStatistics, Edge, Node, PlanStep
from kotoba_client.paths import Path
from kotoba_client.previews import Preview
from kotoba_client.temporal import Native, Temporal
from kotoba_client.values import spell_non_finite, to_json, value_from_json

__all__ = ["Path", "Table", "parameter_to_json", "parameters_to_json", "row_from_json"]

_COSTS: Final = ("scanned", "elapsed_ms", "consistency")
"""The statistics that do not count changes."""


class Table(Convertible, msgspec.Struct, frozen=True, kw_only=True):
    """The result of a Cypher statement. Iteration yields each row as a dict keyed by column name.

    An index gives one such dict, and a slice gives a Table. A Table is true even without rows.
    """

    columns: list[str]
    rows: list[list[Any]]
    """Cells are property values, lists, dicts, :class:`Node`, :class:`Edge` or :class:`Path`."""
    truncated: bool
    """Always False, and ``bound`` always None: a result is whole, or an error."""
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

    def __reduce__(self) -> tuple[Any, ...]:
        return _with_decoded_rows, (asdict(self) | {"rows": []}, self.rows)

    def __iter__(self) -> Iterator[dict[str, Any]]:
        for row in self.rows:
            yield dict(zip(self.columns, row, strict=True))

    def __len__(self) -> int:
        return len(self.rows)

    def __bool__(self) -> bool:
        return True

    @overload
    def __getitem__(self, index: int) -> dict[str, Any]: ...
    @overload
    def __getitem__(self, index: slice) -> Table: ...
    def __getitem__(self, index: int | slice) -> dict[str, Any] | Table:
        if isinstance(index, str):
            raise TypeError(f"a result is indexed by row number, as in result[0][{index!r}]")
        if not isinstance(index, slice):
            return dict(zip(self.columns, self.rows[index], strict=True))
        part = copy(self)  # a new Table would decode the rows again
        force_setattr(part, "rows", self.rows[index])
        return part

    def __repr__(self) -> str:
        return self._preview().line("Table")

    def _repr_html_(self) -> str:
        return self._preview().html()

    def _preview(self) -> Preview:
        return Preview(
            columns=self.columns,
            rows=self.rows,
            row_count=len(self.rows),
            notation=notation,
            counters={name: n for name, n in asdict(self.statistics).items() if name not in _COSTS},
        )

    def _columns(self) -> Columns:
        rows = self._values()
        return {name: [row[at] for row in rows] for at, name in enumerate(self.columns)}

    def _values(self) -> Iterable[Any]:
        return self.rows

    def value(self) -> Any:
        """Return the single value of a result such as ``RETURN count(*)``.

        Raises ValueError unless there is exactly one row and one column.
        """
        if len(self.rows) != 1 or len(self.columns) != 1:
            raise ValueError(f"there are {len(self.rows)} rows of {len(self.columns)} columns")
        return self.rows[0][0]


def _with_decoded_rows(fields: dict[str, Any], rows: list[list[Any]]) -> Table:
    """Decoding a row again would take a map with the key ``/`` for a typed value."""
    force_setattr(table := Table(**fields), "rows", rows)
    return table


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
    return value_from_json(value)


def parameters_to_json(parameters: Mapping[str, Any] | None) -> dict[str, Any]:
    """Encode a statement's parameters. A TypeError or ValueError names the one at fault."""
    encoded = {}
    for name, value in named_values(parameters).items():
        try:
            encoded[name] = parameter_to_json(value)
        except (TypeError, ValueError) as error:
            kind = TypeError if isinstance(error, TypeError) else ValueError
            raise kind(f"parameters.{name}: {error}") from error
    return encoded


def parameter_to_json(value: Any) -> Any:
    """Encode maps and non-finite floats. Other values are left to ``to_json``."""
    if value is None or type(value) in (str, int, bool):
        return value
    if isinstance(value, float) and not isfinite(value):
        return spell_non_finite(value)
    if isinstance(value, tuple):
        value = from_tuples(value)
    if isinstance(value, list | tuple):
        if {float}.issuperset(map(type, value)) and all(map(isfinite, value)):
            return list(value)
        return [parameter_to_json(item) for item in value]
    if isinstance(value, Mapping):
        entries = {key: parameter_to_json(item) for key, item in value.items()}
        return {"/": {"map": entries}} if entries.keys() == {"/"} else entries
    if type(value) is float or is_float_array(value):
        return value
    if (converted := to_python(value)) is not value:
        return parameter_to_json(converted)
    if not isinstance(value, Temporal | Native | bytes):
        to_json(value)  # refuses an unsupported type while the parameter's name is known
    return value
