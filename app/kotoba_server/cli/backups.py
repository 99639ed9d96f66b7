"""Options and help of ``kotoba backup``, ``kotoba backups`` and ``kotoba verify``."""

from typing import Annotated, Final

import typer

from kotoba_server.cli.options import AS_JSON, WATCH
from kotoba_server.command_errors import Misused, warn

__all__ = ["backup", "backups", "verify"]

_TARGET: Final = "A folder, or s3://, gs:// or az:// with a bucket and a path."

_Json = Annotated[bool, typer.Option("--json", help=AS_JSON)]
_Cluster = Annotated[
    str | None, typer.Option(help="Source cluster, if the target has several.", metavar="ID")
]


def backup(
    context: typer.Context,
    target: Annotated[str, typer.Argument(help=_TARGET, metavar="TARGET")],
    *,
    full: Annotated[bool, typer.Option("--full", help="Force a full backup.")] = False,
    after: Annotated[
        str | None, typer.Option(help="Only what has changed since this time.", metavar="TIME")
    ] = None,
    every: Annotated[
        str | None, typer.Option(help="Repeat at this interval: 10s, 5m, 1h, 1d.", metavar="SPAN")
    ] = None,
    full_every: Annotated[
        str | None,
        typer.Option(help="With --every: interval of full backups, initially 1d.", metavar="SPAN"),
    ] = None,
    databases: Annotated[
        str | None,
        typer.Option(
            help="Only these databases, now and in later backups to this target; * for all.",
            metavar="NAME,...",
        ),
    ] = None,
    share: Annotated[
        float | None, typer.Option(help="Share of a core per server.  [0.2]", min=0.01, max=1)
    ] = None,
    wait: Annotated[bool, typer.Option(help="Wait until this backup is complete.")] = True,
    as_json: _Json = False,
) -> None:
    """Back up all databases: online, from one consistent snapshot.

    \b
      kotoba backup s3://backups/graph
      kotoba backup /var/backups/graph --every 1m
      kotoba backup /var/backups/shop --databases shop,stock

    The backup is incremental if the last one in the target can be continued. The servers write it
    below one of their --backup-targets; a folder must be shared by all of them. To list, stop or
    expire backups, use kotoba backups.
    """
    from kotoba_server.cli.commands.backup import back_up, seconds_of

    if after is not None and (full or every is not None):
        raise Misused("--after goes without --full and --every")
    if full_every is not None and every is None:
        raise Misused("--full-every goes with --every")
    if databases is None and context.find_root().params.get("database"):
        raise Misused("--database does not limit a backup; use --databases NAME,... for that")
    body: dict[str, object] = {
        "target": target,
        "full": full,
        "after": after,
        "every_s": None if every is None else seconds_of(every, "--every"),
        "full_every_s": None if full_every is None else seconds_of(full_every, "--full-every"),
        "share": share,
    }
    if databases is not None:
        body["databases"] = [name.strip() for name in databases.split(",")]
    back_up(context.obj, body, wait=wait, as_json=as_json)


def backups(
    context: typer.Context,
    target: Annotated[str | None, typer.Argument(help=_TARGET, metavar="[TARGET]")] = None,
    *,
    expire: Annotated[
        str | None,
        typer.Option(help="Keep only what restores this last period: 30d.", metavar="SPAN"),
    ] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="With --expire: only list what would be deleted.")
    ] = False,
    rows: Annotated[
        str | None,
        typer.Option(help="Print the rows of one backup: its folder, or last.", metavar="BACKUP"),
    ] = None,
    cluster: _Cluster = None,
    stop: Annotated[
        str | None, typer.Option(help="Stop a job, with its schedule and GC pin.", metavar="JOB")
    ] = None,
    as_json: _Json = False,
    watch: Annotated[bool, typer.Option("--watch", help=WATCH)] = False,
) -> None:
    """List, stop and expire the backups that kotoba backup creates.

    Shows the cluster's backup jobs, or the backups in a target (which needs no cluster).

    \b
      kotoba backups s3://backups/graph
      kotoba backups s3://backups/graph --expire 30d
      kotoba backups /var/backups/lost --rows last
      kotoba backups --watch
      kotoba backups --stop 5f0c9a1e
    """
    from kotoba_server.cli.commands import backup as jobs

    if dry_run and expire is None:
        raise Misused("--dry-run goes with --expire")
    if (expire or stop) and context.find_root().params.get("database"):
        warn("--database does not limit --expire or --stop: they concern the whole target")
    if target is None:
        if (expire, rows, cluster) != (None, None, None):
            raise Misused("--expire, --rows and --cluster need a target")
        if stop is not None:
            jobs.stop_job(context.obj, stop, as_json=as_json)
        else:
            jobs.show_jobs(context.obj, as_json=as_json, watch=watch)
        return
    if stop is not None or watch:
        raise Misused("--stop and --watch go without a target")
    from kotoba_server.cli.commands import backup_repository

    if rows is not None and expire is not None:
        raise Misused("--rows goes without --expire")
    if rows is not None:
        backup_repository.print_rows(target, cluster, rows)
    elif expire is None:
        backup_repository.show(target, cluster, as_json=as_json)
    else:
        kept_s = jobs.seconds_of(expire, "--expire")
        backup_repository.expire(target, cluster, kept_s, dry_run=dry_run, as_json=as_json)


def verify(
    target: Annotated[str, typer.Argument(help=_TARGET, metavar="TARGET")],
    *,
    as_of: Annotated[
        str | None, typer.Option(help="Verify this time instead of the latest.", metavar="TIME")
    ] = None,
    cluster: _Cluster = None,
    as_json: _Json = False,
) -> None:
    """Verify the hashes, checksums and links of all that a restore would read. Needs no cluster.

    \b
      kotoba verify s3://backups/graph
      kotoba verify /var/backups/graph --as-of 2030-01-31T12:00:00Z
      kotoba --database shop verify /var/backups/graph
    """
    from kotoba_server.cli.commands.backup_repository import check

    check(target, cluster, as_of, as_json=as_json)
