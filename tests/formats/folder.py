"""Golden data folders: one small folder per storage format, which later versions must read.

``python -m tests.formats.folder`` creates ``format-N.tar.gz`` if it is missing, so once per format,
and writes everything that can be read from it to ``format-N.txt``. That text may change only when a
response gains a field.
"""

import asyncio
import io
import random
import tarfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from hashlib import sha256
from math import inf, isfinite, nan
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final
from unittest.mock import patch

import msgspec

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.hlc import first_of_ms
from cluster_core.common.types import partition_of
from cluster_core.common.versioning.data_format import FORMAT_VERSION
from cluster_core.graph.evaluation.keyed_operations import MergeNode, NodeKey
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.events import Change, Resolved
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import from_text
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Link, Value
from cluster_core.graph.model.vectors import COORDINATE_FORMATS, VectorValue
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.query.by_key import KeyedQuery
from cluster_core.scan.plan import Blocks, FindEdges, FindNodes, Get, History, Neighbours, OrderBy
from cluster_core.txn.resolution import IntentResolver
from cluster_core.txn.two_phase_commit import TwoPhaseCommit

__all__ = ["KEPT", "as_text", "opened", "read_all", "unpack"]

KEPT: Final = Path(__file__).parent
BEGAN_MS: Final = 1_800_000_000_000
"""The clock at creation. Much state expires, so every reader continues from this time."""

CONFIG: Final = ClusterConfig(
    partition_count=2, limits=LimitConfig(segment_parts_max=4, transaction_detach_edges_max=2)
)
"""With these limits, a statement that deletes a node with three edges commits in segments."""
ADMIN_KEY: Final = sha256(b"an API key").digest()
SEAT: Final = NodeKey("Seat", {"row": "B", "number": 7})
BADGE: Final = UuidValue.parse("123e4567-e89b-12d3-a456-426614174000")
TIMES: Final = {
    "date": "1815-12-10",
    "localtime": "12:31:14.645876123",
    "time": "12:31-01:00",
    "localdatetime": "1833-06-05T20:00",
    "datetime": "1984-10-11T12:31+01:00[Europe/London]",
    "duration": "P36Y11M17DT-0.5S",
}
ACCOUNTS: Final = (
    "CREATE USER ada SET PASSWORD 'correct horse'",
    "CREATE ROLE analyst AS COPY OF reader",
    "GRANT ROLE analyst TO ada",
    "GRANT TRAVERSE ON HOME GRAPH RELATIONSHIPS knows TO analyst",
    "DENY READ {born} ON GRAPH neo4j NODES Person TO analyst",
    "DENY MATCH {*} ON GRAPH * NODES Guest TO analyst",
    "GRANT IMPERSONATE (ada) ON DBMS TO analyst",
    "GRANT SET PROPERTY {name} ON GRAPH neo4j NODES Person TO analyst",
    "DENY EXECUTE PROCEDURE apoc.* ON DBMS TO analyst",
    "CREATE ALIAS people FOR DATABASE neo4j PROPERTIES {since: 1833}",
)
ALIASES: Final = "SHOW ALIASES FOR DATABASES YIELD name, database, properties"
NOT_OF_THE_STORE: Final = ("LOG", "LOCK", "OPTIONS", "RESERVE", "columns")
"""Prefixes of files that are not archived, because they are recreated on opening."""


class _Clock:
    def __init__(self, began_ms: int) -> None:
        self._ahead_ms = began_ms - time.monotonic_ns() // 1_000_000

    def wall_ms(self) -> int:
        return self._ahead_ms + time.monotonic_ns() // 1_000_000

    def steady_s(self) -> float:
        return time.monotonic()

    uptime_s = steady_s


@asynccontextmanager
async def opened(folder: Path, later_ms: int = 60_000) -> AsyncIterator[KotobaCluster]:
    """Run a server on ``folder`` with its clock ``later_ms`` after the folder's creation."""
    node = KotobaCluster(
        "node1",
        CONFIG,
        data_dir=folder,
        clock=_Clock(BEGAN_MS + later_ms),
        random=random.Random(later_ms),
    )
    await node.start("node1:1")
    try:
        await node.ready()
        yield node
    finally:
        await node.stop()


