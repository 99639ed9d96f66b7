"""What files are read as: rows, each with the line where it begins, and sheets of many."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, repeat
from typing import Any, Final, NamedTuple

import msgspec

__all__ = ["BadRow", "ColumnBatch", "EdgeRow", "Key", "Names", "NodeRow", "Row", "Rows"]

Key = tuple[str, str]
"""What a row calls a node: a space, and a name in it."""

_SPARSE: Final = 8
"""Rows whose sheet would have so many fields for each value are none."""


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
    """What the row calls its node, where that much can be read."""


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
    """Rows of nodes, or of edges, by columns. Who can work on these needs no object for each row;
    for all others it is a sequence of rows."""

    lines: Sequence[int]
    named: tuple[Names, ...]
    """Of edges their two ends; of nodes their own names, or nothing."""
    labels: Sequence[Any]
    """Of each edge a text, of each node a tuple of them."""
    properties: dict[str, Sequence[Any]]
    """None where a row has no value."""
    keeps_null: bool = False
    """Whether its rows say that."""

    @staticmethod
    def of(rows: list[Row]) -> ColumnBatch | None:
        """None unless they are alike."""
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

    def __iter__(self) -> Iterator[Row]:
        properties: list[dict[str, Any]] = [{} for _ in self.lines]
        for name, values in self.properties.items():
            for found, value in zip(properties, values, strict=True):
                if value is not None or self.keeps_null:
                    found[name] = value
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
