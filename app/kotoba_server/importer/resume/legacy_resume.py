"""Resume check for an import that a release without layout detection began.

A resumed import skips finished chunks and repeats the others, so it must cut the same chunks and
send the same rows. That holds only for a file in which nothing is detected, skipped or tolerated.
"""

import re
from collections.abc import Iterator
from typing import Any, Final

from cluster_core.graph.model.temporal import TEMPORAL_TYPES, from_text
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.model.columns import BadValue, Column, value_of
from kotoba_server.importer.model.content import Cells, Documents, Table
from kotoba_server.importer.model.headers import column_of, columns_of
from kotoba_server.importer.model.row_builders import flat_fields
from kotoba_server.importer.model.rows import BadRow
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.reading import content_of

__all__ = ["require_same_rows"]

_STANDARD: Final = {
    "int": re.compile(r"[+-]?\d+"),
    "float": re.compile(r"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?"),
    "bool": re.compile(r"(?i)true|false|1|0"),
}
_ALWAYS_FAILED: Final = re.compile(r"has \d+ fields, the header has \d+(; --pad.*)?")


def require_same_rows(source: Source) -> None:
    """Raise CommandFailed if the earlier release may have read other rows from the file."""
    changes = (note for note in source.notes if "(--" in note and not note.startswith("kept "))
    with content_of(source) as content:
        lines: Iterator[str] = iter(())
        if isinstance(content, Table):
            lines = _changes_in_table(source, content)
        elif isinstance(content, Documents):
            lines = _changes_in_documents(source, content)
        change = next(changes, None) or next(lines, None)
    if change is not None:
        raise CommandFailed(
            f"{source.path}: an earlier release began this import, and may have read the file "
            f"differently: {change}. Finish it with that release, add --update to merge the "
            "files into the graph, or delete what was imported and add --again",
            exit_code=2,
        )


def _changes_in_table(source: Source, table: Table) -> Iterator[str]:
    columns = columns_of(source, table)
    for batch in table.batches:
        if isinstance(batch, Cells):
            for column, cells in zip(columns, batch.columns, strict=True):
                pairs = zip(batch.lines, cells, strict=True)
                yield from (f"line {n}" for n, cell in pairs if _is_new_form(source, column, cell))
        elif not batch.rows:
            yield "blank rows and repeated headers are skipped"
        else:
            failed = (row for row in batch.rows if isinstance(row, BadRow))
            yield from (f"line {r.line}" for r in failed if not _ALWAYS_FAILED.fullmatch(r.why))


def _changes_in_documents(source: Source, content: Documents) -> Iterator[str]:
    for line, value, _ in content.documents:
        fields = flat_fields(source, value)
        try:
            if (fields and fields is not value) or any(
                _is_new_form(source, column_of(source, key), cell) for key, cell in fields.items()
            ):
                yield f"line {line}"
        except BadSource:  # The row fails in both releases.
            continue


def _is_new_form(source: Source, column: Column, cell: Any) -> bool:
    """Test whether a field is read now, although it is not in the standard notation."""
    if not cell or not isinstance(cell, str):
        return False
    if column.role != "property":
        return column.role != "ignore" and cell != cell.strip()
    texts = cell.split(source.list_delimiter) if column.is_list else [cell]
    if all(_is_standard(column.kind, text.strip()) for text in texts):
        return False
    try:
        value_of(column, cell, source.list_delimiter)
    except BadValue:
        return False
    return True


def _is_standard(kind: str | None, text: str) -> bool:
    if kind in _STANDARD:
        return bool(_STANDARD[kind].fullmatch(text))
    if kind is not None and kind in TEMPORAL_TYPES:
        try:
            from_text(kind, text)
        except ValueError:
            return False
    return True
