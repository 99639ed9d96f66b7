"""Golden files for the storage and wire encodings: example bytes, and the order of all fields.

``python -m tests.formats.wire`` writes ``bytes.txt`` and ``fields.txt``. Any change in them affects
compatibility with other versions (``docs/internals/formats.md``).
"""

import pkgutil
from collections.abc import Iterator
from importlib import import_module
from math import inf, nan
from pathlib import Path
from typing import Final

import msgspec

import cluster_core
from cluster_core.common.ports import RAFT, Hello, Protocols
from cluster_core.graph.evaluation.parts import Change, LockKind, PutEdge, encode_change
from cluster_core.graph.model.blocks import (
    decode_block,
    digest_of,
    first_edge_block,
    first_node_block,
    next_block,
)
from cluster_core.graph.model.ordering import order_key
from cluster_core.graph.model.records import EDGE, VERTEX, first_record, next_record
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Value, encode_message
from cluster_core.graph.model.vectors import COORDINATE_FORMATS, VectorValue
from cluster_core.raft.messages import CONFIGURATION, Append, Entry, Heartbeat, SnapshotOffer, Vote
from cluster_core.replication.command import Command, encode_command
from cluster_core.replication.locking.intents import Intent, encode_intent
from cluster_core.replication.log_store import LogStore
from cluster_core.replication.messaging import rpc
from cluster_core.replication.snapshots.messages import Begin, Header
from cluster_core.storage import MemoryDisk, MemoryEngine
from cluster_core.topology.membership.bootstrap import (
    InitialCluster,
    Profile,
    Report,
    encode_report,
)
from cluster_core.topology.membership.gossip import Message, Rumor
from cluster_core.topology.membership.handshake import Welcome
from cluster_core.txn.records import (
    PrepareItem,
    PrepareRequest,
    RecordState,
    TransactionRecord,
    encode_transaction,
)

__all__ = ["KEPT", "examples", "fields"]

KEPT: Final = Path(__file__).parent

NONCE: Final = bytes(range(16))
NODE: Final = first_node_block(["Person"], {"name": "Ada", "born": 1815}, NONCE)
ADA: Final = digest_of(NODE)
BOB: Final = bytes(range(32))
LINK: Final = first_edge_block("knows", ADA, BOB, {"since": 1.5}, NONCE)
KNOWS: Final = digest_of(LINK)
POINTS: Final[Value] = [Point(4326, -0.1, 51.5), Point(9157, 1, 2, 3)]
VECTORS_AND_UUID: Final[dict[str, Value]] = {
    **{name: VectorValue.of(name, [-2, 1]) for name in COORDINATE_FORMATS},
    "UUID": UuidValue(NONCE),
}
T: Final = 117964800000000001

INTENT: Final = Intent(
    b"transaction",
    T,
    T + 1,
    2,
    [(ADA[:8], LockKind.WRITE)],
    [(b"key", b"value")],
    [(b"at", b"to")],
    [(ADA[:8], b"change")],
    BOB[:8],
)
COMMAND: Final = Command(
    T,
    [b"key", b"value"],
    [b"gone"],
    [b"prepared"],
    [(b"resolved", T)],
    [(b"carried out", T)],
    T - 1,
)
INITIAL_CLUSTER: Final = InitialCluster.of(
    [Profile("node1", "its store", "a:1", "zone", "voter", "b:1")],
    config=cluster_core.ClusterConfig(),
    version=8,
)
OFFER: Final = SnapshotOffer(1, 2, 3, 4, 5, 4)


def _later(first: bytes, digest: bytes) -> bytes:
    return next_block(decode_block(first), digest, digest)


