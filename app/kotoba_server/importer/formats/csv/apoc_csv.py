"""The CSV of Neo4j's ``apoc.export.csv``: the columns of nodes, then those of relationships.

Kotoba's version of it puts an apostrophe before formulas, which is removed here. Neo4j's does not.
Both have the same header, on which programs rely, so their ids tell them apart.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, compress, islice
from typing import Final

from cluster_core.common.spreadsheets import unescaped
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
_OWN_ID: Final = re.compile(r"\d{12,}|b[a-z2-7]{50,}")
"""A hash or a CID. Neo4j counts its nodes from 0."""
_HEAD_BATCHES: Final = 3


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
    rest = iter(table.batches)
    head = list(islice(rest, _HEAD_BATCHES))
    batches = _batches(source, chain(head, rest), start, own)
    cells = (batch.columns for batch in head if isinstance(batch, Cells))
    if any(_OWN_ID.fullmatch(name) for columns in cells for name in (*columns[0], *columns[start])):
        header, batches = list(map(unescaped, header)), map(_unescaped_batch, batches)
    return Table(header[own], batches, is_text=True, notes=notes)


def _unescaped_batch(batch: Cells | Batch) -> Cells | Batch:
    if isinstance(batch, Batch):
        return batch
    return Cells(batch.lines, [list(map(unescaped, cells)) for cells in batch.columns], batch.ends)


def _batches(
    source: Source, batches: Iterable[Cells | Batch], start: int, own: slice
) -> Iterator[Cells | Batch]:
    has_nodes = source.kind == "nodes"
    for batch in batches:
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