async def write_all(node: KotobaCluster) -> None:
    """Write an example of everything that a store can hold."""
    await node.create_key("ops", "admin", ADMIN_KEY)
    for statement in ACCOUNTS:
        await node.execute_cypher(statement)
    await node.declare_index("Person", "name")
    await node.declare_index("Person", "name", unique=True)
    await node.declare_index("Person", "seen")
    await node.declare_index("Seat", "row", "number", unique=True)
    ada, *others = [
        (await node.execute_operation(CreateNode(("Person",), {"name": name}))).digest
        for name in ("Ada", "Bob", "Eve", "Kim", "Max", "Zoe")
    ]
    far = next(one for one in others if partition_of(one, 2) != partition_of(ada, 2))
    near, gone, *_ = (one for one in others if one != far)
    values: dict[str, Value] = {
        "born": 1815,
        "height": 1.65,
        "weight": nan,
        "limits": [-inf, 0.5, inf, nan],
        "famous": True,
        "seal": b"\0\xff",
        "nothing": [None],
        "times": [from_text(name, text) for name, text in TIMES.items()],
        "home": Point(4326, -0.1, 51.5),
        "places": [Point(4979, 1, 2, 3), Point(7203, 1, 2), Point(9157, 1, 2, 3)],
        "ids": [BADGE],
        **{name.lower(): VectorValue.of(name, [-1, 0, 2]) for name in COORDINATE_FORMATS},
    }
    links: dict[str, Value] = {"block": Link(b"\x01\x71\x12\x20" + ada)}
    await node.execute_operation(UpdateNode(ada, values | links, ("Countess", "Person")))
    knows = await node.execute_operation(CreateEdge("knows", ada, far, {"since": 1833}))
    await node.execute_operation(UpdateEdge(knows.digest, {"since": 1834, "of": "tea"}, ada))
    for target in (near, gone, ada):
        edge = await node.execute_operation(CreateEdge("knows", ada, target))
    await node.execute_operation(DeleteEdge(edge.digest, ada))
    await node.execute_operation(DeleteNode(gone, detach=True))
    for name in (nan, inf, -inf, BADGE, VectorValue.of("FLOAT32", [-0.5, 1.5])):  # indexed
        await node.execute_operation(CreateNode(("Person",), {"name": name}))
    await ask_again(node)
    while any(index.state != "ready" for index in await node.indexes()):  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    seat = MergeNode(label=SEAT.label, key=SEAT.key, properties={"free": True})
    await node.execute_operation(seat)
    await node.execute_cypher("CALL kotoba.expiry.set('index_Person_seen', duration('PT30M'))")
    await _write_in_segments(node)
    with patch.object(IntentResolver, "finish_later"):  # its intents stay
        await node.execute_transaction(
            [BatchOperation(UpdateNode(one, {"met": True})) for one in (ada, far)]
            + [BatchOperation(CreateEdge("met", far, ada))]
            + [BatchOperation(CreateNode(("Person",), {"name": "Ida"}))]
        )


async def _write_in_segments(node: KotobaCluster) -> None:
    """Commit a batch as write sets, then a deletion of two hubs whose segments stay unresolved."""
    await node.execute_cypher(
        "CREATE (a:Hub), (b:Hub) WITH a, b UNWIND range(1, 4) AS number "
        "CREATE (a)-[:to]->(:Stop {number: number})-[:to]->(b)"
    )
    await node.declare_index("Stop", "number", unique=True)
    await node.execute_cypher("CALL db.awaitIndexes()")
    with (
        patch.object(IntentResolver, "finish_alone", return_value=None),
        patch.object(TwoPhaseCommit, "_until_finished"),
    ):
        await node.execute_cypher(
            "MATCH (h:Hub) DETACH DELETE h WITH count(*) AS hubs "
            "MATCH (s:Stop) SET s.number = s.number + 1"
        )


async def ask_again(node: KotobaCluster) -> list[Any]:
    """Send requests with Idempotency-Keys. They execute once, however often this is called."""
    ann, ben = CreateNode(("Guest",), {"name": "Ann"}), CreateNode(("Guest",), {"name": "Ben"})
    seated = UpdateNode(b"", {"seat": 7})
    batch = [
        BatchOperation(ann, "a"),
        BatchOperation(ben),
        BatchOperation(seated, None, {"cid": "a"}),
    ]
    return [
        await node.execute_operation(ann, idempotency_key="one", principal="ops"),
        await node.execute_batch(batch, idempotency_key="each", principal="ops"),
        await node.execute_transaction(batch, idempotency_key="all", principal="ops"),
    ]


