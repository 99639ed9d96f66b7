"""Table benchmark: what loading nodes and edges from Arrow tables into a new database costs.

    python -m benchmarks frames --baseline OTHER/.venv/bin

Each load has a new process and a new folder, and its graph is checked afterwards. CPU time and peak
memory are those of the program and its server. Ladybug and Neo4j are measured if they are
installed. Neo4j starts cold, as the others do, and gets batches through ``UNWIND``.
"""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, Final, NamedTuple

import typer

from benchmarks.harness.command import say
from benchmarks.neo4j_server import Neo4jMissing, neo4j_server

METHODS: Final = "`load_nodes` and `load_edges`"
GRAPH: Final = "`load_graph`"
BASELINE: Final = "The baseline's two methods"
_PROGRAM: Final = Path(__file__).with_name("loads.py")


class Cost(NamedTuple):
    cpu_s: float
    peak_mib: float


def _load(python: Path, way: str, nodes: int, *server: str) -> Cost:
    with TemporaryDirectory(prefix="kotoba-bench-") as folder:
        command = [str(python), "-P", str(_PROGRAM), way, str(nodes), folder, *server]
        return Cost(*json.loads(subprocess.check_output(command, cwd=folder)))


def _load_neo4j(nodes: int) -> Cost:
    with TemporaryDirectory(prefix="kotoba-bench-") as home, neo4j_server(Path(home)) as server:
        return _load(Path(sys.executable), "neo4j", nodes, server.url, str(server.pid))


def report(costs: Mapping[str, Cost], larger: Mapping[str, Cost], factor: int) -> Iterator[str]:
    yield f"| Way | CPU, s | Peak memory, MiB | CPU at {factor} times the rows | Memory then |"
    yield "| --- | ---: | ---: | ---: | ---: |"
    for way, cost in costs.items():
        growth = [f"{a / b:.1f} ×" for a, b in zip(larger.get(way, ()), cost, strict=False)]
        cells = [way, f"{cost.cpu_s:.1f}", f"{cost.peak_mib:,.0f}", *(growth or ["", ""])]
        yield f"| {' | '.join(cells)} |"
    for way in (METHODS, GRAPH) if BASELINE in costs else ():
        yield f"\n{way} against the baseline, CPU: {costs[way].cpu_s / costs[BASELINE].cpu_s:.2f}"


def main(
    *,
    nodes: Annotated[int, typer.Option(min=1, help="Each has four edges.")] = 50_000,
    factor: Annotated[int, typer.Option(min=1, help="Also load so many times the rows.")] = 10,
    baseline: Annotated[
        Path | None, typer.Option(exists=True, help="The bin folder of another installation.")
    ] = None,
    peers: bool = True,
) -> None:
    """Load tables into a new folder, beside Ladybug and Neo4j."""
    own = partial(_load, Path(sys.executable))
    ways: dict[str, Callable[[int], Cost]] = {
        METHODS: partial(own, "methods"),
        GRAPH: partial(own, "graph"),
    }
    if baseline is not None:
        ways[BASELINE] = partial(_load, baseline.absolute() / "python", "methods")
    if peers and find_spec("ladybug"):
        ways["Ladybug"] = partial(own, "ladybug")
    if peers:
        ways["Neo4j"] = _load_neo4j
    costs, larger = {}, {}
    for way, load in ways.items():
        say(f"{way}: {nodes:,} nodes")
        with suppress(Neo4jMissing):
            costs[way] = load(nodes)
    for way in (METHODS, GRAPH) if factor > 1 else ():
        say(f"{way}: {factor * nodes:,} nodes")
        larger[way] = ways[way](factor * nodes)
    print(*report(costs, larger, factor), sep="\n")
