"""Samples: the columns of a file and their first cells, from which the import is planned."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Any, Final

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.model.columns import Column, parse_column
from kotoba_server.importer.model.content import Cells, Documents, Graph, Table
from kotoba_server.importer.model.headers import column_of, position_key
from kotoba_server.importer.model.row_builders import flat_fields, nested_properties
from kotoba_server.importer.model.rows import BadRow, NodeRow
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.reading import content_of

__all__ = [
    "Field",
    "Sample",
    "cell_batches",
    "cells_of",
    "column_batches",
    "field_names",
    "labels_of",
    "named_columns",
    "plain_properties",
    "sample_of",
    "sampled_columns",
]

_ROWS: Final = 5_000
_BYTES: Final = 256 << 10
_GRAPH_ROWS: Final = 200


@dataclass(slots=True)
class Field:
    """A column of a table, or a key of JSON objects."""

    key: str
    """Its key in ``Source.implied``: a column's position, or the JSON key."""
    text: str
    """Its text in the header."""
    cells: list[Any] = field(default_factory=list)


@dataclass(slots=True)
class Sample:
    """The start of a file. Formats that yield finished nodes and edges have no fields."""

    fields: list[Field]
    notes: Sequence[str]
    is_text: bool = False
    lines: Sequence[int] = ()
    """The line of each row of a table."""
    objects: int = 0
    """The number of JSON objects that gave the fields."""
    properties: Sequence[Field] = ()
    """The properties of finished nodes and edges that no mapping has touched."""
    has_labels: bool = False
    """True if some finished node has a label."""
    delimiter: str = ""


def sample_of(source: Source) -> Sample:
    """Raises BadSource."""
    with content_of(source) as content:
        if isinstance(content, Table):
            return _table_sample(content)
        if isinstance(content, Documents):
            return _document_sample(source, content)
        return _graph_sample(source, content)


def field_names(source: Source) -> Iterator[str]:
    """Yield the header's fields and their positions, or the keys of all objects or entities."""
    with content_of(source) as content:
        if isinstance(content, Table):
            yield from content.header
            yield from map(position_key, range(len(content.header)))
        elif isinstance(content, Documents):
            for document in content.documents:
                yield from flat_fields(source, document.value)
                yield from nested_properties(document.value)
        else:
            yield "id"
            yield from _property_names(source) if content.keys is None else content.keys


def _property_names(source: Source) -> Iterator[str]:
    """Read a graph without its mappings. A label lets untyped edges be read."""
    with content_of(replace(source, columns={}, labels=("_",))) as content:
        assert isinstance(content, Graph)
        for row in (row for batch in content.batches for row in batch.rows):
            yield from () if isinstance(row, BadRow) else row.properties


def sampled_columns(source: Source, sample: Sample) -> Iterator[tuple[Field, Column]]:
    """Yield each sampled field that has a valid column, in any format."""
    yield from ((one, Column("property", one.text)) for one in sample.properties)
    for one in sample.fields:
        with suppress(BadSource):  # Reading reports it.
            yield one, column_of(source, one.text, one.key)


def plain_properties(source: Source, sample: Sample) -> Iterator[tuple[Field, Column]]:
    """Yield the sampled fields that are stored as properties, in any format."""
    return (pair for pair in sampled_columns(source, sample) if pair[1].role == "property")


def named_columns(source: Source, sample: Sample) -> Iterator[tuple[Field, Column]]:
    """Like :func:`plain_properties`, with the ID if it is a property too."""
    pairs = sampled_columns(source, sample)
    return (pair for pair in pairs if pair[1].name and pair[1].role in ("property", "id"))


def labels_of(source: Source, sample: Sample) -> frozenset[str]:
    """Return the labels or types that the command and the file's columns give, or else ""."""
    labels = set(source.labels)
    for one, column in sampled_columns(source, sample):
        labels.add(column.label)
        if column.role in ("label", "type"):
            texts = {cell for cell in cells_of(source, one.key) if isinstance(cell, str)}
            for text in texts:
                labels.update(
                    text.split(source.list_delimiter) if column.role == "label" else [text]
                )
    return frozenset(filter(None, map(str.strip, labels))) or frozenset({""})


def cells_of(source: Source, key: str) -> Iterator[Any]:
    """Yield the cells of all rows in the field with this key."""
    for batch in column_batches(source, [key]):
        yield from batch[key]


def column_batches(source: Source, keys: Collection[str]) -> Iterator[dict[str, Sequence[Any]]]:
    """Yield the cells of several fields by key, for some rows at a time, in one pass."""
    with content_of(source) as content:
        if isinstance(content, Table):
            places = {position_key(place): place for place in range(len(content.header))}
            for batch in cell_batches(content):
                yield {key: batch.columns[places[key]] for key in keys}
        elif isinstance(content, Documents):
            for fields in (flat_fields(source, one.value) for one in content.documents):
                yield {key: [fields.get(key)] for key in keys}


def cell_batches(table: Table) -> Iterator[Cells]:
    """Yield the readable rows of a table."""
    return (batch for batch in table.batches if isinstance(batch, Cells))


def _table_sample(table: Table) -> Sample:
    fields = [Field(position_key(place), text) for place, text in enumerate(table.header)]
    lines: list[int] = []
    rows = 0
    for batch in table.batches:
        if isinstance(batch, Cells):
            lines += batch.lines
            for one, cells in zip(fields, batch.columns, strict=True):
                one.cells += cells
        rows += len(batch.ends)
        if rows >= _ROWS or (batch.ends and batch.ends[-1] >= _BYTES):
            break
    return Sample(fields, table.notes, table.is_text, lines, delimiter=table.delimiter)


def _graph_sample(source: Source, graph: Graph) -> Sample:
    mapped = {parse_column(spec).name for spec in source.columns.values()}
    fields: dict[str, Field] = {}
    has_labels = False
    with suppress(Unreadable):  # Reading reports it.
        for row in islice((row for batch in graph.batches for row in batch.rows), _GRAPH_ROWS):
            has_labels |= isinstance(row, NodeRow) and bool(row.labels)
            for name, cell in () if isinstance(row, BadRow) else row.properties.items():
                fields.setdefault(name, Field(name, name)).cells.append(cell)
    properties = [one for one in fields.values() if one.key not in mapped]
    return Sample([], graph.notes, properties=properties, has_labels=has_labels)


def _document_sample(source: Source, content: Documents) -> Sample:
    fields: dict[str, Field] = {}
    objects = 0
    for count, (_, value, end) in enumerate(content.documents):
        objects += isinstance(value, dict)
        for name, cell in flat_fields(source, value).items():
            fields.setdefault(name, Field(name, name)).cells.append(cell)
        if count >= _ROWS or end >= _BYTES:
            break
    return Sample(list(fields.values()), content.notes, objects=objects)
