"""Write targets: the elements on which a clause may change what an expression reads."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Final, cast

from cluster_core.cypher.binder.bound_tree import CallProcedure, Clause, Create, Merge, Update
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.logical.analysis import (
    expressions_of,
    is_volatile,
    nested_in,
    parts_of,
    slots_bound,
)
from cluster_core.cypher.logical.early_reads import any_subject_of, with_reads
from cluster_core.cypher.parser import clauses as syntax
from cluster_core.cypher.parser.expressions import Constant, Expression, ListOf, Property, Slot
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.values import Kind
from cluster_core.errors import TooLarge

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
    created = {slot for part in parts if isinstance(part, Create) for slot in slots_bound(part)}
    found: list[Expression] = []
    for part in parts:
        write = Update(part.on_create + part.on_match) if isinstance(part, Merge) else part
        if not (isinstance(write, Update | CallProcedure) and changes_read(write)):
            continue
        values = write.arguments if isinstance(write, CallProcedure) else expressions_of(write)
        is_beside = any(read is it for value in values for it in value.walk())
        if isinstance(write, Update):
            changes = _on_existing(part) if isinstance(part, Merge) else write.changes
            targets = [it.subject for it in changes if changes_read(Update([it]))]
        elif _spares(write, read):
            continue
        elif _updates_first_argument(write, kinds):
            targets = write.arguments[:1]
        elif is_beside and (operands := _operands(write, read, kinds)) is not None:
            targets = operands
        else:
            return None
        for target in targets:
            if isinstance(target, Slot) and target.index in created:
                continue
            # Elsewhere, an expression might fail for a row for which the write does not run.
            is_known = is_beside or (isinstance(target, Slot) and target.index not in inner)
            if not is_known or is_volatile(target) or read in target.walk():
                return None
            found.append(target)
    return found


def _on_existing(merge: Merge) -> list[syntax.Change]:
    """Return the actions that may reach an element which existed before."""
    new = [Slot(slot) for slot in merge.graph.declares]
    return [it for it in merge.on_create if it.subject not in new] + merge.on_match


def _updates_first_argument(call: CallProcedure, kinds: list[Kind]) -> bool:
    """Return True if that is all that it updates, and is an element rather than a list or an id."""
    match call.arguments:
        case [Slot(slot), *_] if kinds[slot] in Kind.ELEMENT:
            return call.procedure.name.startswith(("apoc.create.set", "apoc.create.addLabels"))
    return False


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


def _spares(call: CallProcedure, read: Expression) -> bool:
    """Return True for dynamic Cypher whose literal statements cannot change ``read``."""
    match call.procedure.name, call.arguments:
        case "apoc.do.case", [ListOf(cases), otherwise, _]:
            texts = [*cases[1::2], otherwise]
        case "apoc.do.when", [_, *texts, _]:
            pass
        case "apoc.cypher.doIt" | "apoc.cypher.runWrite", [*texts, _]:
            pass
        case _:
            return False
    keys: set[str | None] = set()
    for text in texts:
        keys |= _keys_set(str(text.value or "")) if isinstance(text, Constant) else {None}
    return keys.isdisjoint({None, read.key}) if isinstance(read, Property) else not keys


@lru_cache(maxsize=8)
def _keys_set(text: str) -> frozenset[str | None]:
    """Return the keys that a statement updates. None stands for any key, and "" for a label."""
    try:
        return frozenset(_updates(parse(text))) if text.strip() else frozenset()
    except (CypherError, TooLarge):
        return frozenset({None})


def _updates(statement: syntax.Statement) -> Iterator[str | None]:
    for part in walk_syntax(statement):
        match part:
            case syntax.SetProperty(key=Constant(str(key))):
                yield key
            case syntax.SetLabels():
                yield ""
            case (
                syntax.SetProperty()
                | syntax.SetProperties()
                | syntax.Delete()
                | syntax.CallProcedure()
            ):
                yield None
