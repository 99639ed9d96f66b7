"""Options and help of ``kotoba-cluster recover``."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Final

import typer

from kotoba_server.cli.options import YES
from kotoba_server.command_errors import CommandFailed, Misused

__all__ = ["recover_app"]

recover_app = typer.Typer()

_DATA_DIR: Final = "The data folder of a node that is stopped."
_REPORT_AS_JSON: Final = (
    "Print what becomes of each partition as JSON, and change nothing without --yes."
)


@recover_app.callback(invoke_without_command=True)
def _recover(
    context: typer.Context,
    data_dir: Annotated[
        Path | None, typer.Option(help=_DATA_DIR, metavar="FOLDER", show_default=False)
    ] = None,
    yes: Annotated[bool, typer.Option("--yes", help=YES)] = False,
    as_json: Annotated[bool, typer.Option("--json", help=_REPORT_AS_JSON)] = False,
) -> None:
    """Go on with what is left when a majority of the nodes is lost for good, or the only copy is damaged.

    \b
    One node is left. Stop it, recover it, and start it as ever:
      kotoba-cluster recover --data-dir=data/node1

    \b
    Several are left. Stop them; each is inspected where it is, and one plan is made for all:
      kotoba-cluster recover inspect --data-dir=data/node1 > node1.json
      kotoba-cluster recover plan node1.json node4.json --out=plan.json
      kotoba-cluster recover apply plan.json --data-dir=data/node1

    It says first what may be lost, and asks. The lost nodes must never start on their old disks again.
    """  # noqa: E501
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
    """Print what a survivor has, for a plan: nothing of the graph.

    \b
      kotoba-cluster recover inspect --data-dir=data/node1 > node1.json
    """
    from kotoba_server.cli.commands.recover import inspect_node

    inspect_node(data_dir)


@recover_app.command("plan")
def _recover_plan(
    nodes: Annotated[
        list[Path],
        typer.Argument(help="What recover inspect printed, of every survivor.", metavar="FILE…"),
    ],
    out: Annotated[Path, typer.Option(help="Where to write the plan.", metavar="FILE")],
    yes: Annotated[bool, typer.Option("--yes", help=YES)] = False,
    as_json: Annotated[bool, typer.Option("--json", help=_REPORT_AS_JSON)] = False,
) -> None:
    """Decide what goes on where, and say what may be lost. Nothing changes yet.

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
    """Carry out a plan at one of the survivors. Again is harmless.

    \b
      kotoba-cluster recover apply plan.json --data-dir=data/node1
    """
    from kotoba_server.cli.commands.recover import apply_plan

    apply_plan(file, data_dir)
