"""Options and help of ``kotoba import`` and ``kotoba export``."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal

import typer

__all__ = ["export", "import_"]


def import_(
    context: typer.Context,
    *,
    nodes: Annotated[
        list[str] | None,
        typer.Option(help="A file of nodes; may be given several times.", metavar="[LABELS=]FILE"),
    ] = None,
    edges: Annotated[
        list[str] | None,
        typer.Option(help="A file of edges; may be given several times.", metavar="[LABEL=]FILE"),
    ] = None,
    map_: Annotated[
        list[str] | None,
        typer.Option(
            "--map",
            help="What a column is, whatever its header says: 'Age (years)=age:int', 'no=:ID'.",
            metavar="COLUMN=NAME:TYPE",
        ),
    ] = None,
    node_header: Annotated[
        str | None,
        typer.Option(help="The header of CSV files of nodes that have none.", metavar="TEXT"),
    ] = None,
    edge_header: Annotated[
        str | None,
        typer.Option(help="The header of CSV files of edges that have none.", metavar="TEXT"),
    ] = None,
    format_: Annotated[
        Literal["csv", "ndjson"] | None,
        typer.Option(
            "--format",
            help="csv or ndjson. Default: as the names say (.csv .tsv .ndjson .jsonl, also .gz).",
        ),
    ] = None,
    delimiter: Annotated[
        str | None,
        typer.Option(help="Between the fields of CSV.  [, or in .tsv: tab]", metavar="CHARACTER"),
    ] = None,
    list_delimiter: Annotated[
        str, typer.Option(help="Between the items of a list.", metavar="TEXT")
    ] = ";",
    state: Annotated[
        Path | None,
        typer.Option(
            help="What is done is remembered here. Default: beside the first file.", metavar="FILE"
        ),
    ] = None,
    again: Annotated[
        bool, typer.Option("--again", help="Forget the state: import everything once more.")
    ] = False,
    initial: Annotated[
        bool,
        typer.Option("--bulk", help="The first load of a cluster without data; see above."),
    ] = False,
    update: Annotated[
        bool,
        typer.Option("--update", help="Change what is there to what the files say; see above."),
    ] = False,
    node_key: Annotated[
        list[str] | None,
        typer.Option(
            help="With --update: what tells one node from another. Where it has no unique index, "
            "one is declared.",
            metavar="LABEL=PROPERTY[,…]",
        ),
    ] = None,
    edge_key: Annotated[
        list[str] | None,
        typer.Option(
            help="With --update: what tells edges between the same two nodes apart.",
            metavar="LABEL=PROPERTY[,…]",
        ),
    ] = None,
    chunk: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=10_000,
            help="Rows in one request, at most.  [2000, with --bulk 5000]",
            metavar="N",
        ),
    ] = None,
    connections: Annotated[
        int | None,
        typer.Option(min=1, max=64, help="Requests at a time.  [4, with --bulk 64]", metavar="N"),
    ] = None,
    errors_max: Annotated[
        int,
        typer.Option(
            min=0,
            help="Give up when more rows than this failed in this run; 0: never.",
            metavar="N",
        ),
    ] = 1_000,
    errors_file: Annotated[
        Path | None,
        typer.Option(help="Rows that failed. Default: beside the state.", metavar="FILE"),
    ] = None,
    patience_s: Annotated[
        float,
        typer.Option(
            min=0, help="Give up when the cluster takes nothing for so long.", metavar="SECONDS"
        ),
    ] = 300.0,
    as_json: Annotated[bool, typer.Option("--json", help="Print the summary as JSON.")] = False,
) -> None:
    """Import nodes, and edges that name them, from CSV and NDJSON files.

    \b
      kotoba import --nodes Person=people.csv --edges KNOWS=knows.csv

    \b
    people.csv:  personId:ID,name,age:int,tags:string[],:LABEL
                 p1,Alice,30,kind;tall,Admin
    knows.csv:   :START_ID,:END_ID,since:int
                 p1,p2,2020

    \b
    Files with headers of their own:
      kotoba import --nodes Person=people.csv --map 'no=:ID' --map 'Age (years)=age:int'

    \b
    What kotoba export wrote:
      kotoba import --nodes nodes.ndjson --edges edges.ndjson

    \b
    After people.csv was edited, or every night:
      kotoba import --update --node-key Person=personId --nodes Person=people.csv

    With --bulk it is several times as fast. The cluster must have no data, and answers
    nobody else until all is in and checked; kotoba restore --give-up empties it again.

    With --update each row finds its node by that key, or makes it, and what is the same is not
    written. An empty field removes the property; columns and rows that the file does not have
    leave what is there. --node-key declares a unique index, and is not needed after that.

    An interrupted import goes on where it was when the same command is given again; nothing is
    written twice. Exit code 3: done, but some rows failed; they are listed in the errors file.
    See docs/bulk.md.
    """
    from kotoba_server.cli.commands.bulk_import import ImportOptions, import_files

    options = ImportOptions(
        nodes=nodes or [],
        edges=edges or [],
        columns=map_ or [],
        node_header=node_header,
        edge_header=edge_header,
        format=format_,
        delimiter=delimiter,
        list_delimiter=list_delimiter,
        state=state,
        again=again,
        initial=initial,
        update=update,
        node_keys=node_key or [],
        edge_keys=edge_key or [],
        chunk_rows=chunk,
        connections=connections,
        errors_max=errors_max or None,
        errors_file=errors_file,
        patience_s=patience_s,
        as_json=as_json,
    )
    raise typer.Exit(import_files(context.obj, options))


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
        str | None, typer.Option(help="Of a past time: a timestamp or RFC 3339.", metavar="TIME")
    ] = None,
    connections: Annotated[
        int, typer.Option(min=1, max=256, help="Blocks asked for at once.", metavar="N")
    ] = 32,
    patience_s: Annotated[
        float,
        typer.Option(
            min=0, help="Give up when the cluster answers nothing for so long.", metavar="SECONDS"
        ),
    ] = 60.0,
    as_json: Annotated[bool, typer.Option("--json", help="Print the summary as JSON.")] = False,
) -> None:
    """Export the graph, all of it in one snapshot.

    \b
      kotoba export --nodes nodes.ndjson --edges edges.ndjson
      kotoba export --car graph.car
      kotoba export --nodes - | jq .properties.name

    kotoba import reads the NDJSON again. The archive is CAR version 1, for IPLD tools; every
    block's hash is checked on the way. The summary goes to stderr. See docs/bulk.md.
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
