"""NDJSON: one JSON object on each line."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from cluster_core.csv_input.lines import NO_UTF8, Lines
from cluster_core.csv_input.unpacking import Stream, unpacked
from kotoba_server.cli.bulk_io.formats.content import Document, Documents
from kotoba_server.cli.bulk_io.rows import BadRow
from kotoba_server.cli.connection.json_input import BadJson, read_json

if TYPE_CHECKING:
    from kotoba_server.cli.bulk_io.sources import Source

__all__ = ["read"]


def read(source: Source, raw: Stream) -> Documents:
    return Documents(_documents(Lines(unpacked(raw, refuse_bombs=False))))


def _documents(lines: Lines) -> Iterator[Document]:
    for text in lines:
        line = lines.number
        if lines.had_invalid_utf8():
            yield Document(line, BadRow(line, NO_UTF8), lines.offset)
        elif text.strip():
            try:
                value = read_json(text)
            except BadJson as error:
                value = BadRow(line, str(error))
            yield Document(line, value, lines.offset)
