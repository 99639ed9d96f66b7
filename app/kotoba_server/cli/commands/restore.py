"""Restore command, ``kotoba restore``: start, watch, force or abandon a restore.

Exit codes: 0 success; 1 failure, and the message says what to do; 2 usage error; 130 interrupted,
while the restore continues.
"""

import asyncio
import os
import sys
from functools import partial
from typing import Any, Final, Literal, cast, get_args

from cluster_core.common.hlc import parse_timestamp, rfc3339
from cluster_core.common.reports.status import Obstacle
from kotoba_server.cli.commands.client import console, print_json
from kotoba_server.command_errors import CommandFailed, warn
from kotoba_server.connection.api import Api
from kotoba_server.connection.credentials import credentials
from kotoba_server.connection.database import cluster_program, database, program
from kotoba_server.connection.single_request import request
from kotoba_server.importer.loading.cache_progress import show_cache_build, show_search_build
from kotoba_server.importer.loading.disk_space import warning_for_store
from kotoba_server.importer.loading.restore_progress import (
    PATH,
    Status,
    counts_of,
    is_clone,
    require_done,
    watch,
)
from kotoba_server.importer.progress import metered
from kotoba_server.platforms import is_posix

__all__ = ["begin", "follow", "go_on", "show"]

_INTERRUPTED: Final = 130
_PATIENCE_S: Final = 300.0
_CATALOGUE_S: Final = 120.0
"""A server reads the manifests of all backups in the target before it responds."""
_BUILDS: Final = {
    "cache_percent": "large scans wait for the column cache, which is",
    "search_percent": "searches wait for the vector and full-text indexes, which are",
}


def begin(url: str, target: str, options: dict[str, Any], *, as_json: bool) -> None:
    """Start a restore, and return when it is done."""
    # The servers read the target, so Windows must not add a drive to it.
    is_local = "://" not in target and is_posix()
    body = {"target": os.path.abspath(target) if is_local else target, **options}
    status = request(url, "POST", PATH, body=body, answer_s=_CATALOGUE_S)
    if status["is_unprotected"] and not options.get("without_keys"):
        cause = "this server's release opens the restored data to every client"
        try:
            request(url, "DELETE", PATH)
        except CommandFailed as error:
            raise CommandFailed(f"{cause}: create a user or key now") from error
        raise CommandFailed(f"given up, because {cause}: upgrade it, or create a user first")
    follow(url, status, as_json=as_json)


def follow(url: str, status: Status, *, as_json: bool) -> None:
    """Announce a restore or clone that has begun, and return when it is done."""
    if not as_json:
        console().print(_activity(status))
        if others := status["other_databases"]:
            console().print(f"  with the databases {', '.join(others)}", markup=False)
        for key in status["api_keys"]:
            what = key if key.startswith("user ") else f"API key {key}"
            console().print(f"  with the {what}", markup=False)
    _end(_watched(url, status), as_json=as_json)


def go_on(
    url: str, how: Literal["watch", "watch_cache", "insist", "give_up"], *, as_json: bool
) -> None:
    """Watch, force or abandon the current restore, and wait for its end.

    Scripts start their applications then, so only ``watch_cache`` also waits for the column cache
    and the search indexes.
    """
    status = request(url, "DELETE" if how == "give_up" else "GET", PATH)
    if how == "insist":
        if status["state"] not in get_args(Obstacle):
            raise CommandFailed(f"nothing is in the way of the restore: it is {status['state']}")
        status = request(url, "POST", f"{PATH}/insist", body={"state": status["state"]})
    status = _watched(url, status)
    if how == "watch_cache" and status["state"] == "done" and status["nodes"] is not None:
        _watch_cache(url)
        status |= {"cache_percent": None, "search_percent": None}
    if how == "give_up":
        _print(status, as_json=as_json)
    else:
        _end(status, as_json=as_json)


def show(url: str, *, as_json: bool) -> None:
    """Print the status of the last restore."""
    _print(request(url, "GET", PATH), as_json=as_json)


def _addressed(command: str) -> str:
    return cluster_program() + command.removeprefix("kotoba")


