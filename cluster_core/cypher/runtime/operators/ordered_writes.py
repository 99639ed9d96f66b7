"""The interface by which an update yields to later rows (``write_order/stamps.py``)."""

from collections.abc import Iterable
from typing import Protocol

from cluster_core.cypher.runtime.context import ExecutionContext, Row
from cluster_core.cypher.values import Element, Node
from cluster_core.graph.model.values import Value

__all__ = ["WriteOrder"]


class WriteOrder(Protocol):
    """Decides which writes of one clause take effect, where other clauses write the same keys."""

    def begin(self, run: ExecutionContext) -> None:
        """Prepare for the clause's first row."""

    def labels(
        self, run: ExecutionContext, row: Row, node: Node, names: Iterable[str], *, present: bool
    ) -> list[str]:
        """Return those of ``names`` that the row is to set or remove."""

    def properties(
        self,
        run: ExecutionContext,
        row: Row,
        element: Element,
        given: dict[str, Value],
        *,
        replaces: bool = False,
    ) -> dict[str, Value]:
        """Return what the row is to write for ``given``. Then call :meth:`count_write`."""

    def count_write(
        self,
        run: ExecutionContext,
        row: Row,
        element: Element,
        maps: tuple[dict[str, Value], dict[str, Value], dict[str, Value]],
        *,
        replaces: bool,
    ) -> None:
        """Correct the counters. ``maps`` has the properties before, as given and as written."""
