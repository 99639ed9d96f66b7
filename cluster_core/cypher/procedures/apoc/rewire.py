"""``apoc.refactor``: clones nodes, redirects relationships, and renames labels, types and keys.

The type and the ends of a relationship are fixed, so a changed one is replaced by a copy.
"""

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import partial
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.elements import id_of
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES
from cluster_core.cypher.procedures.apoc.refactor import relationships_of
from cluster_core.cypher.procedures.arguments import (
    elements_of,
    option,
    preload,
    present,
    storable,
    strings,
)
from cluster_core.cypher.procedures.census import sampled
from cluster_core.cypher.procedures.signatures import Calls, Invocation, Pages, Records, built_in
from cluster_core.cypher.store import Index, Of, Search, Store
from cluster_core.cypher.values import Datum, Element, Kind, Node, Path, Relationship
from cluster_core.graph.model.values import Value
from cluster_core.scan.plan import Comparison

__all__ = ["TABLE"]


async def _id(call: Invocation, element: Element) -> Datum:
    ends = (element.source, element.target) if isinstance(element, Relationship) else ()
    await call.load([element, *ends])
    return id_of(call.functions, element)


async def _replace(
    call: Invocation, old: Relationship, type_: str, source: Node, target: Node
) -> Relationship:
    properties = await storable(call, old.current_properties())
    new = call.store.create_relationship(type_, source, target, properties)
    await call.store.delete([old])
    return new


def _is_given(part: str, old: Datum, value: Datum) -> bool:
    return old is not None and (value is not None or part == "direction")


async def _prefetch_ends(part: str, store: Store, calls: Calls) -> None:
    replaced = (old for old, value, *_ in calls if _is_given(part, old, value))
    await preload(store, [end for old in replaced for end in (old.source, old.target)])


async def _redirect(part: str, call: Invocation, old: Datum, value: Datum, *_: Datum) -> Records:
    """Replace one ``part`` of a relationship, or invert it."""
    if not _is_given(part, old, value):
        return []
    if old.deleted:  # an earlier row has replaced it, as after MATCH ()-[r]-()
        return [[await _id(call, old), None, "the relationship has already been deleted"]]
    parts = {"type_": old.type, "source": old.source, "target": old.target}
    parts |= {"source": old.target, "target": old.source} if part == "direction" else {part: value}
    return [[await _id(call, old), await _replace(call, old, **parts), None]]


async def _copied(call: Invocation, element: Element, skipped: set[str]) -> dict[str, Value]:
    original = element.current_properties()
    return await storable(call, {key: original[key] for key in original if key not in skipped})


async def _clone(call: Invocation, nodes: Datum, with_relationships: Datum, skip: Datum) -> Pages:
    store, skipped = call.store, set(strings(skip, "skipProperties"))
    for node in await elements_of(call, "nodes", nodes):
        clone = store.create_node(node.current_labels(), await _copied(call, node, skipped))
        for old in await relationships_of(call, [node]) if with_relationships else ():
            source, target = (clone if end == node else end for end in (old.source, old.target))
            properties = await storable(call, old.current_properties())
            store.create_relationship(old.type, source, target, properties)
        yield [[await _id(call, node), clone, None]]


async def _clone_subgraph(call: Invocation, given: Datum, rels: Datum, config: Datum) -> Records:
    """A relationship is copied only if each of its ends has a clone or a stand-in."""
    nodes = list(dict.fromkeys(await elements_of(call, "nodes", given)))
    if not nodes:
        return []
    skipped = set(strings(option(config, "skipProperties", Kind.LIST, []), "skipProperties"))
    if rels:
        relationships = await elements_of(call, "edges", rels)
    else:
        members, incident = set(nodes), await relationships_of(call, nodes)
        relationships = [old for old in incident if {old.source, old.target} <= members]
    store, images = call.store, await _stand_ins(call, config)
    records: list[list[Datum]] = []
    for node in nodes:
        await call.spend(10)
        if node not in images:
            properties = await _copied(call, node, skipped)
            images[node] = store.create_node(node.current_labels(), properties)
            records.append([await _id(call, node), images[node], None])
    for old in relationships:
        await call.spend(10)
        if old.source in images and old.target in images:
            properties = await _copied(call, old, skipped)
            store.create_relationship(old.type, images[old.source], images[old.target], properties)
    return records


async def _clone_paths(call: Invocation, paths: Datum, config: Datum) -> Records:
    nodes: dict[Node, None] = {}
    relationships: dict[Relationship, None] = {}
    for path in paths or ():
        if type(path) is not Path:
            raise argument_error("`paths` takes a list of paths")
        nodes |= dict.fromkeys(path.nodes)
        relationships |= dict.fromkeys(path.relationships)
        await call.spend(len(path.nodes))
    return await _clone_subgraph(call, list(nodes), list(relationships), config)


async def _stand_ins(call: Invocation, config: Datum) -> dict[Node, Node]:
    stand_ins: dict[Node, Node] = {}
    for pair in option(config, "standinNodes", Kind.LIST, []):
        match await elements_of(call, "nodes", pair):
            case [original, stand_in]:
                stand_ins[original] = stand_in
            case _ if pair is not None:
                raise argument_error("`standinNodes` takes pairs of nodes")
    return stand_ins


async def _relabel(call: Invocation, node: Datum, old: str, new: str) -> None:
    call.store.set_labels(node, add=[new], remove={old} - {new})


