"""Options and help of ``kotoba export``."""

from __future__ import annotations

from typing import Annotated

import typer

__all__ = ["export"]


def export(
    context: typer.Context,
    nodes: Annotated[
        str | None, typer.Option(help="Nodes as NDJSON; - for stdout.", metavar="FILE")
    ] = None,
    edges: Annotated[
        str | None, typer.Option(help="Edges as NDJSON; - for stdout.", metavar="FILE")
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
      kotoba export --car graph.car
      kotoba export --nodes - | jq .properties.name

    kotoba import reads the NDJSON again. The archive is CAR version 1, for IPLD tools; every
    block's hash is checked on the way. The summary goes to stderr. See docs/use/export.md.
    """
    from kotoba_server.cli.commands.bulk_export import export_files

    export_files(
        context.obj,
        nodes=nodes,
        edges=edges,
        car=car,
        as_of=as_of,
        connections=connections,
        patience_s=patience_s,
        as_json=as_json,
    )
