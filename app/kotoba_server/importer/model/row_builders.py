"""Row builders: convert the cells of a table, or JSON objects, to nodes and edges."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from kotoba_server.importer.model.columns import (
    BadValue,
    Column,
    Role,
    name_in,
    value_of,
    values_of,
)
from kotoba_server.importer.model.content import Cells
from kotoba_server.importer.model.headers import HEADER_OF, column_of
from kotoba_server.importer.model.nested_values import is_nested
from kotoba_server.importer.model.rows import (
    BadRow,
    ColumnBatch,
    EdgeRow,
    Key,
    Names,
    NodeRow,
    Row,
    Rows,
)
from kotoba_server.importer.model.sources import BadSource, Source

__all__ = ["DocumentRows", "TableRows", "checked_for_nesting", "flat_fields", "nested_properties"]

_NO_NAME: Final = "has a value in a column without a name"
_CONTAINERS: Final = frozenset({dict, list})


class TableRows:
    """Builds rows from cells in the order of ``columns``."""

    def __init__(self, source: Source, columns: Sequence[Column], *, is_text: bool) -> None:
        added = (column.label for column in columns if column.label not in ("", *source.labels))
        self._source = replace(source, labels=(*source.labels, *added))
        self._columns = columns
        self._is_text = is_text
        self._places: dict[Role, list[int]] = {}
        for place, column in enumerate(columns):
            self._places.setdefault(column.role, []).append(place)

    def rows(self, cells: Cells) -> Rows:
        """Convert by column, in a sixth of the time, if every row is valid and has its names."""
        if len(cells.lines) > 1:
            try:
                return self._column_batch(cells.lines, cells.columns)
            except BadValue:
                pass
        return [
            _assemble(self._source, line, zip(self._columns, fields, strict=True), joins=True)
            for line, fields in zip(cells.lines, zip(*cells.columns, strict=True), strict=True)
        ]

    def _column_batch(self, lines: Sequence[int], texts: Sequence[Sequence[Any]]) -> ColumnBatch:
        source, columns = self._source, self._columns
        if any(any(texts[place]) for place in self._places.get("blank", ())):
            raise BadValue(_NO_NAME)
        places = [self._places[role] for role in ("id", "start", "end") if role in self._places]
        named = tuple(Names(columns[own[0]].space, self._names(texts, own)) for own in places)
        properties = {
            column.name: values_of(column, own, source.list_delimiter)
            if self._is_text
            else [value_of(column, cell, source.list_delimiter) for cell in own]
            for column, own in zip(columns, texts, strict=True)
            if column.name is not None and column.role != "ignore"
        }
        return ColumnBatch(lines, named, self._labels(texts), properties, source.empty_is_null)

    def _names(self, texts: Sequence[Sequence[Any]], places: Sequence[int]) -> Sequence[str]:
        """Return the names in a column. Several columns are concatenated to a composite id."""
        parts = [list(map(str.strip if self._is_text else _name, texts[one])) for one in places]
        if not all(map(all, parts)):
            raise BadValue("empty")
        if prefix := self._columns[places[0]].prefix:
            parts.insert(0, [prefix] * len(parts[0]))
        return parts[0] if len(parts) == 1 else list(map("".join, zip(*parts, strict=True)))

    def _labels(self, texts: Sequence[Sequence[Any]]) -> Sequence[Any]:
        source, count = self._source, len(texts[0])
        if source.kind == "edges":
            places = self._places.get("type")
            return source.labels[:1] * count if places is None else self._names(texts, places)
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
        if exported := self._exported(line, document):
            return exported
        try:
            entries = flat_fields(self._source, document).items()
            fields = [(self._of(name), value) for name, value in entries]
        except BadSource as error:
            return BadRow(line, str(error))
        if _is_entity(document):
            return self._entity(line, document, fields)
        return _assemble(self._source, line, fields)

    def _of(self, name: str) -> Column:
        column = self._known.get(name)
        if column is None:
            column = column_of(self._source, name)
            if len(self._known) < _KNOWN_MAX:
                self._known[name] = column
        return column

    def _exported(self, line: int, document: dict[str, Any]) -> Row | None:
        """Build a row directly if the object is just as an export writes it."""
        source = self._source
        if not document.keys() <= _EXPORTED_KEYS[source.kind] or not _is_entity(document):
            return None
        if source.columns and nested_properties(document):
            return None
        get, properties = document.get, document["properties"]
        if type(cid := get("cid")) is not str:
            return None
        if type(labels := get("labels")) is list:
            return NodeRow(line, ("", cid), [*source.labels, *labels], properties)
        start, end, label = get("source_cid"), get("target_cid"), get("label")
        if type(start) is str and type(end) is str and type(label) is str and label:
            return EdgeRow(line, ("", start), ("", end), label, properties)
        return None

    def _entity(self, line: int, document: dict[str, Any], fields: list[tuple[Column, Any]]) -> Row:
        """Build a row from an object with ``properties``. ``fields`` are the keys beside them."""
        source, properties = self._source, document["properties"]
        if mapped := source.columns.keys() & nested_properties(document):
            fields += ((self._of(name), properties[name]) for name in sorted(mapped))
            properties = {name: value for name, value in properties.items() if name not in mapped}
        roles = {column.role for column, _ in fields}
        for key, column in _ENTITY_COLUMNS[source.kind]:
            if column.role not in roles and document.get(key) is not None:
                fields.append((column, document[key]))
                roles.add(column.role)
        if source.kind == "edges" and not {"start", "end"} <= roles:
            return BadRow(line, "an edge needs label, source_cid and target_cid")
        row = _assemble(source, line, fields)
        if isinstance(row, BadRow):
            return row
        labels = document.get("labels", [])
        key_ = row.key if isinstance(row, NodeRow) else None
        if not isinstance(labels, list):
            return BadRow(line, "labels are not a list", key_)
        for name, value in row.properties.items():
            if properties.get(name, value) != value:
                return BadRow(line, f"{name!r} has one value in properties, another beside", key_)
        row.properties.update(properties)
        if isinstance(row, NodeRow):
            row.labels.extend(labels)
        return row


_ENTITY_COLUMNS: Final = {
    "nodes": (("cid", Column("id")),),
    "edges": (
        ("source_cid", Column("start")),
        ("target_cid", Column("end")),
        ("label", Column("type")),
    ),
}
_NODE_KEYS: Final = frozenset({"properties", "labels", "cid"})
_EDGE_KEYS: Final = frozenset({"properties", "label", "cid", "source_cid", "target_cid"})
_METADATA: Final = frozenset({"version", "created_at", "updated_at"})
"""An export's metadata about the stored entity with that ``cid``."""
_EXPORTED_KEYS: Final = {"nodes": _NODE_KEYS | _METADATA, "edges": _EDGE_KEYS | _METADATA}


