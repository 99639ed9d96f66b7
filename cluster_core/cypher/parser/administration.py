"""Parser of administration commands: users, roles, privileges, databases and aliases.

A command becomes its name and a map of arguments, which are constants and parameters. A ``SHOW``
becomes the subject and the arguments of a listing (``procedures/administration.py``).
"""

from collections.abc import Callable
from functools import partial
from itertools import product
from typing import Final, TypeAlias

from cluster_core.cypher.errors import UnsupportedCommand
from cluster_core.cypher.parser.clauses import Administration
from cluster_core.cypher.parser.command_names import (
    database_name,
    name_list,
    parameter,
    simple_name,
)
from cluster_core.cypher.parser.expression_parser import ExpressionParser
from cluster_core.cypher.parser.expressions import Constant, Expression, MapOf
from cluster_core.cypher.parser.lexer import END, NUMBER, PARAMETER, STRING
from cluster_core.cypher.parser.privileges import NOT_IMMUTABLE, privilege
from cluster_core.cypher.parser.token_stream import TokenStream
from cluster_core.cypher.parser.unsupported import NO_DEFAULT_LANGUAGE

__all__ = ["administration_command", "shown_administration"]

_Arguments: TypeAlias = dict[str, Expression]
_Shown: TypeAlias = tuple[str, list[Expression]]


def administration_command(parser: ExpressionParser) -> Administration | None:
    """Parse such a command, or return None without consuming a token.

    ``CREATE user = (…)`` names a path, and is not one. ``ROLE MANAGEMENT`` is a privilege.
    """
    start = parser.token.start
    keys = tuple(parser.keys[parser.position : parser.position + _WORDS_MAX + 1])
    for count in reversed(range(1, len(keys))):
        words = keys[:count]
        if keys[count] == "=" or keys[count - 1 : count + 2] == ("ROLE", "MANAGEMENT", "ON"):
            continue
        if words in _REFUSED:
            raise _unsupported(parser, _REFUSED[words])
        if words in _COMMANDS:
            name, read = _COMMANDS[words]
            parser.expect(*words)
            return parser.placed(Administration(name, read(parser)), start)
    return None


def _unsupported(parser: TokenStream, message: str) -> UnsupportedCommand:
    return UnsupportedCommand(message, parser.token.start)


# Names.


def _accept_noun(parser: TokenStream, singular: str) -> bool:
    return parser.accept(singular) or parser.accept(f"{singular}S")


def _created(parser: TokenStream, name: Expression, *, replace: bool) -> _Arguments:
    if replace and parser.sees("IF", "NOT", "EXISTS"):
        raise parser.refusal("a command cannot have both `OR REPLACE` and `IF NOT EXISTS`")
    if_not_exists = parser.accept("IF", "NOT", "EXISTS")
    return {"name": name, "or_replace": Constant(replace), "if_not_exists": Constant(if_not_exists)}


def _existing(
    parser: TokenStream, read: Callable[[TokenStream], Expression] = simple_name
) -> _Arguments:
    return {"name": read(parser), "if_exists": Constant(parser.accept("IF", "EXISTS"))}


def _renamed(parser: TokenStream) -> _Arguments:
    arguments = _existing(parser)
    parser.expect("TO")
    return arguments | {"new_name": simple_name(parser)}


# Users and roles.

_ONLY_PASSWORDS: Final = (
    "a user authenticates only by a password that SET PASSWORD gives as plaintext"
)


def _password(parser: TokenStream) -> Expression:
    if parser.key == PARAMETER:
        return parameter(parser)
    if parser.key != STRING:
        raise parser.unexpected("a password as a string or a parameter")
    return Constant(parser.take().text)


def _change_required(parser: TokenStream) -> _Arguments:
    is_required = not parser.accept("NOT")
    parser.expect("REQUIRED")
    return {"must_change_password": Constant(is_required)}


