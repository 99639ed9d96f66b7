"""The batch form of dynamic Cypher: one run of it stands for many with different parameters.

The batch form of ``MATCH (n {id: $id}) RETURN n.name AS name`` is, in effect::

    UNWIND $calls AS call
    CALL (call) { MATCH (n {id: call[1].id}) RETURN n.name AS name }
    RETURN name, call[0]

Its plan may find the matches of a pattern in another order. So a query has a batch form only if it
is repeatable, and none of its values depends on that order. Nor does it have one if it would
repeat, for each row, work on the parameters that a run alone does once.
"""

from collections.abc import Iterator
from dataclasses import fields
from itertools import dropwhile
from operator import is_not
from typing import Any, Final

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.dynamic_order import CALLS
from cluster_core.cypher.logical.analysis import is_repeatable
from cluster_core.cypher.logical.node_usage import parts_of
from cluster_core.cypher.parser.clauses import CallSubquery, Item, Projection, Query, Unwind
from cluster_core.cypher.parser.expressions import (
    Comprehension,
    Constant,
    Expression,
    Parameter,
    Property,
    Quantifier,
    Reduce,
    Subscript,
    Variable,
)
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.statements import BatchForm

__all__ = ["batch_form_of", "in_batch_form"]

_CALL: Final = "\0call"


def batch_form_of(query: bound_tree.Query, info: StatementInfo) -> BatchForm | None:
    """Describe the batch form of a query that has not been rewritten, if it has one."""
    if not query.columns or info.has_guards or not is_repeatable(query):
        return None
    parts = list(parts_of(query))
    if any(map(_stops_early, parts)) or (info.graphs and any(map(_depends_on_order, parts))):
        return None
    repeated = [inner for part in parts for inner in _repeated_in(part)]
    if any(map(_is_work_on_parameters, parts_of(repeated))):
        return None
    return BatchForm(frozenset(info.parameters), keeps_order=not info.graphs)


def _stops_early(part: object) -> bool:
    """The batch form may read all matches of a call that needs only the first."""
    if isinstance(part, bound_tree.Nested):
        return part.kind == "EXISTS"
    return isinstance(part, bound_tree.Projection) and part.has_window


def _depends_on_order(part: object) -> bool:
    """A group has the key of its first row, and 1 and 1.0 are in one group."""
    match part:
        case bound_tree.Projection() if part.is_grouping:
            return bool(part.values) or any(call.name != "count" for _, call in part.aggregates)
        case bound_tree.Query():
            return part.distinct
        case bound_tree.Nested():
            return part.kind != "COUNT"
        case bound_tree.Graph():
            return part.selector is not None or any(link.shortest for link in part.links)
    return False


def _repeated_in(part: object) -> Iterator[object]:
    """Yield the parts of a query or a loop that may run for many rows or items of one call."""
    match part:
        case bound_tree.Query():
            for branch in part.branches:
                clauses = list(dropwhile(lambda it: isinstance(it, bound_tree.Projection), branch))
                is_unwind = bool(clauses) and isinstance(clauses[0], bound_tree.Unwind)
                yield from clauses[1:] if is_unwind else clauses
        case Comprehension() | Quantifier() | Reduce():
            yield from (inner for inner in part.parts() if inner is not part.source)


def _is_work_on_parameters(part: object) -> bool:
    """Return True for a subquery or a computation that may depend on nothing but parameters."""
    if isinstance(part, Parameter | Property | Subscript):
        return False
    is_fixed = isinstance(part, Expression) and not slots_of(part)
    may_be_shared = is_fixed or isinstance(part, bound_tree.CallSubquery)
    return may_be_shared and any(isinstance(inner, Parameter) for inner in parts_of(part))


def in_batch_form(query: Query, columns: tuple[str, ...]) -> Query:
    """Return the batch form of a syntax tree, which is changed and becomes a part of it."""
    for part in list(walk_syntax(query)):
        for item in part.items if isinstance(part, Projection) and part.final else ():
            item.named = True
        _read_from_call(part)
    items = [Item(Variable(name), name, True) for name in columns]
    items.append(Item(Subscript(Variable(_CALL), Constant(0)), "\0index", True))
    unwind = Unwind(Parameter(CALLS), Variable(_CALL))
    call = CallSubquery(query, [Variable(_CALL)], False, None)
    return Query([[unwind, call, Projection(True, False, False, items, [], None, None, None)]])


def _read_from_call(part: Any) -> None:
    for name in (field.name for field in fields(part)):
        if (new := _without_parameters(old := getattr(part, name))) is not old:
            setattr(part, name, new)


def _without_parameters(value: object) -> object:
    if isinstance(value, Parameter):
        return Property(Subscript(Variable(_CALL), Constant(1)), value.name)
    if type(value) is list or type(value) is tuple:
        items = list(map(_without_parameters, value))
        return type(value)(items) if any(map(is_not, items, value)) else value
    return value
