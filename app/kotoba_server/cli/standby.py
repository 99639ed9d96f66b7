"""Options and help of ``kotoba standby``."""

from __future__ import annotations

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
            help="A node of the other cluster; or status, switch, promote, stop.",
            metavar="[URL|status|switch|promote|stop]",
        ),
    ] = "status",
    *,
    empty: Annotated[
        bool, typer.Option("--empty", help="With stop: take all data of this cluster away.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
) -> None:
    """Let this cluster follow another, or take its place.

    \b
      kotoba standby https://db1.example.com:8080   copy it, then take its changes
      kotoba standby status                         how far it is
      kotoba standby switch                         change places; nothing is lost
      kotoba standby promote                        open now: the source is gone
      kotoba standby stop                           stay read-only with what is here

    Ask the cluster that follows. It does the work, and goes on when this command or any node is
    stopped. See docs/following.md.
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
        raise Misused(f"{what} is no URL, and none of status, switch, promote and stop")
