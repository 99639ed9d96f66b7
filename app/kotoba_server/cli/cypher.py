"""Options and help of ``kotoba cypher``."""

from typing import Annotated

import typer

from kotoba_server.cli.options import AS_JSON
from kotoba_server.command_errors import Misused

__all__ = ["cypher"]


def cypher(
    context: typer.Context,
    statements: Annotated[
        str | None,
        typer.Argument(
            help="Cypher, or @file, or - for stdin; separated by semicolons. Default: a prompt.",
            metavar="[STATEMENTS]",
        ),
    ] = None,
    *,
    param: Annotated[
        list[str] | None,
        typer.Option(help="The value of $NAME: JSON, or else a string.", metavar="NAME=VALUE"),
    ] = None,
    output: Annotated[
        str | None,
        typer.Option(
            "--output",
            "-o",
            help="Write the rows of the last statement to this file; - for stdout.",
            metavar="FILE",
        ),
    ] = None,
    format_: Annotated[
        str | None,
        typer.Option(
            "--format",
            help="csv, tsv, parquet or ndjson. Default: by the suffix of --output, else a table.",
            metavar="NAME",
        ),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
    consistency: Annotated[
        str | None,
        typer.Option(help="strong (default), read_your_writes or eventual.", metavar="LEVEL"),
    ] = None,
    as_of: Annotated[
        str | None, typer.Option(help="Read the past: a timestamp or RFC 3339.", metavar="TIME")
    ] = None,
    timeout_ms: Annotated[
        int | None,
        typer.Option(
            help="How long a statement may take. Default: the server's, 60 s.", metavar="N"
        ),
    ] = None,
    change_password: Annotated[
        bool, typer.Option("--change-password", help="Ask for a new password for --user, and exit.")
    ] = False,
) -> None:
    """Read and write in Cypher.

    \b
      kotoba cypher "MATCH (p:Person) RETURN p.name, p.age ORDER BY p.age"
      kotoba cypher "CREATE (:Person {name: 'Ada'})-[:KNOWS]->(:Person {name: 'Bob'})"
      kotoba cypher 'MATCH (p:Person {name: $name})-->(q) RETURN q' --param name=Ada
      kotoba cypher "EXPLAIN MATCH (p:Person)-->(q) RETURN count(q)"
      kotoba cypher @movies.cypher
      kotoba cypher "MATCH (p:Person) RETURN p.name, p.age" --output people.csv

    Each statement is a transaction, except between :begin and :commit; execution stops at the first
    failure. Without statements, a prompt opens, with history and Tab completion of labels, types
    and properties. :help lists the commands.
    """
    from kotoba_server.cli.exports.targets import STDOUT, TABLE_FORMATS, target_of
    from kotoba_server.cli.shell.session import run, run_password_change

    if change_password:
        if statements is not None:
            raise Misused("--change-password does not go with statements")
        run_password_change(context.obj)
        return
    target = None
    if output is not None or format_ is not None:
        if as_json:
            raise Misused("--json does not go with --output or --format")
        target = target_of(STDOUT if output is None else output, format_, TABLE_FORMATS)
    given = {"consistency": consistency, "as_of": as_of, "timeout_ms": timeout_ms}
    settings = {name: value for name, value in given.items() if value is not None}
    code = run(context.obj, statements, param or [], settings, as_json=as_json, target=target)
    raise typer.Exit(code)
