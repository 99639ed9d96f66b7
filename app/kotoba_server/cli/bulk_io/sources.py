"""CSV and NDJSON readers for the importer; each row carries its line number.

Memory is bounded by the longest row. An unreadable row becomes a :class:`BadRow`, and reading
continues.
"""

from __future__ import annotations

import asyncio
import csv
import io
from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, Literal

import orjson

from cluster_core.csv_input.errors import BadRecord, Unreadable
from cluster_core.csv_input.lines import NO_UTF8, ROW_BYTES_MAX, Lines
from cluster_core.csv_input.records import Records
from cluster_core.csv_input.unpacking import unpacked
from kotoba_server.cli.bulk_io.columns import (
    BadColumn,
    BadValue,
    Column,
    Role,
    name_in,
    parse_column,
    value_of,
    values_of,
)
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
from kotoba_server.cli.connection.json_input import BadJson, read_json

__all__ = ["ROW_BYTES_MAX", "BadSource", "Format", "Kind", "Reading", "Source", "guess_format"]

Kind = Literal["nodes", "edges"]
Format = Literal["csv", "ndjson"]

_PIECE_BYTES: Final = 1 << 20
"""Bytes hashed at a time, about a millisecond of work."""
_AHEAD_BYTES: Final = 16 << 10
"""Bytes of lines that are parsed together."""
_SUFFIXES: Final[dict[str, tuple[Format, str]]] = {
    ".csv": ("csv", ","),
    ".tsv": ("csv", "\t"),
    ".ndjson": ("ndjson", ""),
    ".jsonl": ("ndjson", ""),
}


class BadSource(Exception):
    """A file is unreadable as a whole, or its header is invalid."""


_Batch = tuple[Rows, list[int]]
"""Rows that were parsed together, and the byte offset at the end of each."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """An input file and its read options.

    ``labels`` apply to every node, or to every edge without its own. ``columns`` override the
    header.
    """

    path: Path
    kind: Kind
    format: Format
    labels: tuple[str, ...] = ()
    header: str | None = None
    """The header of a CSV file that has none."""
    columns: Mapping[str, str] = field(default_factory=dict)
    delimiter: str = ","
    list_delimiter: str = ";"
    empty_is_null: bool = False
    """If true, an empty field removes the property from an existing entity."""

    @property
    def size(self) -> int:
        return self.path.stat().st_size

    @property
    def stamp(self) -> tuple[int, int, int]:
        """A value that changes when the file is written or replaced."""
        found = self.path.stat()
        return found.st_ino, found.st_size, found.st_mtime_ns

    async def identity(self, advanced: Callable[[int], None]) -> bytes:
        """Hash the file and its options, calling ``advanced`` with the size of each piece.

        The whole file is read, because an edit may keep its length. Hashing takes a hundredth of
        the time of parsing (500 MB/s against 3 to 6), so it hardly delays a resumed import.
        """
        options = (
            self.kind,
            self.format,
            list(self.labels),
            self.header,
            sorted(self.columns.items()),
            self.delimiter,
            self.list_delimiter,
        )
        hashing = sha256(orjson.dumps(options))
        with self.path.open("rb") as stream:
            while piece := stream.read(_PIECE_BYTES):
                hashing.update(piece)
                advanced(len(piece))
                await asyncio.sleep(0)  # Lets Ctrl-C through between pieces.
        return hashing.digest()

    def rows(self) -> Reading:
        """Open the file and read its rows from the beginning."""
        return Reading(self)

    def check_header(self) -> None:
        """Raise BadSource if reading would fail at the start of the file."""
        with closing(self.rows()) as reading:
            next(iter(reading), None)


def guess_format(path: Path) -> tuple[Format, str] | None:
    """Return the format and delimiter for the file's suffix, ignoring ``.gz``."""
    suffixes = [suffix.lower() for suffix in path.suffixes if suffix.lower() != ".gz"]
    return _SUFFIXES.get(suffixes[-1]) if suffixes else None


