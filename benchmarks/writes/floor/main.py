"""``python -m benchmarks floor``: compares real servers with minimal Python servers."""

from collections.abc import Callable
from functools import partial
from statistics import median
from typing import Annotated

import typer

from benchmarks.harness.command import say
from benchmarks.harness.http.systems import Etcd, Kotoba, Loaded, etcd_version
from benchmarks.writes.floor.cluster import Skeletons
from benchmarks.writes.point_operations.run import Plan, Series, run_rounds


def table(plan: Plan, results: dict[str, Series]) -> str:
    """Format each system's throughput relative to the first, as the median ratio per round."""
    name, *others = results
    lines = [
        ["", "connections", f"{name}, a second", *others],
        ["---", *["---:"] * (len(others) + 2)],
    ]
    for load in plan.loads():
        rates = [[one.per_second for one in series.loads[load]] for series in results.values()]
        ratios = [median(a / b for a, b in zip(own, rates[0], strict=True)) for own in rates[1:]]
        cells = [f"{median(rates[0]):,.0f}", *(f"{ratio:.2f}" for ratio in ratios)]
        lines.append([f"{load[0]}s", str(load[1]), *cells])
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def main(
    seconds: Annotated[int, typer.Option(min=1, help="Duration of each workload.")] = 2,
    rounds: Annotated[int, typer.Option(min=1, help="Number of rounds.")] = 3,
) -> None:
    """Compare three servers with skeletons that have only their event loop, storage engine and
    syncs, and with etcd if it is installed.
    """
    plan = Plan(seconds, rounds, batch_connections=(), kills=0)
    systems: dict[str, Callable[[], Loaded]] = {"etcd": Etcd} if etcd_version() else {}
    systems["kotoba"] = Kotoba
    systems["skeleton"] = partial(Skeletons, bare=False)
    systems["bare"] = partial(Skeletons, bare=True)
    print(table(plan, run_rounds(systems, plan, say)))
