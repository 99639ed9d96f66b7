"""Command line of the library benchmark: ``python -m benchmarks libraries``."""

import logging
import tempfile
from pathlib import Path
from typing import Annotated

import typer

from benchmarks.harness.cypher.peers import installed_servers
from benchmarks.queries.libraries.report import failures, report
from benchmarks.queries.libraries.run import measure_kotoba, measure_neo4j
from benchmarks.queries.libraries.statements import STATEMENTS


def main(
    *,
    scale: Annotated[float, typer.Option(min=0, help="1 is 300,000 relationships.")] = 1.0,
    servers: Annotated[int, typer.Option(min=1, help="Kotoba's servers.")] = 1,
    only: Annotated[str, typer.Option(help="Comma-separated parts of statement names.")] = "",
    peers: Annotated[bool, typer.Option(help="Measure Neo4j, if it can run here.")] = True,
) -> None:
    """Time statements of the shapes that libraries generate, and compare with Neo4j."""
    logging.getLogger("neo4j").setLevel(logging.ERROR)  # it logs every notification
    parts = [part.strip() for part in only.lower().split(",")]
    chosen = [entry for entry in STATEMENTS if any(part in entry.name.lower() for part in parts)]
    if not chosen:
        raise typer.BadParameter(f"no statement has {only!r} in its name")
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        ours = measure_kotoba(chosen, scale, Path(folder), servers)
        has_peer = peers and "Neo4j" in installed_servers()
        neo4j = measure_neo4j(chosen, scale, Path(folder, "neo4j")) if has_peer else {}
    print(*report(ours, neo4j), sep="\n")
    if any(failures(ours, neo4j)):
        raise typer.Exit(1)
