"""Options and help of ``kotoba databases``."""

from typing import Annotated

import typer

from kotoba_server.cli.completion import databases
from kotoba_server.cli.options import AS_JSON, YES

__all__ = ["databases_app"]

databases_app = typer.Typer()


@databases_app.callback(invoke_without_command=True)
def _databases(context: typer.Context) -> None:
    """List, create, clone and drop databases.

    \b
      kotoba databases
      kotoba databases create shop
      kotoba --database shop cypher "MATCH (n) RETURN count(n)"
    """
    if context.invoked_subcommand is None:
        _databases_list(context)


@databases_app.command("list")
def _databases_list(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
) -> None:
    """List the databases that you may access."""
    from kotoba_server.cli.commands.databases import show

    show(context.obj, as_json=as_json)


@databases_app.command("create")
def _databases_create(
    context: typer.Context,
    name: Annotated[
        str, typer.Argument(help="3 to 63 letters, digits, dots and dashes.", metavar="NAME")
    ],
    partition_count: Annotated[
        int | None,
        typer.Option(
            "--partitions", help="Changing it later takes a clone. Default: 1.", metavar="N"
        ),
    ] = None,
) -> None:
    """Create an empty database.

    \b
      kotoba databases create shop
      kotoba databases create telemetry --partitions 16
    """
    from kotoba_server.cli.commands.databases import create

    create(context.obj, name, partition_count)


@databases_app.command("clone")
def _databases_clone(
    context: typer.Context,
    source: Annotated[
        str,
        typer.Argument(help="The database to copy.", metavar="SOURCE", autocompletion=databases),
    ],
    name: Annotated[str, typer.Argument(help="The new database.", metavar="NAME")],
    *,
    as_of: Annotated[
        str | None, typer.Option(help="A timestamp or RFC 3339. Default: now.", metavar="TIME")
    ] = None,
    partitions: Annotated[
        int | None,
        typer.Option(help="Default: as many as the source.", metavar="N", min=1, max=1024),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
) -> None:
    """Copy a snapshot of a running database into a new one.

    \b
      kotoba databases clone shop rehearsal
      kotoba databases clone shop earlier --as-of 2030-01-31T11:59:00Z
      kotoba --database rehearsal restore --give-up

    Later writes to SOURCE are not copied. The cluster does the work as a restore of NAME, and
    continues if this command or any server stops. See docs/operate/clones.md.
    """
    from kotoba_server.cli.commands.databases import clone

    clone(context.obj, source, name, as_of, partitions, as_json=as_json)


@databases_app.command("drop")
def _databases_drop(
    context: typer.Context,
    name: Annotated[
        str,
        typer.Argument(
            help="As kotoba databases shows it.", metavar="NAME", autocompletion=databases
        ),
    ],
    yes: Annotated[bool, typer.Option("--yes", help=YES)] = False,
) -> None:
    """Delete a database with all its data and history.

    \b
      kotoba databases drop shop
    """
    from kotoba_server.cli.commands.databases import drop

    drop(context.obj, name, yes=yes)