def _user_setting(parser: TokenStream) -> _Arguments:
    """Parse what follows ``SET``."""
    if parser.key in ("ENCRYPTED", "AUTH"):
        raise _unsupported(parser, _ONLY_PASSWORDS)
    if parser.accept("PASSWORD", "CHANGE"):
        return _change_required(parser)
    if parser.accept("PASSWORD") or parser.accept("PLAINTEXT", "PASSWORD"):
        password = _password(parser)
        return {"password": password} | (
            _change_required(parser) if parser.accept("CHANGE") else {}
        )
    if parser.accept("HOME", "DATABASE"):
        return {"home": database_name(parser)}
    if not parser.accept("STATUS"):
        raise parser.unexpected("`PASSWORD`, `STATUS` or `HOME DATABASE`")
    if parser.key not in ("ACTIVE", "SUSPENDED"):
        raise parser.unexpected("`ACTIVE` or `SUSPENDED`")
    return {"is_suspended": Constant(parser.take().key == "SUSPENDED")}


def _user_settings(parser: TokenStream) -> _Arguments:
    settings: _Arguments = {}
    while parser.accept("SET"):
        setting = _user_setting(parser)
        if not settings.keys().isdisjoint(setting):
            raise parser.refusal("a command can set each attribute of a user only once")
        settings |= setting
    return settings


def _create_user(parser: TokenStream, *, replace: bool = False) -> _Arguments:
    parser.is_secret = True
    arguments = _created(parser, simple_name(parser), replace=replace) | _user_settings(parser)
    if "password" not in arguments:
        raise parser.unexpected("`SET PASSWORD`")
    return arguments


def _alter_user(parser: TokenStream) -> _Arguments:
    parser.is_secret = True
    arguments = _existing(parser)
    if parser.sees("REMOVE", "AUTH") or parser.sees("REMOVE", "ALL"):
        raise _unsupported(parser, _ONLY_PASSWORDS)
    removes_home = parser.accept("REMOVE", "HOME", "DATABASE")
    if not removes_home and parser.key != "SET":
        raise parser.unexpected("`SET` or `REMOVE HOME DATABASE`")
    return arguments | {"removes_home": Constant(removes_home)} | _user_settings(parser)


def _alter_current_user(parser: TokenStream) -> _Arguments:
    parser.is_secret = True
    parser.expect("SET", "PASSWORD", "FROM")
    old_password = _password(parser)
    parser.expect("TO")
    return {"old": old_password, "new": _password(parser)}


def _create_role(parser: TokenStream, *, replace: bool = False) -> _Arguments:
    arguments = _created(parser, simple_name(parser), replace=replace)
    return arguments | (
        {"copy_of": simple_name(parser)} if parser.accept("AS", "COPY", "OF") else {}
    )


def _assignment(parser: TokenStream, preposition: str) -> _Arguments:
    roles = name_list(parser)
    parser.expect(preposition)
    return {"roles": roles, "users": name_list(parser)}


# Databases.

_NOT_ALTERED: Final = (
    "a database can be created and dropped, but not altered, renamed, stopped or started"
)


def _waiting(parser: TokenStream) -> _Arguments:
    """A command always waits, for at most its timeout. ``WAIT`` adds a result."""
    if parser.accept("NOWAIT") or not parser.accept("WAIT"):
        return {}
    if parser.accept(NUMBER) and not parser.accept("SEC"):
        _accept_noun(parser, "SECOND")
    return {"waits": Constant(True)}


def _create_database(parser: ExpressionParser, *, replace: bool = False) -> _Arguments:
    arguments = _created(parser, database_name(parser), replace=replace)
    if parser.key == "TOPOLOGY":
        raise _unsupported(parser, "every database has the cluster's replication factor")
    return arguments | {"options": _map_after(parser, "OPTIONS")} | _waiting(parser)


def _map_after(parser: ExpressionParser, keyword: str) -> Expression:
    if not parser.accept(keyword):
        return MapOf([], [])
    if parser.key not in ("{", PARAMETER):
        raise parser.unexpected("a map or a parameter")
    return parser.postfixed()


def _alter_database(parser: TokenStream) -> _Arguments:
    arguments = _existing(parser, database_name)
    if parser.accept("SET", "DEFAULT", "LANGUAGE"):
        raise _unsupported(parser, NO_DEFAULT_LANGUAGE)
    if not parser.accept("SET", "OPTION", "TXLOGENRICHMENT"):
        raise _unsupported(parser, _NOT_ALTERED)
    return arguments | {"capture_mode": _string(parser)} | _waiting(parser)


def _string(parser: TokenStream) -> Expression:
    if parser.key not in (STRING, PARAMETER):
        raise parser.unexpected("a string or a parameter")
    return parameter(parser) if parser.key == PARAMETER else Constant(parser.take().text)


