"""Options and help of ``kotoba export``."""

from __future__ import annotations

from typing import Annotated

import typer

__all__ = ["export"]


def export(
    context: typer.Context,
    graph: Annotated[
        str | None, typer.Argument(help="The whole graph as GraphML.", metavar="[FILE]")
    ] = None,
    *,
    format_: Annotated[
        str | None,
        typer.Option(
            "--format",
            help="csv, tsv, parquet, ndjson or graphml. Default: by suffix, else ndjson.",
            metavar="NAME",
        ),
    ] = None,
    nodes: Annotated[
        str | None, typer.Option(help="File for the nodes; - for stdout.", metavar="FILE")
    ] = None,
    edges: Annotated[
        str | None, typer.Option(help="File for the edges; - for stdout.", metavar="FILE")
    ] = None,
    car: Annotated[
        str | None,
        typer.Option(help="Every version's block as a CAR archive.", metavar="FILE"),
    ] = None,
    as_of: Annotated[
        str | None, typer.Option(help="Read the past: a timestamp or RFC 3339.", metavar="TIME")
    ] = None,
    connections: Annotated[
        int, typer.Option(min=1, max=256, help="Concurrent block requests.", metavar="N")
    ] = 32,
    patience_s: Annotated[
        float,
        typer.Option(min=0, help="Give up after this long without a response.", metavar="SECONDS"),
    ] = 60.0,
    as_json: Annotated[bool, typer.Option("--json", help="Print the summary as JSON.")] = False,
) -> None:
    """Export the graph from one consistent snapshot.

    \b
      kotoba export --nodes nodes.ndjson --edges edges.ndjson
      kotoba export --nodes nodes.csv.gz --edges edges.parquet
      kotoba export graph.graphml
      kotoba export --car graph.car
      kotoba export --nodes - | jq .properties.name

    kotoba import reads these files again. The archive is CAR version 1, for IPLD tools; every
    block's hash is checked on the way. The summary goes to stderr. See docs/use/export.md.
    """
    from kotoba_server.cli.commands.bulk_export import export_files

    export_files(
        context.obj,
        graph=graph,
        format=format_,
        nodes=nodes,
        edges=edges,
        car=car,
        as_of=as_of,
        connections=connections,
        patience_s=patience_s,
        as_json=as_json,
    )
