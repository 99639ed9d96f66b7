"""Recognizes Neo4j's administration commands, none of which is supported, to say why."""

from __future__ import annotations

from itertools import product
from typing import Final

from cluster_core.cypher.parser.token_stream import TokenStream

__all__ = ["refuse_administration"]

_VERBS: Final = ("CREATE", "CREATE OR REPLACE", "DROP", "SHOW", "ALTER", "RENAME")
_DATABASES: Final = ("DATABASE", "DATABASES", "COMPOSITE DATABASE", "ALIAS", "ALIASES")
_USERS: Final = ("USER", "USERS", "CURRENT USER", "ROLE", "ROLES", "PRIVILEGE", "PRIVILEGES")

_COMMANDS: Final = {
    "a cluster has one graph, and no commands for databases": (
        *product((*_VERBS, "START", "STOP"), _DATABASES),
        *product(("SHOW DEFAULT", "SHOW HOME"), ("DATABASE",)),
    ),
    "there are no users, roles or privileges to manage: access is controlled by API keys": (
        *product((*_VERBS, "SHOW ALL", "SHOW POPULATED", "SHOW SUPPORTED"), _USERS),
        *product(("GRANT", "DENY", "REVOKE")),
    ),
    "servers are managed with the `kotoba` command, not with Cypher": (
        *product((*_VERBS, "ENABLE"), ("SERVER", "SERVERS")),
        *product(("DEALLOCATE", "REALLOCATE", "DRYRUN")),
    ),
}
_BY_KEYS: Final = {
    tuple(" ".join(phrase).split()): message
    for message, phrases in _COMMANDS.items()
    for phrase in phrases
}
_WORDS_MAX: Final = max(map(len, _BY_KEYS))


def refuse_administration(parser: TokenStream) -> None:
    """Raise if such a command comes next. ``CREATE user = (…)`` names a path, and is not one."""
    if parser.sees("SHOW", "USER", "DEFINED"):
        return
    keys = tuple(parser.keys[parser.position : parser.position + _WORDS_MAX + 1])
    for count in range(1, len(keys)):
        if keys[count] != "=" and (message := _BY_KEYS.get(keys[:count])):
            raise parser.unsupported(message)
