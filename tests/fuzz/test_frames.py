"""Fuzzes the streams and calls of the peer port.

The only permitted errors are those for unreadable input, and the server must still accept writes.
"""

import random
from contextlib import suppress
from typing import Any, Final

import httpx
import msgspec
import pytest

from cluster_core.common.ports import Hello
from cluster_core.errors import Refused, RequestError, RetryError, TooLarge
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.raft.messages import SnapshotOffer
from cluster_core.replication.snapshots.messages import SNAPSHOT, Begin, Chunk, Header
from cluster_core.topology.membership.handshake import SPOKEN
from kotoba_server.peers.calls import Calls
from kotoba_server.peers.framing import FrameReader, frame_header
from kotoba_server.peers.handshake import CALL, HELLO
from kotoba_server.peers.keyring import PeerKeyring
from tests.fuzz.mutation import mutated_bytes, mutated_message
from tests.fuzz.runs import fuzz, serving

CREATE: Final = CreateNode(labels=("Person",))


@pytest.mark.slow
async def test_fuzzed_peer_streams_are_handled() -> None:
    async def run(chance: random.Random) -> None:
        frames = [chance.randbytes(chance.choice((1, 9, 300))) for _ in range(9)]
        stream = b"".join(frame_header(frame) + frame for frame in frames)
        stream, reader = mutated_bytes(chance, stream), FrameReader()
        with suppress(TooLarge):
            while stream:
                size = chance.choice((1, 3, 100, 1_000))
                assert all(reader.feed(stream[:size]))
                stream = stream[size:]

    await fuzz(run, cases=20_000)


@pytest.mark.slow
async def test_fuzzed_peer_calls_are_handled() -> None:
    async with serving(keys=False) as (cluster, at), httpx.AsyncClient(trust_env=False) as client:
        calls = Calls(PeerKeyring(), client)
        cluster_id = cluster.node.initial_cluster.cluster_id
        header = Header(cluster_id, "node2", 0, b"one", SnapshotOffer(1, 2, 1, 3, 4, 3))
        honest: list[tuple[str, Any]] = [
            (HELLO, Hello(SPOKEN, cluster_id, "node2", "its store")),
            *((CALL + SNAPSHOT, one) for one in (Begin(header, b""), Chunk(header, 0, b"", b""))),
        ]

        async def run(chance: random.Random) -> None:
            path, value = chance.choice(honest)
            body = mutated_message(chance, msgspec.msgpack.encode(value))
            with suppress(RequestError, RetryError, Refused):
                await calls.post(at, path, body)

        await fuzz(run, cases=500)
        await cluster.execute_operation(CREATE)
