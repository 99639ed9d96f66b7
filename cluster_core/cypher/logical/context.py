"""The interface of a rewrite rule, and what a rule knows about the surroundings of its branch."""

from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple, TypeAlias

from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.demand import Demand, demands_on
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.logical.operators import Operator, Query

__all__ = ["Context", "Rule"]


class Context(NamedTuple):
    info: StatementInfo
    """Allocates slots. Its ``uses`` and ``prefix_clauses`` are valid only after the last rule."""
    query: Query
    """The statement or subquery that the branch belongs to. Its consumer reads the columns."""
    demand: Demand
    """How that consumer uses the rows."""
    known: Assumptions
    follows_write: bool = False
    """The statement may have written before the branch starts, so elements may be deleted."""
    follows_order: bool = False
    """The branch runs for input rows whose order matters."""

    def demands(self, operators: list[Operator]) -> list[Demand]:
        """Return the demand on the output of each operator, whatever the parameters contain."""
        info = replace(self.info, has_element_parameters=True)
        return demands_on(operators, self.demand, Dependencies(self.query, info))


Rule: TypeAlias = Callable[[list[Operator], Context], list[Operator]]
"""Returns an equivalent of one branch, whose operators it may reuse and change.

A pattern that binds the leader of a page (``info.segment_slots``) must keep its single input row.
"""
