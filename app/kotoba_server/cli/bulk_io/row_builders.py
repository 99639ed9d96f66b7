"""Row builders: convert the cells of a table, or JSON objects, to nodes and edges."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from kotoba_server.cli.bulk_io.columns import BadValue, Column, Role, value_of, values_of
from kotoba_server.cli.bulk_io.formats.content import BadSource, Cells
from kotoba_server.cli.bulk_io.headers import HEADER_OF, column_of
from kotoba_server.cli.bulk_io.rows import (
    BadRow,
    ColumnBatch,
    EdgeRow,
    Key,
    Names,
    NodeRow,
    Row,
    Rows,
)

if TYPE_CHECKING:
    from kotoba_server.cli.bulk_io.sources import Source

__all__ = ["DocumentRows", "TableRows"]


class TableRows:
    """Builds rows from cells in the order of ``columns``."""

    def __init__(self, source: Source, columns: Sequence[Column], *, is_text: bool) -> None:
        self._source = source
        self._columns = columns
        self._is_text = is_text
        self._places = {column.role: place for place, column in enumerate(columns)}

    def rows(self, cells: Cells) -> Rows:
        """Convert by column, in a sixth of the time, if every row is valid and has its names."""
        if len(cells.lines) > 1:
            try:
                return self._column_batch(cells.lines, cells.columns)
            except BadValue:
                pass
        return [
            _assemble(self._source, line, zip(self._columns, fields, strict=True))
            for line, fields in zip(cells.lines, zip(*cells.columns, strict=True), strict=True)
        ]

    def _column_batch(self, lines: Sequence[int], texts: Sequence[Sequence[Any]]) -> ColumnBatch:
        source, columns = self._source, self._columns
        places = [self._places[role] for role in ("id", "start", "end") if role in self._places]
        named = tuple(Names(columns[place].space, self._names(texts[place])) for place in places)
        properties = {
            column.name: values_of(column, own, source.list_delimiter)
            if self._is_text
            else [value_of(column, cell, source.list_delimiter) for cell in own]
            for column, own in zip(columns, texts, strict=True)
            if column.name is not None and column.role != "ignore"
        }
        return ColumnBatch(lines, named, self._labels(texts), properties, source.empty_is_null)

    def _names(self, cells: Sequence[Any]) -> Sequence[str]:
        names = cells if self._is_text else list(map(_name, cells))
        if not all(names):
            raise BadValue("empty")
        return names

    def _labels(self, texts: Sequence[Sequence[Any]]) -> Sequence[Any]:
        source, count = self._source, len(texts[0])
        if source.kind == "edges":
            place = self._places.get("type")
            return source.labels[:1] * count if place is None else self._names(texts[place])
        labels = [source.labels] * count
        for column, own in zip(self._columns, texts, strict=True):
            if column.role == "label":
                more = [_labels(text, source.list_delimiter) if text else () for text in own]
                labels = [(*before, *added) for before, added in zip(labels, more, strict=True)]
        return labels


class DocumentRows:
    """Builds rows from JSON objects: exported entities, or flat objects whose keys are columns."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._known: dict[str, Column] = {}

    def row(self, line: int, document: Any) -> Row:
        if isinstance(document, BadRow):
            return document
        if not isinstance(document, dict):
            return BadRow(line, "not an object")
        if isinstance(document.get("properties"), dict) and "/" not in document["properties"]:
            return self._entity(line, document)
        try:
            fields = [(self._of(name), value) for name, value in document.items()]
        except BadSource as error:
            return BadRow(line, str(error))
        return _assemble(self._source, line, fields)

    def _of(self, name: str) -> Column:
        column = self._known.get(name)
        if column is None:
            column = column_of(self._source, name)
            if len(self._known) < _KNOWN_MAX:
                self._known[name] = column
        return column

    def _entity(self, line: int, document: dict[str, Any]) -> Row:
        properties = document["properties"]
        if self._source.kind == "nodes":
            cid = document.get("cid")
            key = None if cid is None else ("", str(cid))
            labels = document.get("labels", [])
            if not isinstance(labels, list):
                return BadRow(line, "labels are not a list", key)
            return NodeRow(line, key, [*self._source.labels, *labels], properties)
        source, target = document.get("source_cid"), document.get("target_cid")
        label = document.get("label") or next(iter(self._source.labels), None)
        if not isinstance(source, str) or not isinstance(target, str) or not label:
            return BadRow(line, "an edge needs label, source_cid and target_cid")
        return EdgeRow(line, ("", source), ("", target), label, properties)


_KNOWN_MAX: Final = 10_000
"""Maximum NDJSON keys whose parsed columns are cached."""


def _assemble(source: Source, line: int, fields: Any) -> Row:
    """Build a row from pairs of column and field."""
    labels: list[str] = list(source.labels) if source.kind == "nodes" else []
    properties: dict[str, Any] = {}
    names: dict[Role, Key] = {}
    why: str | None = None
    for column, field_ in fields:
        role = column.role
        try:
            if column.name is not None and role != "ignore":
                value = value_of(column, field_, source.list_delimiter)
                if value is not None or source.empty_is_null:
                    if column.name in properties:
                        raise BadValue("two columns are this property")
                    properties[column.name] = value
            if role in ("property", "ignore") or field_ in (None, "", []):
                continue
            if role == "label":
                labels += _labels(field_, source.list_delimiter)
            else:
                if role in names:
                    raise BadValue(f"another column is {HEADER_OF[role]} too")
                names[role] = (column.space, _name(field_))
        except BadValue as error:
            why = why or f"{column.name or HEADER_OF[role]}: {error}"
    if source.kind == "nodes":
        key = names.get("id")
        return BadRow(line, why, key) if why else NodeRow(line, key, labels, properties)
    if why:
        return BadRow(line, why)
    for role in _ENDS_OF_EDGES:
        if role not in names:
            return BadRow(line, f"{HEADER_OF[role]} is empty")
    label = names["type"][1] if "type" in names else next(iter(source.labels), "")
    if not label:
        return BadRow(line, ":TYPE is empty")
    return EdgeRow(line, names["start"], names["end"], label, properties)


_ENDS_OF_EDGES: Final[tuple[Role, ...]] = ("start", "end")


def _labels(field_: Any, list_delimiter: str) -> list[str]:
    labels = field_.split(list_delimiter) if isinstance(field_, str) else field_
    if not isinstance(labels, list) or not all(isinstance(label, str) for label in labels):
        raise BadValue("neither a string nor a list of strings")
    return labels


def _name(field_: Any) -> str:
    """Convert a field to a node name or an edge label. Node names are often numbers."""
    if isinstance(field_, bool) or not isinstance(field_, (str, int, float)):
        raise BadValue("neither a string nor a number")
    return str(int(field_) if isinstance(field_, float) and field_.is_integer() else field_)
