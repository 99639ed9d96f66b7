"""Plan builder: a pipeline under construction, and the planning state of a statement."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, cast

from cluster_core.cypher.binder.bound_tree import Link, Nested
from cluster_core.cypher.logical.demand import Demand
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.logical.explain_text import ExplainFormatter
from cluster_core.cypher.logical.key_reads import KeyReads
from cluster_core.cypher.parser.expressions import Expression, Slot
from cluster_core.cypher.planner.access_paths import Find
from cluster_core.cypher.planner.cardinality import Estimates
from cluster_core.cypher.planner.conditions import Condition
from cluster_core.cypher.planner.optimizer import Move
from cluster_core.cypher.planner.regret import Guarantees
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.input_order import InterleavingStage
from cluster_core.cypher.runtime.operators.deduplication import Deduplicate
from cluster_core.cypher.runtime.operators.ordered_writes import WriteOrder
from cluster_core.cypher.runtime.operators.rows import Filter, PatternFilter, Project
from cluster_core.cypher.runtime.operators.updates import Delete, OrderedStage, Write
from cluster_core.cypher.runtime.pipeline import BatchedSubplan, Operator, Pipeline, Stage, Subplan
from cluster_core.cypher.values import Kind

__all__ = ["Demand", "PlanBuilder", "Statement"]


_FIRST_HOP_COST: Final = 100
_HOP_GROWTH: Final = 10
_HOPS_COUNTED: Final = 3
_DEDUPLICATED_ROWS_MIN: Final = 32
_ADDS_NO_ROWS: Final = (Filter, PatternFilter, Project, Write, Delete)


@dataclass(slots=True)
class Statement:
    formatter: ExplainFormatter
    estimates: Estimates
    uses: Counter[int]
    """The number of references to each slot."""
    writes: bool
    width: int
    """The number of slots in a row."""
    nested: Callable[[Nested, PlanBuilder], Evaluator]
    dependencies: Dependencies
    key_reads: KeyReads
    kinds: list[Kind]
    trail_slots: set[int]
    segment_slots: dict[int, int]
    """See :attr:`StatementInfo.segment_slots`."""
    has_guards: bool = False
    """Calls such as ``apoc.util.validate`` must see every row that their clause gets."""
    has_written: bool = False
    """An operator planned so far writes."""
    call_loops: int = 0
    """The number of call loops around the operator that is being planned."""
    lengths: dict[int, Expression] = field(default_factory=dict)
    """The length of each path or list that is only measured, and so is never built."""
    properties: dict[str, None] = field(default_factory=dict)
    """The names of the properties that expressions read."""
    reads_unnamed: bool = False
    """An expression may read properties whose names the text does not show."""
    cost: float = 0.0
    """The estimated cost of all patterns, in the optimizer's unit."""
    scan_cost: float = 0.0
    """The part of ``cost`` that is expected on average, without lookups by key or by CID."""
    spared_cost: float = 0.0
    """The further cost if a ``LIMIT`` is never reached."""
    moves: list[Move] = field(default_factory=list)
    """Those of all patterns that have been planned."""
    hops: int = 0
    priced_subqueries: int = 0
    priced_alternatives: int = 0
    has_order: bool = False
    """An operator planned so far produces its rows in an order that the client may rely on."""
    is_ranked: bool = False
    """A ``SEARCH`` has been planned, whose order all later patterns keep."""
    scan_starts: list[int] = field(default_factory=list)
    """The slots at which patterns start by searching the cache, other than by a unique key."""
    anchor: int | None = None
    """In a fragment, the slot at which its pattern must start."""
    end_uses: Counter[int] = field(default_factory=Counter)
    """Those of the :attr:`uses` that only make a node the end of a new relationship."""

    def reads_beyond(self, slot: int, *conditions: Condition) -> bool:
        """Return False if only these conditions may need the record of a node."""
        parts = (part for it in set(conditions) for part in it.expression.walk())
        return self.uses[slot] > self.end_uses[slot] + sum(part == Slot(slot) for part in parts)

    @property
    def is_cached(self) -> bool:
        """The plan reads the column cache."""
        return self.estimates.is_cached

    def count_moves(self, moves: list[Move], share: float) -> None:
        """Add a pattern, of whose matches a ``LIMIT`` is expected to need only a ``share``."""
        self.moves += moves
        self.spared_cost += (1 - share) * sum(move.cost for move in moves)
        self.cost += share * sum(move.cost for move in moves if move.is_point_read)
        self.count_scan(share * sum(move.cost for move in moves if not move.is_point_read))

    def combined_elements(self) -> float | None:
        """Estimate the elements that the patterns so far can match, if those list combinations of
        them: paths of variable length, or a Cartesian product."""
        elements, combines = 0.0, False
        for place, move in enumerate(self.moves):
            if (link := move.what.link) is not None:
                elements += self.estimates.relationships(link)
                combines |= link.length is not None and not link.shortest
            if isinstance(move.what, Find) and not move.is_point_read:
                elements += 0 if link else self.estimates.count("nodes", move.what.labels)
                combines |= place > 0 and move.what.how == "scan" and move.rows > 1
        return elements if combines else None

    @contextmanager
    def unpriced(self) -> Iterator[None]:
        """Plan patterns that will rarely run, and so must not decide how the statement does."""
        costs = self.cost, self.scan_cost, self.spared_cost, self.hops
        moves, starts = len(self.moves), len(self.scan_starts)
        yield
        self.cost, self.scan_cost, self.spared_cost, self.hops = costs
        del self.moves[moves:], self.scan_starts[starts:]

    def count_scan(self, cost: float) -> None:
        self.cost += cost
        self.scan_cost += cost

    def count_hop(self, link: Link | None) -> None:
        """Add a least cost for an expansion. Estimates are averages, and far too low at hubs."""
        for _ in range(1 if link and link.length is None else 2):
            self.cost += _FIRST_HOP_COST * _HOP_GROWTH ** min(self.hops, _HOPS_COUNTED - 1)
            self.hops += 1

    def slot(self) -> int:
        self.width += 1
        return self.width - 1

    def order_tag(self) -> int | None:
        """Return a free slot if an operator must keep the order of its input rows."""
        return self.slot() if self.has_order else None


