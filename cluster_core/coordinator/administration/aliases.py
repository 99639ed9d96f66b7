"""Commands that create, alter and drop aliases, and the rows of ``SHOW ALIASES``."""

from typing import Any, Final

from cluster_core.catalog.credentials import Alias
from cluster_core.catalog.database_table import folded
from cluster_core.coordinator.administration.context import Request, Row
from cluster_core.coordinator.administration.notices import review_switch
from cluster_core.cypher.errors import type_error
from cluster_core.cypher.semantics.property_values import stored
from cluster_core.errors import AlreadyExists, InvalidRequest
from cluster_core.graph.model.blocks import decode_properties, encode_properties

__all__ = ["alter_alias", "create_alias", "drop_alias", "listed_aliases"]

PROPERTIES_BYTES_MAX: Final = 4_096
"""They share the size limit of the accounts."""


async def create_alias(
    request: Request, name: str, or_replace: bool, if_not_exists: bool, target: str, properties: Any
) -> bool:
    aliases = request.catalog.aliases
    alias = Alias(folded(name), _target(target), _encoded(properties))
    (before,) = await aliases.resolve([name], request.deadline)
    try:
        is_changed = await aliases.create(alias, request.deadline, or_replace=or_replace)
    except AlreadyExists:
        if if_not_exists:
            return False
        raise
    await review_switch(request, alias.name, before, alias.target)
    return is_changed


async def alter_alias(request: Request, name: str, if_exists: bool, **given: Any) -> bool:
    aliases, convert = request.catalog.aliases, {"target": _target, "properties": _encoded}
    changes = {field: convert[field](value) for field, value in given.items()}
    (before,) = await aliases.resolve([name], request.deadline)
    is_changed = await aliases.alter(name, changes, request.deadline, if_exists=if_exists)
    await review_switch(request, folded(name), before, aliases.target_of(name))
    return is_changed


async def drop_alias(request: Request, name: str, if_exists: bool) -> bool:
    aliases = request.catalog.aliases
    (before,) = await aliases.resolve([name], request.deadline)
    is_changed = await aliases.alter(name, None, request.deadline, if_exists=if_exists)
    await review_switch(request, folded(name), before, folded(name))
    return is_changed


def _target(name: Any) -> str:
    """No database has 64 characters, so a longer name stays unknown."""
    return folded(name[:64])


def _encoded(properties: Any) -> bytes:
    if type(properties) is not dict:
        raise InvalidRequest("PROPERTIES takes a map")
    values = {key: stored(value) for key, value in properties.items() if value is not None}
    if len(encoded := encode_properties(values)) > PROPERTIES_BYTES_MAX:
        raise InvalidRequest(f"PROPERTIES may take at most {PROPERTIES_BYTES_MAX} bytes")
    return encoded


async def listed_aliases(request: Request, *name: str | None) -> list[Row]:
    if None in name:
        raise type_error("the name of an alias must be a string")
    accounts = (await request.catalog.credentials.read(request.deadline)).accounts
    return [
        {
            "name": alias.name,
            "database": alias.target if request.client.principal.lists(alias.target) else None,
            "location": "local",
            "properties": decode_properties(alias.properties),
        }
        for alias in sorted(accounts.aliases)
        if not name or alias.name == folded(str(name[0]))
    ]
