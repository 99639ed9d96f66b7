"""Change log: the port through which a statement reads the committed changes of its database."""

from collections.abc import AsyncGenerator
from typing import Final, NamedTuple, Protocol

from cluster_core.common.types import Timestamp
from cluster_core.graph.model.entities import Entity

__all__ = ["LAST_SEQUENCE", "ChangeLog", "EntityChange", "Position"]

LAST_SEQUENCE: Final = (1 << 32) - 1


class Position(NamedTuple):
    """A place in the log, the same on every server. The default follows a whole timestamp."""

    timestamp: Timestamp
    sequence: int = LAST_SEQUENCE


class EntityChange(NamedTuple):
    """A change with the entity's states, of which at least one exists."""

    position: Position
    before: Entity | None
    after: Entity | None
    ends: tuple[Entity | None, ...]
    """An edge's source and target after the change, or before a deletion. None if missing."""


class ChangeLog(Protocol):
    """The retained changes up to the statement's snapshot."""

    async def earliest(self) -> Position:
        """Return the position before the oldest change that can be read."""
        ...

    async def current(self) -> Position:
        """Return the position after the snapshot's last change."""
        ...

    def after(self, start: Position) -> AsyncGenerator[list[EntityChange]]:
        """Yield ordered pages of bounded length. Raises HistoryCollected and HistoryLost."""
        ...
