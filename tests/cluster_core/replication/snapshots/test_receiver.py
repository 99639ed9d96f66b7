"""Tests of snapshot admission. Whole transfers are tested in ``tests/simulation``."""

import asyncio
from collections.abc import Coroutine
from dataclasses import dataclass, field
from hashlib import sha256
from types import SimpleNamespace
from typing import Any, cast

import pytest

from cluster_core.common.config import ReplicationConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import RAFT, Batch
from cluster_core.common.types import GroupId
from cluster_core.errors import (
    Conflict,
    InvalidRequest,
    KotobaError,
    Overloaded,
    Refused,
    StorageFull,
)
from cluster_core.raft.messages import SnapshotOffer
from cluster_core.replication.snapshots.messages import (
    Begin,
    Chunk,
    Header,
    Position,
    Request,
    decode_position,
    encode,
    encode_pairs,
)
from cluster_core.replication.snapshots.receiver import IDLE_S, STALLED_S, Receiver
from cluster_core.storage import keys
from cluster_core.storage.memory import MemoryDisk, MemoryEngine
from tests.simulation.harness.loop import SimLoop

CONFIG = ReplicationConfig(snapshots_incoming_max=2, snapshot_bytes_per_s=1_000)
PAIRS = encode_pairs([b"key", b"v" * 500])


@dataclass
class FakeRaft:
    """A follower of the term 5 that lacks everything."""

    term: int = 5
    commit: int = 0
    distrusted: bool = False
    is_leader: bool = False
    stepped: list[SnapshotOffer] = field(default_factory=list)

    def step(self, offer: SnapshotOffer) -> None:
        self.stepped.append(offer)

    def wants(self, offer: SnapshotOffer) -> bool:
        return True


class FakeHost:
    """Replica 2 of each of the groups 1 to 4 is here, replica 1 at node1."""

    def __init__(self, engine: MemoryEngine) -> None:
        self.engine = engine
        self.replicas: dict[GroupId, Any] = {
            group: SimpleNamespace(
                group=group, id=2, members={1: "node1", 2: "node2"}, raft=FakeRaft()
            )
            for group in range(1, 5)
        }

    def find(self, group: GroupId) -> Any:
        return self.replicas.get(group)

    def mark(self, replica: object) -> None:
        pass

    def write(self, batch: Batch) -> None:
        self.engine.write(batch)

    async def synced(self) -> None:
        await self.engine.sync()


class Here:
    """The receiving node."""

    def __init__(self, disk: MemoryDisk | None = None) -> None:
        self.engine = MemoryEngine(disk)
        self.host = FakeHost(self.engine)
        self.clock = HybridClock(SimpleNamespace(wall_ms=lambda: 1), ceiling=1 << 60, ahead_ms=1)
        self.receiver = Receiver(
            cast("Any", self.host), self.engine, self.clock, CONFIG, "c1", lambda group: None
        )

    async def ask(self, request: Request) -> Position:
        return decode_position(await self.receiver.serve(encode(request)))


def header(group: GroupId = 1, transfer: bytes = b"one", **other: Any) -> Header:
    offer = SnapshotOffer(group, 1, other.pop("target", 2), other.pop("term", 5), 9, 4)
    said = {"cluster_id": "c1", "sender": "node1", "clock": 0, **other}
    return Header(transfer=transfer, offer=offer, **said)


def begin(group: GroupId = 1, transfer: bytes = b"one", **other: Any) -> Begin:
    return Begin(header(group, transfer, **other), b"configuration")


def chunk(number: int, transfer: bytes = b"one", pairs: bytes = PAIRS) -> Chunk:
    return Chunk(header(transfer=transfer), number, sha256(PAIRS).digest(), pairs)


def run(scenario: Coroutine[Any, Any, None]) -> None:
    with asyncio.Runner(loop_factory=SimLoop) as runner:
        runner.run(scenario)


def test_chunks_are_accepted_in_order_and_duplicates_are_tolerated() -> None:
    async def scenario() -> None:
        here = Here()
        assert await here.ask(begin()) == Position(0, sst_format="memory")
        assert await here.ask(chunk(0)) == Position(1)
        assert await here.ask(chunk(0)) == Position(1)
        assert await here.ask(chunk(1)) == Position(2)
        assert await here.ask(begin()) == Position(2, sst_format="memory")
        with pytest.raises(Conflict, match="missing"):
            await here.ask(chunk(3))

    run(scenario())


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (begin(cluster_id="c2"), Refused),
        (begin(sender="node3"), Refused),
        (begin(target=3), Conflict),
        (begin(group=9), Conflict),
        (begin(term=4), Conflict),
        (begin(term=6), Conflict),
        (chunk(0), Conflict),
    ],
)
def test_invalid_senders_are_refused(request_: Request, error: type[KotobaError]) -> None:
    """Another cluster, a stranger, the wrong replica, an old leader, one whose term is not
    followed, an unknown transfer."""

    async def scenario() -> None:
        with pytest.raises(error):
            await Here().ask(request_)

    run(scenario())


