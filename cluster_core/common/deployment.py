"""Facts about a server and its cluster that Cypher can list: identity, settings and API keys."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple, Protocol

__all__ = ["COMPATIBLE_VERSION", "Deployment", "Setting"]

COMPATIBLE_VERSION: Final = "5.26.0"
"""The Neo4j version in ``dbms.components()``, from which libraries choose their dialect."""


class Setting(NamedTuple):
    """A setting of the server process, as ``SHOW SETTINGS`` lists it. It is never a secret."""

    name: str
    value: str | None
    default: str | None
    description: str
    is_explicit: bool
    valid_values: str
    problem_of: Callable[[str], str | None]
    """Returns why the server would not start with this value, or None if it would."""


class _Key(Protocol):
    @property
    def id(self) -> str: ...

    @property
    def name(self) -> str: ...

    @property
    def role(self) -> str: ...


class Deployment(NamedTuple):
    cluster_id: str
    settings: Callable[[], Sequence[Setting]]
    api_keys: Callable[[float], Awaitable[Sequence[_Key]]]
    """Takes a deadline, and returns the keys that have not been revoked."""
    bolt_address: Callable[[], str | None]
    is_writable: Callable[[], bool]
    """Returns False on a standby, on a fenced primary and during a restore."""
