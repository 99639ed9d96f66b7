"""Failover measurement: writes while a server is killed, and checks for lost writes."""

import asyncio
import itertools
import time
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import Final, Literal

from kotoba_client import AsyncClient, KotobaError, RetryError

__all__ = ["Acknowledged", "Outage", "Writers", "measure_outage", "missing_cids", "partitions_led"]

_WRITERS: Final = 48
"""More than the partitions that one server leads, because each of them may block a writer."""
_READ_CIDS: Final = 1_000
_READ_S: Final = 60.0
"""A read is retried this long, because a server is ready before its replicas have caught up."""
_POLL_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class Acknowledged:
    """One acknowledged write, with the times of its request and response."""

    cid: str
    partition: int
    sent: float
    done: float


@dataclass(slots=True)
class Writers:
    """Clients that create nodes continuously, spread over the servers."""

    urls: Sequence[str]
    acknowledged: list[Acknowledged] = field(default_factory=list)
    retries: int = 0
    _tasks: list[asyncio.Task[None]] = field(default_factory=list)
    _stopping: bool = False

    def start(self) -> None:
        self._tasks += [asyncio.create_task(self._write(number)) for number in range(_WRITERS)]

    async def wait_for_a_write(self, *, sent_after: float, timeout_s: float) -> None:
        """Wait until a write sent after that time is acknowledged, or the timeout expires."""
        deadline = time.monotonic() + timeout_s
        while time.monotonic() < deadline:
            if any(item.sent >= sent_after for item in self.acknowledged):
                return
            await asyncio.sleep(_POLL_S)

    async def stop(self) -> None:
        """Stop after the writes in flight have finished."""
        self._stopping = True
        await asyncio.gather(*self._tasks)

    async def _write(self, number: int) -> None:
        async with AsyncClient(*self.urls, on_retry=self._repeated) as cluster:
            for count in itertools.count():
                if self._stopping:
                    return
                sent = time.monotonic()
                made = await cluster.create_node("Written", {"writer": number, "count": count})
                done = time.monotonic()
                self.acknowledged.append(Acknowledged(made.cid, made.partition, sent, done))

    def _repeated(self, why: KotobaError) -> None:
        self.retries += 1


@dataclass(frozen=True, slots=True)
class Outage:
    """The outage that the writers saw, in seconds after the kill; None means never.

    Only writes sent after the kill count, because an earlier acknowledgement may arrive late.
    """

    first: float | None
    """The first acknowledgement."""
    first_orphaned: float | None
    """The first acknowledgement in a partition that the dead server led."""
    all_orphaned: float | None
    """The time by which all those partitions had acknowledged a write again."""
    longest_gap: float
    """The longest time without any acknowledgement, from the kill on."""


def measure_outage(
    acknowledged: Sequence[Acknowledged], killed_at: float, orphaned: Collection[int]
) -> Outage:
    """Derive an outage from what was acknowledged after ``killed_at``."""
    firsts: dict[int, float] = {}
    for item in acknowledged:
        if item.sent >= killed_at:
            after = item.done - killed_at
            firsts[item.partition] = min(firsts.get(item.partition, after), after)
    back = [firsts[partition] for partition in orphaned if partition in firsts]
    times = sorted([killed_at, *(item.done for item in acknowledged if item.done > killed_at)])
    gaps = [later - earlier for earlier, later in itertools.pairwise(times)]
    return Outage(
        first=min(firsts.values(), default=None),
        first_orphaned=min(back, default=None),
        all_orphaned=max(back) if back and len(back) == len(orphaned) else None,
        longest_gap=max(gaps, default=0.0),
    )


async def partitions_led(url: str, node_id: str) -> list[int]:
    """Return the partitions that ``node_id`` leads, as the server at ``url`` sees them."""
    async with AsyncClient(url) as node:
        listed = (await node.request("GET", "/v1/partitions"))["partitions"]
    return [row["partition"] for row in listed if row["leader"] == node_id]


async def missing_cids(
    url: str, cids: Sequence[str], consistency: Literal["strong", "eventual"] = "strong"
) -> list[str]:
    """Return the ``cids`` that a read at ``url`` does not find."""
    missing: list[str] = []
    async with AsyncClient(url, timeout_s=0) as node:  # 0: no retry at another server
        for start in range(0, len(cids), _READ_CIDS):
            asked = cids[start : start + _READ_CIDS]
            found = await _found_cids(node.using(consistency=consistency), asked)
            missing += [cid for cid in asked if cid not in found]
    return missing


async def _found_cids(node: AsyncClient, cids: Sequence[str]) -> set[str]:
    deadline = time.monotonic() + _READ_S
    while True:
        try:
            return {entity.cid for entity in await node.get_many(cids)}
        except RetryError:
            if time.monotonic() > deadline:
                raise
        await asyncio.sleep(_POLL_S)
