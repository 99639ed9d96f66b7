"""Tests of liveness: local failure detection combined with gossip."""

import asyncio
import random
from collections.abc import Callable

import pytest

from cluster_core.common.config import MembershipConfig
from cluster_core.server.liveness import LOOK_EVERY_S, Liveness
from cluster_core.topology.membership.failure_detector import Transition

NODES = ("a", "b", "c")


class FakeMesh:
    """Delivers at once, to those that are up."""

    def __init__(self, node_id: str, meshes: dict[str, FakeMesh]) -> None:
        self.node_id = node_id
        self.up = set(NODES) - {node_id}
        self._meshes = meshes

    def handle_at_once(
        self, method: str, handler: Callable[[str, int, bytes], None], *, timeless: bool
    ) -> None:
        assert timeless, "a wrong clock says nothing of who is alive"
        self.handler = handler

    def tell(self, peer: str, method: str, body: bytes) -> None:
        if peer in self.up:
            self._meshes[peer].handler(self.node_id, 0, body)


class Cluster:
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 1_000.0
        monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: self.now)
        self.meshes: dict[str, FakeMesh] = {}
        self.changes: dict[str, list[Transition]] = {name: [] for name in NODES}
        self.nodes = {name: self._start(name) for name in NODES}

    def _start(self, name: str) -> Liveness:
        rpc = self.meshes[name] = FakeMesh(name, self.meshes)
        liveness = Liveness(
            rpc,  # type: ignore[arg-type]
            MembershipConfig(),
            random.Random(name),
            up=rpc.up,
            present=lambda: NODES,
            on_change=self.changes[name].append,
        )
        liveness.set_members([other for other in NODES if other != name])
        return liveness

    def cut(self, one: str, other: str) -> None:
        for here, there in ((one, other), (other, one)):
            self.meshes[here].up.discard(there)
            self.nodes[here].lost(there)

    def run(self, seconds: float) -> None:
        for _ in range(int(seconds / LOOK_EVERY_S)):
            self.now += LOOK_EVERY_S
            for node in self.nodes.values():
                node.look()


async def test_a_server_is_alive_while_any_other_hears_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Cluster(monkeypatch)
    a = cluster.nodes["a"]
    cluster.cut("a", "c")
    cluster.run(20)
    assert (a.is_heard("c"), a.state("c")) == (False, "active")
    assert (a.is_heard("a"), a.state("a")) == (True, "active")
    assert a.silent_s("c") < 1
    cluster.cut("b", "c")
    cluster.run(20)
    assert a.state("c") == "failed"
    assert 19 < a.silent_s("c") <= 20, "b has not heard it for so long"
    assert [change.after for change in cluster.changes["a"]] == ["suspected", "failed"]


async def test_a_returning_server_has_recovered(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster(monkeypatch)
    cluster.cut("a", "c")
    cluster.cut("b", "c")
    cluster.run(10)
    for here, there in (("a", "c"), ("c", "a")):
        cluster.meshes[here].up.add(there)
        cluster.nodes[here].heard(there)
    cluster.run(2)
    for node in ("a", "b"):
        assert cluster.changes[node][-1].event == "NodeRecovered"
        assert cluster.nodes[node].silent_s("c") < 1
