"""Input planning: turns the options of ``kotoba import`` into checked sources."""

import codecs
import csv
import io
import os
import re
import shlex
from collections.abc import Sequence
from dataclasses import fields, replace
from glob import iglob
from pathlib import Path
from typing import Final

from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.connection.database import program
from kotoba_server.importer.formats import FORMATS, guess_format
from kotoba_server.importer.model.content import Cells, Table
from kotoba_server.importer.model.sources import BadSource, Kind, ReadOptions, Source
from kotoba_server.importer.options import ImportOptions
from kotoba_server.importer.planning.arango import with_document_handles
from kotoba_server.importer.planning.end_kinds import with_end_spaces
from kotoba_server.importer.planning.inference import with_types
from kotoba_server.importer.planning.mappings import split_mapping, with_mappings
from kotoba_server.importer.planning.merge_keys import merge_keys
from kotoba_server.importer.planning.paths import Match, matches
from kotoba_server.importer.planning.plain_headers import with_roles
from kotoba_server.importer.planning.role_notes import with_role_notes
from kotoba_server.importer.planning.samples import sample_of
from kotoba_server.importer.planning.string_lists import with_bracketed_lists
from kotoba_server.importer.reading import content_of, holds_both

__all__ = ["sources_of"]

_SCRIPT_SUFFIXES: Final = (".cypher", ".cql", ".cyp")
_TAKE_A_HEADER: Final = ("csv", "spreadsheet")
_BOLT_URL: Final = re.compile(r"\b(neo4j|bolt)(\+s|\+ssc)?://")
"""Never quoted in a message, because it may contain a password."""


def sources_of(options: ImportOptions) -> list[Source]:
    _check_spelling(options)
    named: dict[Kind, Sequence[str]] = {"nodes": options.nodes, "edges": options.edges}
    groups = [_group(kind, text, options) for kind, texts in named.items() for text in texts]
    if not groups:
        raise Misused("nothing to import: give --nodes FILE or --edges FILE")
    try:
        sources = [source for group in groups for source in _with_shared_header(group)]
        node_paths = {source.path for source in sources if source.kind == "nodes"}
        sources = [
            replace(source, has_nodes_elsewhere=source.path not in node_paths) for source in sources
        ]
        sources = with_mappings(sources + _other_kinds(sources), options.columns)
        samples = list(map(sample_of, sources))
        sources = [
            replace(source, notes=tuple(sample.notes))
            for source, sample in zip(sources, samples, strict=True)
        ]
        sources = with_document_handles(sources, samples)
        sources = with_roles(sources, samples, has_foreign_keys=bool(options.foreign_keys))
        sources = with_role_notes(sources, samples, has_foreign_keys=bool(options.foreign_keys))
        sources = with_end_spaces(sources, samples, options)
        sources = list(map(with_bracketed_lists, sources, samples))
        return with_types(sources, samples, merge_keys(options))
    except BadSource as error:
        raise CommandFailed(str(error), exit_code=2) from None


def _check_spelling(options: ImportOptions) -> None:
    """Refuse options that are wrong whatever the files contain."""
    if options.from_database or options.from_user or options.from_password_file:
        raise Misused("--from-database, --from-user and --from-password-file go with --from")
    if any(map(_BOLT_URL.search, (options.misplaced or "", *options.nodes, *options.edges))):
        raise CommandFailed("to copy a running database, give its URL with --from", exit_code=2)
    if options.misplaced is not None:
        _refuse_script(Path(options.misplaced))
        name = shlex.quote(options.misplaced)
        raise Misused(f"say what the file holds: --nodes {name} or --edges {name}")
    if options.format is not None and options.format not in FORMATS:
        raise CommandFailed(f"--format: one of {', '.join(FORMATS)}", exit_code=2)
    if not options.list_delimiter:
        raise CommandFailed("--list-delimiter: at least one character", exit_code=2)
    try:
        for text in options.columns:
            split_mapping(text)
    except BadSource as error:
        raise CommandFailed(str(error), exit_code=2) from None


def _refuse_script(path: Path) -> None:
    if path.suffix.lower() in _SCRIPT_SUFFIXES:
        command = f"{program()} cypher {shlex.quote(f'@{path}')}"
        raise CommandFailed(f"{path} is a Cypher script; run: {command}", exit_code=2)


def _other_kinds(sources: Sequence[Source]) -> list[Source]:
    """Return the second source of each file that has nodes and edges but was named once."""
    named = {(source.path, source.kind) for source in sources}
    others = (
        replace(source, kind="edges" if source.kind == "nodes" else "nodes", labels=())
        for source in sources
    )
    return [one for one in others if (one.path, one.kind) not in named and holds_both(one)]


def _group(kind: Kind, text: str, options: ImportOptions) -> list[Source]:
    """Return the sources of one option: a file, or several as in ``header.csv,part.*\\.csv``."""
    labels, path = _labels_and_path(kind, text)
    is_one = _path_and_part(path)[0].exists()
    names = [str(path)] if is_one else map(str.strip, str(path).split(","))
    try:
        found = [match for name in names for match in matches(name)]
    except BadSource as error:
        raise CommandFailed(str(error), exit_code=2) from None
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise CommandFailed(f"cannot read {error.filename}: {why}", exit_code=2) from None
    return [_source(kind, text, labels, match, options) for match in found]


