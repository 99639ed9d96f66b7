"""Reads a file as ``kotoba import`` would, without a server."""

from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.model.rows import BadRow, NodeRow, Row
from kotoba_server.importer.model.sources import BadSource
from kotoba_server.importer.options import ImportOptions
from kotoba_server.importer.planning.inputs import sources_of
from kotoba_server.importer.reading import Reading


def read(
    nodes: Path | str | None = None, edges: Path | str | None = None, **options: Any
) -> list[Row]:
    given = ImportOptions(
        nodes=[str(nodes)] if nodes else [], edges=[str(edges)] if edges else [], **options
    )
    rows: list[Row] = []
    for source in sorted(sources_of(given), key=lambda source: source.kind != "nodes"):
        with closing(Reading(source)) as reading:
            own = list(reading)
        lines = [row.line for row in own]
        assert lines == sorted(set(lines))
        rows += own
    return rows


def properties(*files: Any, **options: Any) -> list[Any]:
    """Return the properties of each row, or the reason why it fails."""
    rows = read(*files, **options)
    return [row.why if isinstance(row, BadRow) else row.properties for row in rows]


def graph(*files: Any, **options: Any) -> list[Any]:
    """Return the rows without their lines and ID spaces."""
    return [_plain(row) for row in read(*files, **options)]


def _plain(row: Row) -> Any:
    if isinstance(row, BadRow):
        return row.why
    if isinstance(row, NodeRow):
        return row.key and row.key[1], row.labels, row.properties
    return row.source[1], row.label, row.target[1], row.properties


def refusal(*files: Any, **options: Any) -> str:
    with pytest.raises((BadSource, CommandFailed)) as raised:
        read(*files, **options)
    return str(raised.value)


def tagged(kind: str, text: str) -> dict[str, Any]:
    return {"/": {kind: text}}
