"""Streams the response of a Cypher statement into a file, in batches of bounded size."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, BinaryIO, Final

import orjson

from kotoba_server.cli.exports.targets import STDOUT, Target
from kotoba_server.command_errors import CommandFailed

__all__ = ["Saved", "save_result"]

_BATCH_ROWS: Final = 4_096
_BATCH_BYTES: Final = 1 << 20


@dataclass(slots=True)
class Saved:
    answer: dict[str, Any]
    """The response without its rows."""
    row_count: int = 0
    notes: list[str] = field(default_factory=list)


def save_result(lines: Iterator[Any], target: Target, stream: BinaryIO) -> Saved:
    """Write the rows of a decoded NDJSON response. Raises CommandFailed if some are missing."""
    from kotoba_server.cli.bulk_io.progress import metered
    from kotoba_server.cli.exports.results import write_result

    saved = Saved({**next(lines), "rows": []}, notes=[target.note] if target.note else [])
    columns = saved.answer["columns"]

    def batches() -> Iterator[list[list[Any]]]:
        meter.begin("reading", None)
        for rows in _batches(lines, saved.answer):
            yield rows
            saved.row_count += len(rows)
            meter.advance(saved.row_count, len(rows))
        if saved.answer["truncated"]:
            why = f"the statement ran, but its result was truncated ({saved.answer['bound']})"
            raise CommandFailed(f"{why}; read the rows with a statement that does not write")

    with metered(quiet=target.name == STDOUT and stream.isatty()) as meter:
        saved.notes += write_result(target, stream, columns, batches(), meter)
    return saved


def _batches(lines: Iterator[Any], summary: dict[str, Any]) -> Iterator[list[list[Any]]]:
    """Group the rows, and add the last line to ``summary``."""
    rows, size = [], 0
    for line in lines:
        if type(line) is dict:
            summary.update(line)
            continue
        rows.append(line)
        size += len(orjson.dumps(line))
        if len(rows) == _BATCH_ROWS or size >= _BATCH_BYTES:
            yield rows
            rows, size = [], 0
    if rows:
        yield rows
