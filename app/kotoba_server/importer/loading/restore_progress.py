"""Progress polling for a restore or the last phases of a bulk load."""

import asyncio
from collections.abc import Collection
from http import HTTPStatus
from typing import Any, Final

from cluster_core.common.hlc import parse_timestamp, rfc3339
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api
from kotoba_server.connection.database import cluster_program, database, program
from kotoba_server.importer.progress import Meter

__all__ = ["PATH", "Status", "counts_of", "is_clone", "last_restore", "require_done", "watch"]

PATH: Final = "/v1/restore"

Status = dict[str, Any]
"""The response of ``GET /v1/restore``."""

_POLL_S: Final = 0.1
_POLL_S_MAX: Final = 2.0
"""Each poll is a line in the audit log, so polling slows down while the state stays the same."""
_ENDS: Final = ("done", "given_up", "damaged", "differs")
"""States that a restore does not leave by itself."""
_UNITS: Final = {"loading": "segments", "checking": "partitions"}


async def last_restore(api: Api) -> Status | None:
    """Return the status of the last restore, or None if there was none."""
    answer = await api.request("GET", PATH, accept=(HTTPStatus.NOT_FOUND,))
    return None if answer.status == HTTPStatus.NOT_FOUND else answer.json()


async def watch(api: Api, meter: Meter, status: Status, until: Collection[str] = ()) -> Status:
    """Poll until the state is final or in ``until``, and return that status."""
    shown, done, pause_s = "", 0, _POLL_S
    while status["state"] not in (*_ENDS, *until):
        state = status["state"]
        if status["problem"] and state == shown:
            pass  # no time left is known while it is blocked
        elif state in _UNITS and status["count"]:
            counts_rows = state == "loading" and is_clone(status)  # its segments are not known
            unit, reached = (
                ("rows", status["rows"]) if counts_rows else (_UNITS[state], status["done"])
            )
            position = status["done"] + status["partly_done"]
            if state != shown:
                meter.begin(state, status["count"], unit=unit)
                meter.advance(position, reached, free=True)
                shown, done = state, reached
            meter.advance(position, reached - done)
            done = reached
        elif state == "loading" and (others := status["other_databases"]):
            if shown != "others":
                meter.begin(state, len(others), unit="databases")
                shown, done = "others", 0
            meter.advance(status["other_databases_done"], status["other_databases_done"] - done)
            done = status["other_databases_done"]
        await asyncio.sleep(pause_s)
        # A database that was created for the restore is dropped when that is given up.
        before, status = status, await last_restore(api) or {**status, "state": "given_up"}
        is_same = status["state"] == before["state"]
        pause_s = min(1.2 * pause_s, _POLL_S_MAX) if is_same else _POLL_S
        if status["state"] == "checking" and status["done"] > before["done"]:
            left = (status["count"] - status["done"]) / (status["done"] - before["done"])
            pause_s = _POLL_S if left <= 2 else pause_s  # The end is near.
        if status["opens_at"] not in (None, rfc3339(parse_timestamp(status["as_of"]))):
            meter.waiting(
                f"it opens at {status['opens_at']}, when no retry can be executed twice; "
                f"{program()} restore --force opens it now"
            )
        elif status["problem"] and status["state"] in ("preparing", *_UNITS):
            meter.waiting(f"{status['problem']}; see {cluster_program()} issues")
    return status


def is_clone(status: Status) -> bool:
    return bool(status["source_database"]) and not status["target"]


def counts_of(status: Status) -> str:
    """Format the counts, such as ``2 nodes and 1 edge``."""
    counts = ((status["nodes"], "node"), (status["edges"], "edge"))
    return " and ".join(f"{count:,} {what}{'s' * (count != 1)}" for count, what in counts)


def require_done(status: Status) -> None:
    """Raise CommandFailed, with advice, if the restore is blocked or was abandoned."""
    problem, subject = status["problem"], "the database" if database() else "the cluster"
    force, give_up = (
        f"{program()} restore --force",
        f"{program()} restore --give-up empties {subject}",
    )
    match status["state"]:
        case "damaged":
            raise CommandFailed(
                f"{problem}. The restore goes on when the file is whole; {force} "
                f"passes over it, {give_up}"
            )
        case "differs":
            raise CommandFailed(
                f"{subject} stays closed: {problem}. {force} opens it with "
                f"{counts_of(status)}, {give_up}"
            )
        case "given_up":
            raise CommandFailed("it was given up" + (f": {problem}" if problem else ""))
