"""Samples: the columns of a file and their first cells, from which the import is planned."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from typing import Any, Final

from kotoba_server.importer.model.content import Cells, Documents, Graph, Table
from kotoba_server.importer.model.headers import declared_ids, position_key
from kotoba_server.importer.model.row_builders import flat_fields
from kotoba_server.importer.model.rows import BadRow
from kotoba_server.importer.model.sources import Source
from kotoba_server.importer.reading import Reading, content_of

__all__ = ["Field", "Sample", "cell_batches", "cells_of", "field_names", "sample_of"]

_ROWS: Final = 5_000
_BYTES: Final = 256 << 10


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


def sample_of(source: Source) -> Sample:
    """Raises BadSource."""
    with content_of(source) as content:
        if isinstance(content, Table):
            return _table_sample(content)
        if isinstance(content, Documents):
            return Sample(_document_fields(source, content), content.notes)
        return Sample([], content.notes)


def field_names(source: Source) -> Iterator[str]:
    """Yield the header's fields and their positions, or the keys of all objects or entities."""
    with content_of(source) as content:
        if isinstance(content, Table):
            yield from content.header
            yield from map(position_key, range(len(content.header)))
        elif isinstance(content, Documents):
            for document in content.documents:
                yield from flat_fields(source, document.value)
    if isinstance(content, Graph):
        yield "id"
        # Only the choice of the id remains. A label lets untyped edges be read.
        ids = {key: f"{key}:ID" if is_id else key for key, is_id in declared_ids(source).items()}
        unmapped = replace(source, columns=ids, labels=("_",))
        with closing(Reading(unmapped)) as reading:
            for row in reading:
                yield from () if isinstance(row, BadRow) else row.properties


def cells_of(source: Source, key: str) -> Iterator[Any]:
    """Yield the cells of all rows in the field with this key."""
    with content_of(source) as content:
        if isinstance(content, Table):
            place = list(map(position_key, range(len(content.header)))).index(key)
            for batch in cell_batches(content):
                yield from batch.columns[place]
        elif isinstance(content, Documents):
            yield from (flat_fields(source, one.value).get(key) for one in content.documents)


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
    return Sample(fields, table.notes, table.is_text, lines)


def _document_fields(source: Source, content: Documents) -> list[Field]:
    fields: dict[str, Field] = {}
    for count, (_, value, end) in enumerate(content.documents):
        for name, cell in flat_fields(source, value).items():
            fields.setdefault(name, Field(name, name)).cells.append(cell)
        if count >= _ROWS or end >= _BYTES:
            break
    return list(fields.values())