def _rest() -> Iterator[tuple[str, bytes]]:
    """Yield examples of the on-disk encodings."""
    yield "vertex", first_record(VERTEX, ADA, NODE)
    yield "edge", first_record(EDGE, KNOWS, LINK)
    for kind, name, digest, first in ((VERTEX, "vertex", ADA, NODE), (EDGE, "edge", KNOWS, LINK)):
        block = _later(first, digest)
        yield f"later {name}", next_record(kind, digest, digest_of(block), T, block)
    yield "block with points", first_node_block([], {"at": POINTS}, NONCE)
    yield "order key of points", order_key(POINTS)
    yield "block with vectors and a UUID", first_node_block([], VECTORS_AND_UUID, NONCE)
    yield "order keys of vectors and a UUID", b"".join(map(order_key, VECTORS_AND_UUID.values()))
    yield "block with non-finite floats", first_node_block([], {"x": [nan, inf, -inf]}, NONCE)
    yield "order key of non-finite floats", order_key([nan, inf, -inf])
    yield "change", encode_change(Change("update_node", ADA, BOB, ("Person",), ("Guest",)))
    yield "command", encode_command(COMMAND)
    yield "intent", encode_intent(INTENT)
    yield (
        "transaction",
        encode_transaction(
            TransactionRecord(RecordState.STAGING, T, T + 1, [2, 3], b"dedupe", ADA[:8])
        ),
    )
    engine = MemoryEngine(MemoryDisk())
    batch = engine.batch()
    LogStore(engine, 1).append(batch, (Entry(1, 1, b"data"), Entry(1, 2, b"one", CONFIGURATION)))
    engine.write(batch)
    for key, value in engine.scan(RAFT, b"", b"\xff"):
        yield f"log entry {key.hex()}", value


def _travel() -> Iterator[tuple[str, bytes]]:
    """Yield examples of the messages between servers."""
    encode = msgspec.msgpack.encode
    hello = Hello(Protocols(3, 4), "cluster", "node1", "its store")
    yield "hello", encode(hello)
    yield "welcome", encode(Welcome(hello, NONCE))
    member = INITIAL_CLUSTER.members[0]
    yield "report", encode_report(Report(member, 64, 3, (member,), INITIAL_CLUSTER, None, 100, ADA))
    append = Append(1, 2, 3, 4, 5, 4, 5, (Entry(4, 6, b"data"),))
    messages = [append, Heartbeat(1, 2, 3, 4, 5, 6, 7), Vote(1, 2, 3, 4, 5, 4, True, True), OFFER]
    yield "frame of Raft", encode(rpc.Frame(rpc.RAFT, 0, T, msgspec.Raw(encode(messages))))
    put = PutEdge(KNOWS, "knows", ADA, BOB, LINK)
    prepare = encode(PrepareRequest([PrepareItem(b"transaction", T, 1, 2, [put], [0])], 7, 5_000))
    request = encode(rpc.Request("txn.prepare", prepare))
    yield "frame of a request", encode(rpc.Frame(rpc.REQUEST, 9, T, msgspec.Raw(request)))
    yield "points", encode_message(POINTS)
    yield "vectors and a UUID", encode_message(VECTORS_AND_UUID)
    rumor = Rumor("node3", 2, "suspected", ("node1", "node2"))
    yield "gossip", encode(Message((rumor,), ("node3",), {"node4": 1_500}))
    yield "snapshot", encode(Begin(Header("cluster", "node1", T, b"transfer", OFFER), b"of whom"))


def examples() -> str:
    """Return one line per example, in hexadecimal."""
    return "".join(f"{name}: {data.hex()}\n" for name, data in (*_rest(), *_travel()))


def fields() -> str:
    """List the tag and fields of every positional struct; ``=`` marks a field with a default."""
    for module in pkgutil.walk_packages(cluster_core.__path__, "cluster_core."):
        import_module(module.name)
    return "".join(sorted(_line(one) for one in _structs(msgspec.Struct) if _is_ours(one)))


def _structs(kind: type[msgspec.Struct]) -> Iterator[type[msgspec.Struct]]:
    for one in kind.__subclasses__():
        yield one
        yield from _structs(one)


def _is_ours(one: type[msgspec.Struct]) -> bool:
    return one.__module__.startswith("cluster_core.") and one.__struct_config__.array_like


def _line(one: type[msgspec.Struct]) -> str:
    tag, known = one.__struct_config__.tag, msgspec.structs.fields(one)
    names = (field.name + "=" * (not field.required) for field in known)
    label = "" if tag is None else f" {tag}"
    return (
        f"{one.__module__.removeprefix('cluster_core.')}.{one.__name__}{label}: {' '.join(names)}\n"
    )


if __name__ == "__main__":
    (KEPT / "bytes.txt").write_text(examples())
    (KEPT / "fields.txt").write_text(fields())
