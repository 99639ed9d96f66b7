"""Early reads: moves reads of an element's content out of clauses, into an earlier projection."""

from collections.abc import Callable
from dataclasses import fields, is_dataclass, replace
from functools import partial
from typing import Any, cast

from cluster_core.cypher.binder.bound_tree import Assignment, Clause, Nested, Projection, SemiJoin
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.binder.type_inference import kind
from cluster_core.cypher.logical.analysis import expressions_of
from cluster_core.cypher.logical.operators import Frozen
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Expression, Slot
from cluster_core.cypher.procedures import Procedure

__all__ = [
    "EarlyReads",
    "any_subject_of",
    "is_copy",
    "same_value",
    "subject_of",
    "subjects_in",
    "with_reads",
]


def subject_of(read: Expression) -> int | None:
    """Return the slot whose properties or labels ``read`` reads, if it does nothing else."""
    match read:
        case (
            tree.Property(Slot(slot))
            | Frozen(Slot(slot))
            | tree.HasLabels(Slot(slot))
            | tree.Call("keys" | "labels" | "properties", [Slot(slot)])
        ):
            return slot
    return None


def any_subject_of(read: Expression) -> int | None:
    """Like :func:`subject_of`, also for the forms that an early copy serves, such as ``n['a']``."""
    match read:
        case tree.Subscript(
            Slot(slot), tree.Constant(str()) | tree.Parameter()
        ) | tree.MapProjection(Slot(slot), _, []):
            return slot
    return subject_of(read)


def subjects_in(clauses: list[Clause]) -> list[int]:
    values = (value for clause in clauses for value in expressions_of(clause))
    slots = {subject_of(part) for value in values for part in value.walk()}
    return sorted(slot for slot in slots if slot is not None)


def with_reads[T](
    part: T,
    change: Callable[[Expression], Expression],
    subject: Callable[[Expression], int | None] = subject_of,
) -> T:
    """Copy a clause, or a part of one, with ``change`` applied to each read that has a subject.

    Subquery expressions stay as they are.
    """
    copy: Any = part
    changed = partial(with_reads, change=change, subject=subject)
    if isinstance(part, Nested | SemiJoin | Procedure):
        return part
    if isinstance(part, Expression) and subject(part) is not None:
        copy = change(part)
    elif isinstance(part, Expression):
        copy = part.rebuilt(changed)
    elif type(copy) in (list, tuple):
        copy = type(copy)(map(changed, copy))
    elif is_dataclass(type(part)):
        names = (field.name for field in fields(copy))
        copy = replace(copy, **{name: changed(getattr(part, name)) for name in names})
    return cast("T", copy)


def is_copy(value: Expression) -> bool:
    """Return True for a value that :meth:`EarlyReads.copy_of` has added."""
    return isinstance(value, Frozen) and not value.is_deep


def same_value(first: Expression, second: Expression) -> Expression:
    """Return a test of equality that also holds for two nulls."""
    are_null = tree.Connective("AND", [tree.Unary("IS NULL", value) for value in (first, second)])
    return tree.Connective("OR", [tree.Binary("=", first, second), are_null])


class EarlyReads:
    """The values of the projection that is to precede some clauses."""

    def __init__(self, info: StatementInfo) -> None:
        self._info = info
        self.values: list[Assignment] = []

    def add(self, value: Expression) -> Slot:
        """Return the slot that stands for ``value``."""
        self.values.append((slot := self._info.slot(kind(value, self._info)), value))
        return Slot(slot, start=value.start)

    def copy_of(self, slot: int) -> Slot:
        """A map is not copied. So no read gives a copy, to which a later clause might write."""
        frozen = Frozen(Slot(slot), is_deep=False)
        known = (Slot(own) for own, value in self.values if value == frozen)
        return next(known, None) or self.add(frozen)

    def from_copy(self, read: Expression, slot: int) -> Expression:
        """Return ``read`` with an early copy as its subject, so that it fails only where it is."""
        copy = self.copy_of(slot)
        return read.rebuilt(lambda part: copy if part == Slot(slot) else part)

    def split(self, projection: Projection, moves: Callable[[Expression], bool]) -> Projection:
        """Take over what a grouping or a sort evaluates as its rows arrive, and return the rest.

        As in Neo4j, a sort evaluates only its keys then.
        """

        def moved(value: Expression) -> Expression:
            return self.add(value) if moves(value) else value

        if projection.is_grouping:
            return replace(
                projection,
                values=[(slot, moved(value)) for slot, value in projection.values],
                aggregates=[(slot, call.rebuilt(moved)) for slot, call in projection.aggregates],
            )
        keys = [key.expression for key in projection.order]
        needed = set[int]().union(*map(slots_of, keys))
        early = {
            slot: value for slot, value in projection.computed if slot in needed or value in keys
        }
        if not any(map(moves, (*keys, *early.values()))):
            return projection
        self.values += early.items()
        return replace(
            projection,
            values=[
                (slot, Slot(slot) if slot in early else value) for slot, value in projection.values
            ],
            order=[replace(key, expression=moved(key.expression)) for key in projection.order],
        )
