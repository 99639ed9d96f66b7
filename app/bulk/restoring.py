"""Looking on while a cluster is restored, or finishes a first load."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from http import HTTPStatus
from typing import Any, Final

from app.bulk.progress import Meter
from app.client import CommandFailed
from app.client.api import Api

__all__ = ["PATH", "Status", "counts_of", "last_restore", "require_done", "watch"]

PATH: Final = "/v1/restore"

Status = dict[str, Any]
"""The answer of ``GET /v1/restore``."""

_POLL_S: Final = 0.2
_ENDS: Final = ("done", "given_up", "damaged", "differs")
"""From these it does not go on by itself."""
_UNITS: Final = {"loading": "pages", "checking": "partitions"}
_GIVE_UP: Final = "kotoba restore --give-up empties the cluster"


async def last_restore(api: Api) -> Status | None:
    """None where there never was one."""
    answer = await api.request("GET", PATH, accept=(HTTPStatus.NOT_FOUND,))
    return None if answer.status == HTTPStatus.NOT_FOUND else answer.json()


async def watch(api: Api, meter: Meter, status: Status, until: Collection[str] = ()) -> Status:
    """The first status that is an end, or one of ``until``."""
    shown, done = "", 0
    while status["state"] not in (*_ENDS, *until):
        state = status["state"]
        if state in _UNITS and status["count"]:
            if state != shown:
                meter.begin(state, status["count"], unit=_UNITS[state])
                meter.advance(status["done"], status["done"], free=True)
                shown, done = state, status["done"]
            meter.advance(status["done"], status["done"] - done)
            done = status["done"]
        await asyncio.sleep(_POLL_S)
        # With the API keys of the backup, who had none is locked out in the very last step.
        locked = (HTTPStatus.UNAUTHORIZED,) if status["api_keys"] else ()
        answer = await api.request("GET", PATH, accept=locked)
        if answer.status in locked:
            return {**status, "state": "done", "nodes": None}
        before, status = status, answer.json()
        if status["state"] == before["state"] == "waiting":
            meter.waiting(
                f"it opens at {status['opens_at']}, when no retry can be executed twice; kotoba "
                "restore --insist opens it now"
            )
        elif status["problem"] and status["state"] in ("preparing", *_UNITS):
            meter.waiting(status["problem"])
    return status


def counts_of(status: Status) -> str:
    """``2 nodes and 1 edge``."""
    counts = ((status["nodes"], "node"), (status["edges"], "edge"))
    return " and ".join(f"{count:,} {what}{'s' * (count != 1)}" for count, what in counts)


def require_done(status: Status) -> None:
    """Raise CommandFailed with what keeps the cluster from having the graph, and what to do."""
    problem = status["problem"]
    match status["state"]:
        case "damaged":
            raise CommandFailed(
                f"{problem}. The restore goes on when the file is whole; kotoba restore --insist "
                f"passes over it, {_GIVE_UP}"
            )
        case "differs":
            raise CommandFailed(
                f"the cluster stays shut: {problem}. kotoba restore --insist opens it with "
                f"{counts_of(status)}, {_GIVE_UP}"
            )
        case "given_up":
            raise CommandFailed("it was given up" + (f": {problem}" if problem else ""))
