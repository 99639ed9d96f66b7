"""Memoized outcomes for a batch that repeats an operation on one entity.

Operations on one entity run in order, and each may need a two-phase commit. But one that has left
the entity unchanged would end the same way if it ran again at that moment. Its repeats therefore
take its outcome without running, until the entity has another version.

An error counts once it has occurred twice, since the rest of the batch may just have removed its
cause, such as another owner of a unique value. A new error may also be due to another client's
change, so the outcomes from before it no longer count.
"""

from cluster_core.common.types import Digest
from cluster_core.errors import KotobaError, RequestError
from cluster_core.graph.requests.operations import DeleteEdge, DeleteNode, OperationResult

__all__ = ["Repeats"]


class Repeats:
    """The operations that have had no effect on an entity's current version.

    A *signature* is an encoding of an operation, since Python treats 1, 1.0 and True as equal.
    """

    __slots__ = ("_failed", "_version", "outcomes")

    def __init__(self) -> None:
        self.outcomes: dict[bytes, OperationResult | KotobaError] = {}
        """By signature."""
        self._failed: set[bytes] = set()
        self._version: Digest | None = None

    def note(
        self, operation: object, signature: bytes, outcome: OperationResult | KotobaError
    ) -> None:
        """Record the outcome of the entity's next operation."""
        version = None
        if isinstance(outcome, OperationResult) and not isinstance(
            operation, DeleteNode | DeleteEdge
        ):
            version = outcome.version
        if isinstance(outcome, RequestError) and signature not in self._failed:
            self._failed.add(signature)
            self.outcomes.clear()
        elif isinstance(outcome, RequestError) or (version and version == self._version):
            self.outcomes[signature] = outcome
        else:
            self.outcomes.clear()
            self._failed.clear()
            self._version = version
