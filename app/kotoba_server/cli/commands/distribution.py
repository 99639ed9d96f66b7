"""Replica distribution view, ``kotoba distribution``."""

from typing import Any, Final

from rich.console import Console, RenderableType

from kotoba_server.cli.commands.views import Notice, page, show, table
from kotoba_server.connection.single_request import request

__all__ = ["distribution"]

_PATH: Final = "/v1/distribution"

_COUNTS: Final = ("virtual nodes", "replicas", "leads")


def distribution(url: str, *, as_json: bool, watch: bool) -> None:
    """Show each server's replicas and leaderships, and their variance."""

    def view(_: Console) -> RenderableType:
        return _page(request(url, "GET", _PATH))

    show(lambda: request(url, "GET", _PATH), view, as_json=as_json, watch=watch)


def _page(answer: dict[str, Any]) -> RenderableType:
    made = table("server", *_COUNTS, right=_COUNTS)
    for node in answer["nodes"]:
        counts = (node["virtual_nodes"], node["replicas"], node["leads"])
        made.add_row(node["node_id"], *map(str, counts))
    variances = f"{answer['variance']:.1f} of replicas, {answer['leads_variance']:.1f} of leaders"
    return page([Notice(f"variance: {variances}; 0 is even")], made)
