"""Input planning: turns the options of ``kotoba import`` into checked sources."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from kotoba_server.cli.bulk_io.formats import FORMATS, guess_format
from kotoba_server.cli.bulk_io.mappings import with_mappings
from kotoba_server.cli.bulk_io.plain_headers import with_roles
from kotoba_server.cli.bulk_io.samples import sample_of
from kotoba_server.cli.bulk_io.sources import BadSource, Kind, Source
from kotoba_server.command_errors import CommandFailed, Misused

__all__ = ["InputOptions", "sources_of"]


@dataclass(frozen=True, slots=True, kw_only=True)
class InputOptions:
    """The options for reading. ``nodes`` and ``edges`` have the form ``[LABEL[:LABEL]=]FILE``."""

    nodes: Sequence[str]
    edges: Sequence[str]
    columns: Sequence[str] = ()
    node_header: str | None = None
    edge_header: str | None = None
    format: str | None = None
    sheet: str | None = None
    delimiter: str | None = None
    list_delimiter: str = ";"
    update: bool = False


def sources_of(options: InputOptions) -> list[Source]:
    sources = [_source("nodes", text, options) for text in options.nodes]
    sources += [_source("edges", text, options) for text in options.edges]
    if not options.list_delimiter:
        raise CommandFailed("--list-delimiter: at least one character", exit_code=2)
    if not sources:
        raise Misused("nothing to import: give --nodes FILE or --edges FILE")
    try:
        sources = with_mappings(sources + _other_kinds(sources), options.columns)
        samples = list(map(sample_of, sources))
        sources = [
            replace(source, notes=tuple(sample.notes))
            for source, sample in zip(sources, samples, strict=True)
        ]
        return with_roles(sources, samples)
    except BadSource as error:
        raise CommandFailed(str(error), exit_code=2) from None


def _other_kinds(sources: Sequence[Source]) -> list[Source]:
    """Return the second source of each file that has nodes and edges but was named once."""
    named = {(source.path, source.kind) for source in sources}
    others = (
        replace(source, kind="edges" if source.kind == "nodes" else "nodes", labels=())
        for source in sources
    )
    return [one for one in others if (one.path, one.kind) not in named and one.holds_both()]


def _source(kind: Kind, text: str, options: InputOptions) -> Source:
    labels, path = _labels_and_path(kind, text)
    path, part = _path_and_part(path)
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
        chosen = options.format or guess_format(path)
    except BadSource as error:
        raise CommandFailed(str(error), exit_code=2) from None
    if chosen is None or chosen not in FORMATS:
        raise CommandFailed(f"{path}: give --format, one of {', '.join(FORMATS)}", exit_code=2)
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
        labels=labels,
        header=options.node_header if kind == "nodes" else options.edge_header,
        delimiter=_character(options.delimiter) or delimiter,
        list_delimiter=options.list_delimiter,
        empty_is_null=options.update,
    )


def _labels_and_path(kind: Kind, text: str) -> tuple[tuple[str, ...], Path]:
    """Split ``Person:Author=people.csv``, unless a file has that whole name."""
    before, equals, after = text.partition("=")
    if not equals or Path(text).exists():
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


def _character(text: str | None) -> str | None:
    if text is None:
        return None
    one = {"tab": "\t", "\\t": "\t"}.get(text.lower(), text)
    if len(one) != 1:
        raise CommandFailed("--delimiter: one character, or tab", exit_code=2)
    return one
