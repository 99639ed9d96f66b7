"""API key commands, ``kotoba keys``: create, list and revoke."""

import re
import sys
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Final
from urllib.parse import quote

from rich.table import Table

from kotoba_server.cli.commands.client import console, print_json
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.credentials import credentials
from kotoba_server.connection.database import cluster_program
from kotoba_server.connection.single_request import request

__all__ = ["create", "revoke", "show"]

_UNITS: Final = {"m": "minutes", "h": "hours", "d": "days"}


def create(
    url: str, name: str, role: str, expires: str | None, databases: Sequence[str] = ()
) -> None:
    """Create a key. Only the key goes to stdout; the explanation goes to stderr."""
    expires_at = None if expires is None else _time_of(expires)
    body: dict[str, object] = {"name": name, "role": role, "expires_at": expires_at}
    if databases:
        body["databases"] = databases
    made = request(url, "POST", "/v1/keys", body=body)
    print(made["key"])
    until = f", until {made['expires_at']}" if made["expires_at"] else ""
    limit = f" for {', '.join(databases)}" if databases else ""
    print(
        f"{role} key {made['id']} of {name}{limit}{until}; it is not shown again", file=sys.stderr
    )
    if not credentials():
        print(
            "from now on every client needs a key: set KOTOBA_API_KEY to this one", file=sys.stderr
        )


def show(url: str, *, as_json: bool) -> None:
    """List the keys that are not revoked."""
    answer = request(url, "GET", "/v1/keys")
    if as_json:
        print_json(answer)
        return
    if not answer["keys"]:
        console().print(
            f"there are no keys{'' if credentials() else ': every client may do everything'}; "
            f"the first is made with\n  {cluster_program()} keys create NAME --role admin"
        )
        return
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    has_limits = any(key["databases"] for key in answer["keys"])
    for column in ("id", "name", "role", "created", "expires", *["databases"] * has_limits):
        table.add_column(column)
    for key in answer["keys"]:
        expires = key["expires_at"] or "never"
        limits = [", ".join(key["databases"] or "*")] * has_limits
        table.add_row(key["id"], key["name"], key["role"], key["created_at"], expires, *limits)
    console().print(table)


def revoke(url: str, id: str) -> None:
    """Revoke a key, and return once that is committed."""
    key = request(url, "DELETE", f"/v1/keys/{quote(id, safe='')}")
    console().print(f"{key['role']} key {key['id']} of {key['name']} is revoked")


def _time_of(text: str) -> str:
    """Convert a duration such as ``90d`` to a time from now; pass a timestamp through."""
    span = re.fullmatch(r"([1-9][0-9]{0,4})([mhd])", text)
    if span is None:
        if "T" not in text:
            why = "must be like 90d, 12h, 30m or 2030-01-31T12:00:00Z"
            raise CommandFailed(f"--expires: {why}, not {text!r}", exit_code=2)
        return text
    until = datetime.now(UTC) + timedelta(**{_UNITS[span[2]]: int(span[1])})
    return until.isoformat(timespec="seconds").replace("+00:00", "Z")
