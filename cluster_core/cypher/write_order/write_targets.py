"""Alias analysis: the elements on which a clause after a call loop may change what it reads.

A pattern after an ``UNWIND`` ends the loop (``lazy_calls.py``), so this ``SET`` runs after all
calls::

    UNWIND $rows AS row
    CALL apoc.merge.node(['Item'], {key: row.key}, {v: row.v}, {v: row.v}) YIELD node
    UNWIND row.links AS link MATCH (other:Item {key: link})
    SET other.v = node.v

The *read* ``node.v`` should give what the row's own call has stored, so it uses an early copy of
its *subject*, ``node``. But the clause writes ``v`` too. If ``other`` is ``node``, writing the
early value would undo the calls of later rows. ``other`` is therefore a *target*: ``lazy_calls.py``
compares each target with the subject at run time, and reads the stored value if they are equal.

The targets of ``SET``, ``REMOVE`` and ``MERGE`` are the subjects of their updates, except new
elements. Those of a procedure come from its arguments, or from the text of its dynamic Cypher
(``dynamic_updates.py``). If one target cannot be evaluated in the place of the read, the targets
of the whole clause are unknown.
"""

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
from cluster_core.cypher.logical.operators import Labelled
from cluster_core.cypher.parser.clauses import Change
from cluster_core.cypher.parser.expressions import (
    Call,
    Comprehension,
    Constant,
    Expression,
    HasLabels,
    Property,
    Quantifier,
    Reduce,
    Slot,
    Subscript,
)
from cluster_core.cypher.values import Kind
from cluster_core.cypher.write_order.dynamic_updates import LABEL, Found, dynamic_updates
from cluster_core.cypher.write_order.early_reads import any_subject_of, with_reads
from cluster_core.cypher.write_order.procedure_effects import effects_of, updates_first_argument

__all__ = ["write_targets"]

_CONTAINERS: Final = Kind.LIST | Kind.MAP | Kind.PATH
_OTHER: Final = Constant(None)
"""A target that is only guessed not to be the subject of the read, which must still be checked."""


def write_targets(
    clause: Clause,
    read: Expression,
    kinds: list[Kind],
    earlier: list[CallProcedure],
    changes_read: Callable[[Clause], bool],
) -> list[Expression] | None:
    """Return the targets of ``clause``, as expressions to be evaluated in the place of ``read``.

    Return None if they are unknown there, like the variable of a ``FOREACH`` whose list has
    ``read``. A call that has ``read`` as an argument is taken to change only its operands.
    ``earlier`` has the calls before the clause from which the subject of ``read`` may come.
    ``changes_read`` tells whether a clause writes a key or label that ``read`` reads.
    """
    parts = list(parts_of(clause))
    inner = {slot for part in parts for slot in slots_bound(part)}
    new = [Slot(slot) for part in parts if isinstance(part, Create) for slot in slots_bound(part)]
    found: list[Expression] = []
    for part in parts:
        if isinstance(part, CallProcedure) and changes_read(part):
            targets = _targets_of_call(part, read, kinds, earlier)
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
    call: CallProcedure, read: Expression, kinds: list[Kind], earlier: list[CallProcedure]
) -> list[Expression] | None:
    match call.arguments:
        case [Slot(slot) as first, *_] if updates_first_argument(call):
            if kinds[slot] in Kind.ELEMENT:  # and not a list or an id
                return [first]
    has_read, targets = _evaluates(call, read), list[Expression]()
    operands = _operands(call, read, kinds) if has_read else None
    own = Slot(cast("int", any_subject_of(read)))
    may_be_own = operands is None or own in operands
    for key, subject in dynamic_updates(call):
        if not _may_change(key, read):
            continue
        if isinstance(subject, Found) and (
            _is_other(subject, read, kinds, earlier) or (has_read and subject.is_set_from_data)
        ):
            target: Expression = _OTHER
        elif isinstance(subject, Expression) and _is_repeatable(subject, read, kinds):
            target = subject
        elif has_read and isinstance(subject, Found) and subject.required and may_be_own:
            target = Labelled(own, subject.required)  # before the call, which may remove a label
        else:
            return operands
        targets += [] if target in targets else [target]
    return targets


def _is_other(
    found: Found, read: Expression, kinds: list[Kind], earlier: list[CallProcedure]
) -> bool:
    """Return True if it is taken for another element than the subject of ``read``.

    That subject is taken for one that the earlier calls update, and nodes that are found by
    different labels for different nodes.
    """
    updated = [it for call in earlier for it in _updated_by(call, read)]
    labels = [it.labels for it in updated if it.is_node]
    kind = kinds[cast("int", any_subject_of(read))]
    if kind is Kind.RELATIONSHIP or (kind is not Kind.NODE and updated and not labels):
        return found.is_node
    if not found.is_node:
        return True
    return bool(found.labels and labels) and all(it and not it & found.labels for it in labels)


def _updated_by(call: CallProcedure, read: Expression) -> Iterator[Found]:
    """Yield what a call finds, and may update so that ``read`` changes."""
    if all(merged := effects_of(call).sought):
        yield from (Found(True, labels) for labels in merged)
        return
    for key, subject in dynamic_updates(call):
        if _may_change(key, read):
            yield subject if isinstance(subject, Found) else Found(True, frozenset())


def _is_repeatable(target: Expression, read: Expression, kinds: list[Kind]) -> bool:
    """Return True if ``target`` is cheap to evaluate again, and then gives the same element."""
    if is_volatile(target) or any(nested_in([target])):
        return False
    return not any(
        isinstance(part, Comprehension | Quantifier | Reduce) or _reads_element(part, read, kinds)
        for part in target.walk()
    )


def _reads_element(part: Expression, read: Expression, kinds: list[Kind]) -> bool:
    slot = any_subject_of(part)
    return slot is not None and (slot == any_subject_of(read) or kinds[slot] in Kind.ELEMENT)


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
    if target is _OTHER:
        return True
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
        return Constant(None) if _reads_element(part, read, kinds) else part

    arguments = with_reads(call.arguments, blanked, any_subject_of)
    slots = sorted(set[int]().union(*map(slots_of, arguments)))
    if any(nested_in(arguments)) or any(kinds[slot] & _CONTAINERS for slot in slots):
        return None
    return [Slot(slot) for slot in slots if kinds[slot] & Kind.ELEMENT]
