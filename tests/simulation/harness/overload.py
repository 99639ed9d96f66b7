"""The invariant that overload adds no work: slow servers send no more messages for each commit.

One cluster runs a workload twice, first with instant callbacks and then on shared cores
(``cpu.py``). Periodic messages are left out. To print the counts::

    python -m tests.simulation.harness.overload --servers 24
"""

import argparse
import asyncio
from collections import Counter
from contextlib import nullcontext
from dataclasses import dataclass
from typing import Any, Final

import pytest

from cluster_core.common.config import ClusterConfig
from tests.simulation.harness.costs import WORKLOADS, Clients, Meter, Setup, breakdown, start
from tests.simulation.harness.cpu import shared_cores
from tests.simulation.harness.world import World, play

__all__ = ["Overload", "check_overload"]

FRAMES_FACTOR_MAX: Final = 1.5
_PERIODIC: Final = ("beat", "closed", "gossip", "clock", "storage", "compare")


@dataclass(frozen=True, kw_only=True)
class Overload:
    servers: int = 12
    partitions: int = 12
    clients: int = 36
    transactions: int = 200
    cores: int = 2
    rivals: int = 4
    callback_us: int = 150
    workload: str = "mix"
    seed: int = 1


def _frames(events: Counter[Any]) -> dict[str, float]:
    kinds = breakdown(events, "frame")
    return {kind: it for kind, it in kinds.items() if not any(name in kind for name in _PERIODIC)}


def _run(how: Overload) -> list[Counter[Any]]:
    """Return the events for each commit, without and with overload. A failed transaction raises."""
    means = []

    async def scenario(world: World) -> None:
        await start(world, Setup())
        clients, workload = Clients(world), WORKLOADS[how.workload]
        await clients.run(workload, how.clients, 10 * how.servers)
        slow = shared_cores(
            world, cores=how.cores, rivals=how.rivals, callback_s=how.callback_us / 1e6
        )
        with pytest.MonkeyPatch.context() as patch:
            meter = Meter(world, patch)
            for machine in (nullcontext(), slow):
                with meter.counting(with_calls=False) as events, machine:
                    began = world.loop.time()
                    await clients.run(workload, how.clients, how.transactions)
                    events["seconds"] = world.loop.time() - began
                    await asyncio.sleep(0.3)
                means.append(Counter({key: it / how.transactions for key, it in events.items()}))

    play(
        how.seed, scenario, nodes=how.servers, config=ClusterConfig(partition_count=how.partitions)
    )
    return means


def check_overload(how: Overload) -> None:
    calm, slow = _run(how)
    assert slow["seconds"] > 4 * calm["seconds"], "the servers were not overloaded"
    frames = [sum(_frames(events).values()) for events in (calm, slow)]
    assert frames[1] <= FRAMES_FACTOR_MAX * frames[0], f"overload adds messages: {frames}"
    assert slow["rounds"] < 1, f"overload adds messages: {slow['rounds']} rounds for each commit"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    for name, default in vars(Overload()).items():
        flag = f"--{name.replace('_', '-')}"
        parser.add_argument(flag, type=type(default), default=default, help=f"default: {default}")
    means = _run(Overload(**vars(parser.parse_args())))
    columns = [
        {name: events[name] for name in ("seconds", "rounds", "refusals", "timeouts", "entries")}
        | {"frames": sum(_frames(events).values()), **_frames(events)}
        for events in means
    ]
    print(f"{'calm':>10}{'slow':>10}")
    for name in columns[1] | columns[0]:
        if max(cells := [column.get(name, 0) for column in columns]) >= 0.02 or " " not in name:
            print(*(f"{cell:9.3f}" for cell in cells), name)


if __name__ == "__main__":
    main()
