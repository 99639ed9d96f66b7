"""Backup repository commands, which need no cluster: ``backups TARGET`` and ``verify``."""

import asyncio
import json
import os
import time
from collections.abc import Coroutine
from typing import Any

from cluster_core.catalog.database_table import DEFAULT_NAME
from cluster_core.common.hlc import first_of_ms, format_timestamp, parse_timestamp, rfc3339
from cluster_core.errors import InvalidRequest, KotobaError, NotFound
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.values import properties_to_json
from cluster_core.jobs.archive.chains import links, of_cluster, of_database, stretches
from cluster_core.jobs.archive.manifests import Manifest
from cluster_core.jobs.archive.repository import BackupRepository, Catalogue
from cluster_core.jobs.archive.rows import Row, content_of
from cluster_core.jobs.archive.targets import canonical, open_store
from cluster_core.jobs.archive.verify import verify
from kotoba_server.cli.commands.client import console, print_json
from kotoba_server.cli.commands.tables import size
from kotoba_server.cli.commands.views import Notice, page, table
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.connection.database import database
from kotoba_server.importer.progress import metered
from kotoba_server.platforms import is_posix, needs_posix

__all__ = ["check", "expire", "print_rows", "show"]


def _repository(target: str) -> BackupRepository:
    """Open the target with the user's own permissions and credentials."""
    if not is_posix() and ("://" not in target or target.startswith("file://")):
        raise CommandFailed(needs_posix("using backups in a folder"))
    try:
        return BackupRepository(
            open_store(canonical(target if "://" in target else os.path.abspath(target)))
        )
    except InvalidRequest as error:
        raise Misused(f"the {error.detail}") from None


def _chosen() -> str | None:
    """Return the database to read, as backups spell it, or None for all."""
    name = database()
    return name and name.lower()


def _run[T](work: Coroutine[Any, Any, T]) -> T:
    try:
        return asyncio.run(work)
    except InvalidRequest as error:
        raise Misused(f"--{error.detail}") from None
    except KotobaError as error:
        raise CommandFailed(error.detail) from None
    except KeyboardInterrupt:
        raise CommandFailed("interrupted", exit_code=130) from None


def show(target: str, cluster: str | None, *, as_json: bool) -> None:
    """Print the restorable time ranges, and any unusable backups."""
    repository = _repository(target)
    found = _run(repository.catalogue(cluster))
    linked = links(found.backups)
    if as_json:
        backups = [_json(one) | {"restorable": one.span in linked} for one in found.backups]
        print_json({"backups": backups, "unfinished": found.unfinished, "damaged": found.damaged})
        return
    notices = _notices(repository, found, [one for one in found.backups if one.span not in linked])
    made = table("cluster", "from", "until", "backups", "size", right=("backups", "size"))
    for moment in made.columns[1:3]:  # users copy these timestamps
        moment.no_wrap = True
    for stretch in stretches(found.backups):
        made.add_row(*_cells(stretch))
    console().print(page(notices, made) if linked else page(notices))


def _notices(
    repository: BackupRepository, found: Catalogue, orphans: list[Manifest]
) -> list[Notice]:
    notices = [Notice("every moment of these can be restored", "green")]
    if any(backup.parts for backup in found.backups):
        text = (
            "every moment of these can be restored, except for the whole cluster between two "
            "backups where a database was dropped, reloaded or left out"
        )
        notices = [Notice(text, "green")]
    if len(orphans) == len(found.backups):
        notices = [Notice(f"{repository.target.url} has nothing that can be restored", "yellow")]
    elif (name := _chosen()) and not any(name in backup.databases for backup in found.backups):
        notices = [Notice(f"none of these has the database {name}", "red")]
    notices += [Notice(f"in {folder}, {why}", "red") for folder, why in found.damaged.items()]
    notices += _database_notices(found.backups)
    if orphans:
        which = [one.span.folder for one in orphans[:3]]
        notices.append(Notice(f"increments that lack their base: {len(orphans)}", "red", which))
    if found.unfinished:
        notices.append(Notice(f"under way, or given up: {len(found.unfinished)}"))
    return notices


def _database_notices(backups: list[Manifest]) -> list[Notice]:
    """Name the databases, and how far each is saved if the newest backup lacks it."""
    if not any(backup.parts for backup in backups):
        return []
    by_time = sorted(backups, key=lambda backup: backup.span.upto)
    saved = {name: backup.span.upto for backup in by_time for name in backup.databases}
    newest = by_time[-1].databases
    gone = [f"{name}, until {rfc3339(upto)}" for name, upto in saved.items() if name not in newest]
    notices = [Notice(f"databases in the newest backup: {', '.join(newest)}")]
    return notices + [Notice("only in earlier backups:", "yellow", gone)] * bool(gone)


