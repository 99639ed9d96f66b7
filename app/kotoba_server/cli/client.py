"""Options and help of ``kotoba``, the client, and the registration of its subcommands."""

import os
import sys
from pathlib import Path
from typing import Annotated, Final

import typer

from kotoba_server.cli.backups import backup, backups, verify
from kotoba_server.cli.bulk import export, import_
from kotoba_server.cli.command_groups import GroupedCommands
from kotoba_server.cli.completion import completion, databases
from kotoba_server.cli.cypher import cypher
from kotoba_server.cli.databases import databases_app
from kotoba_server.cli.delete import delete
from kotoba_server.cli.indexes import indexes_app
from kotoba_server.cli.keys import keys_app
from kotoba_server.cli.members import members_app, partitions_app
from kotoba_server.cli.neo4j_admin import ImportCommand
from kotoba_server.cli.open_folder import open_folder
from kotoba_server.cli.options import AS_JSON, WATCH, Version, new_app
from kotoba_server.cli.restore import restore
from kotoba_server.cli.standby import standby
from kotoba_server.cli.statements import statements_app
from kotoba_server.cli.transactions import transactions_app
from kotoba_server.client_settings import CLIENT_VARIABLES, PREFIX, nearest_variable
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.connection.connect import connect, connect_folder
from kotoba_server.connection.database import use_options

__all__ = ["client_app"]

client_app = new_app(GroupedCommands)
client_app.add_typer(indexes_app, name="indexes")
client_app.add_typer(members_app, name="members")
client_app.add_typer(partitions_app, name="partitions")
client_app.add_typer(databases_app, name="databases")
client_app.add_typer(keys_app, name="keys")
client_app.add_typer(transactions_app, name="transactions")
client_app.add_typer(statements_app, name="statements")


@client_app.callback()
def _client(
    context: typer.Context,
    *,
    url: Annotated[
        list[str] | None,
        typer.Option(
            help="Any server of the cluster; if repeated, the first that is ready. Also "
            "KOTOBA_URL, with commas.  [http://127.0.0.1:8080]",
            metavar="URL",
        ),
    ] = None,
    folder: Annotated[
        str | None,
        typer.Option(
            help="Use the graph in this folder, instead of a cluster. Its server starts and stops "
            "as needed. cypher and import create a missing folder.",
            metavar="PATH",
        ),
    ] = None,
    database: Annotated[
        list[str] | None,
        typer.Option(
            "--database",
            "-d",
            help="The database of a command that concerns one graph; also KOTOBA_DATABASE. With "
            "keys create, it limits the key, and may be repeated.  [neo4j]",
            metavar="NAME",
            autocompletion=databases,
        ),
    ] = None,
    key_file: Annotated[
        str | None,
        typer.Option(
            help="File with your API key or token; or that itself in KOTOBA_API_KEY.",
            metavar="FILE",
        ),
    ] = None,
    user: Annotated[
        str | None,
        typer.Option(
            "--user",
            "--username",
            "-u",
            help="Your user name; also KOTOBA_USER. The password is prompted for, unless "
            "--password-file or KOTOBA_PASSWORD has it.",
            metavar="NAME",
        ),
    ] = None,
    password_file: Annotated[
        str | None, typer.Option(help="File with the user's password.", metavar="FILE")
    ] = None,
    password: Annotated[str | None, typer.Option("--password", "-p", hidden=True)] = None,
    tls_ca: Annotated[
        Path | None,
        typer.Option(
            help="Additional certificate authorities to trust; also KOTOBA_TLS_CA.",
            metavar="FILE",
        ),
    ] = None,
    version: Version = False,
) -> None:
    """Talk to a kotoba-db cluster.

    \b
    kotoba status
    kotoba cypher "MATCH (p:Person) RETURN p.name"
    kotoba op '{"op": "create_node", "labels": ["Person"], "properties": {"name": "Alice"}}'
    kotoba query '{"kind": "find_nodes", "labels": ["Person"]}'
    kotoba members --watch
    kotoba events

    Any server will do: kotoba follows redirects to leaders. The options below may also follow the
    command: kotoba status --url http://127.0.0.1:8081
    """
    if password is not None:  # the option of cypher-shell
        raise CommandFailed(
            "a command line is visible to every user of the machine; leave out the password to be "
            "asked for it, set KOTOBA_PASSWORD, or use --password-file FILE",
            exit_code=2,
        )
    _warn_of_mistyped_variables()
    command = context.invoked_subcommand
    if database and command in ("standby", "rebalance"):
        raise Misused(f"{command} concerns every database; leave out --database")
    if len(set(database or ())) > 1 and command != "keys":
        raise Misused("give --database only once")
    context.call_on_close(lambda: use_options({}))
    if folder is None:
        context.obj = connect(context.params)
    elif command == "open":
        raise Misused("open takes its folder without --folder")
    elif set(context.help_option_names).isdisjoint(context.meta["arguments"]):
        may_create = command in ("cypher", "import")
        context.obj = context.with_resource(connect_folder(context.params, may_create=may_create))


