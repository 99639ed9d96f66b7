"""The ``--map`` option: ``[FILE:]COLUMN=SPEC`` overrides a field of a header.

``FILE`` is a file's name as given, its base name, or a glob. ``COLUMN`` is the whole field, the
name before its type, or a position such as ``#2``.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from difflib import get_close_matches
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final, NamedTuple

from kotoba_server.cli.bulk_io.model.columns import BadColumn, name_in, parse_column
from kotoba_server.cli.bulk_io.model.sources import BadSource, Source
from kotoba_server.cli.bulk_io.planning.samples import field_names

__all__ = ["split_mapping", "with_mappings"]

_NAMES_MAX: Final = 1_000
"""Column names that are kept to suggest one."""


class _Mapping(NamedTuple):
    text: str
    file: str | None
    column: str
    spec: str

    def applies_to(self, source: Source) -> bool:
        return self.file is None or _is_named(source.path, self.file)


def with_mappings(sources: Sequence[Source], texts: Sequence[str]) -> list[Source]:
    """Give each source its mappings. Raises BadSource for one that matches no column."""
    mappings = [_parsed(text, sources) for text in texts]
    mappings.sort(key=lambda mapping: mapping.file is not None)  # a file's own mapping wins
    mapped = [
        replace(source, columns={m.column: m.spec for m in mappings if m.applies_to(source)})
        for source in sources
    ]
    for mapping in mappings:
        _require_match(mapping, list(filter(mapping.applies_to, mapped)))
    return mapped


def split_mapping(text: str) -> tuple[str, str]:
    """Return the ``[FILE:]COLUMN`` and the ``SPEC`` of a mapping. Raises BadSource."""
    left, equals, spec = text.rpartition("=")
    try:
        if not equals:
            raise BadColumn(f"{text!r} is not like COLUMN=NAME:TYPE")
        parse_column(spec)
    except BadColumn as error:
        raise BadSource(f"--map: {error}") from None
    return left, spec


def _parsed(text: str, sources: Sequence[Source]) -> _Mapping:
    left, spec = split_mapping(text)
    for colon in (place for place, character in enumerate(left) if character == ":"):
        if any(_is_named(source.path, left[:colon]) for source in sources):
            return _Mapping(text, left[:colon], left[colon + 1 :], spec)
    return _Mapping(text, None, left, spec)


def _is_named(path: Path, pattern: str) -> bool:
    whole = str(Path(pattern))
    return any(name == whole or fnmatchcase(name, whole) for name in (str(path), path.name))


def _require_match(mapping: _Mapping, sources: Sequence[Source]) -> None:
    names: dict[str, str] = {}
    for source in sources:
        for text in field_names(source):
            if mapping.column in (text.strip(), name_in(text) or None):
                return
            if len(names) < _NAMES_MAX and not text.startswith("#"):
                name = name_in(text) or text.strip()
                names[name.casefold()] = name
    where = mapping.file or "any file"
    why = f"--map {mapping.text}: there is no column {mapping.column!r} in {where}"
    file, colon, _ = mapping.column.partition(":")
    if colon and mapping.file is None and Path(file).suffix:
        files = ", ".join(dict.fromkeys(source.path.name for source in sources))
        raise BadSource(f"{why}, and {file} is not one of the files: {files}")
    if close := get_close_matches(mapping.column.casefold(), names):
        raise BadSource(f"{why}; did you mean {' or '.join(repr(names[one]) for one in close)}?")
    listed = ", ".join(list(names.values())[:30])
    raise BadSource(f"{why}; the columns are {listed}" if names else why)
