"""Repeated failover benchmark: write outage and number of elections after each kill -9."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from benchmarks.failover import Failover, measure_failover
from benchmarks.systems import Kotoba
from kotoba_client import Client

__all__ = ["Kill", "measure_kills"]

_HOME_S: Final = 30.0
"""In which leaderships have to be back at the first choice of their partitions."""


@dataclass(slots=True)
class Kill:
    """The result of one kill. Each increment of a partition's term counts as one election."""

    failover: Failover
    elections_of_led: list[int]
    """Of each partition that the dead node led."""
    elections_of_others: list[int]


def measure_kills(count: int, say: Callable[[str], None]) -> list[Kill]:
    """Kill the leader of the meta group ``count`` times, each time with everybody at home."""
    system = Kotoba()
    kills: list[Kill] = []
    try:
        system.start()
        for number in range(1, count + 1):
            say(f"kill {number} of {count}")
            _wait_for_home(system.all_urls())
            kills.append(_measure(system))
    finally:
        system.close()
    return kills


def _measure(system: Kotoba) -> Kill:
    victim = system.leader()
    witness = next(url for url in system.all_urls() if url != system.url_of(victim))
    led = set(system.orphans_of(victim, witness) or [])
    before, after = _terms(witness), dict[int, int]()
    failover = measure_failover(system, while_dead=lambda: after.update(_terms(witness)))
    grown = {partition: after[partition] - term for partition, term in before.items()}
    return Kill(
        failover,
        [count for partition, count in sorted(grown.items()) if partition in led],
        [count for partition, count in sorted(grown.items()) if partition not in led],
    )


def _partitions(url: str) -> list[dict[str, Any]]:
    """As this very node sees them: no other is asked."""
    with Client(url, timeout_s=0) as db:
        return list(db.request("GET", "/v1/partitions")["partitions"])


def _terms(url: str) -> dict[int, int]:
    return {one["partition"]: one["term"] for one in _partitions(url)}


def _wait_for_home(urls: Sequence[str]) -> None:
    """Until every partition is led by the first of its preferred nodes."""
    deadline = time.monotonic() + _HOME_S
    while time.monotonic() < deadline:
        if all(one["leader"] == one["preferred"][0] for one in _partitions(urls[0])):
            return
        time.sleep(0.1)