def _cells(stretch: list[Manifest]) -> list[str]:
    first, last = stretch[0].span, stretch[-1].span
    total = size(sum(one.size for one in stretch))
    return [
        first.cluster[:8],
        rfc3339(first.upto),
        rfc3339(last.upto),
        str(len(stretch)),
        total,
    ]


def _json(backup: Manifest) -> dict[str, Any]:
    span = backup.span
    return {
        "cluster": span.cluster,
        "folder": span.folder,
        "kind": span.kind,
        "after": None if span.after is None else format_timestamp(span.after),
        "upto": format_timestamp(span.upto),
        "partition_count": backup.partition_count,
        "databases": backup.databases,
        "rows": backup.rows,
        "bytes": backup.size,
    }


def print_rows(target: str, cluster: str | None, which: str) -> None:
    """Print one backup's rows as JSON lines, by partition. No other backup is needed."""
    repository = _repository(target)

    async def work() -> None:
        backups = of_cluster((await repository.catalogue(cluster)).backups, None)
        named = [one for one in backups if one.span.folder.endswith(which)]
        if which != "last" and len(named) != 1:
            raise NotFound(f"{which!r} is not the folder of one backup; --json lists them")
        backup = backups[-1] if which == "last" else named[0]
        chosen = _chosen()
        for part in backup.contents if chosen is None else of_database([backup], chosen):
            where = {"database": part.database} if backup.parts else {}
            for name in part.pages:
                for row in (await repository.page(part.span, name, part.stored_in)).rows:
                    print(json.dumps(where | _row_json(row)))  # ASCII, so no terminal escape codes

    _run(work())


def _row_json(row: Row) -> dict[str, Any]:
    content = None if row.version is None else content_of(row)
    ends = row.ends if content is None else content.ends
    verb = "delete" if content is None else "create" if row.version == row.entity else "update"
    told: dict[str, Any] = {
        "op": f"{verb}_{'node' if ends is None else 'edge'}",
        "timestamp": format_timestamp(row.written),
        "cid": cid_text(row.entity),
        "version": None if row.version is None else cid_text(row.version),
    }
    if ends is not None:
        told["label"] = ends.label
        told["source_cid"], told["target_cid"] = cid_text(ends.source), cid_text(ends.target)
    elif content is not None:
        told["labels"] = content.labels
    if content is not None:
        told["properties"] = properties_to_json(content.properties)
    return told


def expire(target: str, cluster: str | None, kept_s: int, *, dry_run: bool, as_json: bool) -> None:
    """Delete the backups that no restore to the last ``kept_s`` seconds needs."""
    repository, now_ms = _repository(target), time.time_ns() // 1_000_000

    async def work() -> list[str]:
        found = await repository.catalogue(cluster)
        folders = found.expired(first_of_ms(max(0, now_ms - kept_s * 1000)), first_of_ms(now_ms))
        with metered() as meter:
            meter.begin("deleting", float(len(folders)), unit="backups")
            for done, folder in enumerate(() if dry_run else folders, start=1):
                await repository.remove(folder)
                meter.advance(float(done), 1)
        return folders

    folders = _run(work())
    if as_json:
        print_json({"expired": folders})
    elif dry_run:
        print("\n".join(f"{folder} would go" for folder in folders) or "nothing would go")
    else:
        print(f"deleted: {len(folders)} of the backups in {repository.target.url}")


def check(target: str, cluster: str | None, as_of: str | None, *, as_json: bool) -> None:
    """Verify a backup chain, and fail at the first problem."""
    repository = _repository(target)

    async def work() -> dict[str, Any]:
        moment = None if as_of is None else parse_timestamp(as_of, where="as-of")
        chain = await repository.chain(cluster, moment, database=_chosen())
        with metered() as meter:
            meter.begin("verifying", 1.0)
            found = await verify(repository, chain, meter.advance)
        return {
            "as_of": format_timestamp(chain.as_of),
            "nodes": found.vertices,
            "edges": found.edges,
            "sum": f"{found.total:064x}",
            "backups": [(one.stored_in or one.span).folder for one in chain.backups],
            "databases": chain.databases(),
        }

    told = _run(work())
    if as_json:
        print_json(told)
        return
    more = len(told["backups"]) - 1
    nodes, edges, increments = (
        f"{count:,} {what}{'s' * (count != 1)}"
        for count, what in ((told["nodes"], "node"), (told["edges"], "edge"), (more, "increment"))
    )
    moment = rfc3339(parse_timestamp(told["as_of"]))
    print(f"whole as of {moment}: {nodes} and {edges}, of a full backup and {increments}")
    if told["databases"] != [DEFAULT_NAME] or _chosen():
        print(f"databases: {', '.join(told['databases'])}")
