"""Tests of the consistency check's verdict. Quarantine is tested in ``tests/simulation``."""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any, cast

import msgspec
import pytest

from cluster_core.common.config import ReplicationConfig
from cluster_core.common.ports import DATA
from cluster_core.common.scheduling.pacer import Pacer
from cluster_core.errors import NoLeader, Refused
from cluster_core.raft import Configuration
from cluster_core.raft.messages import Entry
from cluster_core.replication import consistency_check
from cluster_core.replication.consistency_check import ConsistencyChecker
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.replication.mode import Mode
from cluster_core.replication.range_digest import WHOLE_GROUP, encode_range
from cluster_core.replication.watches import Watch
from cluster_core.storage import keys
from cluster_core.storage.memory import MemoryEngine
from tests.simulation.harness.loop import SimLoop

GROUP = 3
SAME, OTHER, THIRD = b"same", b"other", b"third"


class FakeMesh(PeerRpc):
    node_id = "node1"
    peers = frozenset({"node2", "node3", "node4"})

    def __init__(self) -> None:
        self.handlers: dict[str, Callable[[str, bytes], Awaitable[bytes]]] = {}
        self.asked: list[tuple[str, str, Any]] = []

    def handle(self, method, handler, **options):
        self.handlers[method] = handler

    async def request(
        self, node: str, method: str, body: bytes, *, deadline: float, probed: bool = False
    ) -> bytes:
        self.asked.append((node, method, msgspec.msgpack.decode(body)))
        return b""

    def tell(self, node: str, method: str, body: bytes) -> None:
        self.asked.append((node, method, msgspec.msgpack.decode(body)))


class Leader:
    """node1 leads, with the replica 1 of the voters 1 to 3; replica 4, at node4, learns."""

    def __init__(self, *, leads: bool = True, interval_ms: int = 300_000) -> None:
        self.engine = MemoryEngine()
        self.rpc = FakeMesh()
        self.replica = SimpleNamespace(
            group=GROUP,
            id=1,
            members={number: f"node{number}" for number in range(1, 5)},
            is_leader=leads,
            leader="node1",
            failed=None,
            comparing=False,
            horizon=0,
            mode=Mode(),
            raft=SimpleNamespace(configuration=Configuration.of([1, 2, 3], [4]), voters=(1, 2, 3)),
            require_intact=lambda: None,
        )
        replicas = {GROUP: self.replica}
        self.host = SimpleNamespace(
            node_id="node1",
            replicas=replicas,
            pacer=Pacer(),
            watch=lambda: Watch(replicas, awake=replicas),
        )
        self.comparison = ConsistencyChecker(
            cast("Any", self.host),
            cast("Any", self.rpc),
            self.engine,
            ReplicationConfig(consistency_check_interval_ms=interval_ms),
            random.Random(1),
            lambda replica, target: None,
            lambda type_, node, group: None,
            lambda deadline: asyncio.sleep(0),
        )

    async def report(self, replica: int, digest: bytes, *, index: int = 7) -> None:
        body = msgspec.msgpack.encode((GROUP, replica, index, digest))
        await self.rpc.handlers["compare.report"](f"node{replica}", body)
        await asyncio.sleep(0.001)

    @property
    def convicted(self) -> list[str]:
        return sorted({node for node, method, _ in self.rpc.asked if method == "compare.verdict"})


def checkpoint(index: int, data: bytes = WHOLE_GROUP) -> Entry:
    return Entry(index=index, term=1, data=data)


def run(scenario: Awaitable[None]) -> None:
    with asyncio.Runner(loop_factory=SimLoop) as runner:
        runner.run(cast("Any", scenario))


@pytest.mark.parametrize(
    ("digests", "convicted"),
    [
        ({1: SAME, 2: SAME, 3: SAME}, []),
        ({1: SAME, 2: SAME, 3: OTHER}, ["node3"]),
        ({1: SAME, 2: SAME, 4: OTHER}, ["node4"]),
        ({1: SAME, 2: OTHER}, []),
        ({1: SAME, 2: OTHER, 3: THIRD}, []),
        ({1: SAME, 4: SAME, 2: OTHER}, []),
        ({4: OTHER, 3: OTHER, 2: SAME, 1: SAME}, ["node3", "node4"]),
    ],
)
def test_a_replica_that_differs_from_a_quorum_of_voters_is_divergent(
    digests: dict[int, bytes], convicted: list[str]
) -> None:
    async def scenario() -> None:
        leader = Leader()
        for replica, digest in digests.items():
            await leader.report(replica, digest)
        assert leader.convicted == convicted

    run(scenario())


def test_only_digests_of_one_checkpoint_are_compared() -> None:
    async def scenario() -> None:
        leader = Leader()
        await leader.report(1, SAME, index=7)
        await leader.report(2, SAME, index=7)
        await leader.report(3, OTHER, index=8)
        await leader.report(3, OTHER, index=7)
        assert leader.convicted == []

    run(scenario())


def test_only_a_leader_accepts_reports_and_only_from_the_replicas_server() -> None:
    async def scenario() -> None:
        with pytest.raises(NoLeader):
            await Leader(leads=False).report(2, SAME)
        body = msgspec.msgpack.encode((GROUP, 2, 7, SAME))
        with pytest.raises(Refused):
            await Leader().rpc.handlers["compare.report"]("node3", body)

    run(scenario())


