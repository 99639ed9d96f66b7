"""Opening benchmark: what ``kotobadb.open`` costs until its first answer, and on disk.

    python -m benchmarks opening --baseline OTHER/.venv/bin

Every measurement starts a new interpreter, and ends when it has an answer, so it includes imports.
A server's CPU time is read at that moment, apart from its opener's. Releases before 0.8.0 cannot
open a folder, so the baseline is ``kotoba-cluster test``, which also has one partition and Bolt.

The cases take turns, in reverse order in every other round. A first round, which compiles bytecode
and fills the page cache, is discarded. Ladybug is measured if it is installed.
"""

import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Annotated, Final, NamedTuple

import typer

import kotobadb
from benchmarks.harness.command import say
from benchmarks.harness.usage import PROC, file_sizes, process_cpu_s
from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import free_ports

NEW: Final = "Open a new folder"
CLOSED: Final = "Open a closed folder"
ATTACH: Final = "Attach to an open folder"
IMPORT: Final = "Import the client"
TEST_SERVER: Final = "`kotoba-cluster test`"
BASELINE: Final = "The baseline's `kotoba-cluster test`"

_READY: Final = "ready in"
"""The line that a ready server prints. The programs print it too."""


class Cost(NamedTuple):
    elapsed_s: float
    program_cpu_s: float
    server_cpu_s: float


class _Product(NamedTuple):
    opening: str
    """A program that opens ``graph``, and defines ``run`` to execute a statement."""
    schema: str = ""

    def first_answer(self, folder: Path) -> Cost:
        return _run_program(f"{self.opening}\nassert list(run('RETURN 1'))", folder)

    def store_node(self, folder: Path) -> int:
        """Return the bytes of a closed graph with one node."""
        _run_program(f"{self.opening}\n{self.schema}\nrun('CREATE (:Item {{id: 1}})')", folder)
        # A preallocated file occupies more than its length.
        return sum(
            max(size, path.stat().st_blocks * 512) for path, size in file_sizes(folder).items()
        )

    def reopen(self, folder: Path) -> Cost:
        self.store_node(folder)
        return self.first_answer(folder)


_KOTOBA: Final = _Product("import kotobadb; run = kotobadb.open('graph').cypher")
_LADYBUG: Final = _Product(
    "import ladybug; run = ladybug.Connection(ladybug.Database('graph')).execute",
    "run('CREATE NODE TABLE Item (id INT64 PRIMARY KEY)')",
)


@contextmanager
def _ready_process(command: Sequence[str | Path], folder: Path) -> Iterator[subprocess.Popen[str]]:
    """Yield a process once it says that it is ready. Polling a server would add to its CPU time."""
    ignored = ("KOTOBA_", "PYTHON")
    with subprocess.Popen(
        command,
        cwd=folder,
        env={name: value for name, value in os.environ.items() if not name.startswith(ignored)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        assert process.stdout is not None
        output = ""
        while _READY not in output:
            if not (line := process.stdout.readline()):
                raise RuntimeError(f"{command} ended before it was ready:\n{output}")
            output += line
        yield process
        process.communicate()


def _descendants_cpu_s(pid: int) -> float:
    children = map(int, (PROC / f"{pid}/task/{pid}/children").read_text().split())
    return sum(process_cpu_s(child) + _descendants_cpu_s(child) for child in children)


def _run_program(program: str, folder: Path) -> Cost:
    pause = f"import sys; print({_READY!r}, flush=True); sys.stdin.read()"
    began = time.monotonic()
    with _ready_process([sys.executable, "-c", f"{program}\n{pause}"], folder) as process:
        elapsed_s = time.monotonic() - began
        return Cost(elapsed_s, process_cpu_s(process.pid), _descendants_cpu_s(process.pid))


def _attach(folder: Path) -> Cost:
    with kotobadb.open(folder / "graph") as holder:
        holder.cypher("RETURN 1")
        return _KOTOBA.first_answer(folder)


def _start_test_server(bin_folder: Path, folder: Path) -> Cost:
    http, bolt = (f"127.0.0.1:{port}" for port in free_ports(2))
    program = (bin_folder / "python", bin_folder / "kotoba-cluster")
    command = (*program, "test", "--address", http, "--bolt-address", bolt)
    with Client(http) as client:
        began = time.monotonic()
        with _ready_process(command, folder) as server:
            try:
                client.cypher("RETURN 1")
                cpu_s = process_cpu_s(server.pid) + _descendants_cpu_s(server.pid)
                return Cost(time.monotonic() - began, 0, cpu_s)
            finally:
                server.terminate()


def report(costs: Mapping[str, Sequence[Cost]]) -> Iterator[str]:
    """Format the medians of the rounds, and those of the rounds' ratios."""

    def ratio(field: str, case: str, reference: str) -> str:
        pairs = zip(costs[case], costs[reference], strict=True)
        ratios = [getattr(cost, field) / getattr(base, field) for cost, base in pairs]
        return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"

    yield "| Until the first answer | Elapsed, ms | Program's CPU, ms | New server's CPU, ms |"
    yield "| --- | ---: | ---: | ---: |"
    for case, rounds in costs.items():
        medians = map(median, zip(*rounds, strict=True))
        cells = (f"{1000 * seconds:,.0f}" if seconds else "" for seconds in medians)
        yield f"| {case} | {' | '.join(cells)} |"
    yield f"\nAttaching against importing, elapsed: {ratio('elapsed_s', ATTACH, IMPORT)}"
    yield f"Attaching against importing, CPU: {ratio('program_cpu_s', ATTACH, IMPORT)}"
    if BASELINE in costs:
        for case in (NEW, TEST_SERVER):
            share = ratio("server_cpu_s", case, BASELINE)
            yield f"{case} against the baseline, server's CPU: {share}"


def main(
    *,
    rounds: Annotated[int, typer.Option(min=1)] = 8,
    baseline: Annotated[
        Path | None, typer.Option(exists=True, help="The bin folder of another installation.")
    ] = None,
) -> None:
    """Open a folder, attach to an open one, and measure the size of a closed one."""
    products = {"Kotoba": _KOTOBA}
    cases: dict[str, Callable[[Path], Cost]] = {
        IMPORT: partial(_run_program, "from kotoba_client import Client"),
        ATTACH: _attach,
        CLOSED: _KOTOBA.reopen,
        NEW: _KOTOBA.first_answer,
        TEST_SERVER: partial(_start_test_server, Path(sys.executable).parent),
    }
    if baseline is not None:
        cases[BASELINE] = partial(_start_test_server, baseline.absolute())
    if find_spec("ladybug"):
        products["Ladybug"] = _LADYBUG
        cases["Ladybug, a closed file"] = _LADYBUG.reopen
        cases["Ladybug, a new file"] = _LADYBUG.first_answer
    costs: dict[str, list[Cost]] = {case: [] for case in cases}
    for number in range(rounds + 1):
        say(f"round {number} of {rounds}" if number else "warming up")
        for case in reversed(cases) if number % 2 else cases:
            with TemporaryDirectory(prefix="kotoba-bench-") as folder:
                costs[case].append(cases[case](Path(folder)))
    print(*report({case: measured[1:] for case, measured in costs.items()}), sep="\n")
    for name, product in products.items():
        with TemporaryDirectory(prefix="kotoba-bench-") as folder:
            print(f"{name}, closed with one node: {product.store_node(Path(folder)) / 1e6:.2f} MB")
