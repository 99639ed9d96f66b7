"""Notes on the roles that names suggest, but that only the user can confirm.

A property may hold labels, and the rows of a file of nodes may be edges. Neither note changes what
is stored.
"""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

import orjson

from kotoba_server.importer.formats.json.elements import find_ends, name_of, parts_of
from kotoba_server.importer.model.headers import column_of
from kotoba_server.importer.model.role_names import LABEL_WORDS, Pair, is_period, word_of
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.planning.samples import Sample, plain_properties

__all__ = ["with_role_notes"]

_LABELS: Final = re.compile(r"[^\W\d]\w*(?:;\w+)*")
_TAIL_BYTES: Final = 64 << 10


def with_role_notes(
    sources: Sequence[Source], samples: Sequence[Sample], *, has_foreign_keys: bool
) -> list[Source]:
    edges = {(source.path, source.part) for source in sources if source.kind == "edges"}
    noted = []
    for source, sample in zip(sources, samples, strict=True):
        notes = list(source.notes)
        if source.kind == "nodes":
            notes += _label_notes(source, sample)
            is_meant = (source.path, source.part) in edges and source.id_space is not None
            if not (is_meant or has_foreign_keys or source.mixed):
                notes += _edge_notes(source, sample)
        noted.append(replace(source, notes=tuple(notes)))
    return noted


def _label_notes(source: Source, sample: Sample) -> Iterator[str]:
    """Point out a column that may hold labels. It may as well hold captions or classes."""
    if source.labels or sample.has_labels or _has_label_column(source, sample):
        return
    columns = reversed(list(plain_properties(source, sample)))
    fields = {word_of(column.name or ""): field for field, column in columns}
    for field in filter(None, map(fields.get, LABEL_WORDS)):
        cells = [cell for cell in field.cells if cell]
        texts = [";".join(map(str, cell)) if isinstance(cell, list) else cell for cell in cells]
        if texts and all(isinstance(text, str) and _LABELS.fullmatch(text) for text in texts):
            yield f"{field.text} is a property; if it holds labels, add --map '{field.text}=:LABEL'"
            return


def _has_label_column(source: Source, sample: Sample) -> bool:
    for field in sample.fields:
        with suppress(BadSource):  # Reading reports it.
            if column_of(source, field.text, field.key).role == "label":
                return True
    return False


def _edge_notes(source: Source, sample: Sample) -> Iterator[str]:
    """Point out the rows that have both ends of an edge."""
    if not sample.fields:
        return
    cells = {field.text.strip(): field.cells for field in sample.fields}
    if (ends := _ends_in(source, cells)) is not None:
        is_partly = sum(cell is not None for cell in cells[ends[0]]) < sample.objects
    elif source.format == "ndjson":
        ends, is_partly = _ends_in(source, _last_cells(source)), True
    if ends is None:
        return
    keys = " and ".join(ends)
    path = source.path if source.part is None else f"{source.path}#{source.part}"
    if is_partly:
        yield (
            f"warning: the objects with {keys} look like edges, but become nodes; to make them "
            f"edges, add --edges {path}"
        )
    else:
        yield f"rows with {keys} look like edges, but become nodes; for edges, use only --edges"


def _ends_in(source: Source, cells: dict[str, list[Any]]) -> Pair | None:
    """Return the keys that are named like ends, unless they hold a period or a range."""
    filled = {key: [one for one in own if one not in (None, "")] for key, own in cells.items()}
    ends = find_ends([{key: own[0] for key, own in filled.items() if own}], source.columns)
    if ends is None or (word_of(ends[0]) == "start" and source.id_space is not None):
        return None
    return None if is_period(ends[0], list(map(name_of, filled[ends[0]]))) else ends


def _last_cells(source: Source) -> dict[str, list[Any]]:
    """Sample the last lines of a plain file, since the edges usually follow all the nodes."""
    cells: dict[str, list[Any]] = {}
    with source.path.open("rb") as raw:
        raw.seek(-min(_TAIL_BYTES, source.size), os.SEEK_END)
        for line in raw.read(_TAIL_BYTES).splitlines():
            with suppress(orjson.JSONDecodeError):
                value = orjson.loads(line)
                fields = parts_of(value, frozenset())[0] if isinstance(value, dict) else {}
                for key, cell in fields.items():
                    cells.setdefault(key, []).append(cell)
    return cells
