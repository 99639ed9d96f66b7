"""A pipeline while it is planned, and what all pipelines of one statement share."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, cast

from cluster_core.cypher.binder.bound_tree import Nested
from cluster_core.cypher.planner.cardinality import Estimates
from cluster_core.cypher.planner.explain_text import ExplainFormatter
from cluster_core.cypher.runtime.evaluators import Evaluator
from cluster_core.cypher.runtime.pipeline import Operator, Pipeline, Stage, Subplan
from cluster_core.scan.plan import OrderBy

__all__ = ["Demand", "PlanBuilder", "Statement"]


@dataclass(slots=True)
class Statement:
    wording: ExplainFormatter
    estimates: Estimates
    uses: Counter[int]
    """How often each slot is mentioned."""
    writes: bool
    width: int
    """Of a row."""
    nested: Callable[[Nested, PlanBuilder], Evaluator]
    id_aliases: set[int] = field(default_factory=set)
    """The slots that hold a result of ``id()``."""

    def slot(self) -> int:
        self.width += 1
        return self.width - 1


@dataclass(frozen=True, slots=True)
class Demand:
    """What becomes of the rows of a pattern: the less is wanted of them, the less is done."""

    slots: frozenset[int] | None = None
    """Those that are looked at; None: all that are mentioned anywhere."""
    distinct: bool = False
    """It makes no difference how often a row comes."""
    counted: bool = False
    """The rows are only counted, by ``slots``: one may stand for many."""
    counted_node: int | None = None
    """Nothing is wanted but how many different nodes are in this slot, by ``slots``."""
    first: int | None = None
    """About so many will do."""
    order: tuple[int, OrderBy] | None = None
    """They are sorted by a property of this slot, and the ``first`` are taken."""


@dataclass(slots=True)
class PlanBuilder:
    statement: Statement
    rows: float = 1.0
    """How many are expected at its end."""
    operators: list[Operator] = field(default_factory=list)
    inner: list[Pipeline] = field(default_factory=list)
    """Those that belong to the operator that is added next."""

    def add(
        self, name: str, details: str, stage: partial[Any], *, binds: Iterable[int] = ()
    ) -> None:
        variables = self.statement.wording.named(binds)
        kind = cast("type[Stage]", stage.func)
        self.operators.append(
            Operator(name, details, kind, stage, self.rows, variables, self.inner)
        )
        self.inner = []

    def branch(self) -> PlanBuilder:
        """For a pipeline that the next operator runs for its rows."""
        draft = PlanBuilder(self.statement, self.rows)
        self.inner.append(draft.operators)
        return draft

    def subplan(self, *, together: bool = True) -> Subplan:
        by_row = all(operator.stage.by_row for operator in self.operators)
        return Subplan(self.operators, self.statement.slot(), together and by_row)
