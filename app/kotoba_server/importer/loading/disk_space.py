"""Disk space check at the start of a restore or bulk load. It estimates, so it only warns."""

from collections.abc import Iterable, Mapping
from contextlib import closing
from typing import Any, Final

from kotoba_server.importer.model.sources import Source
from kotoba_server.importer.planning.derived import Input, chunks_of, file_of

__all__ = ["warning_for_files", "warning_for_store"]

_PEAK_FACTOR: Final = 2
"""The peak of a load, as a multiple of its final store."""
_LOG_BYTES_MAX: Final = 256e6
"""The write-ahead log has another copy of a small load, and of so much of a large one."""
_ROW_BYTES: Final = 120
"""The stored size of a node or edge without its properties."""
_SAMPLE_ROWS: Final = 20_000


def warning_for_store(status: Mapping[str, Any], store_bytes: float) -> str | None:
    """Return a warning if the server with this ``status`` lacks room for its share of a graph."""
    free_bytes = status["storage"]["disk_free_bytes"]
    if _peak_bytes(store_bytes) > free_bytes:
        replicas = status["partitions"]["replication_factor"]
        store_bytes *= replicas / max(replicas, status["membership"]["total_nodes"])
    if (peak_bytes := _peak_bytes(store_bytes)) <= free_bytes:
        return None
    return (
        f"warning: this load may need about {peak_bytes / 1e6:,.0f} MB of disk on each server, and "
        f"{status['node_id']} has {free_bytes / 1e6:,.0f} MB free. If a disk fills up, the load "
        "pauses, and can be resumed once there is space"
    )


def warning_for_files(status: Mapping[str, Any], inputs: Iterable[Input]) -> str | None:
    """Like :func:`warning_for_store`. Files that fit even with a row in each byte are not read."""
    sources = list(map(file_of, inputs))
    file_bytes = sum(source.size for source in sources)
    if not warning_for_store(status, file_bytes * _ROW_BYTES):
        return None
    return warning_for_store(status, file_bytes + _ROW_BYTES * sum(map(_estimated_rows, sources)))


def _peak_bytes(store_bytes: float) -> float:
    return _PEAK_FACTOR * store_bytes + min(store_bytes, _LOG_BYTES_MAX)


def _estimated_rows(source: Source) -> float:
    if source.files or source.format == "parquet":  # its position says little about its rows
        from kotoba_server.importer.formats.arrow.parquet import row_count  # imports pyarrow

        return sum(map(row_count, source.files or [source.path]))
    with closing(chunks_of(source, _SAMPLE_ROWS)) as chunks:
        for chunk, position in chunks:
            return sum(map(len, chunk)) * source.size / (position or source.size)
    return 0
