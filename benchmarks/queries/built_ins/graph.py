"""The benchmark's graph, which grows from one size to the next.

For each row there is an ``Item`` with text, numbers and lists, and an ``Event`` with temporal
values, points and encoded text. An item has a ``PARENT`` in one tree, and ``LINKS`` to two items.
"""

from base64 import b64encode
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import batched
from pathlib import Path
from random import Random
from typing import Any, Final
from urllib.parse import quote_plus

import orjson

from benchmarks.harness.cypher.shop import write_csv

__all__ = ["NAMED_GRAPH", "SCHEMA", "additions", "write_files"]

_VECTORS: Final = (
    "OPTIONS {indexConfig: {`vector.dimensions`: 8, `vector.similarity_function`: 'cosine'}}"
)
SCHEMA: Final = (
    "CREATE CONSTRAINT item_id FOR (n:Item) REQUIRE n.id IS UNIQUE",
    "CREATE INDEX event_id FOR (e:Event) ON (e.id)",
    "CREATE FULLTEXT INDEX item_text FOR (n:Item) ON EACH [n.text]",
    "CREATE FULLTEXT INDEX parent_name FOR ()-[r:PARENT]-() ON EACH [r.name]",
    f"CREATE VECTOR INDEX item_vector FOR (n:Item) ON n.vector {_VECTORS}",
    f"CREATE VECTOR INDEX parent_vector FOR ()-[r:PARENT]-() ON r.vector {_VECTORS}",
)
NAMED_GRAPH: Final = (
    "CALL gds.graph.drop(['items', 'parents'], false)",
    "CALL gds.graph.project('parents', 'Item', 'PARENT')",
    """CALL gds.graph.project('items', {Item: {properties: ['score', 'vector']}},
    {LINKS: {orientation: 'UNDIRECTED', properties: 'weight'}})""",
)
"""The statements that project the graph for ``gds.*``, after each growth."""

_ITEMS: Final = "UNWIND $rows AS row CREATE (n:Item) SET n = row"
_EVENTS: Final = """UNWIND $rows AS row
    WITH row, datetime(row.iso) AS at
    CREATE (e:Event) SET e = row, e.at = at, e.day = date(at), e.local = localdatetime(at),
        e.due = at + duration({seconds: row.seconds}), e.span = duration({seconds: row.seconds}),
        e.place = point({x: row.x, y: row.y}), e.goal = point({x: row.y, y: row.x}),
        e.uuid = uuid(row.id, row.seconds), e.here = vector([row.x, row.y], 2, FLOAT32),
        e.there = vector([row.y, row.x], 2, FLOAT32)"""
_RELATIONSHIPS: Final = """UNWIND $rows AS row
    MATCH (a:Item {{id: row[0]}}) MATCH (b:Item {{id: row[1]}})
    CREATE (a)-[r:{}]->(b) SET r = row[2]"""
_BATCH: Final = 2_000
_CHILDREN: Final = 4
_SYLLABLES: Final = [first + second for first in "bdfgklmnprstvz" for second in "aeiou"]
_ZONES: Final = ("UTC", "Europe/Berlin", "America/New_York", "Asia/Tokyo", "Australia/Sydney")


def additions(start: int, stop: int) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the statements, with parameters, that grow a graph of ``start`` rows to ``stop``."""
    random, ids = Random(start), range(start, stop)
    parents = [[n, (n - 1) // _CHILDREN, _parent(random, n)] for n in ids if n]
    links = [
        [n, target, {"weight": 1 + random.random()}]
        for n in ids
        for target in (random.randrange(stop), int(stop * random.random() ** 2))
    ]
    tables: dict[str, list[Any]] = {
        _ITEMS: [_item(random, n) for n in ids],
        _EVENTS: [_event(random, n) for n in ids],
        _RELATIONSHIPS.format("PARENT"): parents,
        _RELATIONSHIPS.format("LINKS"): links,
    }
    for text, rows in tables.items():
        for batch in batched(rows, _BATCH, strict=False):
            yield text, {"rows": [*batch]}


def write_files(folder: Path, rows: int) -> None:
    """Write the files that ``LOAD CSV`` and ``apoc.load`` read."""
    random = Random(0)
    items = [_item(random, n) for n in range(rows)]
    folder.mkdir(parents=True, exist_ok=True)
    write_csv(folder / "items.csv", ((item["id"], item["name"]) for item in items))
    (folder / "items.jsonl").write_bytes(b"\n".join(map(orjson.dumps, items)))
    (folder / "items.json").write_bytes(orjson.dumps(items))


def _item(random: Random, number: int) -> dict[str, Any]:
    return {
        "id": number,
        "rank": random.randrange(1_000_000),
        "score": random.uniform(-100, 100),
        "share": random.random(),
        "name": _text(random, 2).title(),
        "text": _text(random, 8),
        "words": _text(random, 5).split(),
        "numbers": random.choices(range(30), k=10),
        "others": random.choices(range(30), k=10),
        "vector": _vector(random),
    }


def _event(random: Random, number: int) -> dict[str, Any]:
    at = datetime.fromtimestamp(random.randrange(10**9, 17 * 10**8), UTC)
    name, seconds = _text(random, 3), random.randrange(10**8)
    return {
        "id": number,
        "iso": f"{at:%Y-%m-%dT%H:%M:%SZ}",
        "stamp": f"{at:%Y-%m-%d %H:%M:%S}",
        "millis": 1_000 * int(at.timestamp()),
        "seconds": seconds,
        "zone": random.choice(_ZONES),
        "x": random.uniform(0, 80),
        "y": random.uniform(0, 80),
        "digits": f"{seconds:08}",
        "flag": random.choice(("true", "false")),
        "json": orjson.dumps({"name": name, "sizes": [number, seconds]}).decode(),
        "base64": b64encode(name.encode()).decode(),
        "query": quote_plus(f"{name} & {number}"),
    }


def _parent(random: Random, number: int) -> dict[str, Any]:
    name, vector = _text(random, 2), _vector(random)
    return {"id": number, "weight": 1 + random.random(), "name": name, "vector": vector}


def _text(random: Random, words: int) -> str:
    lengths = random.choices((2, 3), k=words)
    return " ".join("".join(random.choices(_SYLLABLES, k=length)) for length in lengths)


def _vector(random: Random) -> list[float]:
    """The components are exact in 32 bits."""
    return [(random.getrandbits(7) - 63.5) / 64 for _ in range(8)]