def _drop_database(parser: TokenStream) -> _Arguments:
    arguments = _existing(parser, database_name)
    parser.accept("RESTRICT")
    cascades = parser.accept("CASCADE", "ALIAS") | parser.accept("CASCADE", "ALIASES")
    arguments["drops_aliases"] = Constant(cascades)
    if parser.key == "DUMP":
        raise _unsupported(parser, "DUMP DATA is not supported: take a backup before the drop")
    parser.accept("DESTROY", "DATA")
    return arguments | _waiting(parser)


# Aliases.


def _create_alias(parser: ExpressionParser, *, replace: bool = False) -> _Arguments:
    arguments = _created(parser, database_name(parser), replace=replace)
    parser.expect("FOR", "DATABASE")
    arguments["target"] = database_name(parser)
    _refuse_remote(parser)
    return arguments | {"properties": _map_after(parser, "PROPERTIES")}


def _alter_alias(parser: ExpressionParser) -> _Arguments:
    arguments = _existing(parser, database_name)
    parser.expect("SET", "DATABASE")
    changes: _Arguments = {}
    while parser.key in ("TARGET", "PROPERTIES") and parser.key.lower() not in changes:
        if parser.accept("TARGET"):
            changes["target"] = database_name(parser)
        else:
            changes["properties"] = _map_after(parser, "PROPERTIES")
    _refuse_remote(parser)
    if not changes:
        raise parser.unexpected("`TARGET` or `PROPERTIES`")
    return arguments | changes


def _refuse_remote(parser: TokenStream) -> None:
    if parser.key in ("AT", "USER", "PASSWORD", "DRIVER"):
        raise _unsupported(parser, "there are no remote aliases: the target is in this cluster")


def _drop_alias(parser: TokenStream) -> _Arguments:
    arguments = _existing(parser, database_name)
    parser.expect("FOR", "DATABASE")
    return arguments


# The tables of commands.

_Reader: TypeAlias = Callable[[ExpressionParser], _Arguments]

_GRAMMAR: Final[dict[str, dict[str, _Reader]]] = {
    "CREATE USER": {
        "CREATE USER": _create_user,
        "CREATE OR REPLACE USER": partial(_create_user, replace=True),
    },
    "ALTER USER": {"ALTER USER": _alter_user},
    "ALTER CURRENT USER": {"ALTER CURRENT USER": _alter_current_user},
    "RENAME USER": {"RENAME USER": _renamed},
    "DROP USER": {"DROP USER": _existing},
    "CREATE ROLE": {
        "CREATE ROLE": _create_role,
        "CREATE OR REPLACE ROLE": partial(_create_role, replace=True),
    },
    "RENAME ROLE": {"RENAME ROLE": _renamed},
    "DROP ROLE": {"DROP ROLE": _existing},
    "GRANT ROLE": dict.fromkeys(
        ("GRANT ROLE", "GRANT ROLES"), partial(_assignment, preposition="TO")
    ),
    "REVOKE ROLE": dict.fromkeys(
        ("REVOKE ROLE", "REVOKE ROLES"), partial(_assignment, preposition="FROM")
    ),
    "GRANT PRIVILEGE": {"GRANT": partial(privilege, preposition="TO", verbs=["GRANT"])},
    "DENY PRIVILEGE": {"DENY": partial(privilege, preposition="TO", verbs=["DENY"])},
    "REVOKE PRIVILEGE": {
        "REVOKE": partial(privilege, preposition="FROM", verbs=["GRANT", "DENY"]),
        "REVOKE GRANT": partial(privilege, preposition="FROM", verbs=["GRANT"]),
        "REVOKE DENY": partial(privilege, preposition="FROM", verbs=["DENY"]),
    },
    "CREATE DATABASE": {
        "CREATE DATABASE": _create_database,
        "CREATE OR REPLACE DATABASE": partial(_create_database, replace=True),
    },
    "ALTER DATABASE": {"ALTER DATABASE": _alter_database},
    "DROP DATABASE": {"DROP DATABASE": _drop_database},
    "CREATE ALIAS": {
        "CREATE ALIAS": _create_alias,
        "CREATE OR REPLACE ALIAS": partial(_create_alias, replace=True),
    },
    "ALTER ALIAS": {"ALTER ALIAS": _alter_alias},
    "DROP ALIAS": {"DROP ALIAS": _drop_alias},
}
"""For each command: the words that can begin it, and the parser of the rest."""

