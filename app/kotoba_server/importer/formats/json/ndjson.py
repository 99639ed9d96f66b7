"""NDJSON: one JSON object on each line."""

from collections.abc import Iterator

from cluster_core.files.unpacking import Stream
from kotoba_server.connection.json_input import BadJson
from kotoba_server.importer.formats.json.json_stream import read_python_json
from kotoba_server.importer.formats.text_files import TextLines, text_file
from kotoba_server.importer.model.content import Document, Documents
from kotoba_server.importer.model.rows import BadRow
from kotoba_server.importer.model.sources import Source

__all__ = ["read"]


def read(source: Source, raw: Stream) -> Documents:
    file = text_file(source)
    return Documents(_documents(file.lines(raw)), file.notes)


def _documents(lines: TextLines) -> Iterator[Document]:
    while block := list(lines.ahead()):
        first = lines.number + 1
        for line, (text, end) in enumerate(zip(block, lines.take_ahead(), strict=True), first):
            if not text.isspace():
                try:
                    # Joined files have a BOM each.
                    value = read_python_json(text.removeprefix("\ufeff"))
                except BadJson as error:
                    value = BadRow(line, str(error))
                yield Document(line, value, end)
