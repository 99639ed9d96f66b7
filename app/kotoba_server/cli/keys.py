"""Options and help of ``kotoba keys``."""

from typing import Annotated, Literal

import typer

from kotoba_server.cli.completion import keys
from kotoba_server.cli.options import AS_JSON

__all__ = ["keys_app"]

keys_app = typer.Typer()


@keys_app.callback(invoke_without_command=True)
def _keys(context: typer.Context) -> None:
    """Create, list and revoke API keys.

    \b
      kotoba keys
      kotoba keys create shop --role writer
    """
    if context.invoked_subcommand is None:
        from kotoba_server.cli.commands.keys import show

        show(context.obj, as_json=False)


@keys_app.command("create")
def _keys_create(
    context: typer.Context,
    name: Annotated[str, typer.Argument(help="The owner; need not be unique.", metavar="NAME")],
    role: Annotated[
        Literal["reader", "writer", "admin"],
        typer.Option(help="reader: reads and events; writer: and writes; admin: everything."),
    ],
    expires: Annotated[
        str | None,
        typer.Option(help="After 90d, 12h or 30m, or at a time. Default: never.", metavar="TIME"),
    ] = None,
) -> None:
    """Create an API key. It is printed only once, alone on stdout.

    \b
      kotoba keys create shop --role writer --expires 90d > shop.key
      kotoba --key-file shop.key status
      kotoba keys create tenant --role writer --database shop --database crm

    --database, or else KOTOBA_DATABASE, limits the key to those databases.

    In a cluster without users, the first key must be an admin's; from then on every client needs
    credentials.
    """
    from kotoba_server.cli.commands.keys import create
    from kotoba_server.connection.database import database

    chosen = database()
    databases = context.find_root().params["database"] or ([chosen] if chosen else [])
    create(context.obj, name, role, expires, databases)


@keys_app.command("list")
def _keys_list(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
) -> None:
    """List the keys that are not revoked."""
    from kotoba_server.cli.commands.keys import show

    show(context.obj, as_json=as_json)


@keys_app.command("revoke")
def _keys_revoke(
    context: typer.Context,
    id: Annotated[
        str, typer.Argument(help="As kotoba keys list shows it.", metavar="ID", autocompletion=keys)
    ],
) -> None:
    """Revoke a key: within a second every server refuses it.

    \b
      kotoba keys revoke 3f1c0a9b2d4e5f60
    """
    from kotoba_server.cli.commands.keys import revoke

    revoke(context.obj, id)
