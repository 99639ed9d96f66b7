"""Options and help of ``kotoba statements``."""

from typing import Annotated

import typer

from kotoba_server.cli.options import AS_JSON

__all__ = ["statements_app"]

statements_app = typer.Typer()


@statements_app.callback(invoke_without_command=True)
def _statements(
    context: typer.Context,
    limit: Annotated[int, typer.Option(min=1, max=10_000, help="Statements to show.")] = 10,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
) -> None:
    """Show the costliest statements, and missing indexes.

    \b
      kotoba statements
    """
    if context.invoked_subcommand is None:
        from kotoba_server.cli.commands.statements import show

        show(context.obj, limit, as_json=as_json)


@statements_app.command("reset")
def _statements_reset(context: typer.Context) -> None:
    """Forget the figures so far.

    \b
      kotoba statements reset
    """
    from kotoba_server.cli.commands.statements import reset

    reset(context.obj)
