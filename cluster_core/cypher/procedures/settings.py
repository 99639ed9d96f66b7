"""Procedures that list and validate the settings of a server."""

from typing import Final

from cluster_core.common.security.principals import UNRESTRICTED
from cluster_core.cypher.procedures.arguments import present
from cluster_core.cypher.procedures.signatures import Procedure, Records
from cluster_core.cypher.store import Services
from cluster_core.cypher.values import Kind

__all__ = ["TABLE"]

_TEXT: Final = Kind.STRING
_SETTING: Final = {
    **dict.fromkeys(("name", "description", "value"), _TEXT),
    "dynamic": Kind.BOOLEAN,
    **dict.fromkeys(("defaultValue", "startupValue"), _TEXT),
    "explicitlySet": Kind.BOOLEAN,
    "validValues": _TEXT,
}


async def _list_settings(store: Services, part: str | None) -> Records:
    wanted = present(part, "searchString").lower()
    return sorted(
        [name, description, value, False, default, value, is_explicit, valid_values]
        for name, value, default, description, is_explicit, valid_values, _ in (
            store.deployment().settings()
        )
        if wanted in name
    )


async def _client_settings(store: Services) -> Records:
    """Return those settings of Neo4j Browser for which its own default would be wrong."""
    has_login = "false" if store.client().principal is UNRESTRICTED else "true"
    return [
        [name, description, value, False, value, value, False, "a boolean"]
        for name, description, value in (
            ("client.allow_telemetry", "Clients may send usage data to their maker.", "false"),
            ("dbms.security.auth_enabled", "Clients need a password or an API key.", has_login),
        )
    ]


async def _check_setting(store: Services, name: str | None, value: str | None) -> Records:
    for setting in store.deployment().settings():
        if setting.name == name:
            problem = setting.problem_of(present(value, "value"))
            return [[problem is None, problem or "requires restart"]]
    return [[False, "there is no such setting: SHOW SETTINGS lists them"]]


TABLE: Final = (
    Procedure(
        "dbms.listConfig",
        {"searchString": _TEXT},
        _SETTING,
        _list_settings,
        "Lists the settings of this server whose names contain a string.",
        optional=1,
        defaults=[""],
        privilege=None,
        admin=True,
    ),
    Procedure(
        "dbms.clientConfig",
        {},
        _SETTING,
        _client_settings,
        "Lists the settings that Neo4j Browser reads.",
        privilege=None,
    ),
    Procedure(
        "dbms.checkConfigValue",
        {"setting": _TEXT, "value": _TEXT},
        {"valid": Kind.BOOLEAN, "message": _TEXT},
        _check_setting,
        "Tests whether this server would accept a value for a setting.",
        privilege=None,
        admin=True,
    ),
)
