"""Options and help of ``kotoba delete``."""

from typing import Annotated, Literal

import typer

from kotoba_server.cli.options import YES
from kotoba_server.command_errors import Misused

__all__ = ["delete"]


def delete(
    context: typer.Context,
    *,
    label: Annotated[
        str | None, typer.Option(help="All nodes that have this label.", metavar="LABEL")
    ] = None,
    edges: Annotated[
        str | None,
        typer.Option(help="All edges that have this label; the nodes stay.", metavar="LABEL"),
    ] = None,
    everything: Annotated[
        bool, typer.Option("--all", help="All nodes, so that the graph is empty.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", help=YES)] = False,
    as_json: Annotated[
        bool, typer.Option("--json", help="Print the summary as JSON; needs --yes.")
    ] = False,
) -> None:
    """Delete all nodes with their edges, or all nodes or edges with a label.

    \b
      kotoba delete --label Person
      kotoba delete --edges KNOWS
      kotoba delete --all --yes

    Other clients may write meanwhile; what they add stays. After an interruption, run the same
    command again. To delete a single node or edge, use kotoba op.
    """
    if [label is not None, edges is not None, everything].count(True) != 1:
        raise Misused("give exactly one of --label LABEL, --edges LABEL and --all")
    if "" in (label, edges):  # probably an unset shell variable
        raise Misused("a label must not be empty")
    from kotoba_server.cli.commands.delete import delete_all

    kind: Literal["nodes", "edges"] = "nodes" if edges is None else "edges"
    delete_all(context.obj, kind, label if edges is None else edges, yes=yes, as_json=as_json)
