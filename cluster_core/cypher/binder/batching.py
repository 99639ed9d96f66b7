"""Binding of ``IN TRANSACTIONS``: its options, and whether its output may be streamed."""

from __future__ import annotations

from collections import Counter

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.expressions import bind, slots_of
from cluster_core.cypher.binder.projections import bind_row_count
from cluster_core.cypher.binder.scopes import Scope, StatementInfo
from cluster_core.cypher.binder.type_inference import require
from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser import clauses as tree
from cluster_core.cypher.parser.expressions import Slot
from cluster_core.cypher.values import Kind

__all__ = ["LaterClauses", "bind_batching"]


def bind_batching(batching: tree.Batching, scope: Scope) -> bound_tree.Batching:
    rows = bind_row_count(batching.rows, scope, "IN TRANSACTIONS")
    assert rows is not None
    if (concurrency := batching.concurrency) is not None:
        concurrency = require(bind(concurrency, scope), Kind.INTEGER, scope.info, "CONCURRENT")
        if slots_of(concurrency):
            message = "CONCURRENT must be the same for all rows, so it cannot use a variable"
            raise syntax_error("NonConstantExpression", message, concurrency.start)
    status = None if batching.status is None else scope.declare(batching.status, Kind.MAP)
    return bound_tree.Batching(rows, concurrency, batching.on_error, status)


class LaterClauses:
    """Observes the binding of the clauses after a batched call, from the index ``first`` on."""

    def __init__(self, batching: bound_tree.Batching, info: StatementInfo, first: int) -> None:
        self._batching = batching
        self._info = info
        self._first = first
        self._first_use = len(info.uses)
        self._reads = info.graphs, len(info.procedures)

    def conclude(self, clauses: list[bound_tree.Clause]) -> None:
        """Set ``later_slots`` if the later ones of ``clauses`` only transform rows."""
        if self._reads != (self._info.graphs, len(self._info.procedures)):
            return
        uses, is_aggregated = Counter(self._info.uses[self._first_use :]), False
        for clause in clauses[self._first :]:
            if isinstance(clause, bound_tree.Unwind):
                continue
            if not isinstance(clause, bound_tree.Projection):
                return
            is_aggregated |= bool(clause.aggregates)
            if clause.limit is not None and not is_aggregated:
                return
            for _, call in clause.aggregates:
                if call.name == "count" and not call.distinct:  # it only tests for null
                    uses.subtract(it.index for it in call.arguments if isinstance(it, Slot))
        self._batching.later_slots = sorted(+uses)
