"""Command line of the search benchmark: ``python -m benchmarks search``."""

import tempfile
from collections.abc import Callable, Iterable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Annotated, Final

import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.queries.search import algorithms, knn, patterns, text, vectors
from benchmarks.queries.search.bench import Bench, Measurement
from benchmarks.queries.search.report import report

WORKLOADS: Final[Mapping[str, Callable[[Bench], Iterable[Measurement]]]] = {
    "algorithms": algorithms.run,
    "vectors": vectors.run,
    "patterns": patterns.run,
    "knn": knn.run,
    "text": text.run,
}


def main(
    *,
    only: Annotated[str, typer.Option(help=f"Comma-separated: {', '.join(WORKLOADS)}.")] = "",
    scale: Annotated[float, typer.Option(min=0, help="1 is 100,000 vectors.")] = 1.0,
    growth: Annotated[bool, typer.Option(help="Measure at a tenth of the data first.")] = True,
    seconds: Annotated[float, typer.Option(min=0, help="For each measurement.")] = 2.0,
    servers: Annotated[int, typer.Option(min=1, help="Three have three replicas.")] = 3,
) -> None:
    """Time searches and graph algorithms in a local cluster, and in the bare libraries."""
    names = [name.strip() for name in only.split(",") if name.strip()] or list(WORKLOADS)
    if unknown := set(names) - set(WORKLOADS):
        raise typer.BadParameter(f"no workload is named {min(unknown)!r}")
    measurements: list[Measurement] = []
    for name in names:
        with (
            tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder,
            closing(Kotoba(Path(folder), servers, None)) as database,
        ):
            for measurement in WORKLOADS[name](Bench(database, scale, seconds, growth, say)):
                say(str(measurement))
                measurements.append(measurement)
    print(*report(measurements), sep="\n")
