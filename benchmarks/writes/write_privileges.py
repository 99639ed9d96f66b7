"""Write privileges benchmark: the server's CPU time for an update by key, and for a batch.

    python -m benchmarks write-privileges --baseline OTHER/.venv/bin

An administrator and a restricted user take turns, in managed transactions over Bolt.
That user may neither read nor set one property of every updated node, and sees no node with some
other label. With ``--baseline``, the administrator of another release takes turns too.
Each has its own server, or one would pay for the background work that another has left.
"""

import secrets
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from itertools import count, islice
from pathlib import Path
from statistics import median
from typing import Annotated, Final, NamedTuple

import neo4j
import typer

from benchmarks.harness.command import say
from benchmarks.harness.usage import cpu_s
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run

__all__ = ["measure", "report"]


class Workload(NamedTuple):
    text: str
    rows: int
    transactions: int
    """In one turn."""


WORKLOADS: Final = {
    "Update by key": Workload("MATCH (c:Customer {id: $id}) SET c.visit = $visit", 1, 50),
    "Batch of 1,000 updates": Workload(
        "UNWIND $rows AS row MATCH (c:Customer {id: row.id}) SET c.visit = row.visit", 1_000, 2
    ),
}
NODES: Final = 10_000
WARM_UP_ROUNDS: Final = 2
_READY_S: Final = 120.0
_SETUP: Final = (
    "CREATE CONSTRAINT FOR (c:Customer) REQUIRE c.id IS UNIQUE",
    f"UNWIND range(0, {NODES - 1}) AS id CREATE (:Customer {{id: id, name: 'c' + id, card: id}})",
)
_RULES: Final = (
    "CREATE USER clerk SET PASSWORD $password CHANGE NOT REQUIRED",
    "CREATE ROLE clerks AS COPY OF editor",
    "DENY TRAVERSE ON GRAPH * NODES Secret TO clerks",
    "DENY READ {card} ON GRAPH * NODES Customer TO clerks",
    "DENY SET PROPERTY {card} ON GRAPH * NODES Customer TO clerks",
    "GRANT ROLE clerks TO clerk",
)
_CARDS: Final = "MATCH (c:Customer) RETURN count(c.card)"

Samples = dict[str, list[float]]
"""By writer, the CPU seconds for a transaction in each round."""


class _Writer(NamedTuple):
    cluster: LocalCluster
    root: neo4j.Session
    session: neo4j.Session
    visits: Iterator[int]

    def cpu_s_of(self, workload: Workload) -> float:
        before = sum(cpu_s(self.cluster))
        for _ in range(workload.transactions):
            visits = islice(self.visits, workload.rows)
            rows = [{"id": visit % NODES, "visit": visit} for visit in visits]
            self.session.execute_write(_update, workload.text, rows)
        return (sum(cpu_s(self.cluster)) - before) / workload.transactions


def _update(transaction: neo4j.ManagedTransaction, text: str, rows: list[dict[str, int]]) -> None:
    result = transaction.run(text, rows[0]) if len(rows) == 1 else transaction.run(text, rows=rows)
    if result.consume().counters.properties_set != len(rows):
        raise RuntimeError("an update has missed its node")


def _start(stack: ExitStack, user: str, baseline: Path | None = None) -> _Writer:
    port, password = free_run(1), secrets.token_hex()
    variables = {"KOTOBA_AUTH": f"root/{password}"}
    cluster = LocalCluster(1, options={"partition_count": 12}, bolt_port=port, variables=variables)
    if baseline is not None:
        for node in cluster.nodes.values():
            node.command[:1] = [str(baseline.absolute() / "python"), "-I"]
    stack.enter_context(cluster)
    cluster.wait_ready(_READY_S)

    def sign_in(name: str) -> neo4j.Session:
        driver = neo4j.GraphDatabase.driver(
            f"bolt://{HOST}:{port}", auth=(name, password), notifications_min_severity="OFF"
        )
        return stack.enter_context(stack.enter_context(driver).session(database="neo4j"))

    root = sign_in("root")
    for statement in _SETUP if user == "root" else _SETUP + _RULES:
        root.run(statement, password=password).consume()
    return _Writer(cluster, root, sign_in(user), count())


def _take_turns(writers: Mapping[str, _Writer], title: str, rounds: int) -> Samples:
    say(title)
    samples: Samples = {name: [] for name in writers}
    for number in range(WARM_UP_ROUNDS + rounds):
        for name in sorted(writers, reverse=bool(number % 2)):
            samples[name].append(writers[name].cpu_s_of(WORKLOADS[title]))
    return {name: times[WARM_UP_ROUNDS:] for name, times in samples.items()}


def measure(rounds: int, baseline: Path | None = None) -> dict[str, Samples]:
    with ExitStack() as stack:
        writers = {"The baseline": _start(stack, "root", baseline)} if baseline else {}
        writers["Administrator"] = _start(stack, "root")
        writers["Restricted user"] = clerk = _start(stack, "clerk")
        samples = {title: _take_turns(writers, title, rounds) for title in WORKLOADS}
        if [session.run(_CARDS).value() for session in (clerk.root, clerk.session)] != [
            [NODES],
            [0],
        ]:
            raise RuntimeError("the hidden property is lost, or not hidden")
        return samples


def report(samples: Mapping[str, Samples]) -> Iterator[str]:
    """Yield a table of medians. A ratio is the median over the rounds."""
    yield "| Transaction | Writer | CPU, ms | ÷ the row above |"
    yield "| --- | --- | ---: | ---: |"
    for title, by_writer in samples.items():
        above: list[float] = []
        for name, times in by_writer.items():
            ratios = [own / other for own, other in zip(times, above, strict=False)]
            ratio, above = f"{median(ratios):.2f}" if ratios else "", times
            yield f"| {title} | {name} | {1_000 * median(times):.2f} | {ratio} |"


def main(
    *,
    rounds: Annotated[int, typer.Option(min=1, help="After two that warm up.")] = 25,
    baseline: Annotated[
        Path | None, typer.Option(exists=True, help="The bin folder of another release.")
    ] = None,
) -> None:
    """Measure the CPU time of a restricted user's updates, beside an administrator's."""
    print(*report(measure(rounds, baseline)), sep="\n")
