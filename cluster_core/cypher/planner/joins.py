"""Planning of the access paths that are made of others: joins, live tables, unions of seeks."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from cluster_core.cypher.logical.operators import Prefilter
from cluster_core.cypher.parser.expressions import Constant, Expression, ListOf
from cluster_core.cypher.planner.access_paths import Find
from cluster_core.cypher.planner.conditions import Compared, Identified, JoinKey
from cluster_core.cypher.planner.expressions import evaluator_of
from cluster_core.cypher.planner.plan_builder import PlanBuilder
from cluster_core.cypher.runtime.operators.joins import HashJoin, Key, UnionSeek
from cluster_core.cypher.runtime.operators.scans import ByCid, ByIdentity, ScanSpec
from cluster_core.cypher.write_order.early_reads import subject_of, with_reads
from cluster_core.cypher.write_order.loop_scans import LoopScan

__all__ = [
    "as_seek_in_loop",
    "may_keep_table",
    "plan_hash_join",
    "plan_lookup",
    "plan_loop_scan",
    "plan_union",
]

_PlanAccess = Callable[[Find], partial[Any]]


def plan_hash_join(find: Find, builder: PlanBuilder, plan: _PlanAccess) -> partial[Any]:
    statement, nested = builder.statement, find._replace(how="scan")
    constant = [compared for compared in find.compared if not compared.needs]
    return partial(
        HashJoin,
        find.slot,
        plan(nested),
        plan(nested._replace(compared=constant)),
        *_hashed_sides(find.keys, builder),
        statement.is_cached or not statement.writes,
        order_tag=statement.order_tag(),
    )


def may_keep_table(find: Find, builder: PlanBuilder) -> bool:
    """Return True for an access path that each row of a call loop would pay a scan for."""
    statement = builder.statement
    if not statement.call_loops or statement.is_cached:
        return False
    is_keyed = find.how == "seek" or (find.by_index and find.by_index.unique)
    return not (is_keyed or find.searches_by_row)


def as_seek_in_loop(find: Find, builder: PlanBuilder) -> Find:
    """Row by row, a seek of a list's items is prefetched, and reads less than a live table."""
    is_plain = find.link is None and find.by_index is None and len(find.conditions) == 1
    match find.compared:
        case [Compared(operator="in", bound_of=None) as listed] if listed.needs and is_plain:
            if find.how == "hash" and may_keep_table(find, builder):
                return find._replace(how="seek", keys=())
    return find


def plan_loop_scan(
    find: Find,
    builder: PlanBuilder,
    nested: partial[Any],
    spec_of: Callable[[Find], ScanSpec],
    *,
    may_end_early: bool,
) -> partial[Any]:
    """The table depends only on its elements, since it notices no other change."""
    statement = builder.statement
    reads_graph = statement.dependencies.reads_graph

    def blanked(read: Expression) -> Expression:
        return Constant(None) if subject_of(read) == find.slot else read

    varying = [it for it in find.compared if it.needs or reads_graph(it.value)]
    constant = [it for it in find.compared if not (it.needs or reads_graph(it.value))]
    keys = [key for key in find.keys if not reads_graph(with_reads(key.own, blanked))]
    return partial(
        LoopScan,
        find.slot,
        nested,
        spec_of(find._replace(compared=constant)),
        spec_of(find._replace(compared=varying)) if varying else None,
        _hashed_sides(keys, builder) if keys else None,
        statement.slot(),
        statement.estimates.count(find.of, find.labels) if may_end_early else None,
        order_tag=statement.order_tag(),
    )


def _hashed_sides(keys: Sequence[JoinKey], builder: PlanBuilder) -> tuple[Key, Key]:
    return (
        _key([key.own for key in keys], keys[0].listed == "own", builder),
        _key([key.value for key in keys], keys[0].listed == "value", builder),
    )


def _key(parts: Sequence[Expression], is_list: bool, builder: PlanBuilder) -> Key:
    return Key(evaluator_of(parts[0] if len(parts) == 1 else ListOf([*parts]), builder), is_list)


def plan_union(find: Find, builder: PlanBuilder, plan: _PlanAccess) -> partial[Any]:
    branches = [
        (plan(branch), [evaluator_of(condition.expression, builder) for condition in conditions])
        for branch, conditions in find.branches
    ]
    return partial(UnionSeek, branches, order_tag=builder.statement.order_tag())


def plan_lookup(find: Find, it: Identified, builder: PlanBuilder) -> None:
    """Add the operator that finds an element by its id, or takes it from another variable."""
    stage: partial[Any]
    if it.by_identity:
        (source,) = it.needs
        name, stage = "NodeByIdentity", partial(ByIdentity, find.slot, source)
    else:
        name, cids = (
            "RelationshipByCid" if find.link else "NodeByCid",
            evaluator_of(it.value, builder),
        )
        is_prefilter = isinstance(it.condition.expression, Prefilter)
        stage = partial(ByCid, find.slot, find.of, cids, it.several, it.by_id, is_prefilter)
    details = builder.statement.formatter.of(it.condition.expression)
    builder.add(name, details, stage, binds=[find.slot])
