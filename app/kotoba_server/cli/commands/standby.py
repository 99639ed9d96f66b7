"""Standby cluster command, ``kotoba standby``: start, status, switchover, promotion and stop.

Exit codes: 0 success; 1 failed or not finished, and the message names the obstacle; 2 usage error;
130 interrupted, while the cluster continues.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Final

from cluster_core.common.hlc import parse_timestamp, rfc3339, wall_of
from kotoba_server.cli.commands.client import console, print_json
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api
from kotoba_server.connection.database import addressed, cluster_program
from kotoba_server.connection.single_request import request

__all__ = ["begin", "change", "show"]

PATH: Final = "/v1/follow"

_INTERRUPTED: Final = 130
_LOOK_EVERY_S: Final = 0.1
_PATIENCE_S: Final = 30.0
"""Time for which a problem may persist before the command stops waiting."""
_STABLE_STATES: Final = ("open", "following", "stopped", "fenced", "promoted")

Status = dict[str, Any]


def begin(url: str, source: str, *, as_json: bool) -> None:
    """Start replicating, without waiting: the copy may take hours and may change the API keys."""
    status = request(url, "POST", PATH, body={"source": source.rstrip("/")}, answer_s=30.0)
    _print(status, as_json=as_json)


def show(url: str, *, as_json: bool) -> None:
    """Print the standby status."""
    _print(request(url, "GET", PATH), as_json=as_json)


def change(url: str, how: str, *, as_json: bool) -> None:
    """Request a state change, and return when the cluster reaches a stable state."""
    method, path = ("DELETE", PATH) if how == "empty" else ("POST", f"{PATH}/{how}")
    begun = request(url, method, path)
    status = _awaited(url, begun, lambda now: now["state"] in _STABLE_STATES)
    _print(status, as_json=as_json)
    lost = [one["name"] for one in begun["databases"] if one["state"] == "emptying"]
    if lost and how == "promote" and not as_json:
        console().print(f"dropped, since they were not copied yet: {', '.join(lost)}", markup=False)
    if how == "switch" and status["state"] != "open":
        raise CommandFailed(f"there was no switch: {status['switch_refused'] or status['state']}")


def _awaited(url: str, status: Status, is_over: Callable[[Status], bool]) -> Status:
    async def poll(status: Status) -> Status:
        now = asyncio.get_running_loop().time
        since = now()
        async with Api(url, patience_s=_PATIENCE_S) as api:
            while not is_over(status):
                await asyncio.sleep(_LOOK_EVERY_S)
                status = (await api.request("GET", PATH)).json()
                since = since if status["problem"] else now()
                if now() > since + _PATIENCE_S:
                    raise CommandFailed(f"still {status['state']}, and trying: {status['problem']}")
        return status

    try:
        return asyncio.run(poll(status))
    except KeyboardInterrupt:
        why = f"interrupted; the cluster goes on, and {cluster_program()} standby status shows it"
        raise CommandFailed(why, exit_code=_INTERRUPTED) from None


def _print(status: Status, *, as_json: bool) -> None:
    if as_json:
        print_json(status)
        return
    for line in (*_status_lines(status), *_database_lines(status), *_credential_lines(status)):
        console().print(line, markup=False)
    if commands := status["expiry_commands"]:
        console().print("the promotion turned expiry off, since renewals may be lost; to resume:")
        for command in commands:
            line = cluster_program() + command.removeprefix("kotoba")
            console().print(f"  {line}", markup=False, emoji=False, soft_wrap=True)
    if status["problem"]:
        console().print(addressed(status["problem"]), style="yellow", markup=False)


def _status_lines(status: Status) -> list[str]:
    other = status["source"] or f"the cluster {status['cluster']}"
    match status["state"]:
        case "copying":
            return [f"copying {other}: {status['rows_copied']:,} rows so far"]
        case "following" | "switching" as state:
            return [f"{state}: {status['lag_ms'] / 1000:,.1f} s behind {other}"]
        case "stopped":
            return [f"stopped: read-only, with what {other} had at {_moment(status['applied'])}"]
        case "fenced" if status["unplanned"]:
            return [f"fenced at {_moment(status['fenced_at'])}: {other} was promoted in its place"]
        case "fenced":
            return [f"fenced at {_moment(status['fenced_at'])}, for a switch to {other}"]
        case "open" | "promoted" if status["unplanned"]:
            return _failover_lines(status)
        case "open":
            return ["open: this cluster takes writes"]
        case state:
            return [state.replace("_", " ")]


def _database_lines(status: Status) -> list[str]:
    """Name the databases that a promotion would lose, and afterwards the time of each."""
    databases = status["databases"]
    if len(databases) < 2:
        return []
    if status["unplanned"] and status["state"] in ("open", "promoted"):
        return [f"{one['name']}: up to {one['applied']}" for one in databases]
    copying = [one["name"] for one in databases[1:] if one["state"] == "copying"]
    return [f"still being copied: {', '.join(copying)}"] if copying else []


def _credential_lines(status: Status) -> list[str]:
    if not (own := status.get("own_credentials")):
        return []
    if status["state"] in ("open", "promoted"):
        heading = "the old primary lacked these, and gets them as a standby"
    else:
        heading = "the primary lacks these, and would get them at a switchover"
    return [f"{heading}; remove any that should not be valid:", *(f"  {entry}" for entry in own)]


def _failover_lines(status: Status) -> list[str]:
    applied, seen = (wall_of(parse_timestamp(status[name] or status["applied"])) for name in _TIMES)
    lines = [
        f"open: this cluster takes writes, and has all of its primary up to {status['applied']}",
        f"that is {_moment(status['applied'])}, {max(0, seen - applied) / 1000:,.1f} s before the "
        "primary was last heard; what it wrote later is not here",
    ]
    if status["state"] == "promoted":
        return [
            *lines,
            "the old cluster may take writes too: it is fenced as soon as it is reached",
        ]
    if status["fenced_at"]:
        saving = f"kotoba backup TARGET --after {status['applied']}"
        return [*lines, f"the old cluster is fenced; there, {saving} saves what only it has"]
    return lines


_TIMES: Final = ("applied", "source_seen")


def _moment(timestamp: str) -> str:
    return rfc3339(parse_timestamp(timestamp))
