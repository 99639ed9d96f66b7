"""Repeated failover benchmark: write outage and number of elections after each kill -9."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from benchmarks.harness.http.failover import Failover, measure_failover
from benchmarks.harness.http.systems import Kotoba
from kotoba_client import Client

__all__ = ["Kill", "measure_kills"]


@dataclass(slots=True)
class Kill:
    """The result of one kill. Each increment of a partition's term counts as one election."""

    failover: Failover
    elections_of_led: list[int]
    """Elections in each partition that the killed server led."""
    elections_of_others: list[int]


def measure_kills(count: int, partitions: int, say: Callable[[str], None]) -> list[Kill]:
    """Kill the meta group's leader ``count`` times, each time after leaders have settled."""
    system = Kotoba(partition_count=partitions)
    kills: list[Kill] = []
    try:
        system.start()
        for number in range(1, count + 1):
            say(f"kill {number} of {count}")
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
    """Return the partitions as this server sees them, without retrying on another."""
    with Client(url, timeout_s=0) as db:
        return list(db.request("GET", "/v1/partitions")["partitions"])


def _terms(url: str) -> dict[int, int]:
    return {one["partition"]: one["term"] for one in _partitions(url)}
