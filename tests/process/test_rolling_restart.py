"""Tests that a rolling restart under write load loses no request.

``tests/simulation/scenarios/replication/test_failover.py`` bounds the pause of each partition,
in virtual time.
"""

import asyncio
from typing import Final

import pytest

from benchmarks.availability.failover.rolling import Clients
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

WRITES: Final = 100
"""Acknowledgements to wait for in each phase."""
WITHIN_S: Final = 60.0


async def test_a_rolling_restart_loses_no_request_that_is_retried_once() -> None:
    with LocalCluster(3, options={"partition_count": 8}) as cluster:
        cluster.wait_settled(WITHIN_S)
        clients = Clients(cluster.urls, rate=WRITES)

        def wait_for_writes(phase: str) -> None:
            goal = len(clients.acknowledged) + WRITES
            eventually(lambda: len(clients.acknowledged) >= goal, WITHIN_S, f"writes {phase}")

        def restart_each() -> None:
            wait_for_writes("before the first restart")
            for name in cluster.nodes:
                cluster.stop(name)
                wait_for_writes(f"while {name} is down")
                cluster.start(name)
                cluster.wait_ready(WITHIN_S, name)
                cluster.wait_settled(WITHIN_S)
                wait_for_writes(f"after {name} is back")

        async with clients.at_work():
            await asyncio.to_thread(restart_each)
    assert not clients.lost, clients.lost
    assert not any(reason.startswith("500") for reason in clients.retried), clients.retried
