"""Read privileges benchmark: a restricted user's scans and joins, beside an administrator's.

    python -m benchmarks read-privileges

One server holds the graph of the Cypher benchmark. The policy hides one node in a hundred, with
its relationships, a whole type, and a property of every customer. So each statement meets hidden
data, but has nearly as much to do. Both users take turns over Bolt, with the same parameters.
"""

import secrets
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from typing import Annotated, Final

import neo4j
import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.harness.cypher.shop import generate, sizes
from benchmarks.harness.cypher.statements import STATEMENTS, Statement
from kotoba_server.daemon.dev_cluster import HOST, free_run

__all__ = ["measure", "report"]

MEASURED: Final = (
    *(statement for statement in STATEMENTS if statement.kind in ("scan", "join")),
    Statement("scan", "count of a type", "MATCH ()-[r:INCLUDES]->() RETURN count(r)"),
    Statement("join", "count of paths", "MATCH ()-[:PLACED]->()-[:INCLUDES]->() RETURN count(*)"),
)
HIDING: Final = "MATCH (n) WHERE n.id % 100 = 0 SET n:Secret"
_RULES: Final = (
    "CREATE ROLE analysts AS COPY OF reader",
    "DENY TRAVERSE ON GRAPH * NODES Secret TO analysts",
    "DENY TRAVERSE ON GRAPH * RELATIONSHIPS RESEMBLES TO analysts",
    "DENY READ {name} ON GRAPH * NODES Customer TO analysts",
    "GRANT ROLE analysts TO analyst",
)
_CREATE_USER: Final = "CREATE USER $name SET PASSWORD $password CHANGE NOT REQUIRED"
WARM_UP_ROUNDS: Final = 3

Times = dict[str, list[list[float]]]
"""By statement, for each round, the seconds of the administrator and of the restricted user."""


def measure(scale: float, rounds: int) -> Times:
    port, password = free_run(1), secrets.token_hex()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kotoba-bench-")))
        server = Kotoba(folder, 1, None, bolt_port=port, partition_count=12)
        stack.enter_context(closing(server)).load(generate(scale))
        server.execute(HIDING, {})
        server.execute(_CREATE_USER, {"name": "root", "password": password})  # the administrator
        drivers = [
            stack.enter_context(
                neo4j.GraphDatabase.driver(f"bolt://{HOST}:{port}", auth=(name, password))
            )
            for name in ("root", "analyst")
        ]
        for command in (_CREATE_USER, *_RULES):
            drivers[0].execute_query(command, name="analyst", password=password)
        counts = [
            driver.execute_query("MATCH (n:Secret) RETURN count(n)").records for driver in drivers
        ]
        if [bool(rows[0][0]) for rows in counts] != [True, False]:
            raise RuntimeError("the policy does not hide what it should")
        customers = sizes(scale)["Customer"]
        return {
            statement.name: _rounds(drivers, statement, customers, rounds) for statement in MEASURED
        }


def _rounds(
    drivers: Sequence[neo4j.Driver], statement: Statement, customers: int, rounds: int
) -> list[list[float]]:
    say(statement.name)
    turns = (statement.parameters(turn, customers) for turn in range(WARM_UP_ROUNDS + rounds))
    times = [[_seconds(driver, statement.text, given) for driver in drivers] for given in turns]
    return times[WARM_UP_ROUNDS:]


def _seconds(driver: neo4j.Driver, text: str, parameters: Mapping[str, int]) -> float:
    with driver.session() as session:
        began = time.perf_counter()
        session.run(text, dict(parameters)).values()
        return time.perf_counter() - began


def report(times: Times) -> Iterator[str]:
    """Yield a table of medians. A ratio is the median over the rounds."""
    yield "| Statement | Administrator, ms | Restricted user, ms | Ratio |"
    yield "| --- | ---: | ---: | ---: |"
    for name, rounds in times.items():
        cells = (f"{1_000 * median(seconds):.0f}" for seconds in zip(*rounds, strict=True))
        ratio = median(restricted / whole for whole, restricted in rounds)
        yield f"| {name.capitalize()} | {' | '.join(cells)} | {ratio:.2f} |"


def main(
    *,
    scale: Annotated[float, typer.Option(min=0, help="1 is a million relationships.")] = 1.0,
    rounds: Annotated[int, typer.Option(min=1, help="After three that warm up.")] = 9,
) -> None:
    """Measure scans and joins under a read policy, beside an administrator's."""
    print(*report(measure(scale, rounds)), sep="\n")
