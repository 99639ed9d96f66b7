"""Options and help of ``kotoba-cluster recover``."""

from pathlib import Path
from typing import Annotated, Final

import typer

from kotoba_server.cli.options import YES
from kotoba_server.command_errors import CommandFailed, Misused

__all__ = ["recover_app"]

recover_app = typer.Typer()

_DATA_DIR: Final = "The data folder of a stopped server."
_REPORT_AS_JSON: Final = "Print each partition's outcome as JSON, and change nothing without --yes."


@recover_app.callback(invoke_without_command=True)
def _recover(
    context: typer.Context,
    data_dir: Annotated[
        Path | None, typer.Option(help=_DATA_DIR, metavar="FOLDER", show_default=False)
    ] = None,
    yes: Annotated[bool, typer.Option("--yes", help=YES)] = False,
    as_json: Annotated[bool, typer.Option("--json", help=_REPORT_AS_JSON)] = False,
) -> None:
    """Recover from the permanent loss of a majority of servers, or from damage to the only copy.

    \b
    One server is left. Stop it, recover it, and start it as usual:
      kotoba-cluster recover --data-dir=data/node1

    \b
    Several are left. Stop them; inspect each, make one plan, and apply it to each:
      kotoba-cluster recover inspect --data-dir=data/node1 > node1.json
      kotoba-cluster recover plan node1.json node4.json --out=plan.json
      kotoba-cluster recover apply plan.json --data-dir=data/node1

    It shows what may be lost, and asks for confirmation. The lost servers must never start on their
    old disks again.
    """
    if context.invoked_subcommand is not None:
        if data_dir is not None or yes or as_json:
            raise CommandFailed(
                f"options of recover {context.invoked_subcommand} come after its name", exit_code=2
            )
        return
    if data_dir is None:
        raise Misused("recover needs --data-dir")
    from kotoba_server.cli.commands.recover import recover

    recover(data_dir, yes=yes, as_json=as_json)


@recover_app.command("inspect")
def _recover_inspect(
    data_dir: Annotated[Path, typer.Option(help=_DATA_DIR, metavar="FOLDER")],
) -> None:
    """Print a surviving server's state as input for a plan. It contains no graph data.

    \b
      kotoba-cluster recover inspect --data-dir=data/node1 > node1.json
    """
    from kotoba_server.cli.commands.recover import inspect_node

    inspect_node(data_dir)


@recover_app.command("plan")
def _recover_plan(
    nodes: Annotated[
        list[Path],
        typer.Argument(help="The output of recover inspect for every survivor.", metavar="FILE…"),
    ],
    out: Annotated[Path, typer.Option(help="Where to write the plan.", metavar="FILE")],
    yes: Annotated[bool, typer.Option("--yes", help=YES)] = False,
    as_json: Annotated[bool, typer.Option("--json", help=_REPORT_AS_JSON)] = False,
) -> None:
    """Choose the surviving replicas, and show what may be lost. Nothing changes yet.

    \b
      kotoba-cluster recover plan node1.json node4.json --out=plan.json
    """
    from kotoba_server.cli.commands.recover import make_plan

    make_plan(nodes, out, yes=yes, as_json=as_json)


@recover_app.command("apply")
def _recover_apply(
    file: Annotated[Path, typer.Argument(help="The plan.", metavar="PLAN")],
    data_dir: Annotated[Path, typer.Option(help=_DATA_DIR, metavar="FOLDER")],
) -> None:
    """Apply a plan to one surviving server. Repeating this is harmless.

    \b
      kotoba-cluster recover apply plan.json --data-dir=data/node1
    """
    from kotoba_server.cli.commands.recover import apply_plan

    apply_plan(file, data_dir)
