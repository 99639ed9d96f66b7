"""Membership commands, ``kotoba members``: list, remove and configure servers."""

import time
from typing import Any, Final
from urllib.parse import quote, urlsplit

from rich.console import Console, RenderableType
from rich.text import Text

from kotoba_server.cli.commands.client import console
from kotoba_server.cli.commands.views import Notice, duration, names, page, show, table
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.connection.database import cluster_program
from kotoba_server.connection.single_request import request

__all__ = ["change", "give_up", "keep", "list_members", "remove"]

_POLL_S: Final = 0.5

SAID_WHEN_REMOVED: Final = "was removed from its cluster"
"""Part of the error with which a removed server refuses all requests. Its code is that of a
server that is still joining, and released servers send no field that tells the two apart."""

Member = dict[str, Any]

_STATES: Final = {
    "joining": ("joining", "cyan"),
    "active": ("active", "green"),
    "draining": ("leaving", "yellow"),
    "lost": ("forced out", "red"),
}


def list_members(url: str, *, as_json: bool, watch: bool) -> None:
    """List the members that are not removed."""

    def view(_: Console) -> RenderableType:
        members = request(url, "GET", "/v1/members")["members"]
        waiting = [one for one in members if one["state"] in ("draining", "lost")]
        notices = _notices(url, members) or [_verdict(url, members)]
        return page([*notices, *_progress(url, waiting)], _table(members))

    show(lambda: request(url, "GET", "/v1/members"), view, as_json=as_json, watch=watch)


def _notices(url: str, members: list[Member]) -> list[Notice]:
    """Return notices about unusual states, most severe first."""
    silent = [one for one in members if one["heard"] == "failed" and one["state"] != "lost"]
    notices = [_silence(url, silent, members)] if silent else []
    slow = [one["node_id"] for one in members if one["heard"] == "suspected"]
    if slow:
        notices.append(Notice(f"{names(slow)} just stopped answering", "yellow"))
    for member in members:
        notices += _move(member) if member not in silent else []
    return notices


def _verdict(url: str, members: list[Member]) -> Notice:
    """Report the cluster's health: replicas may be missing even if all members respond."""
    reasons = request(url, "GET", "/v1/health", accept=(503,))["reasons"]
    if not reasons:
        return Notice(f"{_count(members)}, all well", "green")
    advice = (*reasons, "what to do: kotoba issues")
    return Notice(f"{_count(members)}, but the cluster is not healthy", "yellow", advice)


def _silence(url: str, silent: list[Member], members: list[Member]) -> Notice:
    who, first = names([one["node_id"] for one in silent]), silent[0]
    if 2 * len(silent) >= len(members) > 2:
        other = f"{urlsplit(url).scheme}://{first['address']}"
        return Notice(
            f"{who} do not answer this server: is it cut off, or are they down?",
            "red",
            (
                "ask one of them:",
                f"{cluster_program(other)} members",
                "if they are permanently lost: kotoba-cluster recover --help",
            ),
        )
    verb = "do" if len(silent) > 1 else "does"
    return Notice(
        f"{who} {verb} not answer, for {duration(first['silent_s'])}",
        "red",
        (
            "start it again; if the machine or its disk is permanently lost:",
            f"kotoba members remove {first['node_id']} --force",
        ),
    )


def _progress(url: str, waiting: list[Member]) -> list[Notice]:
    """Return the time left for the replicas of leaving members, or a notice of a pause."""
    if not any(one["replicas"] for one in waiting):
        return []
    try:
        status = request(url, "GET", "/v1/rebalance")
    except CommandFailed:  # the contacted server may be the one leaving
        return []
    if status["paused"]:
        return [Notice("rebalancing is paused: nothing moves", "red", (_RESUME,))]
    if not status["seconds_left"]:
        return []
    return [Notice(f"about {duration(status['seconds_left'])} left", "cyan")]


def _move(member: Member) -> list[Notice]:
    name, left = member["node_id"], _replicas(member["replicas"])
    match member["state"]:
        case "joining":
            return [Notice(f"{name} is joining", "cyan")]
        case "draining":
            still = f"{left} still to move" if member["replicas"] else "all it had has moved"
            keep = f"to keep it: kotoba members keep {name}"
            return [Notice(f"{name} is leaving: {still}", "yellow", (keep, _HOW_LONG))]
        case "lost":
            still = f"{left} still to replace" if member["replicas"] else "all is replaced"
            return [Notice(f"{name} was forced out: {still}", "yellow", (_HOW_LONG,))]
        case _:
            return []


_HOW_LONG: Final = "how long it takes: kotoba rebalance"
_RESUME: Final = "to go on: kotoba rebalance --resume"


