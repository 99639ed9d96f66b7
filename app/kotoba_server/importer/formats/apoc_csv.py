"""The CSV of Neo4j's ``apoc.export.csv``: the columns of nodes, then those of relationships."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import compress
from typing import Final

from kotoba_server.importer.model.content import Batch, Cells, Table
from kotoba_server.importer.model.sources import Source

__all__ = ["is_export", "part_of"]

_ROLES: Final = {
    "_id": ":ID",
    "_labels": ":LABEL",
    "_start": ":START_ID",
    "_end": ":END_ID",
    "_type": ":TYPE",
}


def _names(header: Sequence[str]) -> list[str]:
    return [text.partition(":")[0] for text in header]


def is_export(header: Sequence[str]) -> bool:
    names = _names(header)
    return names[:2] == ["_id", "_labels"] and _ROLES.keys() <= set(names)


def part_of(source: Source, table: Table) -> Table:
    """Return the nodes or the relationships, according to ``source.kind``."""
    names = _names(table.header)
    start = names.index("_start")
    own = slice(start) if source.kind == "nodes" else slice(start, None)
    header = [_ROLES.get(name, text) for name, text in zip(names, table.header, strict=True)]
    notes = [*table.notes, f"the {source.kind} of an APOC export"]
    return Table(header[own], _batches(source, table, start, own), is_text=True, notes=notes)


def _batches(source: Source, table: Table, start: int, own: slice) -> Iterator[Cells | Batch]:
    has_nodes = source.kind == "nodes"
    for batch in table.batches:
        if isinstance(batch, Batch):
            if has_nodes:  # An unreadable row is listed once.
                yield batch
            continue
        kept = [bool(cell) != has_nodes for cell in batch.columns[start]]
        if any(kept):
            columns = [list(compress(cells, kept)) for cells in batch.columns[own]]
            if has_nodes:
                columns[1] = [cell.replace(":", source.list_delimiter) for cell in columns[1]]
            lines, ends = (list(compress(one, kept)) for one in (batch.lines, batch.ends))
            yield Cells(lines, columns, ends)
