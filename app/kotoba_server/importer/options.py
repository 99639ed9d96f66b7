"""The options of ``kotoba import``, in the order of its help."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated

from typer import Argument, Option

__all__ = ["ImportOptions"]


@dataclass(frozen=True, kw_only=True)
class ImportOptions:
    """The options as typed. Those with the name of a field of ``ReadOptions`` become that field."""

    misplaced: Annotated[str | None, Argument(hidden=True)] = None
    """A file that was named without an option. It is refused with the command to use."""
    nodes: Annotated[
        list[str],
        Option(help="A file of nodes; may be given several times.", metavar="[LABELS=]FILE"),
    ] = field(default_factory=list)
    edges: Annotated[
        list[str],
        Option(help="A file of edges; may be given several times.", metavar="[LABEL=]FILE"),
    ] = field(default_factory=list)
    from_url: Annotated[
        str | None,
        Option(
            "--from",
            help="Copy a running Bolt database instead of files, e.g. neo4j://old-server:7687.",
            metavar="URL",
        ),
    ] = field(default=None, repr=False)  # it may contain a password
    from_database: Annotated[
        str | None,
        Option(help="The database to copy. Default: the user's home database.", metavar="NAME"),
    ] = None
    from_user: Annotated[
        str | None, Option(help="Your user name at the source.  [neo4j]", metavar="NAME")
    ] = None
    from_password_file: Annotated[
        Path | None,
        Option(
            help="File with that user's password, which is otherwise taken from "
            "KOTOBA_FROM_PASSWORD or prompted for.",
            metavar="FILE",
        ),
    ] = None
    columns: Annotated[
        list[str],
        Option(
            "--map",
            help="Override a column's header: 'Age (years)=age:int', 'people.csv:#1=:ID'.",
            metavar="[FILE:]COLUMN=SPEC",
        ),
    ] = field(default_factory=list)
    node_header: Annotated[
        str | None,
        Option(help="The header of CSV files of nodes that have none.", metavar="TEXT"),
    ] = None
    edge_header: Annotated[
        str | None,
        Option(help="The header of CSV files of edges that have none.", metavar="TEXT"),
    ] = None
    format: Annotated[
        str | None,
        Option(
            help="csv, ndjson, json, apoc, browser, graphml, spreadsheet, parquet, arrow, edgelist "
            "or mtx. Default: by content and suffix.",
            metavar="NAME",
        ),
    ] = None
    sheet: Annotated[
        str | None,
        Option(help="The sheet of workbooks. For one file, use FILE#NAME.", metavar="NAME"),
    ] = None
    delimiter: Annotated[
        str | None,
        Option(help="CSV field separator.  [detected]", metavar="TEXT"),
    ] = None
    list_delimiter: Annotated[str, Option(help="Separator of list items.", metavar="TEXT")] = ";"
    dry_run: Annotated[
        bool, Option("--dry-run", help="Show columns, types and first rows; needs no server.")
    ] = False
    infer_types: Annotated[
        bool | None,
        Option(
            "--infer-types/--no-infer-types",
            help="Also find dates, yes and no in untyped CSV columns, or keep them all as text. "
            "Default: numbers, true and false, under a plain header.",
        ),
    ] = None
    encoding: Annotated[
        str | None,
        Option(
            help="Of CSV and JSON without a byte order mark, such as cp1252. Default: UTF-8.",
            metavar="NAME",
        ),
    ] = None
    quote: Annotated[
        str | None,
        Option(help="CSV quote character, or none.  [detected]", metavar="CHARACTER"),
    ] = None
    comment: Annotated[
        str | None,
        Option(help="Prefix of comment lines, or none.  [detected]", metavar="TEXT"),
    ] = None
    skip_lines: Annotated[
        int | None, Option(min=0, help="Lines above the CSV header.  [detected]", metavar="N")
    ] = None
    skip_footer: Annotated[
        int | None,
        Option(min=0, help="Lines below the last CSV row.  [detected]", metavar="N"),
    ] = None
    nulls: Annotated[
        list[str],
        Option("--null", help="A missing value, even in text; may be repeated.", metavar="TEXT"),
    ] = field(default_factory=list)
    decimal: Annotated[
        str | None, Option(help="Decimal separator.  [detected]", metavar="CHARACTER")
    ] = None
    date_format: Annotated[
        str | None, Option(help="Such as %d/%m/%Y.  [detected]", metavar="FORMAT")
    ] = None
    id_type: Annotated[
        str | None, Option(help="Type of id properties: string or integer.", metavar="TYPE")
    ] = None
    trim: Annotated[
        bool | None,
        Option("--trim-strings/--no-trim-strings", help="Remove spaces around values.  [detected]"),
    ] = None
    multiline: Annotated[
        bool | None,
        Option(
            "--multiline-fields/--no-multiline-fields",
            help="Allow line breaks in quotes.  [detected]",
        ),
    ] = None
    backslash_escapes: Annotated[
        bool | None,
        Option(
            "--legacy-style-quoting/--no-legacy-style-quoting",
            help="A backslash escapes a quote.  [detected]",
        ),
    ] = None
    ignore_empty_strings: Annotated[
        bool | None, Option(help="A quoted empty field is missing.  [default: yes]")
    ] = None
    ignore_extra_columns: Annotated[
        bool, Option("--ignore-extra-columns", help="Drop fields beyond the header.")
    ] = False
    pad_short_rows: Annotated[
        bool, Option("--pad-short-rows", help="Accept rows that omit their last fields.")
    ] = False
    state: Annotated[
        Path | None,
        Option(
            help="Progress file for resuming. Default: beside the first file, or with --from in "
            "the current folder.",
            metavar="FILE",
        ),
    ] = None
    again: Annotated[
        bool, Option("--again", help="Forget the state, and import a second copy.")
    ] = False
    allow_duplicates: Annotated[
        bool,
        Option("--allow-duplicates", help="Add rows even if the graph seems to have them."),
    ] = False
    create_missing_nodes: Annotated[
        bool,
        Option(
            "--create-missing-nodes",
            help="Create a node, with the property id, for each edge end that no file defines.",
        ),
    ] = False
    missing_labels: Annotated[
        list[str],
        Option(
            "--missing-label",
            help="A label for those nodes. Default: their ID space.",
            metavar="LABEL",
        ),
    ] = field(default_factory=list)
    foreign_keys: Annotated[
        list[str],
        Option(
            "--foreign-key",
            help="Make edges from a column of a node file: 'Order.customer-[PLACED_BY]->Customer', "
            "or with <-[TYPE]-.",
            metavar="PATTERN",
        ),
    ] = field(default_factory=list)
    initial: Annotated[
        bool,
        Option(
            "--bulk", help="Load an empty database faster; it serves no other client meanwhile."
        ),
    ] = False
    update: Annotated[
        bool,
        Option("--update", help="Merge the files into existing data, matching nodes by key."),
    ] = False
    node_keys: Annotated[
        list[str],
        Option(
            "--node-key",
            help="With --update: the properties that identify a node. A unique index is declared "
            "if there is none.",
            metavar="LABEL=PROPERTY[,…]",
        ),
    ] = field(default_factory=list)
    edge_keys: Annotated[
        list[str],
        Option(
            "--edge-key",
            help="With --update: the properties that distinguish edges with the same ends.",
            metavar="LABEL=PROPERTY[,…]",
        ),
    ] = field(default_factory=list)
    chunk_rows: Annotated[
        int | None,
        Option(
            "--chunk",
            min=1,
            max=10_000,
            help="Maximum rows per request.  [2000; if the server allows, 5000 for new edges and "
            "20000 with --bulk]",
            metavar="N",
        ),
    ] = None
    connections: Annotated[
        int | None,
        Option(min=1, max=64, help="Concurrent requests.  [4; with --bulk 16 to 64]", metavar="N"),
    ] = None
    errors_max: Annotated[
        int | None,
        Option(
            min=0,
            help="Give up when more rows than this failed in this run; 0: never.",
            metavar="N",
            callback=lambda limit: limit or None,
        ),
    ] = 1_000
    errors_file: Annotated[
        Path | None,
        Option(help="Lists failed rows. Default: beside the state.", metavar="FILE"),
    ] = None
    patience_s: Annotated[
        float,
        Option(min=0, help="Give up after this long without progress.", metavar="SECONDS"),
    ] = 300.0
    as_json: Annotated[bool, Option("--json", help="Print the summary as JSON.")] = False
