"""Small calls benchmark: what a script pays for reads and writes by key, and for a cold start.

    python -m benchmarks small-calls --baseline OTHER/.venv/bin

Each product loads its own folder once, with a release of 0.9.0 or later as the baseline. In a
round, one script times its calls, one at a time. A cold script is a whole process that opens a copy
of the loaded folder, reads one node and closes it.

The products take turns, in reverse order in every other round. A first round, which compiles
bytecode and fills the page cache, is discarded. Ladybug is measured if it is installed.
"""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Annotated, Final, NamedTuple

import typer

from benchmarks.harness.command import say

KOTOBA: Final = "Kotoba"
BASELINE: Final = "Baseline"

_READ: Final = "MATCH (p:Page {id: $id}) RETURN p.name"
_WRITE: Final = "MATCH (p:Page {id: $id}) SET p.visits = p.visits + 1"
_TABLES: Final = """
import numpy as np, pyarrow as pa
ids = np.arange(nodes)
sources, targets = np.random.default_rng(1).integers(0, nodes, (2, 8 * nodes))
pages = pa.table({"id": ids, "name": [f"page {it}" for it in ids], "visits": 0 * ids})
links = pa.table({"source": sources, "target": targets})
"""
_CALLS: Final = f"""
import random, time
keys = random.Random(1).choices(range(nodes), k=calls)
for statement, rows in ({_READ!r}, 1), ({_WRITE!r}, 0):
    began = time.perf_counter()
    assert all(len(run(statement, {{"id": key}})) == rows for key in keys)
    print((time.perf_counter() - began) / calls)
"""


class Times(NamedTuple):
    read_s: float
    write_s: float
    cold_s: float


_TITLES: Final = ("A read by key", "A write by key", "A cold script")


class _Product(NamedTuple):
    python: Path
    opening: str
    """A program that opens the graph in the working directory as ``db``, and defines ``run``."""
    loading: str

    def run(self, program: str, folder: Path, **variables: int) -> str:
        ignored = ("KOTOBA_", "PYTHON")
        lines = [f"{name} = {value}" for name, value in variables.items()]
        return subprocess.check_output(
            [self.python, "-c", "\n".join([*lines, self.opening, program, "db.close()"])],
            cwd=folder,
            env={name: value for name, value in os.environ.items() if not name.startswith(ignored)},
            text=True,
        )

    def measure(self, loaded: Path, nodes: int, calls: int) -> Times:
        with TemporaryDirectory(prefix="kotoba-bench-") as scratch:
            folder = Path(shutil.copytree(loaded, Path(scratch, "copy")))
            began = time.monotonic()
            self.run(f"assert len(run({_READ!r}, {{'id': 0}})) == 1", folder)
            cold_s = time.monotonic() - began
            read_s, write_s = map(float, self.run(_CALLS, folder, nodes=nodes, calls=calls).split())
        return Times(read_s, write_s, cold_s)


_KOTOBA: Final = _Product(
    Path(sys.executable),
    "import kotobadb; db = kotobadb.open('graph'); run = db.cypher",
    "db.load_graph({'Page': pages}, {('Page', 'LINKS', 'Page'): links}, progress=False)",
)
_LADYBUG: Final = _Product(
    Path(sys.executable),
    "import ladybug; db = ladybug.Connection(ladybug.Database('graph'))\n"
    "run = lambda *arguments: db.execute(*arguments).get_all()",
    "run('CREATE NODE TABLE Page (id INT64 PRIMARY KEY, name STRING, visits INT64)')\n"
    "run('CREATE REL TABLE LINKS (FROM Page TO Page)')\n"
    "run('COPY Page FROM $rows', {'rows': pages}); run('COPY LINKS FROM $rows', {'rows': links})",
)


def report(times: Mapping[str, Sequence[Times]]) -> Iterator[str]:
    """Format the medians of the rounds, and the median and range of the rounds' ratios."""
    heads = [f"{product}, ms" for product in times] + ["Times the baseline"] * (BASELINE in times)
    yield f"| | {' | '.join(heads)} |"
    yield "| --- |" + " ---: |" * len(heads)
    for index, title in enumerate(_TITLES):
        cells = [f"{1000 * median(it[index] for it in rounds):,.2f}" for rounds in times.values()]
        if BASELINE in times:
            pairs = zip(times[KOTOBA], times[BASELINE], strict=True)
            ratios = [own[index] / base[index] for own, base in pairs]
            cells.append(f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")
        yield f"| {title} | {' | '.join(cells)} |"


def main(
    *,
    rounds: Annotated[int, typer.Option(min=1)] = 6,
    nodes: Annotated[int, typer.Option(min=1, help="Each has eight relationships.")] = 20_000,
    calls: Annotated[int, typer.Option(min=1, help="Reads, and writes, in a round.")] = 1_000,
    baseline: Annotated[
        Path | None, typer.Option(exists=True, help="The bin folder of another installation.")
    ] = None,
) -> None:
    """Time a script's reads and writes by key in a folder, and a whole script with one read."""
    products = {KOTOBA: _KOTOBA}
    if baseline is not None:
        products[BASELINE] = _KOTOBA._replace(python=baseline.absolute() / "python")
    if find_spec("ladybug"):
        products["Ladybug"] = _LADYBUG
    times: dict[str, list[Times]] = {name: [] for name in products}
    with TemporaryDirectory(prefix="kotoba-bench-") as home:
        for name, product in products.items():
            say(f"loading {name}")
            (folder := Path(home, name)).mkdir()
            product.run(_TABLES + product.loading, folder, nodes=nodes)
        for number in range(rounds + 1):
            say(f"round {number} of {rounds}" if number else "warming up")
            for name in reversed(products) if number % 2 else products:
                times[name].append(products[name].measure(Path(home, name), nodes, calls))
    print(*report({name: measured[1:] for name, measured in times.items()}), sep="\n")