def _warn_of_mistyped_variables() -> None:
    """Check only names that resemble the client's own, since the server's are slow to import."""
    suspects = {
        name: value
        for name, value in os.environ.items()
        if name.startswith(PREFIX) and nearest_variable(name, CLIENT_VARIABLES) not in (None, name)
    }
    if suspects:
        from kotoba_server.settings import unknown_variable_warnings

        for warning in unknown_variable_warnings(suspects):
            print(f"kotoba: {warning}", file=sys.stderr)


_JSON_ARGUMENT: Final = "JSON, or @file, or - for stdin."
_CONSISTENCY: Final = "strong (default), read_your_writes or eventual."


@client_app.command("status")
def _status(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
    detail: Annotated[
        bool, typer.Option("--detail", help="Also show each server's release, disk and memory.")
    ] = False,
) -> None:
    """Show the members, leaders, partitions and health."""
    from kotoba_server.cli.commands.client import status

    status(context.obj, as_json=as_json, detail=detail)


@client_app.command("issues")
def _issues(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
    watch: Annotated[bool, typer.Option("--watch", help=WATCH)] = False,
) -> None:
    """Say what is wrong with the cluster, and what to do about it.

    The server collects reports from all others that it can reach. Nothing is changed.

    \b
      kotoba issues --watch
    """
    from kotoba_server.cli.commands.issues import issues

    issues(context.obj, as_json=as_json, watch=watch)


@client_app.command("query")
def _query(
    context: typer.Context,
    query: Annotated[str, typer.Argument(help=_JSON_ARGUMENT, metavar="QUERY")],
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
    every_page: Annotated[
        bool, typer.Option("--all", help="Fetch all pages, from one snapshot.")
    ] = False,
    columns: Annotated[
        str | None, typer.Option(help="Only these columns, in order.", metavar="NAME,…")
    ] = None,
    consistency: Annotated[str | None, typer.Option(help=_CONSISTENCY, metavar="LEVEL")] = None,
    as_of: Annotated[
        str | None, typer.Option(help="Read the past: a timestamp or RFC 3339.", metavar="TIME")
    ] = None,
    timeout_ms: Annotated[
        int | None, typer.Option(help="Timeout of the query.", metavar="N")
    ] = None,
) -> None:
    """Run a JSON query; for Cypher, use kotoba cypher.

    \b
    All persons:
      kotoba query '{"kind": "find_nodes", "labels": ["Person"]}'

    \b
    Name and age of those aged 30 or more:
      kotoba query --columns name,age '{"kind": "find_nodes", "labels": ["Person"], "where": {"property": "age", "op": "ge", "value": 30}}'

    \b
    A person's acquaintances, up to three hops away:
      kotoba query '{"kind": "traverse", "start": ["bafy…"], "edge_labels": ["KNOWS"], "max_depth": 3}'

    \b
    A count for each name:
      kotoba query '{"kind": "count", "of": "nodes", "labels": ["Person"], "group_by": "name"}'

    \b
    All rows, not only the first hundred:
      kotoba query --all '{"kind": "find_nodes", "labels": ["Person"]}'
    """  # noqa: E501
    from kotoba_server.cli.commands.client import query as ask

    ask(
        context.obj,
        query,
        as_json=as_json,
        every_page=every_page,
        columns=columns,
        consistency=consistency,
        as_of=as_of,
        timeout_ms=timeout_ms,
    )


