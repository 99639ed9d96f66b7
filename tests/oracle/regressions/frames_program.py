"""A program that reads values into pandas and loads them again: ``frames_program.py URL``.

It runs with the previous release's client too, and prints what it sees as JSON.
"""

import json
import sys
from typing import Any, Final

from kotoba_client import Client

_COLUMNS: Final = {
    "integers": "[1, 9007199254740993, null]",
    "floats": "[1.0, 2.5, null]",
    "integers among floats": "[1, 2.5, null]",
    "booleans": "[true, false, null]",
    "strings": "['007', '', null]",
    "lists": "[[1, 2], [0.5], []]",
    "dates": "[date('2020-01-02'), date('1815-12-10'), null]",
    "local datetimes": "[localdatetime('2020-01-02T03:04:05.000000006'), null]",
    "one zone": "[datetime('2020-01-02T03:04[Europe/Oslo]'), null]",
    "one offset": "[datetime('2020-01-02T03:04+05:30'), null]",
    "several offsets": "[datetime('2020-01-02T03:04+01:00'), datetime('2020-01-02T03:04-08:00')]",
    "short durations": "[duration('P1DT2H'), null]",
    "long durations": "[duration('PT36H'), duration('PT1H')]",
    "points": "[point({x: 1, y: 2}), null]",
}


def _observe(db: Client) -> dict[str, Any]:
    observed: dict[str, Any] = {}
    for name, values in _COLUMNS.items():
        read = f"WITH {values} AS values UNWIND range(0, size(values) - 1) AS id"
        frame = db.cypher(f"{read} RETURN id, values[id] AS value").to_pandas()
        observed[f"dtype of {name}"] = str(frame["value"].dtype)
        db.load_nodes(frame, "Frame", progress=False)
        stored = db.cypher("MATCH (n:Frame) RETURN n.value, valueType(n.value) ORDER BY n.id")
        observed[f"round trip of {name}"] = repr(stored.rows)
        db.cypher("MATCH (n:Frame) DELETE n")
    return observed


if __name__ == "__main__":
    with Client(sys.argv[1]) as client:
        print(json.dumps(_observe(client)))
