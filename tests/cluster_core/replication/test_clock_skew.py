"""Tests of clock skew detection: a wall clock is trusted only while it agrees with the peers'."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from cluster_core.common.hlc import AHEAD_MS_MAX, TIMESTAMP_MAX, HybridClock, first_of_ms
from cluster_core.errors import NoLeader, Refused
from cluster_core.replication.clock_skew import ROUND_EVERY_S, ClockSkewMonitor, VerifiedWallClock

MINUTE_MS = 60_000


class Wall:
    def __init__(self, offset_ms: int = 0) -> None:
        self.offset_ms = offset_ms
        self.passed_s = 0.0
        self.slept_s = 0.0

    def wall_ms(self) -> int:
        return 1_000_000 + self.offset_ms

    def steady_s(self) -> float:
        return self.passed_s

    def uptime_s(self) -> float:
        return self.passed_s + self.slept_s


class FakeMesh:
    """Asks the handlers of the other nodes directly; ``lost``: names that do not answer."""

    def __init__(self, node_id: str) -> None:
        self.node_id = node_id
        self.peers: frozenset[str] = frozenset()
        self.nodes: dict[str, FakeMesh] = {}
        self.lost: set[str] = set()
        self.told: list[str] = []
        self.handlers: dict[str, Callable[[str, bytes], Awaitable[bytes]]] = {}

    def handle(
        self, method: str, handler: Callable[[str, bytes], Awaitable[bytes]], *, timeless: bool
    ) -> None:
        assert timeless
        self.handlers[method] = handler

    async def request(
        self, peer: str, method: str, body: bytes, *, deadline: float, probed: bool = False
    ) -> bytes:
        if peer in self.lost:
            raise NoLeader("no connection")
        return await self.nodes[peer].handlers[method](self.node_id, body)

    def tell(self, peer: str, method: str, body: bytes) -> None:
        self.told.append(peer)


class Node:
    def __init__(self, name: str, size: int, offset_ms: int) -> None:
        self.name = name
        self.real = Wall(offset_ms)
        self.wall = VerifiedWallClock(self.real)
        self.rpc = FakeMesh(name)
        self.clock = HybridClock(self.wall)
        self.believed = 0
        self.watch = ClockSkewMonitor(
            self.wall,
            self.rpc,  # type: ignore[arg-type]
            self.clock,
            judges=lambda: [f"n{number}" for number in range(size)],
            offset_ms_max=500,
            on_trusted=self._note,
        )
        self.looks = 0

    def _note(self) -> None:
        self.believed += 1

    async def look(self) -> None:
        self.looks += 1
        self.watch.look(self.looks * ROUND_EVERY_S)
        await asyncio.gather(*self.watch._rounds)


def cluster(*offsets_ms: int) -> list[Node]:
    nodes = [Node(f"n{number}", len(offsets_ms), ms) for number, ms in enumerate(offsets_ms)]
    meshes = {node.name: node.rpc for node in nodes}
    for node in nodes:
        node.rpc.nodes = meshes
        node.rpc.peers = frozenset(meshes) - {node.name}
    return nodes


async def test_clocks_that_agree_are_trusted() -> None:
    nodes = cluster(0, 300, -200)
    for node in nodes:
        assert node.wall.wall_ms() == 0
        await node.look()
        assert node.wall.wall_ms() == node.real.wall_ms()
        assert node.watch.ahead_ms() == {}
        assert node.believed == 1


async def test_a_server_without_peers_trusts_its_own_clock() -> None:
    (node,) = cluster(MINUTE_MS)
    assert node.wall.wall_ms() == node.real.wall_ms()


async def test_a_server_without_peers_knows_the_time_as_soon_as_it_wakes() -> None:
    (node,) = cluster(0)
    node.real.offset_ms = 480 * MINUTE_MS
    assert node.clock.time_of_day_ms() == node.real.wall_ms()
    node.clock.merge(own_proposal := node.clock.beyond(0, 1))
    assert node.clock.latest == own_proposal


async def test_servers_on_one_machine_know_the_time_as_soon_as_it_wakes() -> None:
    nodes = cluster(0, 0, 0)
    for node in nodes:
        await node.look()
    for node in nodes:
        node.real.offset_ms, node.real.slept_s = 480 * MINUTE_MS, 480 * 60
        assert node.clock.time_of_day_ms() == node.real.wall_ms()
    nodes[1].clock.merge(proposal := nodes[0].clock.beyond(0, 1))
    assert nodes[1].clock.latest == proposal


async def test_a_server_that_gains_peers_no_longer_follows_a_jump() -> None:
    (node,) = cluster(0)
    node.watch._judges = lambda: ["n0", "n1", "n2"]
    await node.look()
    node.real.offset_ms = MINUTE_MS
    assert node.wall.wall_ms() == 1_000_000


async def test_a_clock_that_starts_far_ahead_issues_no_timestamp_and_is_reported() -> None:
    wrong, *others = cluster(MINUTE_MS, 0, 0)
    for node in (wrong, *others):
        await node.look()
    assert wrong.rpc.told == ["n1", "n2"]
    await wrong.look()
    assert wrong.wall.wall_ms() == 0
    assert wrong.watch.own_ahead_ms == MINUTE_MS
    for node in others:
        assert node.wall.is_trusted
        assert node.watch.own_ahead_ms == 0
        assert node.watch.ahead_ms() == {"n0": MINUTE_MS}
    wrong.real.offset_ms = 0
    await wrong.look()
    await wrong.look()
    assert wrong.wall.wall_ms() == wrong.real.wall_ms()
    assert others[0].watch.ahead_ms() == {}


async def test_a_clock_that_is_set_ahead_is_not_followed() -> None:
    wrong, *_ = cluster(0, 0, 0)
    await wrong.look()
    wrong.real.offset_ms = MINUTE_MS
    wrong.real.passed_s = 2.5
    assert wrong.wall.wall_ms() == 1_002_500
    await wrong.look()
    assert wrong.watch.own_ahead_ms == MINUTE_MS
    assert wrong.wall.wall_ms() == 1_002_500


async def test_a_lagging_clock_is_trusted() -> None:
    behind, *_ = cluster(-MINUTE_MS, 0, 0)
    await behind.look()
    assert behind.wall.wall_ms() == 1_000_000 - MINUTE_MS


@pytest.mark.parametrize("offsets", [(0, -MINUTE_MS, 0), (0, -MINUTE_MS, 0, -MINUTE_MS, 0)])
async def test_lagging_peers_do_not_invalidate_the_local_clock(offsets: tuple[int, ...]) -> None:
    node, *_ = cluster(*offsets)
    await node.look()
    assert node.watch.own_ahead_ms == 0


async def test_no_clock_is_trusted_before_a_majority_responds() -> None:
    node, *_ = cluster(0, 0, 0, 0, 0)
    node.rpc.lost = {"n2", "n3", "n4"}
    await node.look()
    assert not node.wall.is_trusted
    node.rpc.lost = {"n3", "n4"}
    await node.look()
    assert node.wall.is_trusted


async def test_samples_of_a_lost_peer_are_discarded() -> None:
    wrong, other, _ = cluster(MINUTE_MS, 0, 0)
    await wrong.look()
    await wrong.look()
    other.watch.on_peer_down("n0")
    assert other.watch.ahead_ms() == {}


HOUR_MS = 60 * MINUTE_MS


def takes(node: Node, wall_ms: int) -> bool:
    """Return True if ``node`` accepts a peer's timestamp of that time."""
    try:
        node.clock.merge(first_of_ms(wall_ms))
    except Refused:
        return False
    return True


