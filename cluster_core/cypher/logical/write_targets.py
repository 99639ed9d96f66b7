"""Write targets: the elements on which a clause may change what an expression reads."""

from __future__ import annotations

from collections.abc import Callable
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
from cluster_core.cypher.logical.dynamic_updates import LABEL, dynamic_updates
from cluster_core.cypher.logical.early_reads import any_subject_of, with_reads
from cluster_core.cypher.logical.procedure_effects import updates_first_argument
from cluster_core.cypher.parser.clauses import Change
from cluster_core.cypher.parser.expressions import (
    Call,
    Constant,
    Expression,
    HasLabels,
    Property,
    Slot,
    Subscript,
)
from cluster_core.cypher.values import Kind

__all__ = ["write_targets"]

_CONTAINERS: Final = Kind.LIST | Kind.MAP | Kind.PATH


def write_targets(
    clause: Clause, read: Expression, kinds: list[Kind], changes_read: Callable[[Clause], bool]
) -> list[Expression] | None:
    """Return expressions for those elements, to be evaluated in the place of ``read``.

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
    match call.arguments:
        case [Slot(slot) as first, *_] if updates_first_argument(call):
            if kinds[slot] in Kind.ELEMENT:  # and not a list or an id
                return [first]
    has_read, targets = _evaluates(call, read), list[Expression]()
    for key, subject in dynamic_updates(call):
        if not _may_change(key, read) or (has_read and subject == "found"):
            continue  # what it finds is taken for another element than that of its row
        if not (isinstance(subject, Expression) and _is_plain(subject, read)):
            return _operands(call, read, kinds) if has_read else None
        targets += [] if subject in targets else [subject]
    return targets


def _is_plain(target: Expression, read: Expression) -> bool:
    """Return True if ``target`` is cheap to evaluate again, and then gives the same element."""
    are_lookups = (isinstance(it, Slot | Constant | Property | Subscript) for it in target.walk())
    return all(are_lookups) and any_subject_of(read) not in slots_of(target)


def _may_change(key: str | None, read: Expression) -> bool:
    """Return True if ``read`` may see an update of the ``key`` of a ``DynamicUpdate``."""
    match read:
        case Property(_, name) | Subscript(_, Constant(str(name))):
            return key in (None, name)
        case HasLabels() | Call("labels"):
            return key in (None, LABEL)
    return True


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
    """Return the elements that a call gets and may update, or None if a value may contain some.

    A merge updates only what it finds.
    """
    if call.procedure.name.startswith("apoc.merge."):
        return []

    def blanked(part: Expression) -> Expression:
        slot = cast("int", any_subject_of(part))
        is_stored = slot == any_subject_of(read) or kinds[slot] in Kind.ELEMENT
        return Constant(None) if is_stored else part

    arguments = with_reads(call.arguments, blanked, any_subject_of)
    slots = sorted(set[int]().union(*map(slots_of, arguments)))
    if any(nested_in(arguments)) or any(kinds[slot] & _CONTAINERS for slot in slots):
        return None
    return [Slot(slot) for slot in slots if kinds[slot] & Kind.ELEMENT]
