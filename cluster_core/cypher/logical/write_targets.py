"""Write targets: the elements on which a clause may change what an expression reads."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, cast

from cluster_core.cypher.binder.bound_tree import CallProcedure, Clause, Create, Merge, Update
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.logical.analysis import (
    expressions_of,
    is_volatile,
    nested_in,
    parts_of,
    slots_bound,
)
from cluster_core.cypher.logical.early_reads import any_subject_of, with_reads
from cluster_core.cypher.logical.procedure_effects import dynamic_updates, updates_first_argument
from cluster_core.cypher.parser.clauses import Change
from cluster_core.cypher.parser.expressions import (
    Call,
    Constant,
    Expression,
    HasLabels,
    ListOf,
    MapOf,
    Property,
    Slot,
    Subscript,
)
from cluster_core.cypher.values import Kind

__all__ = ["write_targets"]

_WITH_ELEMENTS: Final = Kind.ELEMENT | Kind.LIST | Kind.MAP | Kind.PATH


def write_targets(
    clause: Clause, read: Expression, kinds: list[Kind], changes_read: Callable[[Clause], bool]
) -> list[Expression] | None:
    """Return values that are or contain those elements, to be evaluated in the place of ``read``.

    Return None if they are unknown there, like the variable of a ``FOREACH`` whose list has
    ``read``. A call that has ``read`` as an argument is taken to change only its operands.
    """
    parts = list(parts_of(clause))
    inner = {slot for part in parts for slot in slots_bound(part)}
    new = [Slot(slot) for part in parts if isinstance(part, Create) for slot in slots_bound(part)]
    found: list[Expression] = []
    for part in parts:
        if isinstance(part, CallProcedure) and changes_read(part):
            targets = _targets_of_call(part, read, kinds)
        else:
            targets = [it.subject for it in _changes(part) if changes_read(Update([it]))]
        if targets is None:
            return None
        existing = [target for target in targets if target not in new]
        if not all(_is_known_at(read, target, part, inner) for target in existing):
            return None
        found += existing
    return found


def _changes(clause: Clause) -> list[Change]:
    """Return the updates that may reach an element which existed before."""
    if isinstance(clause, Merge):
        new = [Slot(slot) for slot in clause.graph.declares]
        return [it for it in clause.on_create if it.subject not in new] + clause.on_match
    return clause.changes if isinstance(clause, Update) else []


def _targets_of_call(
    call: CallProcedure, read: Expression, kinds: list[Kind]
) -> list[Expression] | None:
    if not _may_change(dynamic_updates(call), read):
        return []
    match call.arguments:
        case [Slot(slot) as first, *_] if updates_first_argument(call):
            if kinds[slot] in Kind.ELEMENT:  # and not a list or an id
                return [first]
    return _operands(call, read, kinds) if _evaluates(call, read) else None


def _may_change(keys: frozenset[str | None], read: Expression) -> bool:
    """Return True if an update of ``keys``, as ``dynamic_updates`` gives them, may be read."""
    match read:
        case Property(_, key) | Subscript(_, Constant(str(key))):
            return not keys.isdisjoint({None, key})
        case HasLabels() | Call("labels"):
            return not keys.isdisjoint({None, ""})
    return bool(keys)


def _is_known_at(read: Expression, target: Expression, write: Clause, inner: set[int]) -> bool:
    """Return True if the target of a write can be evaluated in the place of ``read``.

    Outside the write, only a variable from before the clause can, whose own are ``inner``. Another
    expression might fail for a row for which the write does not run.
    """
    if is_volatile(target) or read in target.walk():
        return False
    return _evaluates(write, read) or (isinstance(target, Slot) and target.index not in inner)


def _evaluates(write: Clause, read: Expression) -> bool:
    """Return True if ``read`` is in the arguments of a call, or in the items of an update."""
    if isinstance(write, Merge):
        write = Update(write.on_create + write.on_match)
    values = write.arguments if isinstance(write, CallProcedure) else expressions_of(write)
    return any(read is it for value in values for it in value.walk())


def _operands(call: CallProcedure, read: Expression, kinds: list[Kind]) -> list[Expression] | None:
    """Return the values that may be or contain an element which a call gets, or None if unknown.

    A merge updates only what it finds. An item such as ``row.properties`` stands for itself, since
    a search of the whole ``row`` could cost far more than the call.
    """
    if call.procedure.name.startswith("apoc.merge."):
        return []
    if any(nested_in(call.arguments)):
        return None
    subject = any_subject_of(read)

    def blanked(part: Expression) -> Expression:
        slot = cast("int", any_subject_of(part))
        return Constant(None) if slot == subject or kinds[slot] in Kind.ELEMENT else part

    operands: list[Expression] = []
    for item in _items(call.arguments):
        slots = sorted(slots_of(with_reads(item, blanked, any_subject_of)))
        operands += (Slot(slot) for slot in slots if kinds[slot] in Kind.ELEMENT)
        containers = [
            Slot(slot)
            for slot in slots
            if kinds[slot] not in Kind.ELEMENT and kinds[slot] & _WITH_ELEMENTS
        ]
        if is_volatile(item) or subject in slots_of(item):
            operands += containers
        elif containers:
            operands.append(item)
    return operands


def _items(values: list[Expression]) -> Iterator[Expression]:
    """Yield the values, with the items of a literal list or map in its place."""
    for value in values:
        yield from _items([*value.parts()]) if isinstance(value, ListOf | MapOf) else [value]