async def test_a_lagging_server_accepts_peer_time_but_nothing_beyond_it() -> None:
    behind, right, _ = cluster(-HOUR_MS, 0, 0)
    assert not takes(behind, right.real.wall_ms())
    await behind.look()
    assert takes(behind, right.real.wall_ms())
    assert not takes(behind, right.real.wall_ms() + 2 * AHEAD_MS_MAX)


async def test_a_server_that_starts_behind_follows_its_only_reachable_peer() -> None:
    behind, right, lost = cluster(-HOUR_MS, 0, 0)
    behind.rpc.lost = {lost.name}
    await behind.look()
    assert takes(behind, right.real.wall_ms())


async def test_one_fast_peer_of_two_does_not_advance_the_clock() -> None:
    node, wrong, right = cluster(0, HOUR_MS, 0)
    await node.look()
    assert not takes(node, wrong.real.wall_ms())
    node.rpc.lost = {right.name}
    await node.look()
    assert not takes(node, wrong.real.wall_ms())


async def test_time_continues_from_its_peak_after_all_clocks_were_ahead() -> None:
    nodes = cluster(HOUR_MS, HOUR_MS, HOUR_MS)
    node = nodes[0]
    ahead_ms = node.real.wall_ms()
    await node.look()
    for one in nodes:
        one.real.offset_ms = 0
    await node.look()
    assert takes(node, ahead_ms + 1)


async def test_a_server_whose_hlc_is_already_far_ahead_reports_it() -> None:
    node, *_ = cluster(0, 0, 0)
    await node.look()
    assert node.watch.strayed_ms == 0
    node.clock.resume(TIMESTAMP_MAX)
    await node.look()
    assert node.watch.strayed_ms > HOUR_MS


async def test_one_wrong_clock_does_not_discredit_the_others() -> None:
    node, _, confused = cluster(0, 0, 0)

    async def nonsense(_peer: str, _body: bytes) -> bytes:
        return b"\x01"

    confused.rpc.handlers["clock"] = nonsense
    await node.look()
    assert node.wall.is_trusted
