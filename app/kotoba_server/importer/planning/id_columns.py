"""Detects edges that refer to another column of their nodes than the ID, as GraphRAG's do."""

from collections.abc import Collection, Sequence
from contextlib import closing
from typing import Final

from kotoba_server.importer.model.headers import column_of
from kotoba_server.importer.model.rows import ColumnBatch, Key, NodeRow
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.planning.derived import Input, chunks_of
from kotoba_server.importer.planning.samples import Field, cells_of, sample_of

__all__ = ["other_id_column"]

_SCAN_ROWS: Final = 5_000
_FILES_MAX: Final = 10
"""The node files that are sampled. A table may come in hundreds of parts."""
_OTHER_NODES: Final = (
    ". If they are other nodes, give that end its own ID space, as in --map 'COLUMN=:END_ID(Label)'"
)


def other_id_column(nodes: Sequence[Input], ends: Collection[Key]) -> str | None:
    """Say which column holds most of ``ends``, if no node has any of them as its ID.

    Files are read to their end only if their first rows raise that suspicion.
    """
    files = [source for source in nodes if isinstance(source, Source)]
    creates_missing = len(files) < len(nodes)
    names, spaces = {name for _, name in ends}, {space for space, _ in ends}
    files = [source for source in files if source.id_space in (None, *spaces)]
    if creates_missing and "" not in spaces:  # A space of their own declares other nodes.
        files = [one for one in files if not spaces.isdisjoint((one.id_space, *one.labels))]
    suspects: list[tuple[Source, Field, list[Field]]] = []
    for source in files[:_FILES_MAX]:
        fields = sample_of(source).fields
        ids = [field for field in fields if _role(source, field) == "id"]
        holders = [field for field in fields if not names.isdisjoint(map(str, field.cells))]
        if any(field in ids for field in holders):
            return None
        suspects += [(source, field, ids) for field in holders if _may_identify(source, field)]
    if not suspects or any(_has_any(source, set(ends)) for source in files):
        return None
    held = [names.intersection(map(str, cells_of(s, field.key))) for s, field, _ in suspects]
    best = max(held, key=len)
    source, field, ids = suspects[held.index(best)]
    would_double = creates_missing and not ids and not all(map(str.isdecimal, best))
    if 2 * len(best) <= len(names) and not would_double:
        return None
    advice = _advice(source, field, ids, min(best))
    return advice + _OTHER_NODES * creates_missing


def _role(source: Source, field: Field) -> str:
    try:
        return column_of(source, field.text, field.key).role
    except BadSource:
        return "ignore"


def _may_identify(source: Source, field: Field) -> bool:
    """Accept a property whose values are mostly distinct."""
    values = [str(cell) for cell in field.cells if cell not in (None, "")]
    return _role(source, field) == "property" and 2 * len(set(values)) > len(values)


def _has_any(source: Source, ends: set[Key]) -> bool:
    with closing(chunks_of(source, _SCAN_ROWS)) as chunks:
        for rows in (rows for chunk, _ in chunks for rows in chunk):
            if isinstance(rows, ColumnBatch):
                if any(not ends.isdisjoint(names.keys) for names in rows.named):
                    return True
            elif any(row.key in ends for row in rows if isinstance(row, NodeRow)):
                return True
    return False


def _advice(source: Source, field: Field, ids: Sequence[Field], example: str) -> str:
    file = source.path.name
    column = column_of(source, field.text, field.key)
    space = f"({source.id_space})" if source.id_space else ""
    mappings = [f"{field.text}={column.name}:ID{space}"]
    mappings += (  # Two declared ID columns would be joined.
        f"{old.text}={column_of(source, old.text, old.key).name or ':IGNORE'}"
        for old in ids
        if old.key not in source.implied
    )
    options = " ".join(f"--map '{file}:{mapping}'" for mapping in mappings)
    return (
        f"its edges refer to nodes such as {example[:80]!r}, which is no ID, but is in the column "
        f"{field.text!r} of {file}. To make that column the ID, add {options}"
    )
