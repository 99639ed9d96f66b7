"""The process-wide database, which ``--database`` and ``:use`` select, and suggested commands.

A suggested command repeats the options that chose the cluster, the credentials and the database.
Without them it would act on ``neo4j`` of the local cluster.
"""

import re
import shlex
from collections.abc import Mapping
from typing import Final

__all__ = [
    "addressed",
    "cluster_program",
    "database",
    "program",
    "use_database",
    "use_options",
]

_SUGGESTION: Final = re.compile(
    r"\bkotoba(?= (?:(?P<of_database>restore|partitions|indexes|statements)"
    r"|--database|members|issues|status|rebalance|backups?|keys|transactions|cypher"
    r"|standby (?:status|stop(?= --empty|$)))\b)"
)
"""Messages suggest the other forms of ``standby`` for the other cluster."""

_current: list[str | None] = [None]
_options: dict[str, str] = {}


def use_database(name: str | None) -> None:
    """Set the database of all later requests. None means the routes without a prefix."""
    _current[0] = name


def database() -> str | None:
    return _current[0]


def use_options(options: Mapping[str, str]) -> None:
    """Set the options that suggested commands repeat, by flag. None may hold a secret."""
    _options.clear()
    _options.update(options)


def cluster_program(url: str | None = None) -> str:
    """Return the beginning of a suggested command for the same cluster, or its server ``url``."""
    options = _options if url is None else _options | {"--url": url}
    return shlex.join(["kotoba", *(word for option in options.items() for word in option)])


def addressed(advice: str) -> str:
    """Add the options to each command in ``advice``, which may come from a server."""
    return _SUGGESTION.sub(
        lambda found: program() if found["of_database"] else cluster_program(), advice
    )


def program() -> str:
    """Return the beginning of a suggested command, so that it concerns the same database."""
    return cluster_program() + (f" --database {database()}" if database() else "")
