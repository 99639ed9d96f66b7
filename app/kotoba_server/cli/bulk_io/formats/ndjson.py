"""NDJSON: one JSON object on each line."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from cluster_core.csv_input.unpacking import Stream
from kotoba_server.cli.bulk_io.formats.content import Document, Documents
from kotoba_server.cli.bulk_io.formats.text_files import TextFile, TextLines, is_decoded, text_file
from kotoba_server.cli.bulk_io.rows import BadRow
from kotoba_server.cli.connection.json_input import BadJson, read_json

if TYPE_CHECKING:
    from kotoba_server.cli.bulk_io.sources import Source

__all__ = ["read"]


def read(source: Source, raw: Stream) -> Documents:
    file = text_file(source)
    return Documents(_documents(file, file.lines(raw)), file.notes)


def _documents(file: TextFile, lines: TextLines) -> Iterator[Document]:
    while text := lines.take():
        line = lines.number
        text = text.removeprefix("\ufeff")  # Joined files have a byte order mark each.
        if not is_decoded(text):
            yield Document(line, BadRow(line, file.why_invalid), lines.offset)
        elif text.strip():
            try:
                value = read_json(text)
            except BadJson as error:
                value = BadRow(line, str(error))
            yield Document(line, value, lines.offset)
