"""The process-wide database, which ``--database`` and ``:use`` select."""

from __future__ import annotations

from typing import NamedTuple

__all__ = ["database", "is_database_optional", "program", "use_database"]


class _Choice(NamedTuple):
    name: str | None
    is_optional: bool


_current = [_Choice(None, is_optional=False)]


def use_database(name: str | None, *, is_optional: bool = False) -> None:
    """Set the database of all later requests. None means the routes without a prefix."""
    _current[0] = _Choice(name, is_optional)


def database() -> str | None:
    return _current[0].name


def is_database_optional() -> bool:
    """True for ``kotoba import --database``, neo4j-admin's option, which used to be ignored."""
    return _current[0].is_optional


def program() -> str:
    """Return the beginning of a suggested command, so that it concerns the same database."""
    return "kotoba" if database() is None else f"kotoba --database {database()}"
