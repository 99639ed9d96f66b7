"""Detects the ``string[]`` columns whose lists are in brackets.

``[draft]`` and ``[0, 1]`` may each be one string. So all fields of a column must be in brackets,
and one must quote an item or separate its items by the list delimiter.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from kotoba_server.importer.model.bracketed_lists import bracketed_items
from kotoba_server.importer.model.columns import Column
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.planning.samples import Sample, column_batches, sampled_columns

__all__ = ["with_bracketed_lists"]

_QUOTED_START: Final = re.compile(r"""\s*.\s*["']""")


def with_bracketed_lists(source: Source, sample: Sample) -> Source:
    if _is_export(sample):
        return source
    implied, notes = dict(source.implied), list(source.notes)
    lists = {
        field.key: column
        for field, column in sampled_columns(source, sample)
        if column.kind == "string" and column.is_list
    }
    try:
        with_lists, obstacles = _survey_all_rows(source, lists)
    except BadSource:  # Reading reports it.
        return source
    for field in (field for field in sample.fields if field.key in lists):
        column, obstacle = lists[field.key], obstacles.get(field.key)
        has_lists = field.key in with_lists
        if has_lists and obstacle is None:
            notation = column.notation._replace(has_brackets=True)
            implied[field.key] = replace(column, notation=notation)
            notes.append(f"lists in brackets in {column.name} (--map)")
        elif has_lists or any(_survey(column, [cell], ",")[0] for cell in field.cells):
            why = (
                "no item is quoted (--list-delimiter , splits them)"
                if obstacle is None
                else f"{obstacle!r} is no such list (--null, or the type {column.name}:json)"
            )
            notes.append(f"kept the brackets in {column.name} as text, because {why}")
    return replace(source, implied=implied, notes=tuple(notes))


def _is_export(sample: Sample) -> bool:
    """``kotoba export`` begins each row with a CID, and puts no ``string[]`` in brackets."""
    ids = (field for field in sample.fields[:1] if field.text in (":ID", ":START_ID"))
    return any(str(cell).startswith("bafyrei") for field in ids for cell in field.cells[:1])


def _survey_all_rows(
    source: Source, lists: Mapping[str, Column]
) -> tuple[set[str], dict[str, str]]:
    """Apply :func:`_survey` to all columns in one pass, which ends once each has an obstacle."""
    with_lists, obstacles = set[str](), dict[str, str]()
    for batch in column_batches(source, lists) if lists else ():
        for key in lists.keys() - obstacles.keys():
            has_lists, obstacle = _survey(lists[key], batch[key], source.list_delimiter)
            if has_lists:
                with_lists.add(key)
            if obstacle is not None:
                obstacles[key] = obstacle
        if len(obstacles) == len(lists):
            break
    return with_lists, obstacles


def _survey(column: Column, cells: Iterable[Any], delimiter: str) -> tuple[bool, str | None]:
    """Return whether a field is clearly a list in brackets, up to the first that cannot be one."""
    has_lists = False
    for cell in filter(None, cells):
        if isinstance(cell, str) and cell in column.notation.nulls:
            continue
        if not isinstance(cell, str) or (items := bracketed_items(cell)) is None:
            return has_lists, str(cell)[:40]
        is_delimited = delimiter == "," and len(items) > 1
        has_lists = has_lists or is_delimited or bool(_QUOTED_START.match(cell))
    return has_lists, None
