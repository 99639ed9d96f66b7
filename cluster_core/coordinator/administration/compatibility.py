"""The commands that a compatibility level refuses, and the command that raises the level."""

from typing import Final

from cluster_core.common.versioning import levels
from cluster_core.coordinator.administration.context import Request, Row
from cluster_core.cypher.errors import syntax_error
from cluster_core.errors import InvalidRequest

__all__ = ["edition", "require_level", "set_level"]

_LEVELS: Final = {name: level for level, name in levels.NAMES.items()}
_LASTING: Final = ("CREATE DATABASE", "CREATE USER")
"""These never trust the local level, which a restore may just have lowered."""


async def require_level(command: str, request: Request) -> None:
    """Refuse ``command`` at level 0.3, with the kind of error that programs of that release got."""
    compatibility = request.catalog.compatibility
    if command not in _LASTING and compatibility.level() >= levels.ADMINISTRATION:
        return
    level = await compatibility.read(request.deadline)
    if level < levels.ADMINISTRATION and not await _manages_existing(command, request):
        statement = f"ALTER DBMS SET COMPATIBILITY LEVEL '{levels.NAMES[levels.NEWEST]}'"
        raise syntax_error(
            "UnsupportedFeature",
            f"{command} is not supported at compatibility level {levels.NAMES[level]}, because "
            "programs of that release may rely on its refusal; to allow it, run "
            f'`kotoba cypher "{statement}"`',
            0,
        )


async def _manages_existing(command: str, request: Request) -> bool:
    """An operator can add databases and users without Cypher, and must be able to manage them."""
    catalog = request.catalog
    match command:
        case "ALTER DBMS":
            return True
        case "CREATE DATABASE":
            return False
        case "ALTER DATABASE" | "DROP DATABASE" | "CREATE ALIAS" | "ALTER ALIAS" | "DROP ALIAS":
            return len(catalog.databases.list(with_dropping=True)) > 1
        case _:
            return bool((await catalog.credentials.read(request.deadline)).accounts.users)


async def set_level(request: Request, level: str) -> bool:
    if level not in _LEVELS:
        raise InvalidRequest(f"the levels are {', '.join(map(repr, _LEVELS))}")
    return await request.catalog.compatibility.raise_to(_LEVELS[level], request.deadline)


async def edition(request: Request) -> list[Row]:
    return [{"edition": await request.catalog.compatibility.edition(request.deadline)}]
