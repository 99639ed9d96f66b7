"""Command line of the graph benchmark: ``make bench-graph``."""

import tempfile
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import orjson
import typer
from rich.console import Console

from benchmarks.harness.command import say
from benchmarks.queries.json_queries.report import as_json, print_report
from benchmarks.queries.json_queries.run import Plan, run

_PLAIN_WIDTH = 130
_QUICK = Plan(vertices=5_000, edges=25_000, seconds=3.0, asked_max=300)


def main(
    quick: Annotated[bool, typer.Option(help="5,000 vertices and 25,000 edges.")] = False,
    vertices: Annotated[int | None, typer.Option(min=10, help="How many.  [100000]")] = None,
    edges: Annotated[int | None, typer.Option(min=1, help="How many.  [500000]")] = None,
    seconds: Annotated[float | None, typer.Option(help="For each pass, at most.  [10]")] = None,
    folder: Annotated[
        Path | None, typer.Option(help="Keep the graph here, and load it only once.")
    ] = None,
    json: Annotated[Path | None, typer.Option(help="Write all samples to this file.")] = None,
) -> None:
    """Load a graph into a local cluster of three servers, and query it."""
    plan = _QUICK if quick else Plan()
    plan = replace(
        plan,
        vertices=plan.vertices if vertices is None else vertices,
        edges=plan.edges if edges is None else edges,
        seconds=plan.seconds if seconds is None else seconds,
    )
    if plan.edges > plan.vertices * (plan.vertices - 1) // 4:
        raise typer.BadParameter("too many edges for so few vertices")
    console = Console(highlight=False)
    if not console.is_terminal:
        console = Console(highlight=False, width=_PLAIN_WIDTH)
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as temporary:
        results = run(plan, folder or Path(temporary), say)
    console.print()
    print_report(console, results, plan)
    if json is not None:
        json.write_bytes(orjson.dumps(as_json(results, plan), option=orjson.OPT_INDENT_2))
    if any(asked.wrong for asked in results.asked):
        raise typer.Exit(1)
