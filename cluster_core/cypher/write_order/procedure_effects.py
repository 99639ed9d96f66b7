"""Footprints of the procedures that write, as far as their names and arguments tell."""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from cluster_core.cypher.binder.bound_tree import CallProcedure
from cluster_core.cypher.logical.dependencies import EVERYTHING, Aspect, Footprint
from cluster_core.cypher.parser.expressions import Constant, Expression, ListOf, MapOf

__all__ = ["computed_names", "effects_of", "is_declared_eager", "is_lazy", "updates_first_argument"]

_EAGER: Final = frozenset(
    f"apoc.refactor.{name}" for name in ("from", "invert", "mergeNodes", "to")
)
_WITHOUT_ROW_EFFECTS: Final = (
    "algo.",
    "gds.",
    "apoc.lock.",
    "apoc.schema.",
    "db.index.",
    "kotoba.expiry.",
)
"""Prefixes of the procedures that write a whole graph, the schema, or only locks."""


def is_declared_eager(call: CallProcedure) -> bool:
    """Return True if APOC asks for a barrier before and after the procedure."""
    name = call.procedure.name
    return name in _EAGER or (name.startswith("apoc.merge.") and name.endswith(".eager"))


def is_lazy(call: CallProcedure) -> bool:
    """Return True for a write whose row goes on before the call for the next row."""
    procedure = call.procedure
    if not procedure.writes or procedure.in_transactions or procedure.may_batch:
        return False
    return not (is_declared_eager(call) or procedure.name.startswith(_WITHOUT_ROW_EFFECTS))


class _Access(NamedTuple):
    """The arguments that name what a call writes and reads."""

    writes: dict[Aspect, list[Expression]]
    reads: dict[Aspect, list[Expression]]
    creates_node: bool = False
    """It writes labels only on a new node."""
    updates_first: bool = False
    """It writes only on what its first argument names."""


def _access_of(call: CallProcedure) -> _Access | None:
    """Return None if the call may do anything."""
    access = None
    match call.procedure.name.removesuffix("WithStats").split("."), call.arguments:
        case ["apoc", "merge", "node"], [labels, identity, *updates]:
            access = _Access(
                {"label": [labels], "node property": updates[1:]},
                {"label": [labels], "node property": [identity]},
                creates_node=True,
            )
        case ["apoc", "merge", "relationship"], [_, type_, identity, _, _, *on_match]:
            access = _Access(
                {"type": [type_], "relationship property": on_match},
                {"type": [type_], "relationship property": [identity]},
            )
        case ["apoc", "create", "node" | "nodes"], [labels, *_]:
            access = _Access({"label": [labels]}, {}, creates_node=True)
        case ["apoc", "create", "relationship"], [_, type_, *_]:
            access = _Access({"type": [type_]}, {})
        case ["apoc", "create", "addLabels" | "removeLabels"], [_, labels]:
            access = _Access({"label": [labels]}, {}, updates_first=True)
        case ["apoc" | "db", "create" | "atomic", name], [_, keys, *_] if name != "setLabels":
            access = _Access(
                {"node property": [keys], "relationship property": [keys]}, {}, updates_first=True
            )
    return access


def effects_of(call: CallProcedure) -> Footprint:
    """Return the footprint of a procedure that writes, without that of its arguments."""
    if (access := _access_of(call)) is None:
        return Footprint(set(EVERYTHING), set(EVERYTHING), sought={frozenset()})
    found = Footprint()
    for resources, arguments in ((found.reads, access.reads), (found.writes, access.writes)):
        for aspect, values in arguments.items():
            resources.update(
                (aspect, name if isinstance(name, str) else None) for name in _names(values)
            )
    if access.creates_node:
        labels = frozenset(name for aspect, name in found.writes if aspect == "label" and name)
        found.writes -= {("label", name) for name in labels}
        found.created, found.sought = {labels}, {labels} if access.reads else set()
    return found


def computed_names(call: CallProcedure) -> list[Expression] | None:
    """Return the expressions that name the rest of what a call writes, or None if none tell."""
    if (access := _access_of(call)) is None:
        return None
    names = (name for values in access.writes.values() for name in _names(values))
    return [name for name in names if not isinstance(name, str)]


def _names(values: Iterable[Expression]) -> Iterator[str | Expression]:
    """Yield the strings and keys of literals, and the expressions that compute others."""
    for value in values:
        match value:
            case Constant(str(name)):
                yield name
            case ListOf(items):
                yield from _names(items)
            case MapOf(keys):
                yield from keys
            case _ if value != Constant(None):
                yield value


def updates_first_argument(call: CallProcedure) -> bool:
    """Return True if a call changes only the elements that its first argument names."""
    access = _access_of(call)
    return access.updates_first if access else call.procedure.name == "apoc.create.setLabels"
