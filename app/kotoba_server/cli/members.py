"""Options and help of ``kotoba members`` and ``kotoba partitions``."""

from typing import Annotated, Literal

import typer

from kotoba_server.cli.completion import members
from kotoba_server.cli.options import AS_JSON, WATCH

__all__ = ["members_app", "partitions_app"]

members_app = typer.Typer()
partitions_app = typer.Typer()

_MEMBER = Annotated[
    str,
    typer.Argument(help="As kotoba members shows it.", metavar="SERVER", autocompletion=members),
]


@members_app.callback(invoke_without_command=True)
def _members(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
    watch: Annotated[bool, typer.Option("--watch", help=WATCH)] = False,
) -> None:
    """List, remove, replace and configure servers.

    \b
      kotoba members --watch               watch servers join, fail and leave
      kotoba members remove node4          move its replicas, then remove it
      kotoba members remove node3 --force  it is dead, or has lost its disk
      kotoba members keep node4            cancel its removal
      kotoba members give-up node3         it is dead, but may come back
      kotoba members set node2 --zone eu/1

    To add a server, start it with an empty data folder and any member's address in --peers.
    In a secured cluster, it also needs --cluster-secret-file or a certificate.
    """
    if context.invoked_subcommand is None:
        from kotoba_server.cli.commands.members import list_members

        list_members(context.obj, as_json=as_json, watch=watch)


@members_app.command("remove")
def _members_remove(
    context: typer.Context,
    name: _MEMBER,
    force: Annotated[
        bool, typer.Option("--force", help="Do not drain it: it is dead, or has lost its disk.")
    ] = False,
    wait_s: Annotated[
        float,
        typer.Option(min=0, help="Wait up to this long until it is gone.", metavar="SECONDS"),
    ] = 0.0,
) -> None:
    """Remove a server. Its replicas move to the others first; leave it running until then.

    \b
      kotoba members remove node4 --wait-s 600 && echo "switch it off"

    \b
    A server that is permanently dead, or has lost its disk, is removed without draining:
      kotoba members remove node3 --force

    It can join again with an empty data folder and any member's address in --peers.
    In a secured cluster, it also needs --cluster-secret-file or a certificate.
    """
    from kotoba_server.cli.commands.members import remove

    remove(context.obj, name, force=force, wait_s=wait_s)


@members_app.command("keep")
def _members_keep(context: typer.Context, name: _MEMBER) -> None:
    """Cancel a removal that has not finished.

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
        typer.Option(help="A witness holds a replica of every partition and never votes."),
    ] = None,
    virtual_nodes: Annotated[
        int | None,
        typer.Option(help="Placement weight: 200 gets twice the replicas of 100.", metavar="N"),
    ] = None,
) -> None:
    """Change a server's zone, role or placement weight; replicas move accordingly.

    \b
      kotoba members set node2 --zone eu/1
      kotoba members set node4 --virtual-nodes 200
    """
    from kotoba_server.cli.commands.members import change

    change(context.obj, name, zone=zone, role=role, virtual_nodes=virtual_nodes)


@members_app.command("give-up")
def _members_give_up(context: typer.Context, name: _MEMBER) -> None:
    """Re-replicate a dead server's replicas now.

    \b
      kotoba members give-up node3

    This happens automatically after --node-failure-timeout-ms, five minutes by default. The server
    stays a member, and may come back.
    """
    from kotoba_server.cli.commands.members import give_up

    give_up(context.obj, name)


@partitions_app.callback(invoke_without_command=True)
def _partitions(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
    watch: Annotated[bool, typer.Option("--watch", help=WATCH)] = False,
    whole: Annotated[
        bool, typer.Option("--all", help="List all, even if the window is too small.")
    ] = False,
) -> None:
    """Show the partitions: leaders, replicas and moves.

    Partitions with problems come first.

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
    """Transfer a partition's leadership to a server, and make that its preferred leader.

    \b
      kotoba partitions lead 17 node2
    """
    from kotoba_server.cli.commands.partitions import lead

    lead(context.obj, partition, name)


@partitions_app.command("of")
def _partitions_of(
    context: typer.Context,
    cid: Annotated[str, typer.Argument(help="The CID of a graph node.", metavar="CID")],
) -> None:
    """Show the partition and the servers that hold a node.

    \b
      kotoba partitions of bafy…
    """
    from kotoba_server.cli.commands.partitions import locate

    locate(context.obj, cid)
