"""Multi-process scaling benchmark for ``--processes``: ``python -m benchmarks.processes``.

The default is one machine with one replica, so a few cores suffice. ``--machines 3`` uses three
replicas and needs three times as many cores.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from statistics import median
from typing import Annotated

import typer

from benchmarks.command import say, start
from benchmarks.run import Plan, run_rounds
from benchmarks.systems import Kotoba, System


def main(
    processes: Annotated[
        int, typer.Option(min=2, help="Processes per machine, compared with one.")
    ] = 2,
    machines: Annotated[int, typer.Option(min=1, help="Machines to simulate on this one.")] = 1,
    seconds: Annotated[int, typer.Option(min=1, help="Duration of each workload.")] = 4,
    rounds: Annotated[int, typer.Option(min=1, help="Number of rounds.")] = 3,
) -> None:
    """Measure machines with one process each, and with several."""
    plan = Plan(seconds, rounds, connections=(128,), batch_connections=(32,), kills=0)
    systems: dict[str, Callable[[], System]] = {
        f"--processes={count}": partial(Kotoba, machines=machines, processes=count)
        for count in (1, processes)
    }
    results = run_rounds(systems, plan, say).values()
    print(f"| operations a second | 1 process | {processes} | times |\n| --- | --- | --- | --- |")
    for load in plan.loads():
        one, many = (median(taken.per_second for taken in of.loads[load]) for of in results)
        print(f"| {load[0]}, {load[1]} connections | {one:,.0f} | {many:,.0f} | {many / one:.2f} |")
    print(f"\n{machines} machine(s) and the load share {os.cpu_count()} cores.")


if __name__ == "__main__":
    start(main)
