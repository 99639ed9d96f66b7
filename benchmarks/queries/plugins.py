"""The cost of plugins: a trivial function beside a built-in, and reads beside an endless loop.

One server runs both sides of each comparison in alternating rounds. The results are medians.
"""

import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from statistics import median, quantiles
from typing import Annotated, Any, Final

import typer
from neo4j import Driver, GraphDatabase, Session

from benchmarks.harness.command import say
from kotoba_server.daemon.dev_cluster import LocalCluster, free_ports

_PLUGIN: Final = """
from pathlib import Path
from kotoba_plugin import function

@function
def boolean(number: int) -> bool:
    return bool(number)

@function
def spin(flag: str) -> int:
    Path(flag).touch()
    while Path(flag).exists():
        sum(range(100_000))
    return 0
"""
_FUNCTIONS: Final = ("toBoolean", "bench.boolean")
"""The built-in has no array kernel, so it too runs row by row."""
_READ: Final = "MATCH (a:Account {id: $id}) RETURN a.id"
_KEYS: Final = 500


def _time_s(session: Session, statement: str, **parameters: Any) -> float:
    begin_s = time.perf_counter()
    session.run(statement, parameters).single(strict=True)
    return time.perf_counter() - begin_s


@contextmanager
def _spinning(driver: Driver, flag: Path) -> Iterator[None]:
    with ThreadPoolExecutor(1) as pool:
        call = pool.submit(lambda: driver.execute_query("RETURN bench.spin($f)", f=str(flag)))
        while not (flag.exists() or call.done()):
            time.sleep(0.01)
        try:
            yield
        finally:
            flag.unlink(missing_ok=True)
        call.result()


def _round(driver: Driver, rows: int, flag: Path) -> dict[str, list[float]]:
    with driver.session() as session:
        texts = (f"UNWIND range(1, $rows) AS i RETURN count({name}(i))" for name in _FUNCTIONS)
        functions = [_time_s(session, text, rows=rows) for text in texts]
        reads = [[_time_s(session, _READ, id=key) for key in range(_KEYS)]]
        with _spinning(driver, flag):
            reads.append([_time_s(session, _READ, id=key) for key in range(_KEYS)])
    return {
        f"A function over {rows:,} rows: built in, and as a plugin": functions,
        "A read by key, median: idle, and beside a plugin that spins": list(map(median, reads)),
        "The same, p95": [quantiles(times, n=20)[-1] for times in reads],
    }


def main(
    *,
    rows: Annotated[int, typer.Option(min=1, help="Calls of the function.")] = 100_000,
    rounds: Annotated[int, typer.Option(min=1, help="Rounds of each comparison.")] = 7,
) -> None:
    """Measure a plugin's function, and the latency of reads while a plugin spins."""
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        Path(folder, "bench.py").write_text(_PLUGIN)
        options = {"plugins_dir": folder, "timeout_ms": 60_000}
        with LocalCluster(1, options=options, bolt_port=free_ports(1)[0]) as cluster:
            cluster.wait_ready()
            with GraphDatabase.driver(f"bolt://{cluster.nodes['node1'].bolt_address}") as driver:
                driver.execute_query("CREATE CONSTRAINT FOR (a:Account) REQUIRE a.id IS UNIQUE")
                driver.execute_query("UNWIND range(0, $n) AS i CREATE (:Account {id: i})", n=_KEYS)
                say(f"{rounds} rounds")
                measured = [_round(driver, rows, Path(folder, "flag")) for _ in range(rounds)]
    print("| Work | Without, ms | With, ms | Ratio |\n| --- | ---: | ---: | ---: |")
    for work in measured[0]:
        plain_s, plugin_s = (median(times[work][side] for times in measured) for side in (0, 1))
        print(
            f"| {work} | {1e3 * plain_s:,.2f} | {1e3 * plugin_s:,.2f} | {plugin_s / plain_s:.2f} |"
        )
