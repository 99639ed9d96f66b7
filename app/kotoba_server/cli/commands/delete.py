"""Bulk deletion, ``kotoba delete``: deletes in steps, at any server that responds."""

import asyncio
import sys
import time
from typing import Any, Final, Literal

from kotoba_server.cli.commands.client import console, print_json
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api, ApiResponse, GaveUp
from kotoba_server.connection.database import database
from kotoba_server.connection.single_request import follow_alias, request
from kotoba_server.importer.progress import duration_text, metered

__all__ = ["confirm", "delete_all"]

Kind = Literal["nodes", "edges"]

_INTERRUPTED: Final = 130
_COUNT_MS: Final = 60_000
_STEP_MS: Final = 20_000
"""Timeout of one step, a thousand nodes with their edges. A slower step reports partial
progress.
"""
_PATIENCE_S: Final = 300.0


def delete_all(url: str, kind: Kind, label: str | None, *, yes: bool, as_json: bool) -> None:
    """After confirmation, delete all nodes or edges, or those with ``label``."""
    follow_alias(url)  # a switch must not turn the deletion to another database
    count = _count(url, kind, label)
    which = kind if label is None else f"{kind} with the label {label}"
    which += f" in {database()}" if database() else ""
    if count and not yes:
        with_edges = ", with all their edges" if kind == "nodes" else ""
        confirm(f"{count:,} {which} are to be deleted{with_edges}.", as_json=as_json)
    try:
        summary = asyncio.run(_delete(url, kind, label, count, quiet=as_json))
    except KeyboardInterrupt:
        raise CommandFailed(
            "interrupted; the same command deletes the rest", exit_code=_INTERRUPTED
        ) from None
    except GaveUp as error:
        raise CommandFailed(f"{error}; the same command deletes the rest") from None
    if as_json:
        print_json(summary)
        return
    with_edges = f" and {summary['edges']:,} edges" if kind == "nodes" else ""
    took = duration_text(summary["seconds"])
    console().print(f"deleted {summary[kind]:,} {which}{with_edges} in {took}")
    if (uncounted := count - summary[kind]) > 0:
        why = "a request whose response was lost, or another client, has deleted or changed them"
        print(f"{uncounted:,} more are gone: {why}", file=sys.stderr)


def _count(url: str, kind: Kind, label: str | None) -> int:
    query: dict[str, Any] = {"kind": "count", "of": kind}
    if label is not None:
        query |= {"labels": [label]} if kind == "nodes" else {"label": label}
    answer = request(url, "POST", "/v1/query", body={"query": query, "timeout_ms": _COUNT_MS})
    count: int = answer["rows"][0]["count"]
    return count


def confirm(question: str, *, as_json: bool = False) -> None:
    """Ask for confirmation. Raises CommandFailed unless the user types yes."""
    if as_json or not sys.stdin.isatty():
        raise CommandFailed(f"{question} Add --yes to go on", exit_code=2)
    if console().input(f"{question}\ntype yes to go on: ").strip() != "yes":
        raise CommandFailed("nothing was deleted")


async def _delete(
    url: str, kind: Kind, label: str | None, count: int, *, quiet: bool
) -> dict[str, Any]:
    began = time.monotonic()
    done = {"nodes": 0, "edges": 0}
    given = {"all": "true"} if label is None else {"label": label}
    given["timeout_ms"] = str(_STEP_MS)
    with metered(quiet=quiet) as meter:
        meter.begin("deleting", float(count), unit="entities")
        async with Api(url, patience_s=_PATIENCE_S, waiting=meter.waiting) as api:
            while count:  # a count of 0 was never confirmed, so newer entities stay
                answer = await api.request(
                    "DELETE", f"/v1/{kind}", parameters=given, accept=(409,), unsettled=_lost
                )
                step = answer.json()
                done = {name: count + step[name] for name, count in done.items()}
                meter.advance(float(done[kind]), step["nodes"] + step["edges"])
                if step["cursor"] is None:
                    break
                given["cursor"] = step["cursor"]
    return {**done, "seconds": round(time.monotonic() - began, 3)}


def _lost(answer: ApiResponse) -> str | None:
    """Return a reason to retry if other writers held everything that the step tried to delete."""
    return "conflict with other writers" if answer.status == 409 else None
