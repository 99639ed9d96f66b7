"""Membership change benchmark: from one server to three, to five and to three, under load."""

import asyncio
import time
from collections.abc import Callable
from typing import Final

from benchmarks.availability.failover.rolling import Rolling, under_half_load
from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster

__all__ = ["let_go", "measure_turnover", "until_at_rest"]

_READY_S: Final = 30.0
_REST_S: Final = 300.0


def measure_turnover(say: Callable[[str], None]) -> Rolling:
    """Two servers join, then two more; then the first two leave."""
    with LocalCluster(1) as cluster:
        cluster.wait_ready(_READY_S)
        return asyncio.run(_measure(cluster, say))


async def _measure(cluster: LocalCluster, say: Callable[[str], None]) -> Rolling:
    async with under_half_load(cluster, say) as (mark, result):
        for _ in range(2):
            for _ in range(2):
                node = cluster.add()
                mark(f"{node.node_id} joins")
                cluster.start(node.node_id)
                await asyncio.to_thread(cluster.wait_ready, _READY_S, node.node_id)
            await asyncio.to_thread(until_at_rest, cluster)
            mark("rebalanced")
        for name in list(cluster.nodes)[:2]:
            mark(f"{name} leaves")
            await asyncio.to_thread(let_go, cluster, name)
            mark(f"{name} is gone")
    return result


def let_go(cluster: LocalCluster, name: str) -> None:
    """Decommission ``name`` through another server, and stop it once it has been removed."""
    other = next(node for node in cluster.nodes.values() if node.node_id != name)
    with Client(other.url) as db:
        db.request("DELETE", f"/v1/members/{name}")
    with Client(other.url, timeout_s=0) as db:
        _until(lambda: name not in _members(db))
    cluster.stop(name)
    del cluster.nodes[name]
    until_at_rest(cluster)


def until_at_rest(cluster: LocalCluster) -> None:
    """Wait until all members are active and no replica remains to be moved."""
    with Client(cluster.urls[0], timeout_s=0) as db:
        _until(lambda: set(_members(db).values()) == {"active"} and _is_at_rest(db))


def _members(db: Client) -> dict[str, str]:
    """Return the state of each member by name."""
    found = db.request("GET", "/v1/members")["members"]
    return {member["node_id"]: member["state"] for member in found}


def _is_at_rest(db: Client) -> bool:
    moves = db.request("GET", "/v1/rebalance")
    return not moves["moving"] and not moves["replicas_left"]


def _until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + _REST_S
    while not condition():
        assert time.monotonic() < deadline, f"still rebalancing after {_REST_S:.0f} s"
        time.sleep(0.1)
