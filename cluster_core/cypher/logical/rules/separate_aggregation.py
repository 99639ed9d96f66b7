"""Separate aggregation of independent ``OPTIONAL MATCH`` branches: their sum, not their product.

Aggregates such as ``count(DISTINCT …)`` and ``max`` ignore duplicates and null. If each reads only
one branch, the union of the branches gives the same results as their join: a row has the values of
its own branch, and null for the others. Each branch keeps every input row, and so every group.
"""

from dataclasses import replace
from typing import Final

from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.logical.analysis import free_slots, is_barrier, slots_bound, slots_read
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.operators import (
    CallSubquery,
    Deduplicate,
    Match,
    Operator,
    Projection,
    Query,
)
from cluster_core.cypher.parser.expressions import Call, Slot

__all__ = ["aggregate_separately"]

_MATCHES_MAX: Final = 32


def aggregate_separately(operators: list[Operator], context: Context) -> list[Operator]:
    result: list[Operator] = []
    for operator in operators:
        if isinstance(operator, Projection) and _aggregates_sets(operator):
            keys = set().union(*(slots_of(value) for _, value in operator.values))
            begin = len(result)
            while begin > max(len(result) - _MATCHES_MAX, 0) and _is_branch(
                result[begin - 1], keys
            ):
                begin -= 1
            if union := _union(_independent(result[begin:], operator), operator, keys, context):
                result[begin:] = [union]
        result.append(operator)
    return result


def _aggregates_sets(projection: Projection) -> bool:
    calls = [call for _, call in projection.aggregates]
    return len(calls) > 1 and all(map(_takes_set, calls)) and not is_barrier(projection)


def _takes_set(call: Call) -> bool:
    return call.name in ("min", "max") or (
        call.distinct and call.name in ("count", "collect", "sum", "avg")
    )


def _is_branch(operator: Operator, keys: set[int]) -> bool:
    is_optional = isinstance(operator, Match) and operator.optional
    return is_optional and keys.isdisjoint(slots_bound(operator)) and not is_barrier(operator)


def _independent(operators: list[Operator], group: Projection) -> list[list[Operator]]:
    """Partition the patterns, so that no pattern or aggregate reads those of two parts."""
    parts = [bound for bound in map(slots_bound, operators) if bound]
    uses = [slots_read(operator) | slots_bound(operator) for operator in operators]
    for used in uses + [slots_of(call) for _, call in group.aggregates]:
        if joined := [part for part in parts if part & used]:
            parts = [part for part in parts if not part & used] + [set().union(*joined)]
    return [[match for match in operators if slots_bound(match) & part] for part in parts]


def _union(
    branches: list[list[Operator]], group: Projection, keys: set[int], context: Context
) -> CallSubquery | None:
    """Return the union, if it spares a product. The aggregates then read its columns."""
    calls, columns = dict(group.aggregates), dict[str, int]()
    inputs = keys.union(*map(free_slots, branches))
    bound = [set().union(*map(slots_bound, branch)) for branch in branches]
    of_input = (used for used in map(slots_of, calls.values()) if all(map(used.isdisjoint, bound)))
    is_input_branch = any(used - inputs for used in of_input)
    if len(branches) + is_input_branch < 2:
        return None
    for branch, own in zip(branches, bound, strict=True):
        branch.append(arguments := Projection())
        for slot, call in group.aggregates:
            if slots_of(call) & own:
                column = columns[f"_{slot}"] = context.info.slot()
                arguments.values.append((column, call.arguments[0]))
                calls[slot] = replace(call, arguments=[Slot(column)])
        if is_input_branch:
            branch.insert(0, Deduplicate(sorted(keys | free_slots(branch))))
    group.aggregates = list(calls.items())
    query = Query([[], *branches] if is_input_branch else branches, False, columns, False)
    return CallSubquery(query, False, None, is_inline=True)
