"""Statement history of an explicit transaction, for replaying it on a new snapshot.

If every statement returns the same result as before, the client would have sent the same
statements, so the replay may take the place of the original.
"""

from __future__ import annotations

from typing import Final

from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.retry import run_once
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.results import encode_observed
from cluster_core.cypher.statements import CypherResult, Statement
from cluster_core.errors import Conflict, RequestError
from cluster_core.graph.model.values import encode_within

__all__ = ["History", "ReplayDiffers"]

REPLAYED_BYTES_MAX: Final = 256 << 10
"""Limit on the statements, parameters and results that are kept for a replay."""


class ReplayDiffers(Conflict):
    """A statement has another result on the new snapshot."""

    def __init__(self, number: int) -> None:
        super().__init__(
            "a concurrent transaction changed data that this one had read, and its statement "
            f"{number} would now have another result; try again"
        )


class History:
    """The statements of one transaction, each with its encoded result."""

    def __init__(self) -> None:
        self._statements: list[tuple[Statement, bytes]] = []
        self._size_bytes = 0

    @property
    def is_empty(self) -> bool:
        return not self._statements

    def keep(self, statement: Statement, result: CypherResult, store: SnapshotStore) -> bool:
        """Add a statement that has run on ``store``. Return False if no replay is possible now.

        That of a file could commit other content with the same result.
        """
        if statement.program.access == "schema":
            return True
        if not store.is_repeatable or (answer := encode_observed(result)) is None:
            return False
        kept = [statement.text, dict(statement.parameters), answer]
        if (encoded := encode_within(kept, REPLAYED_BYTES_MAX - self._size_bytes)) is None:
            return False
        self._size_bytes += len(encoded)
        self._statements.append((statement, answer))
        return True

    async def replay(self, context: StatementContext, store: SnapshotStore) -> None:
        """Run the statements on the new ``store``. Raises ReplayDiffers."""
        store.activity = None  # TERMINATE must not run twice
        for number, (statement, answer) in enumerate(self._statements, 1):
            store.snapshot_reader.begin(store.snapshot_reader.deadline)
            try:
                result = await run_once(context, statement, store)
            except RequestError:
                raise ReplayDiffers(number) from None
            if encode_observed(result) != answer:
                raise ReplayDiffers(number)
