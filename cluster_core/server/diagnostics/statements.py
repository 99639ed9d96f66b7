"""Diagnostic rule for missing indexes."""

import shlex
from collections.abc import Iterator
from typing import Final

from cluster_core.common.reports.activity import DATABASE
from cluster_core.server.diagnostics.facts import Facts, Issue
from cluster_core.server.diagnostics.wording import listed

__all__ = ["index_missing"]

_SHARE_MIN: Final = 0.5
_SAVED_MS_MIN: Final = 1_000
"""Less time is no load, whatever its share."""
_NAMED_MAX: Final = 3


def index_missing(facts: Facts) -> Iterator[Issue]:
    """The advice comes from the statements of all clients, which only an admin may see."""
    for database, (advice, total_ms) in facts.advice.items() if facts.shows_users else ():
        saved_ms = sum(each.saved_ms for each in advice)
        if saved_ms < max(_SAVED_MS_MIN, _SHARE_MIN * total_ms):
            continue
        names = [_printable(each.index) for each in advice[:_NAMED_MAX]]
        program = "kotoba" if database == DATABASE else f"kotoba --database {database}"
        command = advice[0].command
        yield Issue(
            code="index_missing",
            severity="notice",
            summary=f"the statements of database {database} spend {saved_ms / total_ms:.0%} of "
            f"their time on scans for lack of an index on {listed(names)}",
            action=f"Create the most useful one; {program} statements lists them all",
            command=f"{program} cypher {shlex.quote(command)}"
            if command.isprintable()
            else f"{program} statements",
            indexes=[each.index for each in advice],
            databases=[] if facts.databases is None else [database],
        )


def _printable(name: str) -> str:
    return "".join(character if character.isprintable() else "?" for character in name)
