"""The options of ``kotoba export``, in the order of its help."""

from dataclasses import dataclass
from typing import Annotated

from typer import Argument, Option

__all__ = ["ExportOptions"]


@dataclass(frozen=True, kw_only=True)
class ExportOptions:
    graph: Annotated[
        str | None,
        Argument(
            help="The whole graph: GraphML, a Cypher script, or a folder for neo4j-admin.",
            metavar="[FILE]",
        ),
    ] = None
    format: Annotated[
        str | None,
        Option(
            help="csv, tsv, parquet, ndjson, graphml, cypher or neo4j-admin. Default: by suffix, "
            "else ndjson.",
            metavar="NAME",
        ),
    ] = None
    nodes: Annotated[
        str | None, Option(help="File for the nodes; - for stdout.", metavar="FILE")
    ] = None
    edges: Annotated[
        str | None, Option(help="File for the edges; - for stdout.", metavar="FILE")
    ] = None
    car: Annotated[
        str | None,
        Option(help="Every version's block as a CAR archive.", metavar="FILE"),
    ] = None
    as_of: Annotated[
        str | None, Option(help="Read the past: a timestamp or RFC 3339.", metavar="TIME")
    ] = None
    connections: Annotated[
        int, Option(min=1, max=256, help="Concurrent block requests.", metavar="N")
    ] = 32
    patience_s: Annotated[
        float,
        Option(min=0, help="Give up after this long without a response.", metavar="SECONDS"),
    ] = 60.0
    as_json: Annotated[bool, Option("--json", help="Print the summary as JSON.")] = False