def _watched(url: str, status: Status) -> Status:
    async def poll() -> Status:
        with metered() as meter:
            async with Api(url, patience_s=_PATIENCE_S, waiting=meter.waiting) as api:
                store_bytes = status["estimated_bytes"]
                is_starting = status["state"] in ("preparing", "indexing")
                if is_starting and (warning := warning_for_store(api.status, store_bytes)):
                    meter.note(warning)
                if _awaits_import(status):
                    meter.note(
                        "waiting for rows; if kotoba import --bulk has stopped, run it again"
                    )
                return await watch(api, meter, status)

    try:
        return asyncio.run(poll())
    except CommandFailed as error:
        if not (status["api_keys"] and error.code == "unauthorized"):
            raise
        # The cluster opens with its API keys and users, which locks out a client without them.
        if credentials():
            warn(
                "the restored cluster refuses these credentials; the notes say if they were revoked"
            )
        return {**status, "state": "done", "nodes": None, "edges": None}
    except KeyboardInterrupt:
        why = f"interrupted; the restore goes on, and {program()} restore --watch shows it"
        raise CommandFailed(why, exit_code=_INTERRUPTED) from None


def _watch_cache(url: str) -> None:
    """Ask only the server at ``url``, since each has a cache and search indexes of its own."""

    async def percent(field: str) -> float | None:
        status = await asyncio.to_thread(request, url, "GET", PATH)
        return cast("float | None", status[field])

    try:
        with metered() as meter:
            if not asyncio.run(show_cache_build(partial(percent, "cache_percent"), meter)):
                raise CommandFailed(
                    f"the column cache's build has not begun; see {cluster_program()} issues"
                )
            asyncio.run(show_search_build(partial(percent, "search_percent"), meter))
            meter.note("no build of the column cache or a search index is pending on this server")
    except KeyboardInterrupt:
        why = "interrupted; the database is open, and its builds go on"
        raise CommandFailed(why, exit_code=_INTERRUPTED) from None


def _awaits_import(status: Status) -> bool:
    """True if a bulk load takes rows. Only its name tells a standby's initial copy from one."""
    is_bulk_load = bool(status["initial"]) and not status["initial"].startswith("a copy of ")
    return is_bulk_load and status["state"] == "loading" and not status["count"]


def _end(status: Status, *, as_json: bool) -> None:
    if as_json or status["state"] == "done":
        _print(status, as_json=as_json)
    require_done(status)


def _print(status: Status, *, as_json: bool) -> None:
    if as_json:
        print_json(status)
        return
    console().print(_status_line(status), markup=False)
    if status["problem"]:
        console().print(status["problem"], style="yellow", markup=False)
    for note in status["notes"] if status["state"] == "done" else ():
        console().print(f"note: {note['message']}", style="yellow", markup=False, soft_wrap=True)
        if command := note["command"]:
            console().print(f"  {_addressed(command)}", markup=False, soft_wrap=True)
    for field, waiting in _BUILDS.items():
        if (percent := status[field]) is not None:
            print(
                f"{waiting} {int(percent)} % built; "
                f"{program()} restore --watch-cache shows the time left",
                file=sys.stderr,
            )


def _status_line(status: Status) -> str:
    match status["state"]:
        case "done" if status["nodes"] is None:
            return (
                "the data is restored, and the cluster now requires one of these users or API "
                "keys: log in with --user or --key-file"
            )
        case "done":
            return f"opened with {counts_of(status)}, as of {_moment(status)}"
        case "given_up" if database() is not None:
            return "the restore was given up, and nothing is left of it"
        case "given_up":
            return "the restore was given up: the cluster is open, and has nothing of it"
        case "waiting":
            return f"{_activity(status)}: waiting until {status['opens_at']}"
        case state:
            far = f", {status['done']:,} of {status['count']:,}" if status["count"] else ""
            return f"{_activity(status)}: {state}{far}"


def _activity(status: Status) -> str:
    if is_clone(status):
        return f"cloning {status['source_database']} as of {_moment(status)}"
    if status["initial"]:
        return "restoring a bulk load, whose segments kotoba import --bulk sends"
    source = f"{name} of " if (name := status["source_database"]) else ""
    return f"restoring {source}cluster {status['cluster'][:12]} as of {_moment(status)}"


def _moment(status: Status) -> str:
    return rfc3339(parse_timestamp(status["as_of"]))
