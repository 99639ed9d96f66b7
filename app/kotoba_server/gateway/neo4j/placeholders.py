"""Placeholder maps: Neo4j's stand-ins for the values that a client's protocol version lacks."""

from typing import Final

from cluster_core.cypher.notifications import UNKNOWN_TYPE, Notification
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["Placeholders"]


class Placeholders:
    """Replaces values of the types ``unknown``, and remembers that the client must be warned."""

    def __init__(self, *unknown: type) -> None:
        self.unknown: Final = frozenset(unknown)
        self._was_used = False

    def replace(self, value: VectorValue | UuidValue) -> dict[str, str]:
        self._was_used = True
        if isinstance(value, VectorValue):
            original = f"VECTOR({value.dimension}, {value.coordinate_type})"
        else:
            original = f'UUID("{value}")'
        return {"originalType": original, "reason": "UNKNOWN_TYPE"}

    def take_notifications(self) -> list[Notification]:
        """Return the warning if a value was replaced since the last call."""
        was_used, self._was_used = self._was_used, False
        return [UNKNOWN_TYPE] if was_used else []
