"""Writes and reads the graph in ``format-1.tar.gz``.

It uses only the API that release 333d3b2 and the current version share, so that the release itself
can record the responses that are expected after the migration.
"""

import asyncio
import random
import time
from contextlib import asynccontextmanager
from hashlib import sha256

import msgspec

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.events import Change, Resolved
from cluster_core.graph.model.values import Link
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.scan.plan import Blocks, FindEdges, FindNodes, History, Neighbours, OrderBy

BEGAN_MS = 1_800_000_000_000
PARTITIONS = 8
BULK = 260
"""Nodes of one batch: enough for the current version to choose their CIDs differently."""


class Clock:
    def __init__(self, began_ms):
        self._ahead_ms = began_ms - time.monotonic_ns() // 1_000_000

    def wall_ms(self):
        return self._ahead_ms + time.monotonic_ns() // 1_000_000

    def steady_s(self):
        return time.monotonic()

    uptime_s = steady_s


@asynccontextmanager
async def opened(folder, later_ms=60_000):
    server = KotobaCluster(
        "node1",
        ClusterConfig(partition_count=PARTITIONS),
        data_dir=folder,
        clock=Clock(BEGAN_MS + later_ms),
        random=random.Random(later_ms),
    )
    await server.start("node1:1")
    try:
        await server.ready()
        yield server
    finally:
        await server.stop()


async def write_graph(server):
    async def run(operation):
        return (await server.execute_operation(operation)).digest

    await server.declare_index("Person", "name")
    await server.declare_index("knows", "since")
    ada, bob, eve, kim = [
        await run(CreateNode(("Person",), {"name": name})) for name in ("Ada", "Bob", "Eve", "Kim")
    ]
    values = {"born": 1815, "height": 1.65, "famous": True, "seal": b"\0\xff", "poem": "言葉" * 300}
    await run(UpdateNode(ada, values | {"friend": Link(b"\x01\x71\x12\x20" + bob)}, ("Countess",)))
    await run(UpdateNode(ada, {"name": "Augusta"}, ("Countess", "Person")))
    await run(CreateNode(("Document",), {f"vector{n}": [n / 2] * 1536 for n in range(8)}))
    await run(CreateNode())
    pairs = [(ada, bob), (ada, bob), (bob, eve), (eve, ada), (kim, ada), (bob, kim), (ada, ada)]
    edges = [await run(CreateEdge("knows", *ends, {"since": n})) for n, ends in enumerate(pairs)]
    await run(UpdateEdge(edges[0], {"since": 1834}, ada))
    await run(DeleteEdge(edges[1], ada))
    await run(DeleteNode(kim, detach=True))
    while any(index.state != "ready" for index in await server.indexes()):  # noqa: ASYNC110
        await asyncio.sleep(0.01)


async def keyed_requests(server):
    """Requests of every kind under Idempotency-Keys, which leave their records in the folder."""

    def one(key, operation):
        return server.execute_operation(operation, idempotency_key=key)

    guests = [await one(f"guest {n}", CreateNode(("Guest",), {"n": n})) for n in range(4)]
    ann, ben, cat, dan = (guest.digest for guest in guests)
    met = await one("edge", CreateEdge("met", ann, ben))
    mixed = [
        BatchOperation(UpdateNode(cat, {"seat": 1})),
        BatchOperation(CreateNode(("Guest",), {"n": 4}), "new"),
        BatchOperation(UpdateNode(b"", {"seat": 2}), None, {"cid": "new"}),
        BatchOperation(CreateEdge("met", cat, b""), None, {"target_cid": "new"}),
    ]
    bulk = [BatchOperation(CreateNode(("Bulk",), {"n": n})) for n in range(BULK)]
    await one("update", UpdateNode(ann, {"seat": 1}))
    await one("later update", UpdateNode(ann, {"seat": 2}))
    await one("update edge", UpdateEdge(met.digest, {"at": "tea"}))
    await one("delete edge", DeleteEdge(met.digest))
    await server.execute_transaction(mixed, idempotency_key="transaction")
    await one("move", UpdateNode(cat, {"seat": 3}))
    await server.execute_batch([*mixed, BatchOperation(DeleteNode(dan))], idempotency_key="batch")
    await one("move again", UpdateNode(cat, {"seat": 4}))
    await server.execute_batch(bulk, idempotency_key="bulk")


async def read_graph(server):
    """Read everything that is visible to a client, and return one line per result."""

    async def rows(query, as_of=None):
        return list((await server.execute_query(query, as_of=as_of)).rows)

    async def graph(as_of=None):
        found = await rows(FindNodes(limit=1000), as_of) + await rows(FindEdges(), as_of)
        for row in found[:]:
            if {"Person", "Guest"} & set(getattr(row, "labels", ())):
                edges = await rows(Neighbours(vertex=row.digest, direction="both"), as_of)
                found += sorted(edges, key=lambda edge: edge.digest)
        return found

    changes = await read_changes(server)
    few = [change for change in changes if "Bulk" not in change.labels]
    by_name = FindNodes(labels=("Person",), order_by=(OrderBy("name"),))
    found = {
        "changes": [(one.op, one.cid, one.version, one.labels, one.timestamp) for one in few],
        "change count": [len(changes)],
        "indexes": [(one.label, one.property, one.state) for one in await server.indexes()],
        "by name": [row.properties["name"] for row in await rows(by_name)],
        "by year": [
            row.properties
            for row in await rows(FindEdges(label="knows", order_by=(OrderBy("since"),)))
        ],
        "histories": [
            _summary(await rows(History(digest=parse_cid(cid))))
            for cid in dict.fromkeys(change.cid for change in few)
        ],
        "blocks": [
            _summary(await rows(Blocks(cids=(parse_cid(one.version),))))
            for one in few
            if one.version
        ],
        "as of": [_summary(await graph(at)) for at in sorted({one.timestamp for one in few})],
        "now": [_summary(await graph())],
    }
    return "".join(f"{of}: {_encode(one).decode()}\n" for of, each in found.items() for one in each)


async def read_changes(server):
    now, changes = server.now(), []
    events = server.subscribe_events(("Change",), since=BEGAN_MS << 16)
    async for event in events:
        if isinstance(event, Change):
            changes.append(event)
        elif isinstance(event, Resolved) and event.timestamp >= now:
            break
    events.close()
    return changes


_encode = msgspec.json.Encoder(enc_hook=repr).encode


def _summary(rows):
    return f"{len(rows)} rows, sha256 {sha256(_encode(rows)).hexdigest()[:16]}"
