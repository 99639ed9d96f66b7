"""Recognizes Neo4j's unsupported administration commands, to say why they are refused."""

from __future__ import annotations

from itertools import product
from typing import Final

from cluster_core.cypher.parser.token_stream import TokenStream

__all__ = ["refuse_administration"]

_VERBS: Final = ("CREATE", "CREATE OR REPLACE", "DROP", "SHOW", "ALTER", "RENAME")
_DATABASES: Final = ("DATABASE", "DATABASES", "COMPOSITE DATABASE", "ALIAS", "ALIASES")
_USERS: Final = ("USER", "USERS", "CURRENT USER", "ROLE", "ROLES", "PRIVILEGE", "PRIVILEGES")
_SHOWN: Final = (("USER", "DEFINED"), ("CURRENT", "USER"), ("DATABASE",), ("DATABASES",))
"""The supported subjects of ``SHOW`` that begin like an unsupported one."""

_COMMANDS: Final = {
    "a cluster has one graph, and no commands that manage databases": (
        *product((*_VERBS, "START", "STOP"), _DATABASES),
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
    if any(parser.sees("SHOW", *words) for words in _SHOWN):
        return
    keys = tuple(parser.keys[parser.position : parser.position + _WORDS_MAX + 1])
    for count in range(1, len(keys)):
        if keys[count] != "=" and (message := _BY_KEYS.get(keys[:count])):
            raise parser.unsupported(message)
