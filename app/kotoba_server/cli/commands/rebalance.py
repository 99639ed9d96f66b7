"""Rebalancing command, ``kotoba rebalance``: shows, pauses and resumes replica moves."""

from collections.abc import Sequence
from typing import Any

from rich.console import Console, RenderableType

from cluster_core.common.reports.activity import DATABASE
from kotoba_server.cli.commands.tables import size
from kotoba_server.cli.commands.views import Notice, duration, page, show, table
from kotoba_server.connection.single_request import request

__all__ = ["move_text", "notice", "rebalance"]

_PATH = "/v1/rebalance"


def rebalance(
    url: str,
    *,
    paused: bool | None,
    leader_zones: Sequence[str] | None,
    as_json: bool,
    watch: bool,
) -> None:
    """Apply the given changes, then show the moves."""
    if paused is not None or leader_zones is not None:
        request(url, "POST", _PATH, body={"paused": paused, "leader_zones": leader_zones})

    def view(_: Console) -> RenderableType:
        return _page(request(url, "GET", _PATH))

    show(lambda: request(url, "GET", _PATH), view, as_json=as_json, watch=watch)


def _page(status: dict[str, Any]) -> RenderableType:
    notices = [notice(status)]
    if status["leader_zones"]:
        notices.append(Notice(f"leaders are placed in {', then '.join(status['leader_zones'])}"))
    if not status["moving"]:
        return page(notices)
    made = table("partition", "from", "to", "how far", right=("partition",))
    for move in status["moving"]:
        sources, targets = " ".join(move["sources"]), " ".join(move["targets"])
        owner = move["database"]
        partition = f"{'' if owner == DATABASE else owner} {move['partition']}".lstrip()
        made.add_row(partition, sources, targets, _step(move))
    return page(notices, made)


def notice(status: dict[str, Any]) -> Notice:
    """Summarize the remaining moves and anything that blocks them."""
    left = status["replicas_left"]
    still = f"{left} replica{'s' * (left != 1)} still to move"
    if status["paused"]:
        return Notice(
            f"paused: {still if left else 'nothing is to move'}",
            "yellow",
            ("to go on: kotoba rebalance --resume",),
        )
    if left:
        seconds = status["seconds_left"]
        time_left = "it is too soon to say how long" if seconds is None else duration(seconds)
        return Notice(f"{still}: {time_left if seconds is None else f'about {time_left}'}", "cyan")
    if status["stranded"]:
        return Notice(
            f"{status['stranded']} partitions are stuck at a server that leaves or is gone",
            "red",
            ("start another server for them to move to; who is gone: kotoba members",),
        )
    return Notice("every replica is where it belongs", "green")


def move_text(move: dict[str, Any]) -> str:
    """Format a move, for example ``node1 to node4: copying, 12.0 MiB``."""
    places = " to ".join(" ".join(nodes) for nodes in (move["sources"], move["targets"]) if nodes)
    return f"{places}: {_step(move)}"


def _step(move: dict[str, Any]) -> str:
    copied = f", {size(move['copied_bytes'])}" if move["copied_bytes"] else ""
    return f"{move['step'].replace('_', ' ')}{copied}"