_VERBS: Final = ("CREATE", "CREATE OR REPLACE", "DROP", "ALTER", "RENAME")
_REFUSALS: Final = {
    _NOT_ALTERED: (*product(("RENAME", "START", "STOP"), ("DATABASE",)),),
    "there are no composite databases": (*product(_VERBS, ("COMPOSITE DATABASE",)),),
    NOT_IMMUTABLE: (
        *product(("GRANT", "DENY", "REVOKE", "CREATE", "CREATE OR REPLACE"), ("IMMUTABLE",)),
    ),
    "SHOW SUPPORTED PRIVILEGES is not supported: the manual lists them": (
        *product(("SHOW SUPPORTED",), ("PRIVILEGE", "PRIVILEGES")),
    ),
    "servers are managed with the `kotoba` command, not with Cypher": (
        *product((*_VERBS, "SHOW", "ENABLE"), ("SERVER", "SERVERS")),
        *product(("DEALLOCATE", "REALLOCATE", "DRYRUN")),
    ),
}
_COMMANDS: Final = {
    tuple(words.split()): (name, read)
    for name, forms in _GRAMMAR.items()
    for words, read in forms.items()
}
_REFUSED: Final = {
    tuple(" ".join(phrase).split()): message
    for message, phrases in _REFUSALS.items()
    for phrase in phrases
}
_WORDS_MAX: Final = max(map(len, [*_COMMANDS, *_REFUSED]))


# Listings.

_AFTER_NAME: Final = (",", "PRIVILEGE", "PRIVILEGES")


def shown_administration(parser: TokenStream) -> _Shown | None:
    """Parse what follows ``SHOW``, or return None without consuming a token."""
    start = parser.position
    if parser.accept("CURRENT", "USER"):
        return "current user", []
    if parser.accept("DEFAULT", "DATABASE"):
        return "default database", []
    if parser.accept("HOME", "DATABASE"):
        return "home database", []
    if _accept_noun(parser, "DATABASE"):
        has_name = parser.key not in (END, ";", "YIELD", "WHERE")
        return "databases", [database_name(parser)] if has_name else []
    if parser.accept("ALIAS") or parser.accept("ALIASES"):
        return _shown_aliases(parser)
    if _accept_noun(parser, "USER"):
        return _shown_users(parser)
    is_populated = parser.accept("POPULATED")
    is_all = not is_populated and parser.accept("ALL")
    if _accept_noun(parser, "ROLE"):
        if not (is_populated or is_all) and parser.keys[parser.position + 1] in _AFTER_NAME:
            return _shown_privileges(parser, "role", [name_list(parser)])
        has_members = parser.accept("WITH", "USERS") or parser.accept("WITH", "USER")
        return "roles with users" if has_members else "roles", [Constant(is_populated)]
    if not is_populated and parser.key in ("PRIVILEGE", "PRIVILEGES"):
        return _shown_privileges(parser, "role", [])
    parser.position = start
    return None


def _shown_aliases(parser: TokenStream) -> _Shown:
    names = [] if parser.key in ("FOR", END, ";") else [database_name(parser)]
    if not (parser.accept("FOR") and _accept_noun(parser, "DATABASE")):
        raise parser.unexpected("`FOR DATABASES`")
    return "aliases", names


def _shown_users(parser: TokenStream) -> _Shown:
    if parser.accept("WITH", "AUTH"):
        return "users with auth", []
    if parser.keys[parser.position + 1] in _AFTER_NAME:
        return _shown_privileges(parser, "user", [name_list(parser)])
    return _shown_privileges(parser, "user", []) if parser.key in _AFTER_NAME else ("users", [])


def _shown_privileges(parser: TokenStream, holder: str, names: list[Expression]) -> _Shown:
    if not _accept_noun(parser, "PRIVILEGE"):
        raise parser.unexpected("`PRIVILEGES`")
    if not parser.accept("AS"):
        return f"{holder} privileges", names
    verb = "REVOKE" if parser.accept("REVOKE") else "GRANT"
    if not _accept_noun(parser, "COMMAND"):
        raise parser.unexpected("`COMMANDS`")
    return f"{holder} privileges as commands", [Constant(verb), *names]
