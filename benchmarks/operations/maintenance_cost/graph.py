"""Streaming generator: the shop of the Cypher benchmark, with the hub of ``hub-deletion``.

Every value is a function of its row's number. Any part of a table can thus be computed again, and
neither the files nor the expected answers need the graph in memory.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Any, Final
from zlib import crc32

import numpy as np
import pyarrow as pa
import pyarrow.parquet
from numpy.typing import NDArray

from benchmarks.harness.cypher.shop import CHANNELS, DAYS, GOODS, MATERIALS, REGIONS, sizes

__all__ = ["Graph", "Table"]

Array = NDArray[Any]
Column = Callable[[Array], Array]
"""Maps row numbers to values."""

_CHUNK_ROWS: Final = 1 << 18
_SPOKES_MAX: Final = 300_000


@dataclass(frozen=True, slots=True)
class Table:
    """The nodes of a label, with an ``id``, or the relationships of a type.

    Relationships have the labels of their ``ends``, and the columns ``source`` and ``target``.
    """

    count: int
    columns: dict[str, Column]
    ends: tuple[str, ...] = ()

    def chunks(self) -> Iterator[Array]:
        """Yield all row numbers."""
        for start in range(0, self.count, _CHUNK_ROWS):
            yield np.arange(start, min(start + _CHUNK_ROWS, self.count))

    def total(self, column: Column) -> int:
        return sum(int(column(rows).sum()) for rows in self.chunks())

    def rows_with(self, name: str, values: Array) -> Array:
        column = self.columns[name]
        return np.concatenate([rows[np.isin(column(rows), values)] for rows in self.chunks()])

    def values(self, rows: Array, *names: str) -> list[list[Any]]:
        return [
            *map(list, zip(*(self.columns[name](rows).tolist() for name in names), strict=True))
        ]


class Graph:
    """At scale 1, about 200,000 nodes and a million relationships, apart from the hub's."""

    def __init__(self, scale: float) -> None:
        self.sizes: Final = sizes(scale)
        self.tables: Final = _nodes(self.sizes) | _relationships(self.sizes)
        self.nodes: Final = sum(table.count for table in self.tables.values() if not table.ends)
        self.relationships: Final = sum(table.count for table in self.tables.values() if table.ends)

    def write(self, folder: Path) -> Iterator[str]:
        """Write the Parquet files that are missing, and yield the options of ``kotoba import``."""
        folder.mkdir(exist_ok=True)
        for name, table in self.tables.items():
            if not (path := folder / f"{name}.parquet").exists():
                _write(name, table, unfinished := path.with_suffix(".part"))
                unfinished.rename(path)
            yield f"--{'edges' if table.ends else 'nodes'}={name}={path}"


def _write(name: str, table: Table, path: Path) -> None:
    headers = {"id": f"id:ID({name})"}
    if table.ends:
        headers = {"source": f":START_ID({table.ends[0]})", "target": f":END_ID({table.ends[1]})"}
    parts = (
        pa.table({headers.get(key, key): column(rows) for key, column in table.columns.items()})
        for rows in table.chunks()
    )
    first = next(parts)
    with pyarrow.parquet.ParquetWriter(path, first.schema, compression="zstd") as file:
        for part in chain([first], parts):
            file.write_table(part)


def _nodes(counts: dict[str, int]) -> dict[str, Table]:
    material, good = _choice("material", MATERIALS), _choice("good", GOODS)
    columns: dict[str, dict[str, Column]] = {
        "Customer": {
            "name": lambda rows: "customer " + rows.astype(str),
            "region": _choice("region", REGIONS),
            "born": _integers("born", 1940, 2006),
        },
        "Product": {
            "title": lambda rows: material(rows) + " " + good(rows) + " " + rows.astype(str),
            "price": lambda rows: _integers("price", 100, 50_000)(rows) / 100,
        },
        "Purchase": {
            "day": _integers("day", 0, DAYS),
            "channel": _choice("channel", CHANNELS),
            "cents": _integers("cents", 500, 90_000),
        },
        "Category": {"name": lambda rows: "category " + rows.astype(str)},
        "Hub": {},
    }
    return {
        label: Table(counts.get(label, 1), {"id": np.asarray, **properties})
        for label, properties in columns.items()
    }


def _relationships(counts: dict[str, int]) -> dict[str, Table]:
    customers, products, purchases = counts["Customer"], counts["Product"], counts["Purchase"]

    def popular(seed: str) -> Column:
        """A tenth of the products gets a third of the choices."""
        return lambda rows: (products * _uniform(seed, rows) ** 2).astype(np.int64)

    def nearby(rows: Array) -> Array:
        chosen: Array = (rows // 4 + _integers("offset", 1, 21)(rows)) % products
        return chosen

    def outgoing(source: str, degree: float, label: str, **columns: Column) -> Table:
        columns = {"source": lambda rows: (rows // degree).astype(np.int64), **columns}
        return Table(int(counts[source] * degree), columns, (source, label))

    quantity, stars = _integers("quantity", 1, 5), _integers("stars", 1, 6)
    category = _integers("category", 0, counts["Category"])
    return {
        "PLACED": Table(
            purchases,
            {"source": _integers("buyer", 0, customers), "target": np.asarray},
            ("Customer", "Purchase"),
        ),
        "INCLUDES": outgoing("Purchase", 3, "Product", target=popular("item"), quantity=quantity),
        "REVIEWED": outgoing("Customer", 12.5, "Product", target=popular("review"), stars=stars),
        "RESEMBLES": outgoing("Product", 4, "Product", target=nearby),
        "LISTED_IN": outgoing("Product", 1, "Category", target=category),
        "IN": Table(
            min(purchases * 2 // 3, _SPOKES_MAX),
            {"source": np.asarray, "target": np.zeros_like},
            ("Purchase", "Hub"),
        ),
    }


def _uniform(seed: str, rows: Array) -> Array:
    """Return a number in [0, 1) for each row, by the SplitMix64 function."""
    bits: Array = (rows.astype(np.uint64) + (crc32(seed.encode()) << 32)) * 0x9E3779B97F4A7C15
    bits = (bits ^ bits >> 30) * 0xBF58476D1CE4E5B9
    bits = (bits ^ bits >> 27) * 0x94D049BB133111EB
    return np.asarray((bits ^ bits >> 31) >> 11, np.float64) / (1 << 53)


def _integers(seed: str, start: int, stop: int) -> Column:
    return lambda rows: start + ((stop - start) * _uniform(seed, rows)).astype(np.int64)


def _choice(seed: str, words: tuple[str, ...]) -> Column:
    return lambda rows: np.array(words)[_integers(seed, 0, len(words))(rows)]
