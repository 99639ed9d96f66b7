"""Separate ID spaces for the ends of edges between two kinds of node, such as ``userId,movieId``.

In one space, user 1 would be movie 1. But ``managerId,employeeId`` are of one kind, and only the
names tell the cases apart. So an end gets its own space if its IDs collide and its name is clear,
and otherwise a warning.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from kotoba_server.importer.model.columns import Column, name_in
from kotoba_server.importer.model.headers import HEADER_OF, column_of
from kotoba_server.importer.model.role_names import END_NAMES, word_of
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.options import ImportOptions
from kotoba_server.importer.planning.plain_headers import nouns_of
from kotoba_server.importer.planning.samples import Field, Sample, cells_of

__all__ = ["with_end_spaces"]

_PEOPLE: Final = re.compile(
    "actor|author|buyer|client|customer|employee|patient|person|player|reader|reviewer|student|user"
)
_THINGS: Final = re.compile(
    "album|article|book|business|company|course|film|game|item|movie|order|paper|post|product"
    "|project|recipe|song|tag|team|track|video"
)


class _Ids(NamedTuple):
    """A column of IDs: that of a node file, or an end."""

    place: int
    source: Source
    field: Field
    column: Column

    @property
    def noun(self) -> str:
        text = self.field.text
        return re.sub(r"\d?(id)?\d?$", "", word_of(name_in(text) if ":" in text else text))

    def names(self, nodes: _Ids) -> bool:
        return self.noun in (nodes.noun, *nouns_of(nodes.source))

    def collides_with(self, other: _Ids) -> bool:
        sampled = {str(cell) for cell in self.field.cells if cell not in (None, "")}
        return not sampled.isdisjoint(map(str, cells_of(other.source, other.field.key)))


def with_end_spaces(
    sources: Sequence[Source], samples: Sequence[Sample], options: ImportOptions
) -> list[Source]:
    columns = list(_id_columns(sources, samples))
    nodes = [ids for ids in columns if ids.column.role == "id"]
    ends = [ids for ids in columns if ids.column.role != "id" and _is_open(ids, nodes)]
    labels = {word_of(label): label for label in options.missing_labels}
    spaces: dict[str, str] = {}
    doubtful: list[_Ids] = []
    for end in ends:
        others = (ids for ids in columns if ids.place == end.place)
        other = next((ids for ids in others if ids.column.role != end.column.role), end)
        if other.noun == end.noun or other.column.space != end.column.space:
            continue
        rivals = [ids for ids in nodes if other.noun and other.names(ids)]
        is_clear = _are_distinct(end.noun, other.noun) or bool(rivals and end.noun in labels)
        if not nodes and options.create_missing_nodes:
            rivals = [other]
        if (is_clear or options.create_missing_nodes) and any(map(end.collides_with, rivals)):
            if is_clear:
                spaces[end.noun] = labels.get(end.noun, end.noun.title())
            else:
                doubtful.append(end)
    planned = list(sources)
    for end in ends:
        if end.noun in spaces:
            planned[end.place] = _separated(planned[end.place], end, spaces[end.noun])
        elif spaces or end in doubtful:
            planned[end.place] = _warned(planned[end.place], end)
    return planned


def _id_columns(sources: Sequence[Source], samples: Sequence[Sample]) -> Iterator[_Ids]:
    for place, (source, sample) in enumerate(zip(sources, samples, strict=True)):
        for field in sample.fields:
            with suppress(BadSource):  # Reading reports it.
                column = column_of(source, field.text, field.key)
                if column.role in ("id", "start", "end"):
                    yield _Ids(place, source, field, column)


def _is_open(end: _Ids, nodes: Sequence[_Ids]) -> bool:
    """Test whether an end declares no space, and is named after something that has no file."""
    declared = column_of(replace(end.source, implied={}), end.field.text, end.field.key)
    is_generic = end.noun.removesuffix("node") in ("", *END_NAMES)
    return not (declared.space or is_generic or any(map(end.names, nodes)))


def _are_distinct(*nouns: str) -> bool:
    return any(map(_PEOPLE.fullmatch, nouns)) and any(map(_THINGS.fullmatch, nouns))


def _separated(source: Source, end: _Ids, space: str) -> Source:
    implied = {**source.implied, end.field.key: replace(end.column, space=space)}
    note = f"{end.field.text} has its own ID space, {space} ({_mapping(end, 'LABEL')})"
    return replace(source, implied=implied, notes=(*source.notes, note))


def _warned(source: Source, end: _Ids) -> Source:
    note = (
        f"warning: {end.field.text} shares its ID space; if it is another kind of node, add "
        f"{_mapping(end, end.noun.title())}"
    )
    return replace(source, notes=(*source.notes, note))


def _mapping(end: _Ids, space: str) -> str:
    return f"--map '{end.field.text}={HEADER_OF[end.column.role]}({space})'"
