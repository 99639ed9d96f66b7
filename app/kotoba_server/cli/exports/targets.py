"""Output targets: the format that a file name selects, gzip compression, and rows of CSV."""

import csv
import gzip
import re
import sys
from collections import UserString
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import BinaryIO, Final, NamedTuple, cast

from kotoba_server.cli.exports.atomic_files import STDOUT, Renames, is_special, replacing
from kotoba_server.cli.exports.options import ExportOptions
from kotoba_server.command_errors import Misused

__all__ = [
    "DELIMITERS",
    "GRAPH_FORMATS",
    "STDOUT",
    "TABLE_FORMATS",
    "Target",
    "neo4j_target",
    "row_writer",
    "target_of",
]

DELIMITERS: Final = {"csv": ",", "tsv": "\t"}
TABLE_FORMATS: Final = ("csv", "tsv", "parquet", "ndjson")
GRAPH_FORMATS: Final = (*TABLE_FORMATS, "graphml")

_NEEDS_QUOTES: Final = re.compile(r'[",;\t\r\n]|\A\s|\s\Z|\A\Z')
"""A spreadsheet may split a field at any delimiter, and find a formula behind it. Other text stays
bare, because ``LOAD CSV`` reads a backslash between quotes as an escape."""

_NEO4J_FORMATS: Final = ("cypher", "neo4j-admin")
_ALIASES: Final = {"jsonl": "ndjson", "pq": "parquet"}
_GZIP_LEVEL: Final = 6
"""The default of the gzip program. Python's default, 9, is much slower for little gain."""


class Target(NamedTuple):
    name: str
    """The file name as given, or ``-``."""
    format: str
    note: str | None = None
    """A warning that the format is not the one that the name suggests."""

    @property
    def spool_folder(self) -> Path | None:
        """The file's folder, since the temporary one may be in memory. None for a pipe."""
        path = Path(self.name)
        return None if self.name == STDOUT or is_special(path) else path.resolve().parent

    @contextmanager
    def open(self, renames: Renames | None = None) -> Iterator[BinaryIO]:
        """Like :func:`replacing`, and compress if the name ends in ``.gz``."""
        with replacing(self.name, renames) as stream:
            if not self.name.lower().endswith(".gz"):
                yield stream
                return
            with gzip.GzipFile("", "wb", _GZIP_LEVEL, stream, mtime=0) as packed:
                yield cast("BinaryIO", packed)


def _suffix_of(name: str) -> str:
    return Path(name.lower().removesuffix(".gz")).suffix.removeprefix(".")


def neo4j_target(options: ExportOptions) -> Target | None:
    """Return the target of an export for Neo4j, or None for another format. Raises Misused."""
    chosen = (options.format or _suffix_of(options.graph or "")).lower()
    if chosen not in _NEO4J_FORMATS:
        return None
    name = "graph.cypher" if chosen == "cypher" else "--format neo4j-admin FOLDER"
    if not options.graph or options.nodes or options.edges or options.car:
        raise Misused(f"{chosen} holds the whole graph, and nothing else: kotoba export {name}")
    if chosen == "neo4j-admin" and options.graph == STDOUT:
        raise Misused(f"neo4j-admin reads several files: kotoba export {name}")
    return Target(options.graph, chosen)


def target_of(name: str, format: str | None, allowed: Sequence[str]) -> Target:
    """Choose ``format``, or else the format of the suffix, or else NDJSON. Raises Misused."""
    suffix = _suffix_of(name)
    chosen = suffix if format is None else format.lower()
    chosen = _ALIASES.get(chosen, chosen)
    if format is None and chosen not in GRAPH_FORMATS:
        note = f"{name} holds NDJSON; --format chooses among {', '.join(allowed)}"
        return Target(name, "ndjson", None if suffix in ("", "json") else note)
    if chosen not in allowed:
        hint = " (kotoba export writes GraphML)" * (chosen == "graphml")
        names = (*allowed, *_NEO4J_FORMATS) if allowed == GRAPH_FORMATS else allowed
        raise Misused(f"--format must be one of {', '.join(names)}, not {chosen!r}{hint}")
    if chosen == "parquet" and name.lower().endswith(".gz"):
        raise Misused("Parquet is compressed already, and cannot be read inside gzip; drop .gz")
    if chosen == "parquet" and name == STDOUT and sys.stdout.isatty():
        raise Misused("Parquet is binary; name a file, or redirect stdout")
    return Target(name, chosen)


def row_writer(stream: BinaryIO, delimiter: str) -> Callable[[Iterable[str | None]], int]:
    """Return a function that writes a row of CSV in UTF-8, and returns its size in bytes.

    As in PostgreSQL, null is an empty field, and an empty string is ``""``.
    """
    encoder = SimpleNamespace(write=lambda line: stream.write(line.encode()))
    writer = csv.writer(
        encoder, delimiter=delimiter, lineterminator="\n", quoting=csv.QUOTE_STRINGS
    )

    def write(cells: Iterable[str | None]) -> int:
        # The writer quotes exactly the instances of str.
        fields = [UserString(it) if it and not _NEEDS_QUOTES.search(it) else it for it in cells]
        # A lone null would be an empty line, which readers skip.
        size: int = writer.writerow([""] if fields == [None] else fields)
        return size

    return write
