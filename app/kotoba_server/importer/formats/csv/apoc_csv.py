"""The CSV of Neo4j's ``apoc.export.csv``: the columns of nodes, then those of relationships.

Kotoba's version of it can put an apostrophe before formulas, which is removed here. Programs rely
on the header, so it has no mark for that. Such a file has Kotoba's ids, and no bare formula.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from itertools import chain, compress, islice
from typing import Final

from cluster_core.common.spreadsheets import is_formula, unescaped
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
_NEGATIVE: Final = re.compile(r"-(\d[\d.]*(E-?\d+)?|Infinity)")
"""A number is never escaped."""
_HEAD_BATCHES: Final = 3


def _names(header: Sequence[str]) -> list[str]:
    return [text.partition(":")[0] for text in header]


def is_export(header: Sequence[str]) -> bool:
    names = _names(header)
    return names[:2] == ["_id", "_labels"] and _ROLES.keys() <= set(names)


def part_of(source: Source, table: Table, reread: Callable[[], Iterable[Cells]]) -> Table:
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
        is_escaped = cache(lambda: not _has_bare_formula(table.header, reread()))
        header = list(_restored(header, is_escaped))
        batches = (_restored_batch(batch, is_escaped) for batch in batches)
    return Table(header[own], batches, is_text=True, notes=notes)


def _has_bare_formula(header: Sequence[str], batches: Iterable[Cells]) -> bool:
    texts = chain(header, (text for batch in batches for cells in batch.columns for text in cells))
    return any(is_formula(text) and not _NEGATIVE.fullmatch(text) for text in texts)


def _restored(texts: Sequence[str], is_escaped: Callable[[], bool]) -> Sequence[str]:
    """Ask ``is_escaped``, which reads the whole file, only if its answer matters."""
    plain = list(map(unescaped, texts))
    return plain if plain == list(texts) or is_escaped() else texts


def _restored_batch(batch: Cells | Batch, is_escaped: Callable[[], bool]) -> Cells | Batch:
    if isinstance(batch, Batch):
        return batch
    return batch._replace(columns=[_restored(cells, is_escaped) for cells in batch.columns])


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
