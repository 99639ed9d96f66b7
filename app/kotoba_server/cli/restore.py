"""Options and help of ``kotoba restore``."""

from typing import Annotated, Literal

import typer

from kotoba_server.cli.options import AS_JSON
from kotoba_server.command_errors import Misused

__all__ = ["restore"]


def restore(
    context: typer.Context,
    target: Annotated[
        str | None,
        typer.Argument(help="The folder or bucket with the backups.", metavar="[TARGET]"),
    ] = None,
    *,
    as_of: Annotated[
        str | None,
        typer.Option(help="A timestamp or RFC 3339. Default: the latest.", metavar="TIME"),
    ] = None,
    cluster: Annotated[
        str | None,
        typer.Option(help="Source cluster, if the target has backups of several.", metavar="ID"),
    ] = None,
    source: Annotated[
        str | None,
        typer.Option(
            "--from", help="With --database: its name in the backup, if different.", metavar="NAME"
        ),
    ] = None,
    partitions: Annotated[
        int | None,
        typer.Option(
            help="With --database: its partition count. Default: as in the backup.",
            metavar="N",
            min=1,
            max=1024,
        ),
    ] = None,
    with_keys: Annotated[
        bool,
        typer.Option(
            "--with-keys", help="Add the backup's API keys and users to those of this cluster."
        ),
    ] = False,
    without_keys: Annotated[
        bool,
        typer.Option(
            "--without-keys",
            help="Leave an open cluster open, although the backup has users or keys.",
        ),
    ] = False,
    forget_keys: Annotated[
        bool,
        typer.Option(
            "--forget-keys", help="Open although retries of the last hour may be executed again."
        ),
    ] = False,
    watch: Annotated[
        bool, typer.Option("--watch", help="Watch the current restore until it ends.")
    ] = False,
    watch_cache: Annotated[
        bool,
        typer.Option(
            "--watch-cache",
            help="Watch it, and then this server's build of the column cache and search indexes.",
        ),
    ] = False,
    insist: Annotated[
        bool, typer.Option("--force", help="Continue past the obstacle that it reported.")
    ] = False,
    give_up: Annotated[
        bool, typer.Option("--give-up", help="Abandon it, and delete what it has loaded.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help=AS_JSON)] = False,
) -> None:
    """Restore all databases into an empty cluster, or one into a running cluster.

    \b
      kotoba restore /var/backups/kotoba
      kotoba restore s3://backups/graph --as-of 2030-01-31T11:59:00Z
      kotoba --database shop restore /var/backups/kotoba
      kotoba --database copy restore /var/backups/kotoba --from shop --partitions 8
      kotoba restore --watch

    The cluster does the work, and continues if this command or any server stops. It may have other
    servers and another number of partitions than the source. With --database, that database is
    created, or must be empty. A cluster without users or API keys gets those of the backup. Without
    TARGET, this shows the status of the last restore. See docs/operate/restore.md.
    """
    from kotoba_server.cli.commands.restore import begin, go_on, show
    from kotoba_server.connection.database import database

    ways: dict[Literal["watch", "watch_cache", "insist", "give_up"], bool] = {
        "watch": watch and not watch_cache,
        "watch_cache": watch_cache,
        "insist": insist,
        "give_up": give_up,
    }
    chosen = [way for way, is_chosen in ways.items() if is_chosen]
    options: dict[str, object] = {
        "as_of": as_of,
        "cluster": cluster,
        "with_keys": with_keys,
        "forget_keys": forget_keys,
    }
    if with_keys and without_keys:
        raise Misused("give only one of --with-keys and --without-keys")
    if without_keys:
        options["without_keys"] = True
    if (source, partitions) != (None, None) and database() is None:
        raise Misused("--from and --partitions go with --database, which names the new database")
    if source is not None or (target is not None and database() is not None):
        options["source_database"] = source or database()
    if partitions is not None:
        options["partition_count"] = partitions
    if len(chosen) + (target is not None) > 1:
        raise Misused("give only one of TARGET, --watch, --watch-cache, --force and --give-up")
    if target is not None:
        begin(context.obj, target, options, as_json=as_json)
    elif any(options.values()):
        raise Misused("these options go with a TARGET")
    elif chosen:
        go_on(context.obj, chosen[0], as_json=as_json)
    else:
        show(context.obj, as_json=as_json)