def test_a_digest_reflects_the_checkpoint_and_is_throttled() -> None:
    async def scenario() -> None:
        leader, loop = Leader(), asyncio.get_running_loop()
        batch = leader.engine.batch()
        for number in range(10_000):
            batch.put(DATA, keys.dedupe(GROUP, number.to_bytes(4, "big")), b"value")
        leader.engine.write(batch)
        reading = asyncio.ensure_future(leader.comparison.run())
        host, seen = cast("Any", leader.host), []
        host.storage_error = None
        leader.replica.evaluation = None
        for number in (1, 2):
            host.on_checkpoint(leader.replica, checkpoint(number))
            batch = leader.engine.batch()
            batch.put(DATA, keys.dedupe(GROUP, b"later%d" % number), b"value")
            leader.engine.write(batch)
            began = loop.time()
            while leader.comparison.compared < number:  # noqa: ASYNC110 (it has no event)
                await asyncio.sleep(0.1)
            seen.append(leader.comparison._digests[GROUP][1][1])
            assert 1.5 < loop.time() - began < 3, "10,000 pairs at 1 % of a core"
        reading.cancel()
        assert seen[0] != seen[1]

    run(scenario())


@pytest.mark.slow
def test_every_group_is_checked_when_a_pass_outlasts_the_interval() -> None:
    async def scenario() -> None:
        leader = Leader(interval_ms=1_000)
        host, begun = cast("Any", leader.host), Counter[int]()
        host.storage_error = None
        host.mark = lambda replica: host.on_checkpoint(replica, checkpoint(begun.total()))
        batch = leader.engine.batch()
        for group in range(1, 6):
            replica = SimpleNamespace(**{**vars(leader.replica), "group": group, "evaluation": ""})
            replica.raft = SimpleNamespace(
                configuration=leader.replica.raft.configuration,
                voters=(1, 2, 3),
                refusal=lambda: None,
                propose=lambda data, kind, group=group: begun.update([group]),
            )
            host.replicas[group] = replica
            for number in range(3_000):
                batch.put(DATA, keys.dedupe(group, number.to_bytes(4, "big")), b"value")
        leader.engine.write(batch)
        comparing = asyncio.ensure_future(leader.comparison.run())
        await asyncio.sleep(60)
        comparing.cancel()
        assert len(begun) == 5
        assert max(begun.values()) <= min(begun.values()) + 1

    run(scenario())


def leader_of_three_keys() -> tuple[Leader, list[bytes]]:
    """Return a leader with an interval of 100 s, and the checkpoints that it will propose."""
    leader, proposed = Leader(interval_ms=100_000), list[bytes]()
    host, batch = cast("Any", leader.host), leader.engine.batch()
    for name in (b"a", b"b", b"c"):
        batch.put(DATA, keys.dedupe(GROUP, name), b"value")
    leader.engine.write(batch)
    host.storage_error, leader.replica.evaluation = None, ""
    host.mark = lambda led: host.on_checkpoint(led, checkpoint(len(proposed), proposed[-1]))
    leader.replica.raft.refusal = lambda: None
    leader.replica.raft.propose = lambda data, kind: proposed.append(data)
    return leader, proposed


def test_a_range_is_checked_again_until_its_digests_agree(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        leader, proposed = leader_of_three_keys()
        comparing = asyncio.ensure_future(leader.comparison.run())
        await asyncio.sleep(101)
        await leader.report(2, OTHER, index=1)  # without the third voter, nobody is blamed
        await asyncio.sleep(101)
        assert proposed == 2 * proposed[:1]
        await leader.report(2, leader.comparison._digests[GROUP][1][1], index=2)
        await asyncio.sleep(101)
        assert proposed[2] != proposed[1]
        comparing.cancel()

    monkeypatch.setattr(consistency_check, "RANGE_BYTES", 1)
    run(scenario())


def test_a_new_leader_checks_its_predecessors_range_again() -> None:
    async def scenario() -> None:
        leader, proposed = leader_of_three_keys()
        comparing = asyncio.ensure_future(leader.comparison.run())
        differing = encode_range(b"", 1)
        leader.host.on_checkpoint(leader.replica, checkpoint(1, differing))
        await asyncio.sleep(5)
        await leader.report(2, OTHER, index=1)
        await asyncio.sleep(101)
        assert proposed[0] == differing
        comparing.cancel()

    run(scenario())


def test_a_range_without_an_agreeing_quorum_does_not_hold_up_the_others(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario() -> None:
        leader, proposed = leader_of_three_keys()
        comparing = asyncio.ensure_future(leader.comparison.run())
        await asyncio.sleep(101)
        await leader.report(2, OTHER, index=1)
        await leader.report(3, THIRD, index=1)
        await asyncio.sleep(101)
        assert proposed[1] != proposed[0]
        comparing.cancel()

    monkeypatch.setattr(consistency_check, "RANGE_BYTES", 1)
    run(scenario())


def test_the_next_range_follows_the_last_report_and_no_scan_stays_open(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario() -> None:
        leader, proposed = leader_of_three_keys()
        comparing = asyncio.ensure_future(leader.comparison.run())
        await asyncio.sleep(101)
        for index in (1, 2, 3):
            for follower in (2, 3, 4):
                assert len(proposed) == index
                await leader.report(follower, leader.comparison._digests[GROUP][1][1], index=index)
                await asyncio.sleep(1)
        assert len(proposed) == 3
        assert WHOLE_GROUP not in proposed
        assert not leader.engine._scans
        comparing.cancel()

    monkeypatch.setattr(consistency_check, "RANGE_BYTES", 1)
    run(scenario())
