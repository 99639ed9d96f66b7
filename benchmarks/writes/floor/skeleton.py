"""Skeleton server: the minimum work of a replicated write and a strong read.

It has the event loop, storage engine and syncs of a real server. It has no Raft, partitions, clock,
HTTP parser, limits, API keys or error handling: it trusts all input and tolerates no failure.

    write   sent to both peers; all three store and sync it; the second sync triggers the response
    read    waits for one round trip to a peer that starts after the read arrived

In ``bare`` mode a request is stored verbatim and the response is constant. Otherwise a write
creates a vertex, with its block, hash and keys, and a read returns one.
"""

import asyncio
import itertools
import os
import sys
from collections.abc import Callable
from functools import partial
from struct import Struct
from time import time_ns
from typing import Any, Final

import msgspec
import orjson
import uvloop

from cluster_core.common.ports import DATA, RAFT
from cluster_core.graph.model.blocks import digest_of, first_node_block
from cluster_core.graph.model.cid import cid_text, parse_cid
from cluster_core.graph.model.records import VERTEX, first_record, record_labels, record_properties
from cluster_core.storage import keys, mvcc
from cluster_core.storage.rocks import RocksEngine
from kotoba_server.daemon.dev_cluster import HOST

_APPEND, _STORED, _ASK, _THERE = range(4)
_HEAD: Final = Struct(">BQI")
"""Frame header: kind, sequence number, body length."""
_ANSWER: Final = b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%b"
_GROUP: Final = 1

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[bytes]).decode

_Answers = list[tuple[Any, bytes]]


class Skeleton:
    """One skeleton server. Requests of the same event-loop iteration share frames and a sync."""

    def __init__(self, engine: RocksEngine, *, bare: bool) -> None:
        self.peers: list[Any] = []
        self._engine, self._bare = engine, bare
        self._numbers = itertools.count()
        self._pairs: list[bytes] = []
        self._writers: _Answers = []
        self._stored: dict[int, tuple[list[None], _Answers]] = {}
        self._unsynced: list[Callable[[], None]] = []
        self._syncing: asyncio.Task[None] | None = None
        self._readers: _Answers = []
        self._reading: _Answers | None = None
        self._records: dict[bytes, bytes] = {}

    def on_request(self, client: Any, data: bytes) -> None:
        head, _, body = data.partition(b"\r\n\r\n")
        if body:
            if not self._writers:
                asyncio.get_running_loop().call_soon(self._propose)
            self._writers.append((client, self._create(body)))
        else:
            if not self._readers and self._reading is None:
                asyncio.get_running_loop().call_soon(self._ask)
            self._readers.append((client, head))

    def on_frame(self, peer: Any, kind: int, number: int, body: bytes) -> None:
        if kind == _APPEND:
            self._store(body, partial(peer.write, _HEAD.pack(_STORED, number, 0)))
        elif kind == _STORED:
            self._count(number)
        elif kind == _ASK:
            peer.write(_HEAD.pack(_THERE, number, 0))
        else:
            reading, self._reading = self._reading or [], None
            _answer([(client, self._show(head)) for client, head in reading])
            if self._readers:
                self._ask()

    def _create(self, body: bytes) -> bytes:
        if self._bare:
            self._pairs.append(body)
            return b'{"cid":"none"}'
        asked, now = orjson.loads(body), time_ns()
        block = first_node_block(asked["labels"], asked["properties"], os.urandom(16))
        digest = digest_of(block)
        key, label = keys.entity(_GROUP, digest), asked["labels"][0]
        assert mvcc.newest(self._engine, key) is None
        self._pairs += (keys.versioned(key, now), first_record(VERTEX, digest, block))
        self._pairs += (keys.versioned(keys.labelled(_GROUP, VERTEX, label, digest), now), b"1")
        self._pairs += (keys.change(_GROUP, now, digest), digest)
        return orjson.dumps({"cid": cid_text(digest), "timestamp": now})

    def _propose(self) -> None:
        number, entry = next(self._numbers), _encode(self._pairs)
        self._stored[number] = [], self._writers
        self._pairs, self._writers = [], []
        for peer in self.peers:
            peer.write(_HEAD.pack(_APPEND, number, len(entry)) + entry)
        self._store(entry, partial(self._count, number))

    def _store(self, entry: bytes, then: Callable[[], None]) -> None:
        batch = self._engine.batch()
        batch.put(RAFT, keys.log_entry(_GROUP, next(self._numbers)), entry)
        pairs = iter(() if self._bare else _decode(entry))
        for key, value in zip(pairs, pairs, strict=True):
            batch.put(DATA, key, value)
        self._engine.write(batch)
        self._unsynced.append(then)
        self._syncing = self._syncing or asyncio.create_task(self._sync())

    async def _sync(self) -> None:
        while self._unsynced:
            waiting, self._unsynced = self._unsynced, []
            await self._engine.sync()
            for then in waiting:
                then()
        self._syncing = None

    def _count(self, number: int) -> None:
        if (stored := self._stored.get(number)) is not None:
            stored[0].append(None)
            if len(stored[0]) == 2:
                _answer(self._stored.pop(number)[1])

    def _ask(self) -> None:
        self._reading, self._readers = self._readers, []
        self.peers[0].write(_HEAD.pack(_ASK, 0, 0))

    def _show(self, head: bytes) -> bytes:
        if self._bare:
            return b"{}"
        cid = head.split(b" ", 2)[1].rpartition(b"/")[2].decode()
        digest = parse_cid(cid)
        if (record := self._records.get(digest)) is None:
            found = mvcc.newest(self._engine, keys.entity(_GROUP, digest))
            assert found is not None
            record = self._records[digest] = found[1]
        labels, properties = record_labels(record), record_properties(record)
        return orjson.dumps({"cid": cid, "labels": labels, "properties": properties})


def _answer(answers: _Answers) -> None:
    for client, body in answers:
        if not client.is_closing():
            client.write(_ANSWER % (len(body), body))


class _Client(asyncio.Protocol):
    def __init__(self, node: Skeleton) -> None:
        self._node = node

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._node.on_request(self._transport, data)


class _Peer(_Client):
    _unread = b""

    def data_received(self, data: bytes) -> None:
        data = self._unread + data
        while len(data) >= _HEAD.size:
            kind, number, length = _HEAD.unpack_from(data)
            if len(data) < (end := _HEAD.size + length):
                break
            self._node.on_frame(self._transport, kind, number, data[_HEAD.size : end])
            data = data[end:]
        self._unread = data


async def _serve(kind: str, folder: str, public: str, own: str, *others: str) -> None:
    """Connect to both peers, then accept clients."""
    loop, node = asyncio.get_running_loop(), Skeleton(RocksEngine(folder), bare=kind == "bare")
    await loop.create_server(partial(_Peer, node), HOST, int(own))
    while len(node.peers) < len(others):
        try:
            port = int(others[len(node.peers)])
            node.peers.append((await loop.create_connection(partial(_Peer, node), HOST, port))[0])
        except OSError:
            await asyncio.sleep(0.05)
    server = await loop.create_server(partial(_Client, node), HOST, int(public), backlog=2048)
    await server.serve_forever()


if __name__ == "__main__":
    uvloop.run(_serve(*sys.argv[1:]))
