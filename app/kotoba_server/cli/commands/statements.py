"""``kotoba statements``: shows and resets the statement statistics."""

import shlex
import sys
from textwrap import shorten
from typing import Any, Final

from rich.text import Text

from kotoba_server.cli.commands.client import console, print_json
from kotoba_server.cli.commands.transactions import printable
from kotoba_server.cli.commands.views import names, table
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.database import database, program
from kotoba_server.connection.single_request import request

__all__ = ["reset", "show"]

_PATH: Final = "/v1/cypher/statements"
_COLUMNS: Final = {
    "calls": ("calls", ","),
    "total ms": ("total_ms", ",.0f"),
    "p99 ms": ("p99_ms", ",.1f"),
    "wait ms": ("wait_ms", ",.0f"),
    "read": ("rows_read", ","),
    "returned": ("rows_returned", ","),
    "retries": ("retries", ","),
    "errors": ("errors", ","),
}
_STATEMENT_CHARACTERS_MAX: Final = 300


def show(url: str, limit: int, *, as_json: bool) -> None:
    report = request(url, "GET", _PATH, parameters={"limit": str(limit)})
    if as_json:
        print_json(report)
        return
    if report["statements"]:
        _print_statements(report)
    else:
        print(f"no statement that you may see has run in {_database()} since the start or a reset")
    for advice in report["advice"]:
        command = advice["command"]
        print(f"\n{_benefit(advice)}:")
        usable = f"cypher {shlex.quote(command)}" if command.isprintable() else "statements --json"
        print(f"  {program()} {usable}")
    if report["unreachable"]:
        print(f"no response from {names(report['unreachable'])}", file=sys.stderr)


def _benefit(advice: dict[str, Any]) -> str:
    name = printable(advice["index"])
    if calls := advice["merge_calls"]:
        return f"if {name} is unique, a constraint would have sped up MERGE in {calls:,} calls"
    saved = f"{advice['saved_rows']:,} reads and {advice['saved_ms']:,.0f} ms"
    return f"an index on {name} would have saved {saved}"


def _print_statements(report: dict[str, Any]) -> None:
    figures = table("#", *_COLUMNS, right=("#", *_COLUMNS))
    texts = table("#", "statement", right=("#",))
    for rank, row in enumerate(report["statements"], 1):
        figures.add_row(str(rank), *(format(row[key], form) for key, form in _COLUMNS.values()))
        text = shorten(printable(row["statement"]), _STATEMENT_CHARACTERS_MAX, placeholder=" …")
        texts.add_row(str(rank), Text(text))
    console().print(Text(f"statements of {_database()}, by total time"), "", figures, "", texts)
    if more := report["statement_count"] - len(report["statements"]):
        print(f"and {more:,} more; --limit shows them")


def reset(url: str) -> None:
    if unreachable := request(url, "DELETE", _PATH)["unreachable"]:
        raise CommandFailed(f"no response from {names(unreachable)}; the other servers are reset")
    print(f"the statistics of the statements that you may see in {_database()} are reset")


def _database() -> str:
    return f"database {database() or 'neo4j'}"
