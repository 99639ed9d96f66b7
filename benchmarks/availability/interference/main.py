"""``python -m benchmarks interference``: the latency of short statements beside long work."""

import tempfile
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from subprocess import CalledProcessError
from threading import Event
from typing import Annotated, Final

import typer

from benchmarks.availability.interference.loads import LOADS, PORTABLE, REPORT, rehearse
from benchmarks.harness.command import say
from benchmarks.harness.cypher.peers import installed_servers, warm_jvm
from benchmarks.harness.cypher.probes import (
    ERRORS,
    PROBES,
    Bench,
    Mode,
    Sample,
    failures,
    percentile,
)
from benchmarks.harness.cypher.shop import generate
from benchmarks.harness.cypher.targets import Target, kotoba, peer
from benchmarks.writes.transactions.report import table
from kotoba_server.daemon.dev_cluster import ClusterFailed

_NAMES: Final = ("share", *LOADS)
_READERS: Final = 8


@dataclass(slots=True)
class Result:
    samples: list[Sample] = field(default_factory=list)
    seconds: float = 0.0
    rounds: int = 0


def measure(bench: Bench, name: str, seconds: float) -> Result:
    """Repeat a load until it has run for ``seconds``, or for its maximum of rounds."""
    result, (load, rounds) = Result(), LOADS[name]

    @contextmanager
    def probed() -> Iterator[None]:
        with bench.probing(result.samples):
            began = time.monotonic()
            yield
            result.seconds += time.monotonic() - began
            result.rounds += 1

    try:
        for _ in range(rounds):
            if result.seconds < seconds:
                bench.warm_up()
                load(bench, probed, seconds)
    except (*ERRORS, CalledProcessError, ClusterFailed) as error:
        result.samples.append(Sample("the load", 0, 0, f"{type(error).__name__}: {error}"))
    return result


def report_share(bench: Bench, seconds: float) -> str:
    """Compare the rate of reports alone and beside closed-loop readers.

    The readers use HTTP, because the Bolt driver would saturate this process before the server.
    """
    stopped = Event()

    def read() -> None:
        with replace(bench, mode=Mode.HTTP).connect() as execute:
            while not stopped.is_set():
                execute(PROBES["read by key"].text)

    def report_ms() -> float:
        with bench.connect() as execute:
            execute(REPORT)
            began, reports = time.monotonic(), 0
            while (elapsed := time.monotonic() - began) < seconds:
                execute(REPORT)
                reports += 1
        return 1000 * elapsed / reports

    alone = report_ms()
    with ThreadPoolExecutor(_READERS) as pool:
        readers = [pool.submit(read) for _ in range(_READERS)]
        try:
            beside = report_ms()
        finally:
            stopped.set()
    for reader in readers:
        reader.result()
    return (
        f"A report takes {alone:,.0f} ms alone and {beside:,.0f} ms beside {_READERS} saturating "
        f"readers: it keeps {alone / beside:.0%} of its speed."
    )


def report(results: Mapping[str, Mapping[str, Result]]) -> Iterator[str]:
    """Yield Markdown for the results by load and database. Ratios are to the same database idle."""
    runs = [(load, name, run) for load, row in results.items() for name, run in row.items()]
    for title, percent in (("Median", 50), ("p95", 95)):
        rows = []
        for load, name, run in runs:
            rows.append([load, name, f"{run.seconds / max(run.rounds, 1):.1f}"])
            for probe in PROBES:
                ms = percentile(run.samples, probe, percent)
                idle_ms = percentile(results["idle"][name].samples, probe, percent)
                rows[-1].append(f"{ms:,.1f} ({ms / idle_ms:.1f})" if ms >= 0 else "no sample")
        yield from table([f"{title}, ms (times idle)", "Database", "Round, s", *PROBES], rows)
    for load, name, run in runs:
        yield from (f"{name}, {load}, {line}" for line in failures(run.samples))


def main(
    *,
    scale: Annotated[float, typer.Option(min=0, help="1 is 200,000 nodes.")] = 0.2,
    seconds: Annotated[float, typer.Option(min=0.01, help="For each load.")] = 10.0,
    only: Annotated[str, typer.Option(help=f"Comma-separated: {', '.join(_NAMES)}.")] = "",
    mode: Annotated[Mode, typer.Option(help="The first two use Bolt.")] = Mode.AUTO_COMMIT,
    partitions: Annotated[int, typer.Option(min=1)] = 64,
    baseline: Annotated[
        Path | None, typer.Option(metavar="FOLDER", help="The bin folder of another release.")
    ] = None,
    peers: Annotated[bool, typer.Option(help="Measure Neo4j and ArcadeDB, over Bolt.")] = True,
) -> None:
    """Measure three servers, then the other databases. Exit with 1 if a request to ours fails."""
    chosen = {name.strip() for name in only.split(",")} - {""} or set(_NAMES)
    if unknown := chosen.difference(_NAMES):
        raise typer.BadParameter(f"no load is named {min(unknown)!r}")
    if baseline is not None and not (baseline / "python").exists():
        raise typer.BadParameter(f"{baseline} is not the bin folder of a virtual environment")
    releases = {"Kotoba": None, **({"Baseline": baseline} if baseline else {})}
    servers = installed_servers() if peers and mode is not Mode.HTTP else {}
    results: dict[str, dict[str, Result]] = {
        load: {} for load in LOADS if load in {"idle", *chosen}
    }
    shares = []

    def started(name: str, folder: Path) -> AbstractContextManager[Target]:
        say(f"loading {name}")
        if name not in releases:
            return peer(servers[name], folder, generate(scale))
        return kotoba(
            folder,
            generate(scale),
            servers=3,
            partitions=partitions,
            bin_folder=releases[name],
            backup_targets=folder / "backups",
        )

    for name in [*releases, *servers]:
        with (
            tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder,
            started(name, Path(folder)) as target,
        ):
            bench = Bench(target, scale, mode)
            if name in servers:
                warm_jvm(target.database, partial(rehearse, bench))
            measure(bench, "reports", seconds / 2)  # fills the caches
            if name in releases and "share" in chosen:
                shares.append(f"{name}: {report_share(bench, seconds)}")
                say(shares[-1])
            for load, row in results.items():
                if name in releases or load in PORTABLE:
                    row[name] = run = measure(bench, load, seconds)
                    medians = (f"{key} {percentile(run.samples, key, 50):.1f} ms" for key in PROBES)
                    say(", ".join([name, load, *medians, *failures(run.samples)]))
    print(*report(results), *shares, sep="\n")
    if any(sample.error for row in results.values() for sample in row["Kotoba"].samples):
        raise typer.Exit(1)
