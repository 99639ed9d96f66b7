"""Output files of ``kotoba export``: connects the exporter's pages to the writer of a format."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, BinaryIO

import orjson

from kotoba_server.cli.bulk_io.progress import Meter
from kotoba_server.cli.exports.atomic_files import write_errors
from kotoba_server.cli.exports.delimited import DELIMITERS
from kotoba_server.cli.exports.graph_tables import DelimitedTable, ParquetTable
from kotoba_server.cli.exports.graphml import GraphMl
from kotoba_server.cli.exports.spool import Spool
from kotoba_server.cli.exports.targets import Target

__all__ = ["GraphFile"]


class GraphFile:
    """Writes NDJSON at once. Other formats are spooled until :meth:`finish`."""

    def __init__(self, target: Target, stream: BinaryIO, what: str) -> None:
        self._name = target.name
        self._stream = stream
        self._writer = _writer(target.format, what)
        self._spool = Spool(target.spool_folder)

    def add(self, entities: Sequence[dict[str, Any]]) -> None:
        with write_errors(self._name):
            if self._writer is None:
                self._stream.write(b"".join(orjson.dumps(one) + b"\n" for one in entities))
            else:
                self._writer.observe(entities)
                self._spool.add(entities)

    def finish(self, meter: Meter) -> None:
        if self._writer is not None:
            with write_errors(self._name):
                self._writer.write(self._stream, self._spool.batches(meter, "writing"))

    def close(self) -> None:
        self._spool.close()


def _writer(format: str, what: str) -> DelimitedTable | ParquetTable | GraphMl | None:
    if format in DELIMITERS:
        return DelimitedTable(what, DELIMITERS[format])
    if format == "parquet":
        return ParquetTable(what)
    return GraphMl() if format == "graphml" else None
