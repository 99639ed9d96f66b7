"""Command line of the Cypher benchmark: ``make bench-cypher``."""

import logging
import tempfile
from pathlib import Path
from typing import Annotated

import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.peers import installed_peers, installed_servers
from benchmarks.harness.cypher.statements import STATEMENTS
from benchmarks.queries.cypher.report import report, write_report
from benchmarks.queries.cypher.run import Plan, run
from benchmarks.queries.cypher.writes import WritePlan, run_writes


def main(
    *,
    scale: Annotated[
        float, typer.Option(min=0, help="1 is 200,000 nodes and a million relationships.")
    ] = 1.0,
    seconds: Annotated[float, typer.Option(min=0, help="For each statement and database.")] = 2.0,
    writes: Annotated[
        bool, typer.Option(help="Measure batches of writes instead of reads.")
    ] = False,
    rounds: Annotated[int, typer.Option(min=1, help="With --writes: runs of each batch.")] = 10,
    dirty: Annotated[bool, typer.Option(help="Commit a write before each read.")] = False,
    writes_per_s: Annotated[int, typer.Option(min=0, help="Write in the background.")] = 0,
    servers: Annotated[int, typer.Option(min=3, help="Servers for the three replicas.")] = 3,
    cache_bytes: Annotated[
        int | None, typer.Option(min=0, help="Each server's --column-cache-bytes-max.")
    ] = None,
    only: Annotated[str, typer.Option(help="Comma-separated classes or statement names.")] = "",
    peers: Annotated[bool, typer.Option(help="Measure the peers that are installed.")] = True,
    keep: Annotated[
        Path | None, typer.Option(metavar="FOLDER", help="Keep the data, and load it only once.")
    ] = None,
) -> None:
    """Time Cypher statements in a local cluster, and in Neo4j, ArcadeDB and Ladybug."""
    logging.getLogger("neo4j").setLevel(logging.ERROR)  # it logs every notification
    if writes:
        if dirty or writes_per_s or only or keep:
            raise typer.BadParameter("--dirty, --writes-per-s, --only and --keep are for reads")
        _writes(WritePlan(scale, servers, cache_bytes, rounds=rounds), with_peer=peers)
        return
    wanted = {name.strip() for name in only.split(",")} - {""}
    if unknown := wanted - {name for one in STATEMENTS for name in (one.kind, one.name)}:
        raise typer.BadParameter(f"no class or statement is named {min(unknown)!r}")
    chosen = [one for one in STATEMENTS if not wanted or wanted & {one.kind, one.name}]
    plan = Plan(scale, seconds, dirty, writes_per_s, servers, cache_bytes, chosen)
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as temporary:
        results = run(plan, keep or Path(temporary), installed_peers() if peers else {}, say)
    print(*report(results), sep="\n")
    if not results.is_correct:
        raise typer.Exit(1)


def _writes(plan: WritePlan, *, with_peer: bool) -> None:
    peers = installed_servers() if with_peer else {}
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as temporary:
        results = run_writes(plan, Path(temporary), peers, say)
    print(*write_report(results), sep="\n")
    if not results.is_correct:
        raise typer.Exit(1)
