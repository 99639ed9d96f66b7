"""Random graphs with every property type, and a comparable form of the files exported from them."""

import random
from collections.abc import Iterator
from math import inf, nan
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq

from kotoba_client import Link, Point, Temporal, Uuid, Vector
from kotoba_server.gateway.schemas.values import CID_EXAMPLE

VALUES = [
    *(-(1 << 63), (1 << 63) - 1, 1.0, -1e-300, True, b"", b"\xfb\xff", Link(CID_EXAMPLE)),
    *("", "NA", " a ", "=1+1", "'", 'a,"b"\t;\r\n<&>\r', "\0\x01\uffff", "-5", "é"),
    *([], ["a;b", ""], ["a", "b"], ["[a, b]"], [-1, 2], [1, 1.5, None], Point(1, 2)),
    Temporal("date", "1984-10-11"),
    Temporal("date", "-0001-01-01"),
    Temporal("localtime", "12:00:00.000000001"),
    Temporal("time", "12:00+01:00"),
    Temporal("localdatetime", "2020-01-02T03:04:05.500"),
    Temporal("datetime", "2020-01-02T03:04Z"),
    Temporal("datetime", "2020-01-02T03:04+01:00[Europe/Berlin]"),
    Temporal("duration", "P1M2DT3S"),
    *(nan, inf, -inf, [1.0, nan], [inf, -inf, 1.0], [-inf]),
]
ID = Uuid("550e8400-e29b-41d4-a716-446655440000")
NEW_VALUES = [ID, Vector([-0.1, 2], "FLOAT32"), Vector([1], "INTEGER8"), Vector([2.0], "FLOAT64")]
"""Those that the previous release cannot store."""
NAMES = [
    "=x",
    " a ",
    "a:int",
    ":ID",
    '"',
    "a\nb",
    "~id",
    "id",
    "Größe (m)",
    "/",
    "__index_level_0__",
]
_SCALARS = [value for value in VALUES if type(value) is not list]
_POOL = [*VALUES, *([value, value] for value in _SCALARS)]


def statements(chance: random.Random, size: int = 30) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield writes that create, update and delete entities.

    Each value has a column of its own. In further columns, it is rarely replaced by another.
    """
    columns = {f"p{number}": [value] for number, value in enumerate(_POOL)}
    for number, value in enumerate(_POOL):
        columns[f"similar{number}"] = [value] * 9 + [_POOL[number - 1]]
        columns[f"mixed{number}"] = [value] * 9 + [chance.choice(_POOL)]
    columns |= {name: [chance.choice(_POOL)] for name in NAMES}

    def properties() -> dict[str, Any]:
        names = chance.sample([*columns], chance.choice((0, 1, 10, len(columns))))
        return {name: chance.choice(columns[name]) for name in names}

    for pattern in ("(a:A)-[r:R]->(b)", "(a:A:`B c`)-[r:`é s`]->(b:C)"):
        rows = [[properties() for _ in range(3)] for _ in range(size // 2)]
        assignments = "a = $rows[n][0], r = $rows[n][1], b = $rows[n][2], r.n = n"
        create = f"UNWIND range(0, size($rows) - 1) AS n CREATE {pattern} SET {assignments}"
        yield create, {"rows": rows}
    yield "MATCH (a)-[r]->() WHERE r.n % 5 = 0 SET a:D, a += $p, r += $p", {"p": properties()}
    yield "MATCH (a)-[r]->() WHERE r.n % 7 = 1 DETACH DELETE a", {}


def file_content(path: Path) -> list[Any]:
    """Return the lines of a file, or the schema and rows of Parquet, whose row groups may vary."""
    if path.suffix != ".parquet":
        return path.read_bytes().splitlines(keepends=True)
    table = pq.read_table(path)
    return [*map(str, table.schema), *map(repr, table.to_pylist())]  # NaN is not equal to itself
