"""Options and help of ``kotoba standby``."""

from typing import Annotated

import typer

from kotoba_server.cli.options import AS_JSON
from kotoba_server.command_errors import Misused

__all__ = ["standby"]


def standby(
    context: typer.Context,
    what: Annotated[
        str,
        typer.Argument(
            help="A server of the primary cluster; or status, switch, promote, stop.",
            metavar="[URL|status|switch|promote|stop]",
        ),
    ] = "status",
    *,
    empty: Annotated[
        bool, typer.Option("--empty", help="With stop: delete all data of this cluster.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
) -> None:
    """Run this cluster as a standby of another, or promote it.

    \b
      kotoba standby https://db1.example.com:8080   copy the primary, then replicate its changes
      kotoba standby status                         show the state and the lag
      kotoba standby switch                         swap roles without data loss
      kotoba standby promote                        accept writes now; the primary is gone
      kotoba standby stop                           stop replicating and stay read-only

    Send this command to the standby. It does the work, and continues if this command or any server
    stops. See docs/operate/standby.md.
    """
    from kotoba_server.cli.commands import standby as commands

    if empty and what != "stop":
        raise Misused("--empty goes with stop")
    if "://" in what:
        commands.begin(context.obj, what, as_json=as_json)
    elif what == "status":
        commands.show(context.obj, as_json=as_json)
    elif what in ("switch", "promote", "stop"):
        commands.change(context.obj, "empty" if empty else what, as_json=as_json)
    else:
        raise Misused(f"{what} is neither a URL nor one of status, switch, promote and stop")
