"""Diagnostics view, ``kotoba issues``: the cluster's problems and their remedies."""

from typing import Any, Final

from rich.console import Console, RenderableType

from kotoba_server.cli.commands.views import Notice, page, show
from kotoba_server.connection.single_request import request

__all__ = ["issues"]

_PATH: Final = "/v1/issues"

_STYLES: Final = {"critical": "red", "warning": "yellow", "notice": "cyan"}


def issues(url: str, *, as_json: bool, watch: bool) -> None:
    """Show the issues, most severe first."""

    def view(_: Console) -> RenderableType:
        return page(_notices(request(url, "GET", _PATH)["issues"]))

    show(lambda: request(url, "GET", _PATH), view, as_json=as_json, watch=watch)


def _notices(found: list[dict[str, Any]]) -> list[Notice]:
    return [_notice(one) for one in found] or [Notice("nothing is wrong", "green")]


def _notice(issue: dict[str, Any]) -> Notice:
    severity = issue["severity"]
    return Notice(
        f"{severity}: {issue['summary']}",
        _STYLES.get(severity, ""),
        (f"{issue['action']}:", issue["command"]),
    )