async def read_all(node: KotobaCluster) -> dict[str, Any]:
    """Read everything that is visible to a client, in a deterministic order."""
    changes = await _changes(node)
    entities = list(dict.fromkeys(parse_cid(change.cid) for change in changes))
    vertices = [row.digest for row in await _rows(node, FindNodes())]
    named = FindNodes(labels=("Person",), order_by=(OrderBy("name"),))
    blocks = tuple(parse_cid(change.version) for change in changes if change.version)
    return {
        "nodes": await _rows(node, FindNodes()),
        "edges": await _rows(node, FindEdges()),
        "neighbours": [
            await _rows(node, Neighbours(vertex=one, direction="both")) for one in vertices
        ],
        "by name": await _rows(node, named),
        "plan": [await node.explain_query(named)],
        "histories": [await _rows(node, History(digest=one)) for one in entities],
        "blocks": await _rows(node, Blocks(cids=blocks)),
        "changes": changes,
        "indexes": await _indexes(node),
        "expiry": (await node.execute_cypher("CALL kotoba.expiry.list() YIELD name, after")).rows,
        "keys": await node.keys(),
        "privileges": (await node.execute_cypher("SHOW USER ada PRIVILEGES AS COMMANDS")).rows,
        "aliases": (await node.execute_cypher(ALIASES)).rows,
        "asked again": await ask_again(node),
        "by key": await _by_key(node),
    }


async def _indexes(node: KotobaCluster) -> list[Any]:
    """Return the statuses without the fields that old records lack."""
    found = [msgspec.structs.asdict(one) for one in await node.indexes()]
    assert all(one.pop("name") for one in found)
    assert {(one.pop("kind"), one.pop("for_relationships")) for one in found} == {("range", False)}
    assert {(one.pop("property_type"), one.pop("violation")) for one in found} == {(None, None)}
    assert {one.pop("population_percent") for one in found} == {100}
    return found


async def _by_key(node: KotobaCluster) -> list[Any]:
    """Look up nodes by their unique keys, if the folder has unique indexes."""
    unique = {index.label for index in await node.indexes() if index.unique}
    sought = [key for key in (NodeKey("Person", {"name": "Ada"}), SEAT) if key.label in unique]
    named = {sha256(key.label.encode()).digest(): key for key in sought}
    return await _rows(node, KeyedQuery(Get(cids=tuple(named)), named)) if named else []


async def _changes(node: KotobaCluster) -> list[Change]:
    """Return all changes from the folder's creation until now."""
    now, changes = node.now(), []
    events = node.subscribe_events(("Change",), since=first_of_ms(BEGAN_MS))
    async for event in events:
        if isinstance(event, Change):
            changes.append(event)
        elif isinstance(event, Resolved) and event.timestamp >= now:
            break
    events.close()
    return changes


async def _rows(node: KotobaCluster, query: Any) -> list[Any]:
    return list((await node.execute_query(query)).rows)


def as_text(found: dict[str, Any]) -> str:
    """Format the results with one line per row."""
    encode = msgspec.json.encode
    plain = _with_named_floats(msgspec.to_builtins(found, enc_hook=repr))
    return "".join(f"{of}: {encode(row).decode()}\n" for of, rows in plain.items() for row in rows)


def _with_named_floats(value: Any) -> Any:
    """Replace NaN and infinities, which msgspec would write as null."""
    if isinstance(value, dict):
        return {name: _with_named_floats(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return list(map(_with_named_floats, value))
    return f"float({value})" if isinstance(value, float) and not isfinite(value) else value


def unpack(name: str, folder: Path) -> Path:
    with tarfile.open(KEPT / f"{name}.tar.gz") as archive:
        archive.extractall(folder)
    return folder


def _pack(folder: Path, to: Path) -> None:
    with tarfile.open(to, "w:gz") as archive:
        for path in sorted(folder.iterdir()):
            if not path.name.startswith(NOT_OF_THE_STORE):
                entry = tarfile.TarInfo(path.name)
                entry.size = path.stat().st_size
                archive.addfile(entry, io.BytesIO(path.read_bytes()))


async def _make() -> None:
    name = f"format-{FORMAT_VERSION}"
    with TemporaryDirectory() as parent:
        if not (KEPT / f"{name}.tar.gz").exists():
            folder = Path(parent) / "node1"
            async with opened(folder, 0) as node:
                await write_all(node)
            _pack(folder, KEPT / f"{name}.tar.gz")
        async with opened(unpack(name, Path(parent) / "copy")) as node:
            (KEPT / f"{name}.txt").write_text(as_text(await read_all(node)))


if __name__ == "__main__":
    asyncio.run(_make())