def _with_shared_header(group: Sequence[Source]) -> Sequence[Source]:
    """Give the header of a group's first CSV file to the others, which may repeat it."""
    first, *others = group
    if not others or first.format != "csv" or first.header is not None:
        return group
    if other := next((one for one in others if one.format not in _TAKE_A_HEADER), None):
        raise BadSource(
            f"{other.path}: its format is {other.format}, so the CSV header of {first.path} cannot "
            f"apply to it. Rename its columns with --map, and give it its own --{first.kind}"
        )
    with content_of(first) as table:
        assert isinstance(table, Table)
        header = io.StringIO()
        csv.writer(header, lineterminator="").writerow(table.header)
        has_rows = any(isinstance(batch, Cells) or batch.rows for batch in table.batches)
    others = [replace(one, header=header.getvalue()) for one in others]
    return [first, *others] if has_rows else others


def _source(
    kind: Kind, text: str, labels: tuple[str, ...], match: Match, options: ImportOptions
) -> Source:
    path, part = _path_and_part(match.path)
    chosen = "parquet" if match.files else _format_of(path, options)
    if part is None and chosen == "spreadsheet":
        part = options.sheet
    if part is not None and not FORMATS[chosen].has_parts:
        raise CommandFailed(f"{text}: #NAME selects a sheet or a JSON array", exit_code=2)
    delimiter = "\t" if ".tsv" in path.name.lower() else ","
    return Source(
        path=path,
        kind=kind,
        format=chosen,
        part=part,
        files=match.files,
        labels=labels,
        header=options.node_header if kind == "nodes" else options.edge_header,
        delimiter=_delimiter(options.delimiter) or delimiter,
        detects_delimiter=options.delimiter is None,
        list_delimiter=_unescaped(options.list_delimiter),
        options=_read_options(options),
        empty_is_null=options.update,
    )


def _format_of(path: Path, options: ImportOptions) -> str:
    if options.format is None:
        _refuse_script(path)
    if path.exists() and not path.is_file():
        why = "not a regular file; it has to be read more than once"
        raise CommandFailed(f"cannot read {path}: {why}", exit_code=2)
    try:
        with path.open("rb"):
            pass
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise CommandFailed(f"cannot read {path}: {why}", exit_code=2) from None
    try:
        chosen = options.format or guess_format(path) or ("csv" if options.delimiter else None)
    except BadSource as error:
        raise CommandFailed(str(error), exit_code=2) from None
    if chosen is None:
        raise CommandFailed(
            f"{path}: its format is unknown; give --format, one of {', '.join(FORMATS)}",
            exit_code=2,
        )
    return chosen


def _labels_and_path(kind: Kind, text: str) -> tuple[tuple[str, ...], Path]:
    """Split ``Person:Author=people.csv``, unless that whole name matches a file."""
    before, equals, after = text.partition("=")
    has_folder = "/" in before or os.sep in before
    if not equals or Path(text).exists() or (has_folder and any(iglob(text, recursive=True))):
        return (), Path(text)
    labels = tuple(label for label in before.split(":") if label)
    if kind == "edges" and len(labels) > 1:
        raise CommandFailed(f"--edges {text}: an edge has one label", exit_code=2)
    return labels, Path(after)


def _path_and_part(path: Path) -> tuple[Path, str | None]:
    """Split ``book.xlsx#People``, unless a file has that whole name."""
    for place, character in enumerate(path.name):
        file = path.parent / path.name[:place]
        if character == "#" and file.is_file() and not path.exists():
            return file, path.name[place + 1 :]
    return path, None


def _read_options(options: ImportOptions) -> ReadOptions:
    """Validate the options as typed, and give each value its one spelling."""
    try:
        encoding = options.encoding and codecs.lookup(options.encoding).name
        "".encode(encoding or "utf-8")
    except LookupError:
        why = f"{options.encoding!r} is unknown; examples are utf-8, cp1252 and shift-jis"
        raise CommandFailed(f"--encoding: {why}", exit_code=2) from None
    if options.decimal not in (None, ".", ","):
        raise CommandFailed("--decimal: a point or a comma", exit_code=2)
    if options.date_format is not None and not re.search("%[Yy]", options.date_format):
        raise CommandFailed("--date-format: a format with a year, such as %d/%m/%Y", exit_code=2)
    id_types = {None: None, "string": "string", "integer": "int", "int": "int", "long": "int"}
    if (id_type := options.id_type and options.id_type.lower()) not in id_types:
        raise CommandFailed("--id-type: string or integer", exit_code=2)
    typed = {field.name: getattr(options, field.name) for field in fields(ReadOptions)}
    return replace(
        ReadOptions(**typed),
        nulls=tuple(options.nulls),
        encoding=encoding or None,
        quote="" if options.quote in ("", "none") else _character("--quote", options.quote),
        comment="" if options.comment == "none" else options.comment,
        id_type=id_types[id_type],
    )


def _delimiter(text: str | None) -> str | None:
    if text is None:
        return None
    delimiter = _unescaped(text).replace("\\t", "\t")
    if not re.fullmatch(r'[^\r\n]|[^\r\n"A-Za-z0-9]+|<\w+>', delimiter):
        raise CommandFailed("--delimiter: one character, tab, or signs such as ::", exit_code=2)
    return delimiter


def _character(option: str, text: str | None) -> str | None:
    if text is None:
        return None
    if len(one := _unescaped(text)) != 1 or one in "\r\n":
        raise CommandFailed(f"{option}: one character, or tab", exit_code=2)
    return one


def _unescaped(text: str) -> str:
    """Read ``tab``, ``\\t`` and ``U+007C`` as the character that they name."""
    if re.fullmatch(r"U\+[0-9A-Fa-f]{4}", text):
        return chr(int(text.removeprefix("U+"), 16))
    return "\t" if text.lower() in ("tab", "\\t") else text
