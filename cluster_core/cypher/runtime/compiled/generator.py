"""Code generator: translates a physical plan into one function, operator by operator.

A subquery is emitted in line, for all its input rows at once. Each of its rows has the index of its
input row as a *tag*, which is a further key for grouping.

A transaction that may write gets a function of its own, which reads the entities and adjacency
lists that the operators read, and no others. Only ``_TRACKABLE`` operators are compiled for it.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

import numpy as np

from cluster_core.cypher.functions import Aggregate
from cluster_core.cypher.runtime.cached.expand import CachedConnect, CachedDegree, CachedExpand
from cluster_core.cypher.runtime.cached.scans import CachedScan
from cluster_core.cypher.runtime.compiled import relational
from cluster_core.cypher.runtime.compiled.expressions import ExpressionGenerator, constant_of
from cluster_core.cypher.runtime.compiled.reader import Key, Reader
from cluster_core.cypher.runtime.compiled.relation import EDGES, TAGS, VERTICES, Column, Relation
from cluster_core.cypher.runtime.compiled.source import Name, Unsupported
from cluster_core.cypher.runtime.context import ExecutionContext, Rows
from cluster_core.cypher.runtime.grouped_subplan import FIRST_GROUP_ROWS, GroupedSubplan
from cluster_core.cypher.runtime.operators.aggregation import (
    AggregateCall,
    Aggregation,
    Group,
    RowCount,
)
from cluster_core.cypher.runtime.operators.calls import Apply, Union
from cluster_core.cypher.runtime.operators.deduplication import Deduplicate
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.operators.identities import Tie
from cluster_core.cypher.runtime.operators.paging import Page, Segments
from cluster_core.cypher.runtime.operators.rows import (
    Distinct,
    Filter,
    PatternFilter,
    Project,
    Window,
)
from cluster_core.cypher.runtime.operators.scans import ByCid
from cluster_core.cypher.runtime.operators.sorting import Sort
from cluster_core.cypher.runtime.pipeline import Pipeline, Subplan

__all__ = ["Function", "generate"]

Function: TypeAlias = Callable[[Reader], Awaitable[Rows]]

_TRACKABLE: Final = frozenset(
    (CachedScan, CachedExpand, CachedConnect, Filter, PatternFilter, Project, Group, Sort, Apply)
)
"""The reads of these operators do not depend on where their input stops, or on shortcuts."""


class _Outer(NamedTuple):
    """The input of the subquery that is being emitted."""

    rows: Relation
    tag: int


def generate(pipeline: Pipeline, results: Sequence[int], run: ExecutionContext) -> Function:
    """Compile a plan that returns the slots ``results``. Raises Unsupported.

    ``run`` only opens the stages, to read their fields. The function refers to neither.
    """
    if not (results and pipeline and pipeline[0].stage in (CachedScan, ByCid)):
        raise Unsupported
    generator = _Generator(run)
    generator.emit(pipeline)
    source, rows = generator.source, generator.rows
    columns = source.list_of([rows.values(rows.slot(slot)) for slot in results])
    return source.function(source.assign("list(map(list, zip(*{})))", columns))


def _key_of(scan: CachedScan) -> Key:
    """Return the equality that the scan would look up."""
    keyed = [pushed for pushed in scan.spec.conditions if pushed.operator in ("eq", "in")]
    declared = [pushed for pushed in keyed if pushed.property in scan.indexed]
    if not keyed or (pushed := (declared or keyed)[0]).operator != "eq" or pushed.bound_of:
        raise Unsupported
    value = constant_of(pushed.value)
    return Key(scan.spec, pushed.property, value, bool(declared), scan.is_ordered)


class _Generator(ExpressionGenerator):
    def __init__(self, run: ExecutionContext) -> None:
        super().__init__(is_tracked=run.graph.reads.is_logging)
        self._run = run
        self._outer: _Outer | None = None
        self._has_started = False

    def emit(self, pipeline: Pipeline) -> None:
        source, known = self.source, _TRACKABLE if self.is_tracked else _EMITTERS
        if not all(operator.stage in known for operator in pipeline):
            raise Unsupported
        for operator in pipeline:
            _EMITTERS[operator.stage](self, operator.open(run=self._run, seed=[]))
            self._has_started = True
            if self._run.profile is not None:
                source.assign("reader.mark({}, {})", source.constant(operator), self.rows.count)

    def _require_at_most(self, rows: Relation, count: int) -> None:
        self.source.call(relational.require_at_most, rows.count, self.source.constant(count))

    # Subqueries.

    def _branch(self, pipeline: Pipeline, given: Relation, outer: _Outer | None) -> Relation:
        enclosing = self.rows, self._outer
        self.rows, self._outer = given.copy(), outer
        self.emit(pipeline)
        output, (self.rows, self._outer) = self.rows, enclosing
        return output

    def subquery(self, subplan: Subplan) -> Relation:
        if type(subplan) not in (Subplan, GroupedSubplan):
            raise Unsupported
        rows, is_grouped = self.rows, type(subplan) is GroupedSubplan
        if not subplan.together:  # the operators would split more rows into several batches
            self._require_at_most(rows, FIRST_GROUP_ROWS if is_grouped else 1)
        rows.slots[subplan.tag] = Column(self.source.call(np.arange, rows.count), TAGS)
        return self._branch(subplan.pipeline, rows, _Outer(rows, subplan.tag))

    def apply(self, stage: Apply) -> None:
        source, given, application = self.source, self.rows, stage.application
        if not application.returns or (application.optional and self.is_tracked):
            raise Unsupported
        self.rows = rows = self.subquery(subplan := application.subplan)
        rows.is_split |= given.is_split
        inputs = given.count
        if application.optional:
            given.select(source.call(relational.missing, rows.numbers(subplan.tag, TAGS), inputs))
            rows.append(given)
        if application.optional or not subplan.together:
            rows.select(source.call(relational.by_tag, rows.numbers(subplan.tag, TAGS), inputs))

    def union(self, stage: Union) -> None:
        if self.rows.is_split:
            raise Unsupported
        self.rows, *others = [self._branch(part, self.rows, self._outer) for part in stage.branches]
        for other in others:
            self.rows.append(other)
        self.rows.is_split = True

    # Patterns.

    def seek(self, stage: CachedScan) -> None:
        if self._has_started or stage.spec.of != "nodes":
            raise Unsupported
        nodes = self.source.assign("await reader.seek({})", self.source.constant(_key_of(stage)))
        self.rows.slots[stage.slot] = Column(nodes, VERTICES)
        self.rows.count = self.source.assign("len({})", nodes, is_pure=True)

    def by_id(self, stage: ByCid) -> None:
        if stage.of != "nodes" or stage.several:
            raise Unsupported
        source, rows = self.source, self.rows
        self._require_at_most(rows, 1)
        key = source.constant(constant_of(stage.cids)), source.constant(stage.by_id)
        nodes = source.assign("await reader.by_id({}, {}, {})", *key, rows.count)
        rows.select(source.assign("None if len({0}) else {0}", nodes))
        rows.slots[stage.slot] = Column(nodes, VERTICES)

    def connect(self, stage: CachedConnect) -> None:
        self._hop(stage.way, in_order=True)

    def expand(self, stage: CachedExpand) -> None:
        self._hop(stage.way, in_order=stage.in_order)

    def degree(self, stage: CachedDegree) -> None:
        """List the relationships, so that each row has the multiplicity 1."""
        self._hop(stage.way, in_order=True)
        if stage.condition is not None:
            self.where(stage.condition)

    def _hop(self, hop: HopSpec, *, in_order: bool) -> None:
        source, rows = self.source, self.rows
        if hop.each or (rows.is_split and not in_order):
            raise Unsupported
        ends = (hop.near, hop.far) if hop.closes else (hop.near,)
        for end in ends if rows.has_nulls else ():
            rows.select(source.assign("{}.nonzero()[0]", rows.numbers(end, VERTICES)))
        options = source.constant(hop), source.constant(in_order)
        nodes = source.list_of([rows.numbers(end, VERTICES) for end in ends])
        hops = source.assign("await reader.expand({}, {}, *{})", *options, nodes)
        rows.select(source.assign("{}.owners", hops, is_pure=True))
        rows.slots[hop.far] = Column(source.assign("{}.fars", hops), VERTICES)
        edges = source.assign("{}.edges", hops, is_pure=True)
        if hop.slot is not None:
            self.rows.slots[hop.slot] = Column(edges, EDGES)
        is_new = None  # relationship uniqueness
        for slot in hop.others:
            differs = source.assign("{} != {}", edges, self.rows.numbers(slot, EDGES))
            is_new = differs if is_new is None else source.assign("{} & {}", is_new, differs)
        if is_new is not None:
            self.rows.select(source.assign("{}.nonzero()[0]", is_new))

    # Rows.

    def filter(self, stage: Filter | PatternFilter) -> None:
        """No error is deferred, since any error declines the run."""
        for condition in stage.expressions():
            self.where(condition)

    def project(self, stage: Project) -> None:
        for slot, evaluator in stage.values:
            self.rows.slots[slot] = self.column(evaluator)

    def distinct(self, stage: Distinct) -> None:
        self.rows.select(self._groups(self._keys(stage.slots))[1])

    def _keys(self, slots: list[int]) -> list[Name]:
        tags = [] if self._outer is None else [self._outer.tag]
        return [self.rows.keys(self.rows.slot(slot)) for slot in slots + tags]

    def _groups(self, keys: list[Name]) -> tuple[Name, Name]:
        """Return the group of each row, and the first row of each group."""
        if not keys:
            raise Unsupported
        pair = self.source.call(relational.grouped, self.source.list_of(keys))
        return self.source.assign("{}[0]", pair), self.source.assign("{}[1]", pair)

    def group(self, stage: Group) -> None:
        source, rows, outer = self.source, self.rows, self._outer
        output = Relation(source, source.constant(1)) if outer is None else outer.rows.copy()
        keys = {slot: self.column(key) for slot, key in stage.keys}
        rows.slots |= keys
        if keys:
            groups, firsts = self._groups(self._keys(list(keys)))
            (leading := rows.copy()).select(firsts)
            if outer is not None:
                output.select(leading.numbers(outer.tag, TAGS))
            output.slots |= {slot: leading.slot(slot) for slot in keys}
            output.count, output.has_nulls = leading.count, rows.has_nulls
        elif outer is None:
            groups = source.call(np.zeros, rows.count, source.constant(np.int64))
        else:
            groups = rows.numbers(outer.tag, TAGS)
            if self.is_tracked:  # the operator copies a single row: see ReadRecorder.candidates
                inputs = output.numbers(outer.tag, TAGS), output.count
                output.select(source.assign("{} if {} == 1 else None", *inputs))
        for slot, aggregation in stage.aggregations:
            output.slots[slot] = Column(self._aggregate(aggregation, groups, output.count))
        self.rows = output

    def _aggregate(self, aggregation: Aggregation, groups: Name, count: Name) -> Name:
        source = self.source
        match aggregation:
            case RowCount():
                return source.call(relational.counted, groups, count)
            case AggregateCall(Aggregate() as function, [argument], is_distinct):
                if self.rows.is_split and function.name not in ("collect", "count"):
                    raise Unsupported  # a sum is rounded batch by batch
                column = self.column(argument)
                values = (
                    self.rows.keys(column) if function.name == "count" else self.rows.values(column)
                )
                if is_distinct:
                    _, firsts = self._groups([source.assign("{}.tolist()", groups), values])
                    groups = source.assign("{}.take({})", groups, firsts)
                    values = source.call(relational.taken, values, firsts)
                inputs = source.constant(function), groups, count, values
                return source.assign("await reader.aggregate({}, {}, {}, {})", *inputs)
        raise Unsupported

    def sort(self, stage: Sort) -> None:
        keys = [self.values(key) for key, _ in stage.keys]
        self._order(stage, keys, [descending for _, descending in stage.keys])

    def page(self, stage: Page) -> None:
        if stage.leader.is_element:
            nodes = self.rows.numbers(stage.leader.slot, VERTICES)
            key = self.source.assign("reader.positions({})", nodes)
        else:
            key = self._tie(stage.leader)
        self._order(stage, [key], [False])

    def _order(self, stage: Sort, keys: list[Name], descending: list[bool]) -> None:
        source = self.source
        columns = source.list_of([*keys, *map(self._tie, stage.ties)])
        directions = source.constant(descending + [False] * len(stage.ties))
        self.rows.select(source.call(relational.ordered, columns, directions, self._bounds(stage)))

    def _tie(self, tie: Tie) -> Name:
        column = self.rows.slot(tie.slot)
        if tie.is_trail or (tie.is_element and not column.is_entity):
            raise Unsupported
        if tie.is_element and column.table:
            return self.source.assign("{}.id.take({})", column.table, column.variable)
        return self.rows.values(column)

    def window(self, stage: Window) -> None:
        indexes = self.source.call(np.arange, self.rows.count)
        self.rows.select(self.source.assign("{}[{}]", indexes, self._bounds(stage)))

    def _bounds(self, stage: Sort | Window) -> Name:
        for amount in filter(None, (stage.skip, stage.limit)):
            constant_of(amount.evaluator)
            if amount.base is not None:
                raise Unsupported
            if self._outer is not None:  # each input row would need its own window
                self._require_at_most(self._outer.rows, 1)
        amounts = map(self.source.constant, (stage.skip, stage.limit))
        return self.source.assign("await reader.window({}, {})", *amounts)

    def omit(self, stage: Deduplicate | Segments) -> None:
        """These operators only save work on many rows."""


_EMITTERS: Final[dict[type, Callable[[_Generator, Any], None]]] = {
    CachedScan: _Generator.seek,
    ByCid: _Generator.by_id,
    Apply: _Generator.apply,
    Union: _Generator.union,
    CachedConnect: _Generator.connect,
    CachedExpand: _Generator.expand,
    CachedDegree: _Generator.degree,
    Filter: _Generator.filter,
    PatternFilter: _Generator.filter,
    Project: _Generator.project,
    Distinct: _Generator.distinct,
    Group: _Generator.group,
    Sort: _Generator.sort,
    Page: _Generator.page,
    Window: _Generator.window,
    Deduplicate: _Generator.omit,
    Segments: _Generator.omit,
}
"""By exact class, so that a new operator or subclass is not compiled until it is listed."""
