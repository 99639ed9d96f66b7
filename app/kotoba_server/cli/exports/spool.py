"""Spool: keeps batches of rows on disk between the two passes of a writer."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import orjson

from kotoba_server.importer.progress import Meter

__all__ = ["Spool"]


class Spool:
    """An unnamed temporary file, which disappears even if the process is killed."""

    def __init__(self, folder: Path | None) -> None:
        self._file = tempfile.TemporaryFile(dir=folder)  # noqa: SIM115
        self._rows = 0

    def add(self, rows: Sequence[Any]) -> None:
        self._file.write(orjson.dumps(rows, option=orjson.OPT_APPEND_NEWLINE))
        self._rows += len(rows)

    def batches(self, meter: Meter, phase: str) -> Iterator[list[Any]]:
        """Yield the batches as they were added, and show the progress."""
        meter.begin(phase, self._rows)
        self._file.seek(0)
        for rows in map(orjson.loads, self._file):
            yield rows
            meter.advance(meter.rows + len(rows), len(rows))

    def close(self) -> None:
        self._file.close()
