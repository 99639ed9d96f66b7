"""Statement counters, kept in two ways: HTTP reports the net effect, and Bolt the operations."""

import msgspec

from cluster_core.cypher.statements import Effects

__all__ = ["Counters"]


class Counters(msgspec.Struct, frozen=True):
    """The ``effects`` and ``operations`` of a ``CypherResult``, while they are being counted."""

    effects: Effects = msgspec.field(default_factory=Effects)
    operations: Effects = msgspec.field(default_factory=Effects)

    def add(self, other: Counters) -> None:
        self.effects.add(other.effects)
        self.operations.add(other.operations)

    def add_lasting(self, changes: Effects) -> None:
        """Count operations that the statement cannot undo, so that all belong to its net effect."""
        self.add(Counters(changes, changes))
