"""Options and help of ``kotoba import``."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

__all__ = ["import_"]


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
            help="Override a column's header: 'Age (years)=age:int', 'people.csv:#1=:ID'.",
            metavar="[FILE:]COLUMN=SPEC",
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
        str | None,
        typer.Option(
            "--format",
            help="csv, ndjson, json, apoc, graphml, spreadsheet, parquet or arrow. Default: by "
            "content and suffix.",
            metavar="NAME",
        ),
    ] = None,
    sheet: Annotated[
        str | None,
        typer.Option(help="The sheet of workbooks. For one file, use FILE#NAME.", metavar="NAME"),
    ] = None,
    delimiter: Annotated[
        str | None,
        typer.Option(help="CSV field separator.  [detected]", metavar="CHARACTER"),
    ] = None,
    list_delimiter: Annotated[
        str, typer.Option(help="Separator of list items.", metavar="TEXT")
    ] = ";",
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show columns, types and first rows; needs no server.")
    ] = False,
    infer_types: Annotated[
        bool,
        typer.Option("--infer-types", help="Find numbers, booleans and dates in untyped columns."),
    ] = False,
    encoding: Annotated[
        str | None,
        typer.Option(help="Of CSV and JSON, such as cp1252.  [detected]", metavar="NAME"),
    ] = None,
    quote: Annotated[
        str | None,
        typer.Option(help="CSV quote character, or none.  [detected]", metavar="CHARACTER"),
    ] = None,
    comment: Annotated[
        str | None,
        typer.Option(help="Prefix of comment lines, or none.  [detected]", metavar="TEXT"),
    ] = None,
    skip_lines: Annotated[
        int | None, typer.Option(min=0, help="Lines above the CSV header.  [detected]", metavar="N")
    ] = None,
    skip_footer: Annotated[
        int | None,
        typer.Option(min=0, help="Lines below the last CSV row.  [detected]", metavar="N"),
    ] = None,
    null: Annotated[
        list[str] | None,
        typer.Option(help="A missing value, even in text; may be repeated.", metavar="TEXT"),
    ] = None,
    decimal: Annotated[
        str | None, typer.Option(help="Decimal separator.  [detected]", metavar="CHARACTER")
    ] = None,
    date_format: Annotated[
        str | None, typer.Option(help="Such as %d/%m/%Y.  [detected]", metavar="FORMAT")
    ] = None,
    id_type: Annotated[
        str | None, typer.Option(help="Type of id properties: string or integer.", metavar="TYPE")
    ] = None,
    trim_strings: Annotated[
        bool | None, typer.Option(help="Remove spaces around values.  [detected]")
    ] = None,
    multiline_fields: Annotated[
        bool | None, typer.Option(help="Allow line breaks in quotes.  [detected]")
    ] = None,
    legacy_style_quoting: Annotated[
        bool | None, typer.Option(help="A backslash escapes a quote.  [detected]")
    ] = None,
    ignore_empty_strings: Annotated[
        bool | None, typer.Option(help="A quoted empty field is missing.  [default: yes]")
    ] = None,
    ignore_extra_columns: Annotated[
        bool, typer.Option("--ignore-extra-columns", help="Drop fields beyond the header.")
    ] = False,
    state: Annotated[
        Path | None,
        typer.Option(
            help="Progress file for resuming. Default: beside the first file.", metavar="FILE"
        ),
    ] = None,
    again: Annotated[
        bool, typer.Option("--again", help="Forget the state, and import a second copy.")
    ] = False,
    allow_duplicates: Annotated[
        bool,
        typer.Option("--allow-duplicates", help="Add rows even if the graph seems to have them."),
    ] = False,
    create_missing_nodes: Annotated[
        bool,
        typer.Option(
            "--create-missing-nodes",
            help="Create a node, with the property id, for each edge end that no file defines.",
        ),
    ] = False,
    missing_label: Annotated[
        list[str] | None,
        typer.Option(help="A label for those nodes. Default: their ID space.", metavar="LABEL"),
    ] = None,
    foreign_key: Annotated[
        list[str] | None,
        typer.Option(
            help="Make edges from a column of a node file: 'Order.customer-[PLACED_BY]->Customer', "
            "or with <-[TYPE]-.",
            metavar="PATTERN",
        ),
    ] = None,
    initial: Annotated[
        bool,
        typer.Option("--bulk", help="Bulk load into an empty cluster; see above."),
    ] = False,
    update: Annotated[
        bool,
        typer.Option("--update", help="Merge the files into existing data; see above."),
    ] = False,
    node_key: Annotated[
        list[str] | None,
        typer.Option(
            help="With --update: the properties that identify a node. A unique index is declared "
            "if there is none.",
            metavar="LABEL=PROPERTY[,…]",
        ),
    ] = None,
    edge_key: Annotated[
        list[str] | None,
        typer.Option(
            help="With --update: the properties that distinguish edges with the same ends.",
            metavar="LABEL=PROPERTY[,…]",
        ),
    ] = None,
    chunk: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=10_000,
            help="Maximum rows per request.  [2000; 5000 with --bulk, and for new edges if the "
            "server's limits allow]",
            metavar="N",
        ),
    ] = None,
    connections: Annotated[
        int | None,
        typer.Option(min=1, max=64, help="Concurrent requests.  [4, with --bulk 64]", metavar="N"),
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
        typer.Option(help="Lists failed rows. Default: beside the state.", metavar="FILE"),
    ] = None,
    patience_s: Annotated[
        float,
        typer.Option(min=0, help="Give up after this long without progress.", metavar="SECONDS"),
    ] = 300.0,
    as_json: Annotated[bool, typer.Option("--json", help="Print the summary as JSON.")] = False,
) -> None:
    """Import nodes and edges from CSV, Parquet, Excel, JSON and GraphML files.

    \b
      kotoba import --nodes Person=people.csv --edges KNOWS=knows.csv --infer-types

    \b
    people.csv:  id,name,age          knows.csv:  source,target,since
                 p1,Alice,30                      p1,p2,2020

    \b
    Other headers:
      kotoba import --nodes Person=people.csv --map 'no=:ID' --map 'Age (years)=age:int'

    \b
    An edge list without a node file:
      kotoba import --edges KNOWS=knows.csv --create-missing-nodes

    \b
    A foreign key as an edge:
      kotoba import --nodes Staff=staff.csv --foreign-key 'Staff.boss-[REPORTS_TO]->Staff'

    \b
    After people.csv was edited, or every night:
      kotoba import --update --node-key Person=id --nodes Person=people.csv

    With --bulk it is several times as fast. The cluster must be empty, and serves no other
    client until the load is verified; kotoba restore --give-up empties it again.

    With --update each row updates the node with its key, or creates it; unchanged nodes are not
    written. An empty field removes the property. Properties and nodes that the file does not have
    are kept. --node-key declares a unique index, and is not needed after that.

    To resume an interrupted import, run the same command again; nothing is written twice. The
    same command also imports rows that were appended. It stops before writing if the graph already
    has rows of a new or edited file.

    Exit code 3: done, but some rows failed; they are listed in the errors file.
    See docs/use/import-export.md.
    """
    from kotoba_server.cli.bulk_io.model.sources import ReadOptions
    from kotoba_server.cli.commands.bulk_import import ImportOptions, import_files

    options = ImportOptions(
        nodes=nodes or [],
        edges=edges or [],
        columns=map_ or [],
        node_header=node_header,
        edge_header=edge_header,
        format=format_,
        sheet=sheet,
        delimiter=delimiter,
        list_delimiter=list_delimiter,
        reading=ReadOptions(
            encoding=encoding,
            quote=quote,
            comment=comment,
            skip_lines=skip_lines,
            skip_footer=skip_footer,
            trim=trim_strings,
            multiline=multiline_fields,
            backslash_escapes=legacy_style_quoting,
            ignore_empty_strings=ignore_empty_strings,
            ignore_extra_columns=ignore_extra_columns,
            nulls=tuple(null or ()),
            decimal=decimal,
            date_format=date_format,
            infer_types=infer_types,
            id_type=id_type,
        ),
        dry_run=dry_run,
        state=state,
        again=again,
        allow_duplicates=allow_duplicates,
        create_missing_nodes=create_missing_nodes,
        missing_labels=missing_label or [],
        foreign_keys=foreign_key or [],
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
