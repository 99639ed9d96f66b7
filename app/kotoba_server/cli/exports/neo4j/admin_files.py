"""The graph as a folder for ``neo4j-admin database import``.

A column has one type, so a property with several types takes several tables. A table gains columns
as rows arrive, so rows are spooled, and padded to the final width.

Some properties do not survive neo4j-admin's CSV, such as empty lists and UUIDs. They are
*deferred*: the row holds a number in their place, and ``finish.cypher`` sets them before it creates
the schema.

neo4j-admin refuses a datetime whose offset is not the one that its JVM's rules give for the zone,
and those rules change several times a year. So a cell has the offset alone. One more column lists
the row's zones, which ``finish.cypher`` applies in a single pass.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, BinaryIO, Final

from cluster_core.cypher.procedures.apoc.cypher_literals import literal
from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal.types import DateTime, Temporal
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Scalar, Value
from cluster_core.graph.model.vectors import VectorValue
from kotoba_server.cli.exports.neo4j.conversion import Conversion
from kotoba_server.cli.exports.neo4j.index_keys import IndexKeys
from kotoba_server.cli.exports.neo4j.literals import (
    ENCODING_CHECK,
    escaped_name,
    has_offset_seconds,
    prepared,
    zone_of,
)
from kotoba_server.cli.exports.spool import Spool
from kotoba_server.cli.exports.targets import row_writer
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.model.columns import vector_type
from kotoba_server.importer.progress import Meter

__all__ = ["AdminFiles"]

Open = Callable[[str], BinaryIO]
"""Creates a file of the folder."""

_ARRAY_DELIMITER: Final = "\x1f"
_VECTOR_DELIMITER: Final = ";"
"""The default of neo4j-admin. Neo4j 5 has no option for it."""
_OPTIONS: Final = (
    "--id-type=string",
    "--array-delimiter=U+001F",
    "--multiline-fields=true",
    "--legacy-style-quoting=false",
)
_BUFFER_BYTES_MIN: Final = 4 << 20
"""The default of neo4j-admin, whose buffer must hold the longest row."""
_TYPES: Final[dict[type, str]] = {
    str: "string",
    int: "long",
    float: "double",
    bool: "boolean",
    bytes: "byte[]",
    Point: "point",
}
_PLAIN_KEY: Final = re.compile(r"(?![\s\0-\x1f])[^(){}\0\r\n\x1f]+(?<![\s\0-\x1f])")
"""A header is trimmed. In it, parentheses name an id space and braces hold options."""
_MARK: Final = "DEFERRED IMPORT ID"
_ZONES: Final = "DEFERRED IMPORT ZONES"
"""A list in which each key with zones is followed by them, separated by spaces."""
_APPLY_ZONES: Final = f"""\
WHERE e.`{_ZONES}` IS NOT NULL
CALL {{
  WITH e
  UNWIND range(0, size(e.`{_ZONES}`) - 1, 2) AS i
  WITH e, e.`{_ZONES}`[i] AS key, split(e.`{_ZONES}`[i + 1], ' ') AS zones
  WITH e, key, zones, [] + e[key] AS instants
  WITH e, key, [j IN range(0, size(zones) - 1) |
    datetime({{datetime: instants[j], timezone: zones[j]}})] AS zoned
  WITH e, collect([key, CASE WHEN e[key] IS :: LIST<ANY> THEN zoned ELSE zoned[0] END]) AS entries
  FOREACH (entry IN entries | SET e[entry[0]] = entry[1])
  REMOVE e.`{_ZONES}`
}} IN TRANSACTIONS;
"""
_DEFERRED_CHARACTERS_MAX: Final = 1_000_000
"""Each statement that sets deferred properties scans the graph, so they are few and large."""
_COLUMNS_SHARED_MAX: Final = 64
"""A row that would widen a table beyond this starts another, which keeps rows dense."""
_TABLES_MAX: Final = 50
"""Of nodes, and of relationships. Each is an open file."""


class AdminFiles:
    """Writes the tables, ``import.args`` with the arguments for them, and ``finish.cypher``."""

    def __init__(self, open_file: Open, spool: Spool) -> None:
        self.conversion: Final = Conversion()
        self.index_keys: Final = IndexKeys()
        self._open = open_file
        self._spool = spool
        self._script = open_file("finish.cypher")
        self._script.write(ENCODING_CHECK.encode())
        self._nodes = _Tables(
            "nodes",
            (":ID", ":LABEL"),
            _Deferred(self._script, "(e)"),
            self.conversion,
            self.index_keys,
        )
        self._edges = _Tables(
            "relationships",
            (":START_ID", ":END_ID", ":TYPE"),
            _Deferred(self._script, "()-[e]->()"),
            self.conversion,
            self.index_keys,
        )

    def add_nodes(self, entities: Sequence[dict[str, Any]]) -> None:
        rows = []
        for node in entities:
            labels = _ARRAY_DELIMITER.join(map(_checked_label, node["labels"])) or None
            rows.append(self._nodes.row_of((node["cid"], labels), node))
        self._spool.add(rows)

    def add_edges(self, entities: Sequence[dict[str, Any]]) -> None:
        rows = []
        for edge in entities:
            leading = edge["source_cid"], edge["target_cid"], _checked_label(edge["label"])
            rows.append(self._edges.row_of(leading, edge))
        self._spool.add(rows)

    def finish(self, schema: str, meter: Meter) -> None:
        headers = self._nodes.finish() | self._edges.finish()
        self._script.write(schema.encode())
        writers = {name: row_writer(self._open(name), ",") for name in headers}
        for name, header in headers.items():
            writers[name](header)
        buffer_bytes = _BUFFER_BYTES_MIN
        for rows in self._spool.batches(meter, "writing"):
            for name, cells in rows:
                size = writers[name](cells + [None] * (len(headers[name]) - len(cells)))
                buffer_bytes = max(buffer_bytes, 2 * size)
        files = (f"--{name.partition('-')[0]}={name}" for name in headers)
        arguments = (*files, *_OPTIONS, f"--read-buffer-size={buffer_bytes}")
        self._open("import.args").write("".join(f"{line}\n" for line in arguments).encode())


def _checked_label(label: str) -> str:
    escaped_name(label)  # refuses what Neo4j cannot hold in any format
    if _ARRAY_DELIMITER in label:
        raise CommandFailed(f"CSV cannot hold the label {label!r}; export a Cypher script")
    return label


class _Deferred:
    """Numbers the distinct maps of deferred properties, and writes the statements that set them."""

    def __init__(self, script: BinaryIO, pattern: str) -> None:
        self._script = script
        self._pattern = pattern
        self._numbers: dict[str, int] = {}
        self._first = self._characters = 0

    def number_of(self, properties: dict[str, Value]) -> int:
        text = literal(prepared(properties))
        if text not in self._numbers:
            if self._characters > _DEFERRED_CHARACTERS_MAX:
                self.flush()
            self._numbers[text] = self._first + len(self._numbers)
            self._characters += len(text)
        return self._numbers[text]

    def flush(self) -> None:
        if not self._numbers:
            return
        mark, end = f"e.`{_MARK}`", self._first + len(self._numbers)
        statement = (
            f"WITH [{', '.join(self._numbers)}] AS maps\n"
            f"MATCH {self._pattern} WHERE {mark} < {end}\n"
            f"WITH e, maps[{mark} - {self._first}] AS map\n"
            f"CALL {{ WITH e, map SET e += map REMOVE {mark} }} IN TRANSACTIONS;\n"
        )
        self._script.write(statement.encode())
        self._numbers, self._first, self._characters = {}, end, 0

    def apply_zones(self) -> None:
        self._script.write(f"MATCH {self._pattern} {_APPLY_ZONES}".encode())


@dataclass(slots=True)
class _Table:
    name: str
    columns: dict[str, str] = field(default_factory=dict)
    """The type of each property."""

    def accepts(self, types: dict[str, str]) -> bool:
        return all(self.columns.get(key, type_) == type_ for key, type_ in types.items())

    def stays_narrow(self, types: dict[str, str]) -> bool:
        added = len(types.keys() - self.columns.keys())
        return not added or len(self.columns) + added <= _COLUMNS_SHARED_MAX


class _Tables:
    """The tables of all nodes, or of all relationships."""

    def __init__(
        self,
        option: str,
        leading: Sequence[str],
        deferred: _Deferred,
        conversion: Conversion,
        index_keys: IndexKeys,
    ) -> None:
        self._option = option
        self._leading = leading
        self._deferred = deferred
        self._conversion = conversion
        self._index_keys = index_keys
        self._tables: list[_Table] = []
        self._add_table()  # neo4j-admin needs a file of nodes even for an empty graph

    def row_of(
        self, leading: Iterable[str | None], entity: dict[str, Any]
    ) -> tuple[str, list[str | None]]:
        """Return the name of the row's file, and its cells in the columns known so far."""
        properties = self._conversion.properties(entity)
        for mark in (_MARK, _ZONES):
            if mark in properties:
                raise CommandFailed(
                    f"remove the property `{mark}`, which an import has left behind"
                )
        kept = {key: value for key, value in properties.items() if _fits_csv(key, value)}
        table = self._table_for({key: _type_of(value) for key, value in kept.items()})
        for key, value in list(kept.items()):
            if table.columns.setdefault(key, type_ := _type_of(value)) != type_:
                del kept[key]
        if deferred := {key: value for key, value in properties.items() if key not in kept}:
            deferred = self._conversion.without_bytes(deferred)
        self._index_keys.measure(entity, kept | deferred)
        if zones := _zones_in(kept):
            kept[_ZONES], table.columns[_ZONES] = zones, "string[]"
        if deferred:
            kept[_MARK], table.columns[_MARK] = self._deferred.number_of(deferred), "long"
        cells = (_cell(kept[key]) if key in kept else None for key in table.columns)
        return table.name, [*leading, *cells]

    def finish(self) -> dict[str, list[str]]:
        """Return the header of each file."""
        self._deferred.flush()
        if any(_ZONES in table.columns for table in self._tables):
            self._deferred.apply_zones()
        return {
            table.name: [*self._leading, *map(":".join, table.columns.items())]
            for table in self._tables
        }

    def _table_for(self, types: dict[str, str]) -> _Table:
        """Choose a table. Once there are too many, it may be wide or lack some of the types."""
        for table in self._tables:
            if not table.columns or (table.accepts(types) and table.stays_narrow(types)):
                return table
        if len(self._tables) < _TABLES_MAX:
            return self._add_table()
        return max(self._tables, key=lambda it: (it.accepts(types), -len(it.columns)))

    def _add_table(self) -> _Table:
        self._tables.append(_Table(f"{self._option}-{len(self._tables) + 1}.csv"))
        return self._tables[-1]