def test_a_sender_must_match_its_certificate() -> None:
    """Else any member, or one that was removed, could replace what others hold."""

    async def scenario() -> None:
        here = Here()
        with pytest.raises(Refused, match="that of node3, not of node1"):
            await here.receiver.serve(encode(begin()), certified="node3")
        assert not here.host.replicas[1].raft.stepped
        await here.receiver.serve(encode(begin()), certified="node1")

    run(scenario())


def test_a_sender_with_a_replaced_disk_is_authenticated_by_its_name() -> None:
    async def scenario() -> None:
        here = Here()
        here.host.replicas[1].members[1] = "node1#7"
        successor = encode(begin(sender="node1#7"))
        await here.receiver.serve(successor, certified="node1")
        with pytest.raises(Refused, match="that of node7, not of node1#7"):
            await here.receiver.serve(successor, certified="node7")

    run(scenario())


def test_a_malformed_request_is_refused() -> None:
    async def scenario() -> None:
        with pytest.raises(InvalidRequest):
            await Here().receiver.serve(b"\xc1")

    run(scenario())


def test_a_damaged_chunk_is_refused_and_resent() -> None:
    async def scenario() -> None:
        here = Here()
        await here.ask(begin())
        with pytest.raises(Conflict, match="checksum"):
            await here.ask(chunk(0, pairs=PAIRS[:-1] + b"!"))
        assert await here.ask(chunk(0)) == Position(1)

    run(scenario())


def test_an_up_to_date_receiver_says_so() -> None:
    async def scenario() -> None:
        here = Here()
        here.host.replicas[1].raft.commit = 9
        assert (await here.ask(begin())).installed

    run(scenario())


def test_the_offer_is_stepped_and_the_senders_clock_is_merged() -> None:
    async def scenario() -> None:
        here = Here()
        await here.ask(begin(clock=77 << 16))
        assert here.host.replicas[1].raft.stepped == [header().offer]
        assert here.clock.latest >= 77 << 16

    run(scenario())


def test_concurrent_transfers_are_limited_and_the_rest_retry() -> None:
    async def scenario() -> None:
        here = Here()
        await here.ask(begin(1))
        await here.ask(begin(2))
        with pytest.raises(Overloaded):
            await here.ask(begin(3))
        await here.ask(begin(2, b"another"))
        await asyncio.sleep(STALLED_S)
        await here.ask(begin(3))

    run(scenario())


def test_chunk_acknowledgements_are_rate_limited() -> None:
    async def scenario() -> None:
        here, loop = Here(), asyncio.get_running_loop()
        await here.ask(begin())
        began = loop.time()
        for number in range(10):
            await here.ask(chunk(number))
        assert loop.time() - began == pytest.approx(10 * len(PAIRS) / 1_000, rel=0.01)

    run(scenario())


def test_nothing_is_accepted_without_disk_space() -> None:
    async def scenario() -> None:
        here = Here()
        here.engine.disk.capacity_bytes = 100_000
        with pytest.raises(StorageFull):
            await here.ask(begin())

    run(scenario())


def test_a_transfer_resumes_after_a_restart() -> None:
    async def scenario() -> None:
        here = Here()
        await here.ask(begin())
        await here.ask(chunk(0))
        here.engine.close()
        again = Here(here.engine.disk)
        assert not again.receiver.load(1)
        assert await again.ask(chunk(1)) == Position(2)

    run(scenario())


def test_an_abandoned_transfer_is_removed() -> None:
    async def scenario() -> None:
        here = Here()
        await here.ask(begin())
        await here.ask(chunk(0))
        await asyncio.sleep(IDLE_S - 1)
        here.receiver.tidy()
        prefix = keys.staged(1)
        assert here.engine.first(RAFT, prefix, keys.after(prefix)) is not None
        await asyncio.sleep(2)
        here.receiver.tidy()
        assert here.engine.first(RAFT, prefix, keys.after(prefix)) is None
        with pytest.raises(Conflict):
            await here.ask(chunk(1))

    run(scenario())


def test_a_leader_is_offered_no_snapshot_in_its_own_term() -> None:
    async def scenario() -> None:
        here = Here()
        raft = here.host.replicas[1].raft = FakeRaft(is_leader=True)
        with pytest.raises(Refused, match="does not lead"):
            await here.ask(begin())
        assert not raft.stepped

    run(scenario())
