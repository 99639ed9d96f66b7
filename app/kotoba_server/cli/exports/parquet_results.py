"""A Cypher result as a Parquet file that imports unchanged.

A column has its type from :mod:`kotoba_client.arrow`, unless an import would then change a value.
It then has the extension type ``arrow.opaque``, as in :mod:`kotoba_client.exact_arrow`.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, BinaryIO, Final

import pyarrow as pa

from cluster_core.graph.model.temporal import TEMPORAL_TYPES
from kotoba_client.cypher import row_from_json
from kotoba_client.exact_arrow import opaque_array
from kotoba_client.foreign_types import OPAQUE_VECTORS, fixed_offset
from kotoba_server.arrow_batches import BatchSchema
from kotoba_server.cli.exports.parquet import write_parquet
from kotoba_server.cli.exports.properties import (
    JSON,
    delimited_cell,
    is_property,
    is_vector,
    kind_of,
    plain_text,
)

__all__ = ["ParquetResult"]

_TEXT_KINDS: Final = frozenset({"link", "uuid", *TEMPORAL_TYPES})
"""The types whose opaque text is not JSON."""


@dataclass(slots=True)
class _Column:
    kinds: set[str] = field(default_factory=set)
    """The types of the values, or of the items of lists."""
    zones: set[str] = field(default_factory=set)
    has_lists: bool = False
    has_scalars: bool = False
    has_only_properties: bool = True
    is_inexact: bool = False
    opaque_vector: str | None = None
    """The opaque type of the last vector."""

    def observe(self, value: Any) -> None:
        if not is_property(value):
            self.has_only_properties = False
        elif type(value) is list:
            self.has_lists = True
            for item in value:
                self._observe_item(item)
        elif value is not None:
            self.has_scalars = True
            self._observe_item(value)

    def _observe_item(self, item: Any) -> None:
        if item is None:
            return
        self.kinds.add(kind := kind_of(item))
        if is_vector(item):
            self.opaque_vector = OPAQUE_VECTORS[item["/"]["vector"]["type"]]
        elif kind == "datetime":  # A timestamp has one zone, and no other offset than that of UTC.
            text = plain_text(item)
            self.zones.add(zone := text.partition("[")[2].removesuffix("]"))
            self.is_inexact |= fixed_offset(zone) is not None if zone else not text.endswith("Z")
        elif kind == "duration":  # Arrow has no days.
            self.is_inexact |= not plain_text(item).startswith("PT")

    def opaque_name(self, arrow_type: Any) -> str | None:
        """Return the name of the opaque type, or None if ``arrow_type`` will do."""
        item_type = arrow_type.value_type if pa.types.is_list(arrow_type) else arrow_type
        is_mixed = len(self.kinds) > 1 or (self.has_lists and self.has_scalars)
        became_text = item_type == pa.string() and self.kinds != {"string"}
        is_changed = self.is_inexact or len(self.zones) > 1 or JSON in self.kinds or became_text
        if not self.has_only_properties:
            return None
        if is_mixed or (is_changed and (self.has_lists or not self.kinds <= _TEXT_KINDS)):
            return JSON
        return next(iter(self.kinds)) if is_changed else self.opaque_vector


class ParquetResult:
    """Observes all rows, and then writes them."""

    def __init__(self, names: Sequence[str]) -> None:
        self._schema = BatchSchema(names)
        self._columns = [_Column() for _ in names]

    def observe(self, rows: Sequence[list[Any]]) -> None:
        self._schema.observe(list(map(row_from_json, rows)))
        for row in rows:
            for column, value in zip(self._columns, row, strict=True):
                column.observe(value)

    def write(self, stream: BinaryIO, batches: Iterable[list[list[Any]]]) -> list[str]:
        """Return notes on the columns that are text."""
        fields = self._schema.batch([]).schema
        names = map(_Column.opaque_name, self._columns, fields.types)
        opaque = {place: name for place, name in enumerate(names) if name}
        texts = {place for place, name in opaque.items() if name not in OPAQUE_VECTORS.values()}

        def converted(rows: list[list[Any]]) -> Any:
            batch = self._schema.batch(list(map(row_from_json, rows)))
            for place, name in opaque.items():
                storage = batch.column(place)
                if place in texts:
                    cells = [delimited_cell(row[place], name) for row in rows]
                    storage = pa.array(cells, pa.string())
                batch = batch.set_column(place, fields.names[place], opaque_array(storage, name))
            return batch

        write_parquet(stream, converted([]).schema, map(converted, batches))
        as_text = self._schema.columns_as_text()
        return [
            f"column {name!r} is written as text, because no Parquet type holds all its values"
            for place, name in enumerate(fields.names)
            if place in texts or name in as_text
        ]