class Reading:
    """An iterator over the rows of a source that tracks its position."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._raw = io.BufferedReader(io.FileIO(source.path), _AHEAD_BYTES)
        self._batches = self._read()

    def __iter__(self) -> Iterator[Row]:
        return (row for rows, _ in self._batches for row in rows)

    def chunks(self, rows_max: int, bytes_max: int) -> Iterator[list[Rows]]:
        """Yield chunks that end with the row that reaches a bound.

        They are the same in every attempt, regardless of buffering.
        """
        chunk: list[Rows] = []
        room, full_at = rows_max, bytes_max
        for rows, ends in self._batches:
            begin = 0
            while begin < len(rows):
                end = min(begin + room, bisect_left(ends, full_at, begin) + 1, len(rows))
                _extend(chunk, rows[begin:end])
                room, begin = room - (end - begin), end
                if not room or ends[end - 1] >= full_at:
                    yield chunk
                    chunk, room, full_at = [], rows_max, ends[end - 1] + bytes_max
        if chunk:
            yield chunk

    def close(self) -> None:
        self._raw.close()

    @property
    def position(self) -> int:
        """The approximate offset in the file, in compressed bytes if it is compressed."""
        return self._raw.tell()

    def _read(self) -> Iterator[_Batch]:
        try:
            self._lines = Lines(unpacked(self._raw, refuse_bombs=False))
            yield from self._csv() if self._source.format == "csv" else self._ndjson()
        except Unreadable as error:
            raise BadSource(f"{self._source.path}: {error}") from None

    def _one(self, row: Row) -> _Batch:
        return [row], [self._lines.offset]

    # CSV

    def _csv(self) -> Iterator[_Batch]:
        source = self._source
        records = Records(self._lines, source.delimiter)
        build = _RowBuilder(source, _csv_columns(source, self._csv_header(records)))
        singly_until = 1  # the first line may begin with a byte order mark
        while True:
            line = self._lines.number + 1
            if line > singly_until and (ahead := self._lines.ahead(_AHEAD_BYTES)):
                if rows := build.by_columns(line, ahead):
                    yield rows, self._lines.passed(ahead)
                    continue
                singly_until = line + len(ahead)
            try:
                fields = records.read()
            except BadRecord as error:
                yield self._one(BadRow(line, str(error)))
                continue
            if fields is None:
                return
            if fields:
                yield self._one(build.row(line, fields))

    def _csv_header(self, records: Records) -> list[str]:
        if self._source.header is not None:
            return next(csv.reader([self._source.header], delimiter=self._source.delimiter))
        try:
            header = records.read()
        except BadRecord as error:
            raise BadSource(f"{self._source.path} has no header: line 1: {error}") from None
        if header is None:
            raise BadSource(f"{self._source.path} has no header")
        return header

    # NDJSON

    def _ndjson(self) -> Iterator[_Batch]:
        build = _DocumentRows(self._source)
        for text in self._lines:
            line = self._lines.number
            if self._lines.had_invalid_utf8():
                yield self._one(BadRow(line, NO_UTF8))
            elif text.strip():
                try:
                    document = read_json(text)
                except BadJson as error:
                    yield self._one(BadRow(line, str(error)))
                    continue
                yield self._one(build.row(line, document))


def _extend(chunk: list[Rows], more: Rows) -> None:
    if chunk and isinstance(last := chunk[-1], list) and isinstance(more, list):
        last += more
    else:
        chunk.append(more)


def _csv_columns(source: Source, header: Sequence[str]) -> list[Column]:
    if len(header) == 1 and not source.columns:
        _check_delimiter(source, header[0])
    columns = [_column(source, text) for text in header]
    # CSV has no types, so a column without a declared type is a string.
    columns = [
        replace(one, kind="string") if one.name is not None and one.kind is None else one
        for one in columns
    ]
    _check_columns(source, columns)
    return columns


def _check_delimiter(source: Source, only_column: str) -> None:
    """Detect a wrong delimiter: many spreadsheets write ``.csv`` with semicolons."""
    for other, typed in ((";", "';'"), ("\t", "tab")):
        if other in only_column:
            raise BadSource(
                f"{source.path}: its only column is {only_column[:40]!r}; use --delimiter {typed}"
            )


def _column(source: Source, text: str) -> Column:
    """Parse a column from its ``--map`` entry, or else from the header."""
    mapped = source.columns.get(text.strip())
    if mapped is None:
        name = name_in(text)
        mapped = source.columns.get(name) if name else None
    try:
        return parse_column(text if mapped is None else mapped)
    except BadColumn as error:
        raise BadSource(f"{source.path}: {error}") from None


_BELONGS: Final[dict[Kind, frozenset[Role]]] = {
    "nodes": frozenset({"property", "id", "label", "ignore"}),
    "edges": frozenset({"property", "start", "end", "type", "ignore"}),
}
_HEADER_OF: Final[dict[Role, str]] = {
    "id": ":ID",
    "label": ":LABEL",
    "start": ":START_ID",
    "end": ":END_ID",
    "type": ":TYPE",
}
_HOW_TO_MAP: Final = (
    "; say which columns are the ends, and which one of the nodes they name, for example "
    "--map from=:START_ID --map to=:END_ID --map name=name:ID"
)


def _check_columns(source: Source, columns: Sequence[Column]) -> None:
    roles = [column.role for column in columns]
    for role, name in _HEADER_OF.items():
        if role in roles and role not in _BELONGS[source.kind]:
            raise BadSource(f"{source.path}: {name} does not belong in a file of {source.kind}")
        if roles.count(role) > 1 and role != "label":
            raise BadSource(f"{source.path}: {name} occurs more than once in the header")
    if source.kind == "edges":
        missing = [_HEADER_OF[role] for role in ("start", "end") if role not in roles]
        advice = _HOW_TO_MAP if missing else ""
        if "type" not in roles and not source.labels:
            missing.append(":TYPE (or --edges LABEL=FILE)")
        if missing:
            raise BadSource(f"{source.path}: the header has no {', no '.join(missing)}{advice}")
    names = [column.name for column in columns if column.name is not None]
    for name in names:
        if names.count(name) > 1:
            raise BadSource(f"{source.path}: two columns are the property {name!r}")


_NAMING: Final[frozenset[Role]] = frozenset({"id", "start", "end", "type"})


class _RowBuilder:
    """Builds rows from CSV fields in the order of ``columns``."""

    def __init__(self, source: Source, columns: Sequence[Column]) -> None:
        self._source = source
        self._columns = columns
        self._places = {column.role: place for place, column in enumerate(columns)}

    def row(self, line: int, fields: Sequence[str]) -> Row:
        columns = self._columns
        if len(fields) != len(columns):
            return BadRow(line, f"has {len(fields)} fields, the header has {len(columns)}")
        return _assemble(self._source, line, zip(columns, fields, strict=True))

    def by_columns(self, first: int, lines: list[bytes]) -> ColumnBatch | None:
        """Parse lines by column, with the result of :meth:`row` in a sixth of the time.

        Returns None unless every line is a complete, valid row with all its names.
        """
        try:
            reader = csv.reader(
                map(bytes.decode, lines), delimiter=self._source.delimiter, strict=True
            )
            texts = list(zip(*reader, strict=True))
            if len(texts) != len(self._columns) or len(texts[0]) != len(lines):
                return None
            if not all(all(texts[self._places[role]]) for role in _NAMING & self._places.keys()):
                return None
            return self._column_batch(range(first, first + len(lines)), texts)
        except (csv.Error, ValueError, BadValue):
            return None

    def _column_batch(self, lines: range, texts: list[tuple[str, ...]]) -> ColumnBatch:
        source, columns = self._source, self._columns
        places = [self._places[role] for role in ("id", "start", "end") if role in self._places]
        named = tuple(Names(columns[place].space, texts[place]) for place in places)
        properties = {
            column.name: values_of(column, own, source.list_delimiter)
            for column, own in zip(columns, texts, strict=True)
            if column.name is not None and column.role != "ignore"
        }
        return ColumnBatch(lines, named, self._labels(texts), properties, source.empty_is_null)

    def _labels(self, texts: list[tuple[str, ...]]) -> Sequence[Any]:
        source, count = self._source, len(texts[0])
        if source.kind == "edges":
            place = self._places.get("type")
            return source.labels[:1] * count if place is None else texts[place]
        labels = [source.labels] * count
        for column, own in zip(self._columns, texts, strict=True):
            if column.role == "label":
                more = [text.split(source.list_delimiter) if text else () for text in own]
                labels = [(*before, *added) for before, added in zip(labels, more, strict=True)]
        return labels


class _DocumentRows:
    """Builds rows from JSON objects: exported entities, or flat objects whose keys are columns."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._known: dict[str, Column] = {}

    def row(self, line: int, document: Any) -> Row:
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
            column = _column(self._source, name)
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
                    raise BadValue(f"another column is {_HEADER_OF[role]} too")
                names[role] = (column.space, _name(field_))
        except BadValue as error:
            why = why or f"{column.name or _HEADER_OF[role]}: {error}"
    if source.kind == "nodes":
        key = names.get("id")
        return BadRow(line, why, key) if why else NodeRow(line, key, labels, properties)
    if why:
        return BadRow(line, why)
    for role in _ENDS_OF_EDGES:
        if role not in names:
            return BadRow(line, f"{_HEADER_OF[role]} is empty")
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
    return str(field_)