async def _retype(call: Invocation, relationship: Datum, _old: str, new: str) -> None:
    await _replace(call, relationship, new, relationship.source, relationship.target)


async def _rekey(call: Invocation, element: Datum, old: str, new: str) -> None:
    value = element.current_properties()[old]
    call.store.set_properties(element, await storable(call, {old: None, new: value}))


def _has(element: Datum, name: str, is_key: bool) -> bool:
    if is_key:
        return name in element.current_properties()
    return name in element.current_labels() if type(element) is Node else name == element.type


async def _rename(
    of: Of,
    change: Callable[[Invocation, Datum, str, str], Awaitable[None]],
    call: Invocation,
    *arguments: Datum,
) -> Records:
    """All changes are one batch in the caller's transaction, so the options have no effect."""
    old, new, given = present(arguments[0], "the old name"), arguments[1], arguments[2]
    present(new, "the new name")
    begin_s, is_key = call.store.steady_s(), change is _rekey
    elements = list(dict.fromkeys(await elements_of(call, of, given)))
    if not given:
        search = Search(of, (), Comparison(old, "exists")) if is_key else Search(of, (old,))
        async with aclosing(sampled(call, search)) as pages:
            async for page in pages:
                call.keep(ELEMENT_BYTES * len(page))
                elements += page
    total = 0
    for element in elements:
        await call.spend(10)
        if _has(element, old, is_key):
            await change(call, element, old, new)
            total += 1

    def mentions(index: Index) -> bool:
        names = index.properties if is_key else index.labels
        return index.for_relationships == (of == "edges") and old in names

    def summary(count: int) -> dict[str, Datum]:
        return {"total": count, "committed": count, "failed": 0, "errors": {}}

    outdated = list(filter(mentions, await call.store.indexes()))
    constraints = [index.name for index in outdated if index.is_constraint]
    indexes = [index.name for index in outdated if not index.is_constraint]
    counts = 1, total, int(call.store.steady_s() - begin_s), total, 0, 0, 0
    return [[*counts, {}, summary(1), summary(total), constraints, indexes]]


_S, _L, _M = Kind.STRING, Kind.LIST, Kind.MAP
_RENAMED: Final = {
    **dict.fromkeys(("batches", "total", "timeTaken", "committedOperations"), Kind.INTEGER),
    **dict.fromkeys(("failedOperations", "failedBatches", "retries"), Kind.INTEGER),
    **dict.fromkeys(("errorMessages", "batch", "operations"), _M),
    **dict.fromkeys(("constraints", "indexes"), _L),
}
_RENAMES: Final[tuple[tuple[str, str, Of, Callable[..., Awaitable[None]], str], ...]] = (
    ("label", "Label", "nodes", _relabel, "a label"),
    ("type", "Type", "edges", _retype, "a relationship type"),
    ("nodeProperty", "Name", "nodes", _rekey, "a property of nodes"),
    ("typeProperty", "Name", "edges", _rekey, "a property of relationships"),
)


def _outcome(kind: Kind) -> dict[str, Kind]:
    return {"input": Kind.INTEGER | _S, "output": kind, "error": _S}


TABLE: Final = (
    built_in(
        "apoc.refactor.cloneNodes",
        {"nodes": _L, "withRelationships": Kind.BOOLEAN, "skipProperties": _L},
        _outcome(Kind.NODE),
        _clone,
        "Copies nodes, and optionally their relationships.",
        *(False, []),
        loads_arguments=True,
        writes=True,
    ),
    built_in(
        "apoc.refactor.cloneSubgraph",
        {"nodes": _L, "rels": _L, "config": _M},
        _outcome(Kind.NODE),
        _clone_subgraph,
        "Copies nodes, with the given relationships or else all between them.",
        *([], {}),
        loads_arguments=True,
        writes=True,
    ),
    built_in(
        "apoc.refactor.cloneSubgraphFromPaths",
        {"paths": _L, "config": _M},
        _outcome(Kind.NODE),
        _clone_paths,
        "Copies the nodes and relationships of paths.",
        {},
        loads_arguments=True,
        writes=True,
    ),
    *(
        built_in(
            f"apoc.refactor.{name}",
            {"rel": Kind.RELATIONSHIP, **takes},
            _outcome(Kind.RELATIONSHIP),
            partial(_redirect, part),
            f"Replaces a relationship by one with another {part.rstrip('_')}.",
            *([{}] if "config" in takes else []),
            loads_arguments=True,
            prefetch=partial(_prefetch_ends, part),
            writes=True,
        )
        for name, takes, part in (
            ("setType", {"newType": _S}, "type_"),
            ("from", {"newNode": Kind.NODE, "config": _M}, "source"),
            ("to", {"endNode": Kind.NODE, "config": _M}, "target"),
            ("invert", {"config": _M}, "direction"),
        )
    ),
    *(
        built_in(
            f"apoc.refactor.rename.{name}",
            {f"old{noun}": _S, f"new{noun}": _S, "nodes" if of == "nodes" else "rels": _L}
            | ({} if name == "label" else {"config": _M}),
            _RENAMED,
            partial(_rename, of, change),
            f"Renames {what}, in the given elements or else in all.",
            *([[]] if name == "label" else [[], {}]),
            writes=True,
        )
        for name, noun, of, change, what in _RENAMES
    ),
)