def _table(members: list[Member]) -> RenderableType:
    """Build the table, with role and zone columns only if they are in use."""
    optional = {
        "role": any(one["role"] != "voter" for one in members),
        "zone": any(one["zone"] for one in members),
    }
    shown = [name for name, is_needed in optional.items() if is_needed]
    made = table(
        "server",
        "address",
        "state",
        "heard",
        *shown,
        "leads",
        "replicas",
        right=("leads", "replicas"),
    )
    for one in members:
        is_heard = one["heard"] == "active"
        is_silent = one["state"] == "active" and not is_heard
        state, style = ("silent", "red") if is_silent else _STATES[one["state"]]
        heard = "now" if is_heard else f"{duration(one['silent_s'])} ago"
        made.add_row(
            one["node_id"],
            one["address"],
            Text(state, style),
            Text(heard, "green" if is_heard else "red"),
            *(one[name] or "" for name in shown),
            str(one["leads"]),
            str(one["replicas"]),
        )
    return made


def _count(members: list[Member]) -> str:
    return f"{len(members)} server{'s' * (len(members) != 1)}"


def _replicas(count: int) -> str:
    return f"{count} replica{'s' * (count != 1)}"


def remove(url: str, name: str, *, force: bool, wait_s: float) -> None:
    """Remove a server, and wait up to ``wait_s`` until it is gone. Raises CommandFailed."""
    parameters = {"force": "true"} if force else {}
    member = request(url, "DELETE", _path(name), parameters=parameters)
    output = console()
    if wait_s:
        member = _wait_until_removed(url, member, wait_s, output)
    output.print(page([_removal(member), *_progress(url, [member])]))


def _wait_until_removed(url: str, member: Member, wait_s: float, output: Console) -> Member:
    """Poll until the member is removed, showing progress on a terminal."""
    from rich.live import Live

    deadline = time.monotonic() + wait_s
    with Live(console=output, auto_refresh=False, transient=True) as live:
        while member["state"] != "removed":
            if time.monotonic() >= deadline:
                name, left = member["node_id"], _replicas(member["replicas"])
                raise CommandFailed(
                    f"after {wait_s:g} s {name} still has {left}; it goes on leaving"
                )
            live.update(page([*_move(member), *_progress(url, [member])]), refresh=True)
            time.sleep(_POLL_S)
            member = _as_of_now(url, member)
            if member["state"] == "active":
                raise CommandFailed(f"{member['node_id']} stays: its removal was taken back")
    return member


def _removal(member: Member) -> Notice:
    name = member["node_id"]
    if member["state"] == "removed":
        return Notice(f"{name} is removed: it can be switched off")
    follow = "to see the progress: kotoba members --watch"
    if member["state"] == "lost":
        again = "started with an empty data folder and --peers of any member, it joins again"
        secret = "in a secured cluster, it also needs --cluster-secret-file or a certificate"
        return Notice(f"{name} is forced out; others replace it", advice=(again, secret, follow))
    left = _replicas(member["replicas"])
    return Notice(
        f"{name} leaves when its {left} have moved; until then it has to run",
        advice=(follow, f"to keep it: kotoba members keep {name}"),
    )


def _as_of_now(url: str, member: Member) -> Member:
    """Return the member's current state, or its previous one if that cannot be fetched."""
    try:
        listed = request(url, "GET", "/v1/members", parameters={"removed": "true"})["members"]
    except CommandFailed as error:  # the contacted server may be the one leaving
        return _removed_if_asked(url, member) if SAID_WHEN_REMOVED in str(error) else member
    return next((one for one in listed if one["member_id"] == member["member_id"]), member)


def _removed_if_asked(url: str, member: Member) -> Member:
    """The server at ``url`` was removed. That says nothing about any other member."""
    asked = request(url, "GET", "/v1/status")["node_id"]
    if asked != member["node_id"]:
        raise CommandFailed(
            f"{asked} was removed and cannot report on {member['node_id']}: ask another server"
        )
    return {**member, "state": "removed"}


def keep(url: str, name: str) -> None:
    """Cancel a removal."""
    member = request(url, "PATCH", _path(name), body={"state": "active"})
    console().print(f"{member['node_id']} stays")


def give_up(url: str, name: str) -> None:
    """Start re-replication of a dead server's replicas."""
    member = request(url, "PATCH", _path(name), body={"given_up": True})
    again = "it stays a member, and gets its share again when it comes back"
    follow = "to see the progress: kotoba rebalance --watch"
    left = _replicas(member["replicas"])
    console().print(page([Notice(f"others replace {left} of {name}", advice=(again, follow))]))


def change(
    url: str, name: str, *, zone: str | None, role: str | None, virtual_nodes: int | None
) -> None:
    """Change a server's zone, role or placement weight."""
    changes = {"zone": zone, "role": role, "virtual_nodes": virtual_nodes}
    if all(change is None for change in changes.values()):
        raise Misused("say what to change: --zone, --role or --virtual-nodes")
    member = request(url, "PATCH", _path(name), body=changes)
    where = f"zone {member['zone']}" if member["zone"] else "no zone"
    counts = "" if virtual_nodes is None else f", with {member['virtual_nodes']} virtual nodes"
    console().print(f"{member['node_id']} is a {member['role']} in {where}{counts}")


def _path(name: str) -> str:
    return f"/v1/members/{quote(name, safe='')}"
