"""Command line of the benchmark of built-in names: ``python -m benchmarks built-ins``."""

import logging
import re
import tempfile
from pathlib import Path
from typing import Annotated

import typer

from benchmarks.harness.cypher.peers import installed_servers
from benchmarks.queries.built_ins.report import Row, failures, report
from benchmarks.queries.built_ins.run import measure_kotoba, measure_neo4j
from benchmarks.queries.built_ins.statements import STATEMENTS


def main(
    *,
    rows: Annotated[int, typer.Option(min=40, help="The larger size is ten times this.")] = 2_000,
    only: Annotated[str, typer.Option(help="A regular expression for names or groups.")] = "",
    peers: Annotated[bool, typer.Option(help="Measure Neo4j, if it can run here.")] = True,
    every_row: Annotated[bool, typer.Option("--all", help="List every statement.")] = False,
    baseline: Annotated[
        Path | None, typer.Option(exists=True, help="The bin folder of another installation.")
    ] = None,
) -> None:
    """Time every built-in function and procedure at two sizes, and compare with Neo4j."""
    logging.getLogger("neo4j").setLevel(logging.ERROR)  # it logs every notification
    try:
        pattern = re.compile(only, re.IGNORECASE)
    except re.PatternError as error:
        raise typer.BadParameter(f"--only is not a regular expression: {error}") from None
    chosen = [
        entry
        for entry in STATEMENTS
        if pattern.search(entry.name) or pattern.fullmatch(entry.group)
    ]
    if not chosen:
        raise typer.BadParameter(f"no name or group matches {only!r}")
    sizes = rows, 10 * rows
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        ours = measure_kotoba(chosen, sizes, Path(folder, "kotoba"))
        old = measure_kotoba(chosen, sizes, Path(folder, "baseline"), baseline) if baseline else {}
        has_peer = peers and "Neo4j" in installed_servers()
        neo4j = measure_neo4j(chosen, sizes, Path(folder, "neo4j")) if has_peer else {}
    table = [
        Row(entry, *(results.get(entry.name, ()) for results in (ours, neo4j, old)))
        for entry in chosen
    ]
    print(*report(table, sizes, every_row=every_row), sep="\n")
    if any(failures(table)):
        raise typer.Exit(1)
