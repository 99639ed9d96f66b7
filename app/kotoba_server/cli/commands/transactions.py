"""``kotoba transactions``: lists and terminates running Cypher transactions."""

import sys
from typing import Any, Final
from urllib.parse import quote

from kotoba_server.cli.commands.client import print_json
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.single_request import request

__all__ = ["printable", "show", "terminate"]

_PATH: Final = "/v1/cypher/transactions"
_COUNTERS: Final = ("scanned", "rows", "changes", "committed_batches")


def show(url: str, *, as_json: bool) -> None:
    answer = request(url, "GET", _PATH)
    if as_json:
        print_json(answer)
        return
    outer_ids = {one["id"]: one["outer_id"] for one in answer["transactions"]}
    outermost = [
        _described(one, outer_ids) for one in answer["transactions"] if not one["outer_id"]
    ]
    print("\n\n".join(outermost) or "no transactions are running")
    if answer["unreachable"]:
        print(f"no response from {', '.join(answer['unreachable'])}", file=sys.stderr)


def _described(one: dict[str, Any], outer_ids: dict[str, str | None]) -> str:
    elapsed = f"{one['elapsed_ms'] / 1000:,.1f} s"
    head = [one["id"], one["state"], elapsed, one["server"], one["username"], one["client_address"]]
    head.append(one["isolation"])
    counters = (f"{name.replace('_', ' ')} {one[name]:,}" for name in _COUNTERS if one[name])
    lines = (one["statement"], ", ".join(counters), _locks(one, outer_ids), one["details"])
    return "\n  ".join(["  ".join(filter(None, head)), *map(printable, filter(None, lines))])


def _locks(one: dict[str, Any], outer_ids: dict[str, str | None]) -> str:
    """Batches are not printed, so one that blocks is named by its statement's transaction."""
    parts = []
    if blockers := [outer_ids.get(blocker) or blocker for blocker in one["blocked_by"]]:
        parts.append(f"blocked by {' and '.join(dict.fromkeys(blockers))}")
    if count := one["lock_count"]:
        parts.append(f"locks {count:,}")
    if waited_ms := one["waited_ms"]:
        parts.append(f"waited {waited_ms / 1000:,.1f} s")
    return ", ".join(parts)


def printable(text: str) -> str:
    """Return another client's text as one line without terminal control characters."""
    return "".join(it if it.isprintable() else "?" for it in " ".join(text.split()))


def terminate(url: str, id: str) -> None:
    result = request(url, "DELETE", f"{_PATH}/{quote(id, safe='')}")
    if result["outcome"] != "terminated":
        raise CommandFailed(result["message"])
    print(result["message"])
