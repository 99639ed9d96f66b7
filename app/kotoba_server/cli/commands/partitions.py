"""Partition commands, ``kotoba partitions``: placement, leader transfer and CID look-up."""

from contextlib import suppress
from typing import Any, Final, NamedTuple

from rich.console import Console, RenderableType
from rich.text import Text

from kotoba_server.cli.commands.client import console
from kotoba_server.cli.commands.rebalance import move_text, notice
from kotoba_server.cli.commands.views import Notice, names, page, show, table
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.database import database, program
from kotoba_server.connection.single_request import follow_alias, request

__all__ = ["lead", "list_partitions", "locate"]

_PATH: Final = "/v1/partitions"

_OTHER_LINES: Final = 8
"""Terminal lines kept for the text around the table and the next prompt."""


class _Row(NamedTuple):
    """One row of the table. A lower ``rank`` is more urgent and sorts first."""

    rank: int
    partition: int
    leader: str | None
    nodes: list[str]
    note: str


def list_partitions(url: str, *, as_json: bool, watch: bool, whole: bool) -> None:
    """List partitions, those with problems first. ``whole`` ignores the terminal's height."""

    def view(output: Console) -> RenderableType:
        status = request(url, "GET", "/v1/status")
        partitions = request(url, "GET", _PATH)["partitions"]
        moves = request(url, "GET", "/v1/rebalance") if _may_move(status) else None
        is_cut = output.is_terminal and not whole
        return _page(status, partitions, moves, output.height - _OTHER_LINES if is_cut else None)

    with suppress(CommandFailed):  # the view reports it
        follow_alias(url)
    show(lambda: request(url, "GET", _PATH), view, as_json=as_json, watch=watch)


def _may_move(status: dict[str, Any]) -> bool:
    return bool(status["partitions"]["moving"] and status["leader"])


def _page(
    status: dict[str, Any],
    partitions: list[dict[str, Any]],
    moves: dict[str, Any] | None,
    rows_max: int | None,
) -> RenderableType:
    heard = {one["node_id"]: one["state"] for one in status["membership"]["nodes"]}
    moving = {
        move["partition"]: move
        for move in (() if moves is None else moves["moving"])
        if move["database"] == (database() or "neo4j")
    }
    rows = sorted(_row(one, heard, moving.get(one["partition"])) for one in partitions)
    notices = _notices(rows, heard)
    if not notices and (short := status["partitions"]["under_replicated"]):
        text = f"{short} of {len(rows)} partitions are under-replicated"
        notices.append(Notice(text, "yellow", ("what to do: kotoba issues",)))
    if moves is not None:
        notices.append(notice(moves))
    if not notices:
        notices = [Notice(f"{len(rows)} partitions, all well", "green")]
    made = table("partition", "leader", "replicas", "", right=("partition",))
    shown = rows if rows_max is None else rows[: max(1, rows_max)]
    for row in shown:
        leader = Text(row.leader or "none", "" if row.leader else "bold red")
        made.add_row(str(row.partition), leader, " ".join(row.nodes), row.note)
    hidden = len(rows) - len(shown)
    more = [f"and {hidden} more; {program()} partitions --all lists them"] if hidden else []
    return page(notices, made, *more)


def _row(partition: dict[str, Any], heard: dict[str, str], move: dict[str, Any] | None) -> _Row:
    nodes = [one["node_id"] for one in partition["replicas"] if one["role"] != "leaving"]
    silent = [node for node in nodes if heard.get(node) != "active"]
    differing = [one["node_id"] for one in partition["replicas"] if one["state"] == "diverged"]
    leader = partition["leader"]
    if leader is not None and heard.get(leader) == "failed":
        leader = None
    notes = [
        f"{names(silent)} silent" if silent else "",
        f"{names(differing)} being rebuilt" if differing else "",
        "" if move is None else move_text(move),
    ]
    troubles = (leader is None, bool(differing), bool(silent), move is not None)
    rank = troubles.index(True) if True in troubles else len(troubles)
    return _Row(rank, partition["partition"], leader, nodes, "; ".join(filter(None, notes)))


def _notices(rows: list[_Row], heard: dict[str, str]) -> list[Notice]:
    leaderless = [row for row in rows if row.leader is None]
    silent = sorted({node for row in rows for node in row.nodes if heard.get(node) != "active"})
    held_up = sum(not set(silent).isdisjoint(row.nodes) for row in rows)
    notices = []
    if leaderless:
        start = (f"start {names(silent)} again; kotoba members tells more",) if silent else ()
        notices.append(
            Notice(f"{_count(leaderless)} no leader: no writes, no strong reads", "red", start)
        )
    if silent:
        verb = "do" if len(silent) > 1 else "does"
        notices.append(
            Notice(
                f"{held_up} of {len(rows)} partitions lack a replica: {names(silent)} {verb} not "
                "answer",
                "yellow",
                () if leaderless else ("what to do: kotoba members",),
            )
        )
    return notices


def _count(rows: list[_Row]) -> str:
    return "1 partition has" if len(rows) == 1 else f"{len(rows)} partitions have"


def lead(url: str, partition: int, name: str) -> None:
    """Transfer a partition's leadership, and return once the server leads."""
    status = request(url, "POST", f"{_PATH}/{partition}/leader", body={"node_id": name})
    console().print(f"partition {status['partition']} is led by {status['leader']}")


def locate(url: str, cid: str) -> None:
    """Print the partition and the servers that hold a CID."""
    found = request(url, "GET", f"{_PATH}/of", parameters={"key": cid})
    leader = found["leader"] or "no server"
    console().print(
        f"partition {found['partition']}, at {names(found['preferred'])}; led by {leader}"
    )