def flat_fields(source: Source, document: Any) -> dict[str, Any]:
    """Return the entries of an object that are columns: all but the parts of an exported entity."""
    if not isinstance(document, dict):
        return {}
    if not _is_entity(document):
        is_unwrapped = _is_dump_envelope(document) and "data" not in source.kept_wrappers
        return document["data"] if is_unwrapped else document
    parts = _EDGE_KEYS if "source_cid" in document else _NODE_KEYS
    metadata = _METADATA if "cid" in document else ()
    return {k: value for k, value in document.items() if k not in parts and k not in metadata}


def nested_properties(document: Any) -> list[str]:
    """Return the keys of an entity's ``properties`` that need ``--map``, which skips the others."""
    if not isinstance(document, dict) or not _is_entity(document):
        return []
    return [name for name, value in document["properties"].items() if is_nested(value)]


def checked_for_nesting(source: Source, row: Row) -> Row:
    """Fail a row that has a nested value. An empty object is a missing value."""
    if isinstance(row, BadRow) or _CONTAINERS.isdisjoint(map(type, row.properties.values())):
        return row
    for name, value in list(row.properties.items()):
        if value == {}:
            del row.properties[name]
        elif is_nested(value):
            renamed = (key for key, spec in source.columns.items() if name in (spec, name_in(spec)))
            key = next(renamed, name)
            why = (
                f"{key} is nested, which no property can be; --map '{key}={name}:string' keeps it "
                f"as JSON text, and --map '{key}=:IGNORE' skips it"
            )
            return BadRow(row.line, why, row.key if isinstance(row, NodeRow) else None)
    return row


def _is_dump_envelope(document: dict[str, Any]) -> bool:
    """``arangodump`` may wrap each document or edge in an object with one of these types."""
    return (
        document.get("type") in (2300, 2301)
        and isinstance(data := document.get("data"), dict)
        and "_key" in data
    )


def _is_entity(document: dict[str, Any]) -> bool:
    """A field ``properties`` with the key ``/`` is a typed value, except in an export."""
    properties = document.get("properties")
    if not isinstance(properties, dict):
        return False
    return "/" not in properties or document.keys() >= _NODE_KEYS or document.keys() >= _EDGE_KEYS


_KNOWN_MAX: Final = 10_000
"""Maximum NDJSON keys whose parsed columns are cached."""


def _assemble(source: Source, line: int, fields: Any, *, joins: bool = False) -> Row:
    """Build a row from pairs of column and field. ``joins`` allows composite ids."""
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
            if role == "blank":
                why = why or (_NO_NAME if str(field_).strip() else None)
            elif role == "label":
                labels += _labels(field_, source.list_delimiter)
            else:
                if role in names and not joins:
                    raise BadValue(f"another column is {HEADER_OF[role]} too")
                if name := _name(field_):
                    names[role] = (column.space, names.get(role, ("", column.prefix))[1] + name)
        except BadValue as error:
            why = why or f"{column.name or HEADER_OF[role]}: {error}"
    if source.kind == "nodes":
        key = names.get("id")
        return BadRow(line, why, key) if why else NodeRow(line, key, labels, properties)
    return BadRow(line, why) if why else _edge(source, line, names, properties)


def _edge(source: Source, line: int, names: dict[Role, Key], properties: dict[str, Any]) -> Row:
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
    return list(filter(None, map(str.strip, labels)))


def _name(field_: Any) -> str:
    """Convert a field to a node name or an edge label. Node names are often numbers."""
    if isinstance(field_, bool) or not isinstance(field_, (str, int, float)):
        raise BadValue("neither a string nor a number")
    return str(int(field_) if isinstance(field_, float) and field_.is_integer() else field_).strip()
