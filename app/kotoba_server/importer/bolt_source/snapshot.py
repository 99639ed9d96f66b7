"""The local snapshot of a source database: a folder with its nodes and relationships as NDJSON.

Both are read in one transaction, because a source may reuse ids between transactions. The manifest
is written last, so a snapshot without one is incomplete, and none of it has been imported. The
manifest outlives the rows, as the record of a finished import.
"""

import os
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import islice, starmap
from pathlib import Path
from typing import Any, BinaryIO, Final

import msgspec
import orjson

from cluster_core.files.lines import ROW_BYTES_MAX
from cluster_core.graph.model.blocks import (
    NONCE_BYTES,
    encode_properties,
    first_edge_block,
    first_node_block,
)
from cluster_core.graph.model.records import DIGEST_BYTES
from cluster_core.graph.model.values import are_simple, properties_from_json
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.bolt_source.connection import Connection
from kotoba_server.importer.bolt_source.counts import Tally
from kotoba_server.importer.bolt_source.values import Unstorable, json_of
from kotoba_server.importer.model.sources import Kind, ReadOptions, Source
from kotoba_server.importer.progress import Meter

__all__ = ["Manifest", "Snapshot"]

_FILES: Final[dict[Kind, str]] = {"nodes": "nodes.ndjson", "edges": "relationships.ndjson"}
_NODES: Final = "MATCH (n)"
_RELATIONSHIPS: Final = "MATCH (a)-[r]->(b)"
_PROGRESS_ROWS: Final = 100
"""Rows between two updates of the progress display."""
_OMISSIONS_MAX: Final = 100
"""Pairs of a property and a reason that are listed; further ones are counted together."""
_GROWTH_MAX: Final = 4
"""A stored entity is less than this many times as large as its line: ``1.0,`` takes nine bytes."""

_Convert = Callable[..., bytes]


class Manifest(msgspec.Struct, kw_only=True):
    source: str
    """The ``place`` of the source's address."""
    source_id: str | None = None
    """The id of the source database, if it has one. Another may later answer at its address."""
    target: str
    """The ``graph_id`` of the database that the snapshot is for."""
    existing: Tally
    """The counts of the target before the import."""
    read_at: str = ""
    omitted: list[str] = []
    """Descriptions of the values that were left out."""
    is_loaded: bool = False
    """True once every row is in the target."""


class Snapshot:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._manifest = folder / "manifest.json"
        self.sources = [
            Source(
                path=folder / name,
                kind=kind,
                format="ndjson",
                options=ReadOptions(encoding="utf-8"),
            )
            for kind, name in _FILES.items()
        ]

    def manifest(self) -> Manifest | None:
        """Return None unless the snapshot is complete, or was imported completely."""
        try:
            manifest = msgspec.json.decode(self._manifest.read_bytes(), type=Manifest)
        except OSError, msgspec.DecodeError:
            return None
        has_rows = all(source.path.is_file() for source in self.sources)
        return manifest if has_rows or manifest.is_loaded else None

    def take(
        self, connection: Connection, manifest: Manifest, meter: Meter, entity_bytes_max: int
    ) -> None:
        """Replace the snapshot with the source's current graph, and complete ``manifest``."""
        try:
            self.folder.mkdir(exist_ok=True)
        except OSError as error:
            raise _cannot_write(self.folder, error) from None
        self._manifest.unlink(missing_ok=True)
        manifest.read_at = time.strftime("%Y-%m-%d %H:%M:%S")
        try:
            manifest.omitted = self._read(connection, _Rows(entity_bytes_max), meter)
        except BaseException:
            self._delete_rows()  # They are of no use, and may have filled the disk.
            raise
        self._save(manifest)

    def _read(self, connection: Connection, rows: _Rows, meter: Meter) -> list[str]:
        """Write the rows, and return the descriptions of the values that were left out."""
        # elementId() came with Neo4j 5. The integer id() of a Kotoba source is only a hash.
        has_element_ids = connection.listing(f"{_NODES} RETURN elementId(n) LIMIT 1") is not None
        id_ = "elementId" if has_element_ids else "id"
        reads: tuple[tuple[str, str, str, _Convert], ...] = (
            ("nodes", _NODES, f"{id_}(n), labels(n), properties(n)", rows.node),
            (
                "relationships",
                _RELATIONSHIPS,
                f"{id_}(a), {id_}(b), type(r), properties(r)",
                rows.relationship,
            ),
        )
        with connection.transaction() as reading:
            for source, (name, match, columns, convert) in zip(self.sources, reads, strict=True):
                (total,) = reading.run(f"{match} RETURN count(*)").value()
                meter.begin(f"reading {name}", float(total))
                _write(source.path, reading.run(f"{match} RETURN {columns}"), convert, meter)
        return rows.omissions()

    def finish(self, manifest: Manifest) -> None:
        """Record that every row was imported, and free the disk space."""
        manifest.is_loaded = True
        self._save(manifest)
        self._delete_rows()

    def _delete_rows(self) -> None:
        for source in self.sources:
            source.path.unlink(missing_ok=True)

    def _save(self, manifest: Manifest) -> None:
        draft = self._manifest.with_suffix(".new")
        with _durable(draft) as stream:
            stream.write(msgspec.json.encode(manifest))
        draft.replace(self._manifest)


