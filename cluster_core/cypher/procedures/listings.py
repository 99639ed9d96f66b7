"""``SHOW PROCEDURES``, ``SHOW FUNCTIONS`` and ``SHOW SETTINGS``, with Neo4j's columns."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from cluster_core.common.reports.deployment import Setting
from cluster_core.common.security.actions import SCHEMA_CHANGES
from cluster_core.common.security.principals import Principal
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import Signature
from cluster_core.cypher.functions.descriptions import described
from cluster_core.cypher.functions.special_forms import SPECIAL_FORMS
from cluster_core.cypher.procedures.arguments import strings
from cluster_core.cypher.procedures.registry import (
    ALL_AGGREGATES,
    PROCEDURES,
    all_functions,
    is_user_defined,
)
from cluster_core.cypher.procedures.signatures import (
    Procedure,
    Records,
    defaults_by_name,
    function_signature,
    type_text,
)
from cluster_core.cypher.store import Services
from cluster_core.cypher.values import Datum, Kind

__all__ = ["SHOWN"]

_S, _B, _L = Kind.STRING, Kind.BOOLEAN, Kind.LIST
_EXECUTION: Final = {
    "rolesExecution": _L,
    "rolesBoostedExecution": _L,
    "isDeprecated": _B,
    "deprecatedBy": _S,
}
_PROCEDURE: Final = {
    "name": _S,
    "description": _S,
    "mode": _S,
    "worksOnSystem": _B,
    "signature": _S,
    "argumentDescription": _L,
    "returnDescription": _L,
    "admin": _B,
    **_EXECUTION,
    "option": Kind.MAP,
}
_FUNCTION: Final = {
    "name": _S,
    "category": _S,
    "description": _S,
    "signature": _S,
    "isBuiltIn": _B,
    "argumentDescription": _L,
    "returnDescription": _S,
    "aggregating": _B,
    **_EXECUTION,
}
_SETTING: Final = {
    "name": _S,
    "value": _S,
    "isDynamic": _B,
    "defaultValue": _S,
    "description": _S,
    "startupValue": _S,
    "isExplicitlySet": _B,
    "validValues": _S,
    "isDeprecated": _B,
}


def _fields(kinds: Mapping[str, Kind], default_texts: Sequence[str] = ()) -> list[dict[str, Datum]]:
    defaults = defaults_by_name(kinds, default_texts)
    return [
        {"name": name, "type": type_text(kind), "description": "", "isDeprecated": False}
        | ({"default": defaults[name]} if name in defaults else {})
        for name, kind in kinds.items()
    ]


class _Executors:
    """Roles, users or API keys, and the procedures and functions that they may call."""

    def __init__(self, principals: list[Principal], database: str) -> None:
        self._principals, self._database = principals, database
        self._order = dict.fromkeys(principal.name for principal in principals)
        self._holders: dict[frozenset[str], list[Principal]] = {}

    @classmethod
    async def of(cls, store: Services, *user: str | None) -> _Executors:
        """Return the roles that the client may know, or ``user``. None is the client itself."""
        principals = [row["principal"] for row in await store.listing("executors", user)]
        return cls(principals or [Principal("", "")], store.deployment().database)

    def of_procedure(self, procedure: Procedure) -> list[str]:
        return self._names(procedure.privileges, "execute_procedure", procedure.name)

    def of_function(self, function: Signature, *needed: str) -> list[str]:
        action = None if _is_built_in(function) else "execute_function"
        return self._names(needed, action, function.name)

    def _names(self, needed: Collection[str], action: str | None, name: str) -> list[str]:
        if (holders := self._holders.get(frozenset(needed))) is None:
            holders = self._holders[frozenset(needed)] = [
                principal
                for principal in self._principals
                if all(principal.may(privilege, self._database) for privilege in needed)
            ]
        allowed = {holder.name for holder in holders if not action or holder.may_call(action, name)}
        return [*filter(allowed.__contains__, self._order)]


def _mode(procedure: Procedure) -> str:
    if procedure.writes:
        return "SCHEMA" if procedure.privilege in SCHEMA_CHANGES else "WRITE"
    return "DBMS" if procedure.name.startswith("dbms.") else "READ"


def _procedure(it: Procedure, roles: list[str]) -> list[Datum]:
    return [
        *(it.name, it.description, _mode(it), "access" not in it.privileges, it.signature),
        *(_fields(it.takes, it.default_texts), _fields(it.gives), it.admin),
        *(roles, [], False, None, {"deprecated": False}),
    ]


async def _procedures(store: Services, *user: str | None) -> Records:
    """With ``user``, list only those that the user or the API keys of this name may call."""
    procedures = [procedure for _, procedure in sorted(PROCEDURES.items())]
    if user:
        procedures = [*filter((await _Executors.of(store, *user)).of_procedure, procedures)]
    roles = await _Executors.of(store)
    return (_procedure(procedure, roles.of_procedure(procedure)) for procedure in procedures)


def _function(it: Signature, roles: list[str]) -> list[Datum]:
    return [
        *(it.name, *described(it), function_signature(it), _is_built_in(it)),
        *(
            _fields(it.arguments, it.default_texts),
            type_text(it.gives),
            it.name.lower() in ALL_AGGREGATES,
        ),
        *(roles, [], False, None),
    ]


def _is_built_in(function: Signature) -> bool:
    return not is_user_defined(function.name.lower())


def _overloads(function: Signature) -> Iterator[Signature]:
    """Yield a signature for each arity, unless defaults express them all."""
    if not function.default_texts:
        for count in range(len(function.takes) - function.optional, len(function.takes)):
            names = function.argument_names[:count]
            yield replace(function, takes=function.takes[:count], argument_names=names)
    yield function


async def _functions(store: Services, is_built_in: bool | None, *user: str | None) -> Records:
    overloads = {
        (it.name.lower(), len(it.takes)): it
        for function in (*all_functions(), *SPECIAL_FORMS)
        for it in _overloads(function)
    }
    functions = [
        function
        for _, function in sorted(overloads.items())
        if is_built_in in (None, _is_built_in(function))
    ]
    if user:
        with suppress(CypherError):  # a client that may not ask about that user gets them all
            functions = [*filter((await _Executors.of(store, *user)).of_function, functions)]
    roles = await _Executors.of(store)
    return (_function(function, roles.of_function(function, "access")) for function in functions)


def _setting(it: Setting) -> list[Datum]:
    brief = it.name, it.value, False, it.default, it.description
    return [*brief, it.value, it.is_explicit, it.valid_values, False]


async def _settings(store: Services, *given: Datum) -> Records:
    """As in Neo4j, a client without the privilege gets no rows."""
    settings = {it.name: it for it in store.deployment().settings()}
    names = set(settings if store.client().is_admin else ())
    for wanted in given:
        names.intersection_update(strings(wanted if type(wanted) is list else [wanted], "names"))
    return [_setting(settings[name]) for name in sorted(names)]


SHOWN: Final = {
    "procedures": Procedure(
        "SHOW PROCEDURES",
        {"user": _S},
        _PROCEDURE,
        _procedures,
        optional=1,
        privilege=None,
        brief=[*_PROCEDURE][:4],
    ),
    "functions": Procedure(
        "SHOW FUNCTIONS",
        {"isBuiltIn": _B, "user": _S},
        _FUNCTION,
        _functions,
        optional=1,
        privilege=None,
        brief=[*_FUNCTION][:3],
    ),
    "settings": Procedure(
        "SHOW SETTINGS",
        {"names": _S | _L},
        _SETTING,
        _settings,
        optional=1,
        privilege=None,
        brief=[*_SETTING][:5],
    ),
}
