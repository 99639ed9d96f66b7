"""The description of an input file: its path, format and options, and what planning found."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, fields, replace
from hashlib import sha256
from pathlib import Path
from typing import Final, Literal, NamedTuple

import orjson

from kotoba_server.importer.model.columns import Column

__all__ = [
    "BadSource",
    "Evidence",
    "Hint",
    "Kind",
    "Mixed",
    "Precedent",
    "ReadOptions",
    "References",
    "Source",
]

Kind = Literal["nodes", "edges"]
Precedent = Literal["string", "int", "float", "bool"]
"""The type that a property already has, in another file or in the graph."""

_NAMES_LISTED: Final = 8
_PIECE_BYTES: Final = 1 << 20
"""Bytes hashed at a time, about a millisecond of work."""


class BadSource(Exception):
    """A file is unreadable as a whole, or its header is invalid."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadOptions:
    """Overrides of what the importer detects in a text file. None means that it is detected."""

    encoding: str | None = None
    quote: str | None = None
    """Like ``comment``, a character, or "" for none."""
    comment: str | None = None
    skip_lines: int | None = None
    skip_footer: int | None = None
    trim: bool | None = None
    multiline: bool | None = None
    backslash_escapes: bool | None = None
    ignore_empty_strings: bool | None = None
    ignore_extra_columns: bool = False
    pad_short_rows: bool = False
    nulls: tuple[str, ...] = ()
    decimal: str | None = None
    date_format: str | None = None
    infer_types: bool | None = None
    """None infers only numbers, true and false, and only under a plain header."""
    id_type: str | None = None

    def given(self) -> dict[str, object]:
        """Return the options that differ from their defaults.

        ``--no-infer-types`` is left out, so that adding it resumes an import that stored text. The
        ledger records the types.
        """
        named = replace(self, infer_types=self.infer_types or None)
        values = ((one, getattr(named, one.name)) for one in fields(self))
        return {one.name: value for one, value in values if value != one.default}


class References(NamedTuple):
    """How the edges of a JSON graph refer to its nodes."""

    ends: tuple[str, str] | None
    """The keys of the start and the end, if any were found."""
    id_key: str | None
    """The key of the nodes. None means their positions."""


class Mixed(NamedTuple):
    """How to read JSON objects of which some are nodes, and some edges."""

    ends: tuple[str, str]
    """The keys that make an object an edge."""
    references: References | None
    """None if the keys declare their roles, as the columns of a typed header do."""


class Evidence(NamedTuple):
    """The facts about an inferred column that let the graph change its type without a new pass."""

    fits_float: bool = True
    """False if a float may lack the digits for one of its integers."""
    irregular: str | None = None
    """The first value that is no plain integer, in any file of its label."""
    precedent: Precedent | None = None
    """The type that other files of its label declare."""


class Hint(NamedTuple):
    """An option that the user may have wanted."""

    text: str
    kept: tuple[str, ...] = ()
    """The properties that stayed text. If there are any, ``text`` follows those words."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """An input file and its read options.

    ``labels`` apply to every node, or to every edge without its own. ``columns`` override the
    header.
    """

    path: Path
    kind: Kind
    format: str
    """A key of ``formats.FORMATS``."""
    part: str | None = None
    """The sheet of a workbook, or the array of a JSON object."""
    files: tuple[Path, ...] = ()
    """The parts of a Parquet dataset, if ``path`` is its folder."""
    labels: tuple[str, ...] = ()
    header: str | None = None
    """The header of a CSV file that has none."""
    columns: Mapping[str, str] = field(default_factory=dict)
    kept_wrappers: frozenset[str] = frozenset()
    """The JSON keys that are read as one column, instead of being unwrapped or giving labels."""
    table_ends: frozenset[str] = frozenset()
    """The ``columns`` that declare the ends of a table beside this graph. Its own ends prevail."""
    delimiter: str = ","
    detects_delimiter: bool = False
    """If true, ``delimiter`` is only what the file's name suggests."""
    list_delimiter: str = ";"
    options: ReadOptions = field(default_factory=ReadOptions)
    empty_is_null: bool = False
    """If true, an empty field removes the property from an existing entity."""
    implied: Mapping[str, Column] = field(default_factory=dict)
    """Planned columns, by position (``#1``) or JSON key. They override ``columns``."""
    inferred: Mapping[str, Column] = field(default_factory=dict)
    """The columns whose type is inferred, even if as text. They override ``implied``."""
    evidence: Mapping[str, Evidence] = field(default_factory=dict)
    """By the keys of ``inferred``, for the columns that were surveyed."""
    row_labels: frozenset[str] = frozenset()
    """The labels of the rows, where inference needs them. "" stands for a row without any."""
    id_space: str | None = None
    """The ID space of a node file whose id column planning found."""
    has_optional_ids: bool = False
    """If true, the ids come from a plain column, and a row whose id is taken is still written."""
    has_nodes_elsewhere: bool = False
    """True unless ``--nodes`` names this file."""
    mixed: Mixed | None = None
    notes: tuple[str, ...] = ()
    """Detected settings, as phrases for the user."""
    advice: tuple[Hint, ...] = ()

    @property
    def hints(self) -> tuple[str, ...]:
        """The advice as phrases, without the properties that have got a type since."""
        typed = {column.name for column in self.inferred.values() if column.kind is not None}
        phrases = []
        for hint in self.advice:
            if not hint.kept:
                phrases.append(hint.text)
            elif names := [name for name in hint.kept if name not in typed]:
                listed = ", ".join(names[:_NAMES_LISTED]) + ", …" * (len(names) > _NAMES_LISTED)
                phrases.append(f"{listed} stayed text{hint.text}")
        return tuple(phrases)

    @property
    def size(self) -> int:
        return sum(path.stat().st_size for path in self.files or [self.path])

    @property
    def stamp(self) -> tuple[int, int, int]:
        """A value that changes when the file is written or replaced."""
        found = [path.stat() for path in self.files or [self.path]]
        return found[0].st_ino, self.size, max(status.st_mtime_ns for status in found)

    async def identity(self, advanced: Callable[[int], None], size: int | None = None) -> bytes:
        """Hash the file and its options, calling ``advanced`` with the size of each piece.

        The whole file is read, because an edit may keep its length. Hashing takes a hundredth of
        the time of parsing (500 MB/s against 3 to 6), so it hardly delays a resumed import. With
        ``size``, the result is the identity that the file had when it ended there.
        """
        options = (
            self.kind,
            self.format,
            list(self.labels),
            self.header,
            sorted(self.columns.items()),
            self.delimiter,
            self.list_delimiter,
        )
        hashing = sha256(orjson.dumps(options))
        hashing.update(b"" if self.part is None else orjson.dumps(self.part))
        hashing.update(orjson.dumps(given) if (given := self.options.given()) else b"")
        left = self.size if size is None else size
        for path in self.files or [self.path]:
            if self.files:  # The names of its folders are data.
                hashing.update(bytes(path.parent.relative_to(self.path)))
            with path.open("rb") as stream:
                while piece := stream.read(min(_PIECE_BYTES, left)):
                    hashing.update(piece)
                    advanced(len(piece))
                    left -= len(piece)
                    await asyncio.sleep(0)  # Lets Ctrl-C through between pieces.
        return hashing.digest()