def _fits_csv(key: str, value: Value) -> bool:
    if not _PLAIN_KEY.fullmatch(key) or value in ([], b""):
        return False
    if type(value[0] if isinstance(value, list) else value) is UuidValue:
        return False
    if not isinstance(value, list):
        return not has_offset_seconds(value)
    if type(value[0]) is str:
        return all(item and _ARRAY_DELIMITER not in str(item) for item in value)
    return not isinstance(value[0], Temporal) or not any(map(has_offset_seconds, value))


def _zones_in(properties: dict[str, Value]) -> list[Scalar]:
    """Return the value of the column ``_ZONES``."""
    zones: list[Scalar] = []
    for key, value in properties.items():
        items = value if isinstance(value, list) else [value]
        if type(items[0]) is DateTime:
            datetimes = [item for item in items if type(item) is DateTime]
            if any(item.zone for item in datetimes):
                zones += key, " ".join(map(zone_of, datetimes))
    return zones


def _type_of(value: Value) -> str:
    if isinstance(value, list):
        return f"{_type_of(value[0])}[]"
    if isinstance(value, VectorValue):
        return vector_type(value.coordinate_type, value.dimension)
    return value.name if isinstance(value, Temporal) else _TYPES[type(value)]


def _cell(value: Value) -> str:
    if isinstance(value, bytes):
        return _ARRAY_DELIMITER.join(map(str, memoryview(value).cast("b")))
    if isinstance(value, list):
        return _ARRAY_DELIMITER.join(map(_cell, value))
    if isinstance(value, VectorValue):
        return _VECTOR_DELIMITER.join(map(text_of, value.to_list()))
    if isinstance(value, Point):
        return value.text().removeprefix("point(").removesuffix(")")
    if type(value) is DateTime:
        return str(DateTime(value.days, value.nanos, value.offset_s))
    return text_of(value)
