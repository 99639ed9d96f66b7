"""Row types of the importer: single rows with their line numbers, and column batches."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, repeat
from typing import Any, Final, NamedTuple

import msgspec

__all__ = ["BadRow", "ColumnBatch", "EdgeRow", "Key", "Names", "NodeRow", "Row", "Rows"]

Key = tuple[str, str]
"""A node's name in the input files: an ID space and a name within it."""

_SPARSE: Final = 8
"""Rows with more than this many cells per value are too sparse for a column batch."""


class NodeRow(msgspec.Struct, frozen=True, gc=False):
    line: int
    key: Key | None
    labels: list[str]
    properties: dict[str, Any]


class EdgeRow(msgspec.Struct, frozen=True, gc=False):
    line: int
    source: Key
    target: Key
    label: str
    properties: dict[str, Any]


class BadRow(msgspec.Struct, frozen=True):
    line: int
    why: str
    key: Key | None = None
    """The node's name, if that much of the row is readable."""
    is_layout: bool = False
    """True if it is well-formed, but seems to be a comment, units or a footer. It is listed in case
    it is data, and changes no request of its chunk."""


Row = NodeRow | EdgeRow | BadRow


class Names(NamedTuple):
    """A column of keys."""

    space: str
    names: Sequence[str]

    @property
    def keys(self) -> Iterator[Key]:
        return zip(repeat(self.space), self.names)


@dataclass(frozen=True, slots=True)
class ColumnBatch:
    """Rows of nodes or of edges, stored by column.

    Columnar consumers need no object per row; others iterate over it as rows.
    """

    lines: Sequence[int]
    named: tuple[Names, ...]
    """The two ends of edges; or the names of nodes, if they have any."""
    labels: Sequence[Any]
    """A string for each edge, or a tuple of strings for each node."""
    properties: dict[str, Sequence[Any]]
    """None where a row has no value."""
    keeps_null: bool = False
    """If true, rows keep None as a property value."""

    @staticmethod
    def of(rows: list[Row]) -> ColumnBatch | None:
        """Convert rows to a batch; return None unless they are uniform."""
        edges = [row for row in rows if type(row) is EdgeRow]
        nodes = [row for row in rows if type(row) is NodeRow]
        if len(rows) not in (len(edges), len(nodes)):
            return None
        properties = _by_columns([row.properties for row in edges or nodes])
        if properties is None:
            return None
        labels: list[Any]
        if edges:
            keys = [[row.source for row in edges], [row.target for row in edges]]
            labels = texts = [row.label for row in edges]
        else:
            own = [row.key for row in nodes if row.key is not None]
            keys = [own] if own else []
            labels = [tuple(row.labels) for row in nodes]
            texts = list(chain(*labels))
        named = tuple(map(_in_first_space, keys))
        if any(len(one.names) < len(rows) for one in named) or set(map(type, texts)) - {str}:
            return None
        return ColumnBatch([row.line for row in rows], named, labels, properties)

    @property
    def has_edges(self) -> bool:
        return len(self.named) == 2

    def __len__(self) -> int:
        return len(self.lines)

    def __getitem__(self, some: slice) -> ColumnBatch:
        named = tuple(Names(space, names[some]) for space, names in self.named)
        properties = {name: values[some] for name, values in self.properties.items()}
        return ColumnBatch(self.lines[some], named, self.labels[some], properties, self.keeps_null)

    def properties_by_row(self) -> list[dict[str, Any]]:
        properties: list[dict[str, Any]] = [{} for _ in self.lines]
        for name, values in self.properties.items():
            for found, value in zip(properties, values, strict=True):
                if value is not None or self.keeps_null:
                    found[name] = value
        return properties

    def __iter__(self) -> Iterator[Row]:
        properties = self.properties_by_row()
        keys = [names.keys for names in self.named]
        if self.has_edges:
            return map(EdgeRow, self.lines, keys[0], keys[1], self.labels, properties)
        own = keys[0] if keys else repeat(None)
        return map(NodeRow, self.lines, own, map(list, self.labels), properties)


Rows = ColumnBatch | list[Row]


def _by_columns(properties: list[dict[str, Any]]) -> dict[str, Sequence[Any]] | None:
    names = dict.fromkeys(chain(*properties))
    if len(names) * len(properties) > _SPARSE * sum(map(len, properties)):
        return None
    return {name: list(map(dict.get, properties, repeat(name))) for name in names}


def _in_first_space(keys: list[Key]) -> Names:
    first = keys[0][0]
    return Names(first, [name for space, name in keys if space == first])