@client_app.command("op")
def _op(
    context: typer.Context,
    operation: Annotated[str, typer.Argument(help=_JSON_ARGUMENT, metavar="OPERATION")],
    idempotency_key: Annotated[
        str | None,
        typer.Option(help="Makes it safe to retry the same command.", metavar="KEY"),
    ] = None,
    consistency: Annotated[
        str | None, typer.Option(help="strong (default) or eventual.", metavar="LEVEL")
    ] = None,
) -> None:
    """Write one operation, or a list of them as a batch.

    \b
      kotoba op '{"op": "create_node", "labels": ["Person"], "properties": {"name": "Alice"}}'
      kotoba op '{"op": "create_edge", "label": "KNOWS", "source_cid": "bafy…", "target_cid": "bafy…"}'
      kotoba op '{"op": "update_node", "cid": "bafy…", "properties": {"age": 31}}'

    \b
    In a list, "ref" names an operation for later ones:
      kotoba op '[{"op": "create_node", "ref": "a", "labels": ["Person"], "properties": {}},
                  {"op": "create_edge", "label": "KNOWS", "source_cid": "$a", "target_cid": "$a"}]'
    """  # noqa: E501
    from kotoba_server.cli.commands.client import op

    op(context.obj, operation, idempotency_key=idempotency_key, consistency=consistency)


@client_app.command("events")
def _events(
    context: typer.Context,
    types: Annotated[
        str | None,
        typer.Option(
            help="Only these types, for example NodeFailed,LeaderElected.", metavar="LIST"
        ),
    ] = None,
    since: Annotated[
        str | None,
        typer.Option(help="Changes since the timestamp of a Resolved message.", metavar="TIME"),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print the messages as JSON.")] = False,
    entities: Annotated[
        bool, typer.Option("--entities", help="Include the node or edge after each change.")
    ] = False,
    cluster: Annotated[
        bool, typer.Option("--cluster", help="Only cluster events, no graph changes.")
    ] = False,
) -> None:
    """Stream graph changes and cluster events until Ctrl-C.

    \b
      kotoba events --entities
      kotoba events --cluster
      kotoba events --types NodeFailed,NodeRecovered
    """
    if cluster and types is not None:
        raise Misused("--cluster and --types do not go together")
    from kotoba_server.cli.commands.client import events

    events(
        context.obj,
        types=types,
        since=since,
        as_json=as_json,
        entities=entities,
        cluster=cluster,
    )


@client_app.command("rebalance")
def _rebalance(
    context: typer.Context,
    paused: Annotated[
        bool | None,
        typer.Option(
            "--pause/--resume",
            help="Stop or resume starting moves. Moves in progress finish.",
            show_default=False,
        ),
    ] = None,
    leader_zone: Annotated[
        list[str] | None,
        typer.Option(
            help="Place leaders in this zone or region; if repeated, in the first that has a "
            "voter. '' for anywhere.",
            metavar="ZONE",
        ),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
    watch: Annotated[bool, typer.Option("--watch", help=WATCH)] = False,
) -> None:
    """Show replica moves between servers, and the time remaining.

    Replicas are rebalanced automatically, a few at a time.

    \b
      kotoba rebalance --watch
      kotoba rebalance --pause
      kotoba rebalance --leader-zone eu --leader-zone us
    """
    from kotoba_server.cli.commands.rebalance import rebalance

    zones = None if not leader_zone else [zone for zone in leader_zone if zone]
    rebalance(context.obj, paused=paused, leader_zones=zones, as_json=as_json, watch=watch)


@client_app.command("distribution")
def _distribution(
    context: typer.Context,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
    watch: Annotated[bool, typer.Option("--watch", help=WATCH)] = False,
) -> None:
    """Show how many replicas and leaderships each server has.

    Its share is in proportion to its virtual nodes; a variance of 0 is even.
    """
    from kotoba_server.cli.commands.distribution import distribution

    distribution(context.obj, as_json=as_json, watch=watch)


client_app.command("cypher")(cypher)
client_app.command("open")(open_folder)
client_app.command("delete")(delete)
client_app.command("import", cls=ImportCommand)(import_)
client_app.command("export")(export)
client_app.command("restore")(restore)
client_app.command("standby")(standby)
client_app.command("backup")(backup)
client_app.command("backups")(backups)
client_app.command("verify")(verify)
client_app.command("completion")(completion)
