"""Options and help of ``kotoba transactions``."""

from typing import Annotated

import typer

from kotoba_server.cli.options import AS_JSON

__all__ = ["transactions_app"]

transactions_app = typer.Typer()


@transactions_app.callback(invoke_without_command=True)
def _transactions(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
) -> None:
    """List and terminate running Cypher transactions.

    \b
      kotoba transactions
    """
    if context.invoked_subcommand is None:
        from kotoba_server.cli.commands.transactions import show

        show(context.obj, as_json=as_json)


@transactions_app.command("terminate")
def _transactions_terminate(
    context: typer.Context,
    id: Annotated[str, typer.Argument(help="As kotoba transactions shows it.", metavar="ID")],
) -> None:
    """Roll back a transaction. Its committed batches stay.

    \b
      kotoba transactions terminate neo4j-transaction-42
    """
    from kotoba_server.cli.commands.transactions import terminate

    terminate(context.obj, id)
