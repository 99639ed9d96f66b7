"""Options and help of ``kotoba indexes``."""

from typing import Annotated

import typer

from kotoba_server.cli.completion import labels
from kotoba_server.cli.options import AS_JSON

__all__ = ["indexes_app"]

indexes_app = typer.Typer()

_LABEL = Annotated[
    str,
    typer.Argument(help="A label of nodes or edges.", metavar="LABEL", autocompletion=labels),
]
_PROPERTIES = Annotated[
    list[str],
    typer.Argument(help="The property; several that are unique together.", metavar="PROPERTY…"),
]
_UNIQUE = Annotated[
    bool, typer.Option("--unique", help="No two nodes with the label have the same value.")
]


@indexes_app.callback(invoke_without_command=True)
def _indexes(context: typer.Context) -> None:
    """List, declare and drop property indexes.

    \b
      kotoba indexes
      kotoba indexes add Person name
    """
    if context.invoked_subcommand is None:
        from kotoba_server.cli.commands.indexes import show

        show(context.obj, as_json=False)


@indexes_app.command("list")
def _indexes_list(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
) -> None:
    """List the declared indexes and their build progress."""
    from kotoba_server.cli.commands.indexes import show

    show(context.obj, as_json=as_json)


@indexes_app.command("add")
def _indexes_add(
    context: typer.Context,
    label: _LABEL,
    names: _PROPERTIES,
    unique: _UNIQUE = False,
    wait_s: Annotated[
        float,
        typer.Option(
            min=0, help="Wait up to this long until the index is ready.", metavar="SECONDS"
        ),
    ] = 0.0,
) -> None:
    """Declare an index; it is built while writes go on.

    \b
      kotoba indexes add Person name
      kotoba indexes add --unique Person email
    """
    from kotoba_server.cli.commands.indexes import add

    add(context.obj, label, names, unique=unique, wait_s=wait_s)


@indexes_app.command("drop")
def _indexes_drop(
    context: typer.Context, label: _LABEL, names: _PROPERTIES, unique: _UNIQUE = False
) -> None:
    """Drop an index; queries go on without it.

    \b
      kotoba indexes drop Person name
      kotoba indexes drop --unique Person email
    """
    from kotoba_server.cli.commands.indexes import drop

    drop(context.obj, label, names, unique=unique)
