"""Detects the ``string[]`` columns whose lists are in brackets.

``[draft]`` may be one string, so a column is judged by all its fields.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Any

from kotoba_server.importer.model.bracketed_lists import bracketed_items
from kotoba_server.importer.model.columns import Column
from kotoba_server.importer.model.headers import column_of
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.planning.samples import Sample, cells_of

__all__ = ["with_bracketed_lists"]


def with_bracketed_lists(source: Source, sample: Sample) -> Source:
    implied, notes = dict(source.implied), list(source.notes)
    for field in sample.fields:
        with suppress(BadSource):  # Reading reports it.
            column = column_of(source, field.text, field.key)
            if column.kind != "string" or not column.is_list:
                continue
            has_lists, obstacle = _survey(column, cells_of(source, field.key))
            if has_lists and obstacle is None:
                notation = column.notation._replace(has_brackets=True)
                implied[field.key] = replace(column, notation=notation)
                notes.append(f"lists in brackets in {column.name} (--map)")
            elif has_lists or any(_survey(column, [cell])[0] for cell in field.cells):
                notes.append(
                    f"kept the brackets in {column.name} as text, because {obstacle!r} is no "
                    f"such list (--null, or the type {column.name}:json)"
                )
    return replace(source, implied=implied, notes=tuple(notes))


def _survey(column: Column, cells: Iterable[Any]) -> tuple[bool, str | None]:
    """Return whether a field is clearly a list in brackets, up to the first that cannot be one."""
    has_lists = False
    for cell in filter(None, cells):
        if isinstance(cell, str) and cell in column.notation.nulls:
            continue
        if not isinstance(cell, str) or (items := bracketed_items(cell)) is None:
            return has_lists, str(cell)[:40]
        has_lists = has_lists or len(items) != 1 or bool(re.match(r"""\s*.\s*["']""", cell))
    return has_lists, None
