"""Options and help of ``kotoba members`` and ``kotoba partitions``."""

from __future__ import annotations

from typing import Annotated, Literal

import typer

from kotoba_server.cli.completion import members
from kotoba_server.cli.options import AS_JSON, WATCH

__all__ = ["members_app", "partitions_app"]

members_app = typer.Typer()
partitions_app = typer.Typer()

_MEMBER = Annotated[
    str,
    typer.Argument(help="As kotoba members shows it.", metavar="NODE", autocompletion=members),
]


@members_app.callback(invoke_without_command=True)
def _members(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
    watch: Annotated[bool, typer.Option("--watch", help=WATCH)] = False,
) -> None:
    """Show the nodes; let one go, or replace it; say where it stands.

    \b
      kotoba members --watch               who answers, and who comes or goes
      kotoba members remove node4          all that it has moves, then it leaves
      kotoba members remove node3 --force  it is dead, or has lost its disk
      kotoba members keep node4            it stays after all
      kotoba members give-up node3         it is dead, but may come back
      kotoba members set node2 --zone eu/1

    A new node joins by itself: start it with --peers of any other, and an empty folder.
    """
    if context.invoked_subcommand is None:
        from kotoba_server.cli.commands.members import list_members

        list_members(context.obj, as_json=as_json, watch=watch)


@members_app.command("remove")
def _members_remove(
    context: typer.Context,
    name: _MEMBER,
    force: Annotated[
        bool, typer.Option("--force", help="Without its help: it is dead, or has lost its disk.")
    ] = False,
    wait_s: Annotated[
        float,
        typer.Option(min=0, help="Wait until it is gone, for so long at most.", metavar="SECONDS"),
    ] = 0.0,
) -> None:
    """Let a node go. All that it has moves to the others first; leave it running until then.

    \b
      kotoba members remove node4 --wait-s 600 && echo "switch it off"

    \b
    One that is dead for good, or has lost its disk, is replaced without its help:
      kotoba members remove node3 --force

    Started again with an empty folder and --peers of any member, it joins anew.
    """
    from kotoba_server.cli.commands.members import remove

    remove(context.obj, name, force=force, wait_s=wait_s)


@members_app.command("keep")
def _members_keep(context: typer.Context, name: _MEMBER) -> None:
    """Take a removal back, as long as the node is not gone.

    \b
      kotoba members keep node4
    """
    from kotoba_server.cli.commands.members import keep

    keep(context.obj, name)


@members_app.command("set")
def _members_set(
    context: typer.Context,
    name: _MEMBER,
    zone: Annotated[
        str | None,
        typer.Option(
            help="Its rack, room or availability zone, or region/zone; '' for none. Replicas are "
            "spread over zones.",
            metavar="ZONE",
        ),
    ] = None,
    role: Annotated[
        Literal["voter", "witness"] | None,
        typer.Option(help="A witness has a copy of everything, and votes nowhere."),
    ] = None,
    virtual_nodes: Annotated[
        int | None,
        typer.Option(
            help="As how many it counts: with 200 it has twice as much as with 100.", metavar="N"
        ),
    ] = None,
) -> None:
    """Say where a node stands, whether it votes, or how large its share is; replicas follow.

    \b
      kotoba members set node2 --zone eu/1
      kotoba members set node4 --virtual-nodes 200
    """
    from kotoba_server.cli.commands.members import change

    change(context.obj, name, zone=zone, role=role, virtual_nodes=virtual_nodes)


@members_app.command("give-up")
def _members_give_up(context: typer.Context, name: _MEMBER) -> None:
    """Have others replace what a dead node has, without waiting for it any longer.

    \b
      kotoba members give-up node3

    They would do so by themselves, but not before --node-failure-timeout-ms, five minutes. It stays
    a member, and may come back.
    """
    from kotoba_server.cli.commands.members import give_up

    give_up(context.obj, name)


@partitions_app.callback(invoke_without_command=True)
def _partitions(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
    watch: Annotated[bool, typer.Option("--watch", help=WATCH)] = False,
    whole: Annotated[
        bool, typer.Option("--all", help="All of them, also where the window is too small.")
    ] = False,
) -> None:
    """Show the partitions: leaders, replicas, what moves.

    Those that something is wrong with come first.

    \b
      kotoba partitions --watch
      kotoba partitions lead 17 node2
      kotoba partitions of bafy…
    """
    if context.invoked_subcommand is None:
        from kotoba_server.cli.commands.partitions import list_partitions

        list_partitions(context.obj, as_json=as_json, watch=watch, whole=whole)


@partitions_app.command("lead")
def _partitions_lead(
    context: typer.Context,
    partition: Annotated[int, typer.Argument(min=0, help="Its number.", metavar="PARTITION")],
    name: _MEMBER,
) -> None:
    """Let a node lead a partition, and be the first to lead it from now on.

    \b
      kotoba partitions lead 17 node2
    """
    from kotoba_server.cli.commands.partitions import lead

    lead(context.obj, partition, name)


@partitions_app.command("of")
def _partitions_of(
    context: typer.Context,
    cid: Annotated[str, typer.Argument(help="Of a node of the graph.", metavar="CID")],
) -> None:
    """Say in which partition something is, and at which nodes.

    \b
      kotoba partitions of bafy…
    """
    from kotoba_server.cli.commands.partitions import locate

    locate(context.obj, cid)