class _Rows:
    """Converts records to the lines of an export, without the values that cannot be stored."""

    def __init__(self, entity_bytes_max: int) -> None:
        self._entity_bytes_max = entity_bytes_max
        self._omitted: dict[tuple[str, str], tuple[int, str]] = {}
        """The number of values and the first owner, by property and reason."""

    def node(self, id: object, labels: list[str], properties: dict[str, Any]) -> bytes:
        row = {"cid": str(id), "labels": labels, "properties": properties}
        return self._line(row, f"the node {id}")

    def relationship(
        self, start: object, end: object, type: str, properties: dict[str, Any]
    ) -> bytes:
        row = {
            "cid": "",  # marks the row as exported; nothing refers to a relationship
            "label": type,
            "source_cid": str(start),
            "target_cid": str(end),
            "properties": properties,
        }
        return self._line(row, f"a {type} relationship of the node {start}")

    def _line(self, row: dict[str, Any], owner: str) -> bytes:
        if not are_simple(row["properties"]):
            row["properties"] = self._converted(row["properties"], owner)
        line = orjson.dumps(row, option=orjson.OPT_APPEND_NEWLINE)
        if _GROWTH_MAX * len(line) <= self._entity_bytes_max:
            return line
        self._shrink(row, owner)
        return orjson.dumps(row, option=orjson.OPT_APPEND_NEWLINE)

    def _shrink(self, row: dict[str, Any], owner: str) -> None:
        """Leave out the largest values until the row fits. A failed node would fail its edges."""
        values = properties_from_json(row["properties"])
        for name in sorted(values, key=lambda key: -len(encode_properties({key: values[key]}))):
            if _stored_size(row) > self._entity_bytes_max:
                why = f"an entity may take {self._entity_bytes_max:,} bytes (entity_bytes_max)"
            elif len(orjson.dumps(row)) >= ROW_BYTES_MAX:
                why = f"a row may take {ROW_BYTES_MAX >> 20} MiB as JSON"
            else:
                return
            del row["properties"][name]
            self._omit(f"the property {name}", why, owner)

    def _converted(self, properties: dict[str, Any], owner: str) -> dict[str, Any]:
        converted = {}
        for name, value in properties.items():
            document = None if value is None else json_of(value)
            if type(document) is Unstorable:
                self._omit(f"the property {name}", document.why, owner)
            elif document is not None:
                converted[name] = document
        return converted

    def _omit(self, what: str, why: str, owner: str) -> None:
        key = (what, why)
        if key not in self._omitted and len(self._omitted) >= _OMISSIONS_MAX:
            key = ("other properties", "they cannot be stored")
        count, first = self._omitted.get(key, (0, owner))
        self._omitted[key] = (count + 1, first)

    def omissions(self) -> list[str]:
        return [
            f"{count:,} value{'s' * (count != 1)} of {what}, first on {owner}: {why}"
            for (what, why), (count, owner) in sorted(self._omitted.items())
        ]


def _stored_size(row: dict[str, Any]) -> int:
    properties, nonce = properties_from_json(row["properties"]), bytes(NONCE_BYTES)
    if "labels" in row:
        return len(first_node_block(row["labels"], properties, nonce))
    end = bytes(DIGEST_BYTES)
    return len(first_edge_block(row["label"], end, end, properties, nonce))


def _write(path: Path, records: Iterable[Any], convert: _Convert, meter: Meter) -> None:
    lines = starmap(convert, records)
    with _durable(path) as stream:
        while written := sum(1 for _ in map(stream.write, islice(lines, _PROGRESS_ROWS))):
            meter.advance(float(meter.rows + written), written)


@contextmanager
def _durable(path: Path) -> Iterator[BinaryIO]:
    """Yield a new file, which is on disk afterwards. Raises CommandFailed."""
    try:
        with path.open("wb") as stream:
            yield stream
            stream.flush()
            os.fsync(stream.fileno())
    except OSError as error:
        raise _cannot_write(path, error) from None


def _cannot_write(path: Path, error: OSError) -> CommandFailed:
    why = (error.strerror or str(error)).lower()
    return CommandFailed(f"cannot write {path}: {why}; choose another place with --state FILE")