@dataclass(slots=True)
class PlanBuilder:
    statement: Statement
    rows: float = 1.0
    """The estimated cardinality at the end of the pipeline."""
    inputs: float = 1.0
    """The estimated number of rows that a subplan runs for, and so aggregates or limits for."""
    guarantees: Guarantees = field(default_factory=Guarantees)
    """Those of the rows at the end of the pipeline."""
    has_one_input: bool = False
    """Unlike ``inputs``, this is certain."""
    operators: list[Operator] = field(default_factory=list)
    inner: list[Pipeline] = field(default_factory=list)
    """The subplans of the operator that is added next."""
    order_slot: int | None = None
    """The tag of the :class:`BatchedSubplan` that this pipeline belongs to."""
    gets_batches: bool = True
    """False in a subplan that runs for one input row at a time."""
    feeds_writes: bool = False
    """The rows may reach a write, where the last one wins, so patterns keep their order."""
    is_lazy: bool = False
    """The consumer of the current clause may stop early, or acts on a row before it gets more."""
    tag: int | None = None
    """The :attr:`Subplan.tag`, if an operator has needed it."""
    write_order: WriteOrder | None = None
    """The place of the current clause in a write group."""
    outer_write_orders: tuple[WriteOrder, ...] = ()
    """Those of the clauses that contain this pipeline."""

    @property
    def write_orders(self) -> tuple[WriteOrder, ...]:
        own = self.write_order
        return self.outer_write_orders if own is None else (*self.outer_write_orders, own)

    def add(
        self, name: str, details: str, stage: partial[Any], *, binds: Iterable[int] = ()
    ) -> None:
        variables = self.statement.formatter.named(binds := list(binds))
        kind = cast("type[Stage]", stage.func)
        multiplies = not issubclass(kind, _ADDS_NO_ROWS)
        self.guarantees = self.guarantees.after(set(binds), multiplies=multiplies)
        if issubclass(kind, OrderedStage):
            stage = partial(stage, order_slot=self.order_slot, write_order=self.write_order)
        self.statement.has_written |= issubclass(kind, OrderedStage | Delete)
        keeps_order = self.statement.is_ranked or (self.feeds_writes and self.statement.has_order)
        if issubclass(kind, InterleavingStage) and keeps_order:
            stage = partial(stage, order_tag=self.statement.slot())
        self.operators.append(
            Operator(name, details, kind, stage, self.rows, variables, self.inner)
        )
        self.inner = []

    def branch(self, *, batched: bool = False) -> PlanBuilder:
        """Start a subplan of the next operator; with ``batched``, a :class:`BatchedSubplan`."""
        builder = PlanBuilder(self.statement, self.rows, max(self.rows, 1.0))
        builder.guarantees, builder.has_one_input = self.guarantees, self.guarantees.is_single
        builder.order_slot = self.statement.slot() if batched else None
        builder.gets_batches = self.gets_batches and batched
        builder.outer_write_orders, builder.is_lazy = self.write_orders, self.is_lazy
        self.inner.append(builder.operators)
        return builder

    @property
    def may_deduplicate(self) -> bool:
        """Few rows are not worth it, and a path that is not built cannot be compared."""
        return self.rows >= _DEDUPLICATED_ROWS_MIN and not self.statement.lengths

    def deduplicate(self, slots: Iterable[int]) -> None:
        if self.may_deduplicate:
            details = ", ".join(map(self.statement.formatter.name, keys := sorted(slots)))
            self.add("Deduplicate", details, partial(Deduplicate, keys, self.tag_slot()))

    def tag_slot(self) -> int:
        if self.tag is None:
            self.tag = self.statement.slot()
        return self.tag

    def subplan(self) -> Subplan:
        if self.order_slot is not None:
            return BatchedSubplan(self.operators, self.order_slot, False)
        by_row = all(operator.stage.by_row for operator in self.operators)
        return Subplan(self.operators, self.tag_slot(), by_row)
